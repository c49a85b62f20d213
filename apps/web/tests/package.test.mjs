// The packed packages, as a developer gets them.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { existsSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { test } from "node:test";

import { build } from "esbuild";
import { build as buildWithVite, createServer } from "vite";

import {
  PIXEL,
  eventually,
  folder,
  freePort,
  launch,
  open,
  root,
  startNode,
  untilShown,
} from "./support.mjs";

const web = join(root, "apps/web");
const npm = (cwd, ...words) => execFileSync("npm", ["--offline", ...words], { cwd, stdio: "pipe" });
const { version, dependencies } = JSON.parse(readFileSync(join(web, "package.json"), "utf8"));
const packed = folder();
npm(web, "pack", ".", "./create", "--pack-destination", packed);

function project(files) {
  const made = folder({ "package.json": '{ "type": "module" }', ...files });
  const needed = Object.keys(dependencies).map((name) => join(web, "node_modules", name));
  npm(made, "install", "--ignore-scripts", join(packed, `aether-mesh-${version}.tgz`), ...needed);
  for (const name of ["react", "react-dom", "viem"]) {
    symlinkSync(join(web, "node_modules", name), join(made, "node_modules", name));
  }
  return made;
}

test("the package bundles without Automerge", async (t) => {
  const contents = ["", "/react", "/signer"]
    .map((entry) => `export * from "aether-mesh${entry}";`)
    .join("");
  const options = { bundle: true, minify: true, format: "esm", external: ["react"], write: false };
  const { outputFiles } = await build({ stdin: { contents, resolveDir: project() }, ...options });
  t.diagnostic(`${outputFiles[0].contents.length} bytes`);
});

test("its types fit viem's, and its own hooks", () => {
  const source = `import { connect } from "aether-mesh";
    import { createPublicClient } from "viem";
    import { useLive } from "aether-mesh/react";
    useLive((await connect()).space("s").map<number>("m")).get("k")?.toFixed();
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

/** Creates the React template, with the packages that are installed here. */
function createJournal() {
  const cwd = join(folder(), "diary");
  const create = `file:${packed}/create-aether-${version}.tgz`;
  npm(dirname(cwd), "exec", "--cache", folder(), "--yes", "--", create, "diary", "--react");
  const manifest = (at) => JSON.parse(readFileSync(join(at, "package.json"), "utf8"));
  const wanted = {
    ...dependencies,
    ...manifest(cwd).dependencies,
    ...manifest(cwd).devDependencies,
  };
  for (const [name, version] of Object.entries(wanted)) {
    const [, own] = version.split("file:");
    const source = own ? join(cwd, own) : join(web, "node_modules", name);
    if (!own) assert.equal(version, manifest(source).version, name);
    mkdirSync(dirname(join(cwd, "node_modules", name)), { recursive: true });
    symlinkSync(source, join(cwd, "node_modules", name));
  }
  return cwd;
}

test("the React template builds, and has authors, pictures, invites and updates", async (t) => {
  const cwd = createJournal();
  await buildWithVite({ root: cwd, logLevel: "error" });
  const [node, browser] = await Promise.all([startNode(t), launch(t)]);
  const grants = ["--grant", "space:diary", "--grant", "invites"];
  const publish = () => node.aether("app", "publish", join(cwd, "dist"), ...grants);
  await publish();
  const hasEditor = () => Boolean(document.querySelector("textarea"));
  const host = await open(browser, node.url("diary"), hasEditor);
  await host.click("header button");
  await host.type("[name=guest]", "Bob\n");
  const link = await eventually(() => host.$eval("[name=link]", ({ value }) => value));

  const bob = await open(browser, link, hasEditor);
  const picture = join(folder({ "a.gif": Buffer.from(PIXEL, "base64") }), "a.gif");
  await bob.type("textarea", "<b>Rome</b>");
  await (await bob.$("[name=picture]")).uploadFile(picture);
  await bob.click(".primary");
  await untilShown(host, "<b>Rome</b>");
  await eventually(() => host.$eval("article b", (name) => name.textContent === "Bob"));
  await eventually(() => host.$eval("article img", (image) => image.naturalWidth === 1));

  await node.aether("app", "grant", "diary", "space:diary", "--read-only");
  await untilShown(bob, "read-only for you");
  writeFileSync(join(cwd, "dist/index.html"), "Second edition", { flag: "a" });
  await publish();
  await untilShown(bob, "A new version is ready.");
  assert.equal(await bob.$("#aether-notice"), null);
  await bob.click("[role=status] button");
  await untilShown(bob, "Second edition");
});
