// The packed packages, as a developer gets them.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { existsSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";

import { build } from "esbuild";
import { createServer } from "vite";

import { folder, freePort, launch, open, root, startNode, untilShown } from "./support.mjs";

const web = join(root, "apps/web");
const npm = (cwd, ...words) => execFileSync("npm", ["--offline", ...words], { cwd, stdio: "pipe" });
const { version } = JSON.parse(readFileSync(join(web, "package.json"), "utf8"));
const packed = folder();
npm(web, "pack", ".", "./create", "--pack-destination", packed);

function project(files) {
  const made = folder({ "package.json": '{ "type": "module" }', ...files });
  npm(made, "install", join(packed, `aether-mesh-${version}.tgz`));
  for (const name of ["react", "react-dom", "viem"]) {
    symlinkSync(join(web, "node_modules", name), join(made, "node_modules", name));
  }
  return made;
}

test("without Automerge the package has at most 30 kB", async (t) => {
  const contents = ["", "/react", "/signer"]
    .map((entry) => `export * from "aether-mesh${entry}";`)
    .join("");
  const options = { bundle: true, minify: true, format: "esm", external: ["react"], write: false };
  const { outputFiles } = await build({ stdin: { contents, resolveDir: project() }, ...options });
  t.diagnostic(`${outputFiles[0].contents.length} bytes`);
  assert(outputFiles[0].contents.length <= 30_000);
});

test("its types fit viem's", () => {
  const source = `import { connect } from "aether-mesh";
    import { createPublicClient } from "viem";
    const { chain, transport } = await (await connect()).chain("evm");
    export const block: bigint = await createPublicClient({ chain, transport }).getBlockNumber();`;
  const flags = "--strict --noEmit --skipLibCheck --module nodenext main.ts".split(" ");
  const options = { cwd: project({ "main.ts": source }), encoding: "utf8" };
  assert.equal(execFileSync(join(web, "node_modules/.bin/tsc"), flags, options), "");
});

test("the template is created whole, and overwrites nothing", () => {
  const cwd = folder();
  const cache = ["--cache", folder()];
  const create = () =>
    npm(cwd, "exec", ...cache, "--yes", `file:${packed}/create-aether-${version}.tgz`, "my app");
  assert.match(create().toString(), /aether app run 'my app'/);
  assert(existsSync(join(cwd, "my app/vendor/automerge.wasm")));
  assert.throws(create, /has files already/);
});

test("React's hooks work behind Vite, whose hot reloading passes the node", async (t) => {
  const cwd = project({
    "index.html": '<!doctype html><main></main><script type="module" src="/main.jsx"></script>',
    "main.jsx": `import React from "react";
      import { createRoot } from "react-dom/client";
      import { connect } from "aether-mesh";
      import { useLive, usePresence } from "aether-mesh/react";
      const space = (await connect()).space("s");
      function App() {
        const others = usePresence(space.presence("p"), { name: location.hash });
        return <p>Ada is {useLive(space.map("ages")).get("ada")} {others[0]?.value.name}</p>;
      }
      const app = <React.StrictMode><App /></React.StrictMode>;
      createRoot(document.querySelector("main")).render(app);`,
  });
  const server = { host: "127.0.0.1", port: await freePort() };
  const vite = await (await createServer({ root: cwd, server, logLevel: "error" })).listen();
  t.after(() => vite.close());
  const node = await startNode(t);
  const proxy = ["--proxy", vite.resolvedUrls.local[0]];
  await node.aether("app", "run", cwd, "--name", "a", "--grant", "space:s", ...proxy);
  const browser = await launch(t);
  await open(browser, `${node.url("a")}#other`, () => true);
  const page = await open(browser, node.url("a"), () => true);
  await node.aether("map", "put", "s", "ages", "ada", "36");
  await untilShown(page, "Ada is 36 #other");
  const main = join(cwd, "main.jsx");
  writeFileSync(main, readFileSync(main, "utf8").replace("Ada is", "Ada turns"));
  await untilShown(page, "Ada turns 36");
});
