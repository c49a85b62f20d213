// Pages whose downloads take long.

import assert from "node:assert/strict";
import { once } from "node:events";
import { connect, createServer } from "node:net";
import { test } from "node:test";

import { client, eventually, launch, open, publish, startNode, untilKept } from "./support.mjs";

/** Starts a way to a port that holds up the downloads of files until `release`. */
async function startGate(t, port) {
  const gate = { downloads: 0 };
  const released = new Promise((resolve) => (gate.release = resolve));
  const server = createServer((near) => {
    const far = connect(port, "127.0.0.1");
    for (const socket of [near, far]) socket.on("error", () => {}).unref();
    far.pipe(near).on("close", () => far.destroy());
    near.on("data", async (data) => {
      if (data.includes("GET /_aether/attachments/") && !/if-none-match/i.test(data)) {
        gate.downloads++;
        await released;
      }
      far.write(data);
    });
  });
  t.after(() => server.close());
  await once(server.listen(0, "127.0.0.1"), "listening");
  return Object.assign(gate, { port: server.address().port });
}

test("slow downloads", async (t) => {
  const node = await startNode(t);
  await publish(node, "a", ["space:s"]);

  await t.test("hold up no socket", async (t) => {
    t.mock.method(globalThis, "fetch", () => new Promise(() => {}));
    let page;
    void client(t, node.url("a")).then((connected) => (page = connected));
    await eventually(() => page.online.get());
  });

  await t.test("hold up no upload, and happen once for all tabs and reloads", async (t) => {
    const names = [..."0123456789"];
    for (const body of names) {
      await fetch(`${node.api}/v1/spaces/s/attachments/${body}`, { method: "PUT", body });
    }
    const [browser, gate] = [await launch(t), await startGate(t, node.port)];
    const load = (names) => {
      const { url } = window.node.space("s").files;
      window.loaded = Promise.all(names.map(async (name) => (await fetch(url(name))).text()));
    };
    const first = await open(browser, `http://a.localhost:${gate.port}`);
    await untilKept(first);
    await first.evaluate(load, names);
    await eventually(() => gate.downloads >= 3);
    await first.reload();
    const tabs = [first, await open(browser, first.url())];
    for (const tab of tabs) {
      await eventually(() => tab.evaluate("node.online.get()"));
      await tab.evaluate(load, names);
    }
    assert.equal(gate.downloads, 3);
    await first.evaluate('node.space("s").files.put("new", "1").then(node.flush)');
    gate.release();
    for (const tab of tabs) assert.deepEqual(await tab.evaluate("loaded"), names);
    assert.equal(gate.downloads, names.length);
  });
});
