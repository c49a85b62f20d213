// Versions of an app in a visitor's browser.

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { createServer, request } from "node:http";
import { connect } from "node:net";
import { join } from "node:path";
import { pipeline } from "node:stream";
import { test } from "node:test";

import { tsImport } from "tsx/esm/api";

import { background, eventually, folder, freePort, launch, open, publish } from "./support.mjs";
import { startNode, untilKept, untilShown } from "./support.mjs";

const version = (number) => ({
  "index.html": '<!doctype html><body><script type="module" src="/app.js"></script>',
  "app.js": `import { connect } from "/_aether/client.js";
    window.node = await connect();
    document.body.append("version ${number}");`,
  "same näme.txt": `${number}`,
  [`only-${number}.txt`]: `${number}`,
  "constant.js": "// The same in all versions.\n".repeat(1000),
});

/** Starts a proxy that notes the node's answers, and fails the paths that `isCut` picks. */
async function startProxy(t, port) {
  const proxy = { answers: [], isCut: () => false };
  const server = createServer((incoming, outgoing) => {
    const { url: path, method, headers } = incoming;
    if (proxy.isCut(path)) return outgoing.writeHead(502).end();
    const forwarded = request({ host: "127.0.0.1", port, path, method, headers }, (answer) => {
      proxy.answers.push({ path, encoding: answer.headers["content-encoding"] });
      pipeline(answer, outgoing.writeHead(answer.statusCode, answer.headers), () => {});
    });
    incoming.pipe(forwarded).on("error", () => outgoing.destroy());
  });
  server.on("upgrade", ({ url, headers }, socket) => {
    const lines = Object.entries(headers).map(([name, value]) => `${name}: ${value}\r\n`);
    const upstream = connect(port, "127.0.0.1");
    upstream.write(`GET ${url} HTTP/1.1\r\n${lines.join("")}\r\n`);
    pipeline(socket, upstream, socket, () => {});
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => server.close().closeAllConnections());
  return Object.assign(proxy, { url: `http://127.0.0.1:${server.address().port}` });
}

const read = (page, path) => page.evaluate(async (path) => (await fetch(path)).text(), path);

async function assertVersion(page, number) {
  await untilShown(page, `version ${number}`);
  for (const path of ["/same näme.txt", `/only-${number}.txt`]) {
    assert.equal(await read(page, path), `${number}`);
  }
}

const storedVersions = (page) =>
  page.evaluate(async () => {
    const keys = await (await caches.open("aether releases")).keys();
    return keys.flatMap(({ url }) => url.match(/(?<=only-)\d/) ?? []).join();
  });

test("releases", async (t) => {
  const port = await freePort();
  const flags = ["--app", `a=127.0.0.1:${port}`];
  const [node, browser, proxy] = await Promise.all([
    startNode(t, { flags }),
    launch(t),
    startProxy(t, port),
  ]);
  const release = (number, more) => publish(node, "a", [], { ...version(number), ...more });
  await release(1);
  const { pathname, hash } = new URL(await node.aether("app", "invite", "a", "bob"));
  const opensOffline = async (number) => {
    const { isCut } = proxy;
    proxy.isCut = () => true;
    const other = await open(browser, `${proxy.url}/some/route`);
    await assertVersion(other, number);
    await other.close();
    proxy.isCut = isCut;
  };
  proxy.isCut = (path) => path === "/only-1.txt";
  const page = await open(browser, proxy.url + pathname + hash);
  const devtools = await page.createCDPSession();
  await untilKept(page);

  await t.test("an earlier worker's copies serve until a version is whole", async () => {
    await page.evaluate(async (files) => {
      const cache = await caches.open("aether");
      for (const [name, content] of Object.entries(files)) {
        const headers = { "content-type": name.endsWith(".js") ? "text/javascript" : "text/html" };
        await cache.put(`/${name.replace("index.html", "")}`, new Response(content, { headers }));
      }
    }, version(0));
    await opensOffline(0);
    proxy.isCut = () => false;
    await untilKept(page, ["/only-1.txt"]);
    await opensOffline(1);
  });

  await t.test("files travel compressed, and only if they have changed", async () => {
    await release(2);
    await untilShown(page, "A new version of this app is ready");
    const sent = proxy.answers.filter(({ path }) => path === "/constant.js");
    assert.deepEqual(sent, [{ path: "/constant.js", encoding: "gzip" }]);
    await opensOffline(2);
  });

  await t.test("an open page keeps its files, also after the worker restarts", async () => {
    await assertVersion(page, 1);
    await devtools.send("ServiceWorker.enable");
    await devtools.send("ServiceWorker.stopAllWorkers");
    await assertVersion(page, 1);
    assert.equal(await storedVersions(page), "1,2");
  });

  await t.test("the notice switches, and the old version is freed", async () => {
    await page.click("#aether-notice button");
    await assertVersion(page, 2);
    await eventually(async () => (await untilKept(page)) && (await storedVersions(page)) === "2");
    assert.equal(await page.evaluate("node.update.get()"), undefined);
  });

  await t.test("half a version never opens offline", async () => {
    proxy.isCut = (path) => path === "/only-3.txt";
    await release(3);
    await untilShown(page, "A new version");
    await opensOffline(2);
    proxy.isCut = () => false;
    await page.reload();
    await assertVersion(page, 3);
    await untilKept(page);
  });

  await t.test("a version that doesn't fit works online, and leaves the stored one", async () => {
    const origin = proxy.url;
    const { usage } = await devtools.send("Storage.getUsageAndQuota", { origin });
    await devtools.send("Storage.overrideQuotaForOrigin", { origin, quotaSize: usage + 300_000 });
    await release(4, { "large.bin": randomBytes(1 << 20) });
    await untilShown(page, "A new version");
    await page.reload();
    await assertVersion(page, 4);
    await opensOffline(3);
    await devtools.send("Storage.overrideQuotaForOrigin", { origin });
  });

  await t.test("a draft reaches the developer at each change, and no visitor", async (t) => {
    const developer = await open(browser, node.url("a"));
    await untilKept(developer);
    const draft = folder(version(5));
    background(t, ["--data", node.data, "app", "run", draft, "--name", "a"]);
    await assertVersion(developer, 5);
    writeFileSync(join(draft, "app.js"), version(6)["app.js"]);
    await untilShown(developer, "version 6");
    assert.equal(await page.evaluate("node.update.get()"), undefined);
    await page.reload();
    await assertVersion(page, 4);
    await untilKept(developer);
    await node.kill();
    await developer.reload();
    await untilShown(developer, "version 6");
  });
});

test("a draft that changes before its page has connected reloads the page", async (t) => {
  const [node, browser] = await Promise.all([startNode(t), launch(t)]);
  const page = (text) => `<!doctype html>${text}<script type="module">
    window.connect = (await import("/_aether/client.js")).connect;
  </script>`;
  const draft = folder({ "index.html": page("first") });
  background(t, ["--data", node.data, "app", "run", draft, "--name", "a"]);
  await eventually(() => node.aether("app", "show", "a"));
  const developer = await open(browser, node.url("a"), () => Boolean(window.connect));
  writeFileSync(join(draft, "index.html"), page("second"));
  await eventually(async () => (await read(developer, "/")).includes("second"));
  await developer.evaluate(() => void window.connect());
  await untilShown(developer, "second");
});

test("of a huge app, the code is stored first", async () => {
  const { essentials } = await tsImport("../pages/worker/listing.ts", import.meta.url);
  const chosen = (sizes) => {
    const files = Object.entries(sizes).map(([path, size]) => ({ path, size: size << 20 }));
    return essentials({ files }).map(({ path }) => path);
  };
  const sizes = { "/a.mp4": 30, "/b.png": 1, "/c.wasm": 40, "/index.html": 1 };
  assert.deepEqual(chosen(sizes), ["/index.html", "/c.wasm", "/b.png"]);
  assert.equal(chosen({ ...Array(3000).fill(0) }).length, 2000);
});
