// What a browser shows while its node is silent or away. AETHER_ALL_BROWSERS=1 adds Firefox.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { test } from "node:test";

import { backUp } from "./documents-support.mjs";
import { BROWSERS, PIXEL, eventually, launch, open, publish, startNode } from "./support.mjs";
import { omit, untilKept, untilShown, whileSilent } from "./support.mjs";

const APP = {
  "index.html": '<!doctype html><body><script type="module" src="/app.js"></script>',
  "app.js": `import { connect } from "/_aether/client.js";
    window.node = await connect({ wants: { space: "s", blobs: true } });
    window.space = node.space("s");
    window.gif = await (await fetch("data:image/gif;base64,${PIXEL}")).blob();
    window.loads = (target, event = "onload") => new Promise((resolve) =>
      Object.assign(target, { [event]: () => resolve(true), onerror: () => resolve(false) }));
    window.shows = (src) => loads(Object.assign(new Image(), { src }));
    const shown = [space.map("m").get("k"), shows(space.files.url("seen.gif"))];
    window.started = [...(await Promise.all(shown)), Math.round(performance.now())];`,
};
const hasStarted = () => Boolean(window.started);

/** A second of silence: 8,000 samples of one byte. */
const WAVE_HEADER = "UklGRmQfAABXQVZFZm10IBAAAAABAAEAQB8AAEAfAAABAAgAZGF0YUAfAAA=";
const WAVE = Buffer.concat([Buffer.from(WAVE_HEADER, "base64"), Buffer.alloc(8000, 128)]);

/** In a page: returns the names of the files of which it has copies. */
async function copies() {
  const rows = await window.space.context.storage.list("file/");
  return rows.map(([, { name }]) => name);
}

/** In a page: adds files with code, and returns how they load as scripts and as pages. */
async function addActiveFiles() {
  const { files } = window.space;
  const mark = 'localStorage.ran = "yes"';
  const markup = `<svg xmlns="http://www.w3.org/2000/svg"><script>${mark}</script></svg>`;
  const loaded = [];
  for (const type of ["text/javascript", "text/plain"]) {
    await files.put(type, "postMessage(1)", { type });
    const src = files.url(type);
    const script = Object.assign(document.createElement("script"), { src });
    loaded.push(await window.loads(document.body.appendChild(script)));
    loaded.push(await window.loads(new Worker(src), "onmessage"));
  }
  const types = [];
  for (const type of ["text/html", "image/svg+xml", "text/plain;,text/html"]) {
    await files.put("page", markup, { type });
    const { headers } = await fetch(files.url("page"));
    types.push([headers.get("content-disposition"), (await files.get("page")).type]);
  }
  return { loaded, types, url: files.url("page") };
}

for (const name of process.env.AETHER_ALL_BROWSERS ? BROWSERS : ["chromium"]) {
  test(name, async (t) => {
    const [browser, node] = await Promise.all([launch(t, name), startNode(t)]);
    await publish(node, "a", ["space:s", "blobs"], APP);
    const atNode = (name, init) => fetch(`${node.api}/v1/spaces/s/attachments/${name}`, init);
    await atNode("seen.gif", { method: "PUT", body: Buffer.from(PIXEL, "base64") });
    await atNode("sound.wav", { method: "PUT", body: WAVE });
    await node.aether("map", "put", "s", "m", "k", "1");
    const link = await node.aether("app", "invite", "a", "bob");
    const page = await open(browser, link, hasStarted);
    const reload = async () => {
      await page.reload();
      return eventually(() => page.evaluate("window.started ?? false"));
    };
    const range = `fetch(space.files.url("sound.wav"), { headers: { range: "bytes=8-11" } })
      .then(async (answer) => [answer.status, await answer.text()])`;
    await untilKept(page);
    const blob = await page.evaluate("node.blobs.add(gif)");
    assert(await page.evaluate(`shows(node.blobs.url("${blob}"))`));
    assert.deepEqual(await page.evaluate(range), [206, "WAVE"]);
    await eventually(async () => (await page.evaluate(copies)).length === 3);

    await t.test(
      "on a silent link, what is stored shows without waiting for a break",
      async (t) => {
        await reload();
        await whileSilent(node, async () => {
          assert.equal(await page.evaluate('space.map("m").get("k")'), 1);
          assert(await page.evaluate("node.online.get()"));
          const [value, isShown, milliseconds] = await reload();
          assert.deepEqual([value, isShown], [1, true]);
          t.diagnostic(`a reload shows a map and a picture after ${milliseconds} ms`);
        });
      },
    );

    await t.test("the invite's link opens the stored app on a silent link", async () => {
      await whileSilent(node, async () => (await open(browser, link, hasStarted)).close());
    });

    await t.test("a page that loses its network goes offline at once", async () => {
      await eventually(() => page.evaluate("node.online.get()"));
      await page.evaluate(async () => {
        const { fetch, node } = window;
        window.fetch = () => Promise.reject(new TypeError("no network"));
        node.online.subscribe(() => (window.hasNoticed = true));
        dispatchEvent(new Event("offline"));
        window.fetch = fetch;
      });
      await eventually(() => page.evaluate("window.hasNoticed === true"));
    });

    const skip = name !== "chromium" && "only Chromium can be given a smaller quota";
    if (skip) omit("web/firefox-quota", skip);
    await t.test("a full storage says so", { skip }, async () => {
      const full = await browser.newPage();
      const tools = await full.createCDPSession();
      await tools.send("Storage.overrideQuotaForOrigin", { origin: node.url("a"), quotaSize: 1e5 });
      await full.goto(node.url("a"));
      await eventually(() => full.evaluate(hasStarted));
      const put = 'space.files.put("f", new Uint8Array(1e6)).catch(String)';
      assert.match(await full.evaluate(put), /^QuotaExceededError: .* storage is full/);
      await full.close();
    });

    // Only Chromium can be told to reload this way.
    await page.reload({ ignoreCache: name === "chromium" });
    await eventually(() => page.evaluate(hasStarted));
    await node.kill();
    await t.test("after a hard reload, stored files still show", async () => {
      await eventually(() =>
        page.evaluate('shows(space.files.url("seen.gif") + "?v=" + Date.now())'),
      );
    });

    await t.test(
      "offline, the invite's link opens the app, and another link doesn't",
      async (t) => {
        const visit = async () => {
          const again = await open(browser, link, hasStarted);
          assert.equal(await again.evaluate("location.pathname + location.hash"), "/");
          await again.goto(`${link}0`);
          await untilShown(again, "doesn't answer");
          await again.close();
        };
        await visit();
        // An edge answers for a node that is away.
        const edge = createServer((_, answer) => answer.writeHead(503).end());
        t.after(() => edge.close().closeAllConnections());
        await once(edge.listen(node.port, "127.0.0.1"), "listening");
        await visit();
      },
    );

    await t.test("offline, files are added, shown and played", async () => {
      const other = await open(browser, page.url(), hasStarted);
      await other.evaluate('space.files.put("new.gif", gif)');
      const added = await other.evaluate('space.blobs.add(new Blob([gif, " "]))');
      await other.close();
      await eventually(() => page.evaluate("node.unsent.get() === 2"));
      await reload();
      for (const url of [
        '(await space.files.entries()).get("new.gif").url',
        `node.blobs.url("${blob}")`,
        `space.blobs.url("${blob}")`,
        `space.blobs.url("${added}")`,
      ]) {
        assert(await page.evaluate(`(async () => shows(${url}))()`), url);
      }
      assert.deepEqual(await page.evaluate(range), [206, "WAVE"]);
      await page.bringToFront();
      assert(
        await page.evaluate('loads(new Audio(space.files.url("sound.wav")), "onloadedmetadata")'),
      );
    });

    await t.test("no file runs as the app", async () => {
      const { loaded, types, url } = await page.evaluate(addActiveFiles);
      assert.deepEqual(loaded, [false, false, false, false]);
      const download = ["attachment", "application/octet-stream"];
      assert.deepEqual(types, [download, download, ["inline", "text/plain"]]);
      const opened = await open(browser, url, () => true);
      assert.equal(await opened.evaluate("origin"), "null");
      await opened.close();
      assert.equal(await page.evaluate("localStorage.ran"), undefined);
    });

    await node.start();
    await t.test("after a restore, a bar offers what can't be sent again unasked", async () => {
      await page.evaluate("node.flush()");
      const restore = await backUp(node);
      await page.evaluate('space.files.put("lost.gif", gif).then(node.flush)');
      await page.goto("about:blank");
      await restore();
      await node.start();
      for (const value of "23") await node.aether("map", "put", "s", "m", "other", value);
      await eventually(() => node.aether("space", "compact", "s"));
      await page.goto(link);
      await untilShown(page, "no longer has 1 of this browser's changes");
      await page.evaluate('document.querySelector("#aether-notice button").click()');
      await eventually(async () => (await atNode("lost.gif")).ok);
    });

    await t.test(
      "a closed tab's file arrives, and copies go with a deletion or the invite",
      async () => {
        await page.evaluate("node.flush()");
        assert.equal((await atNode("new.gif")).headers.get("content-type"), "image/gif");
        await atNode("seen.gif", { method: "DELETE" });
        await eventually(async () => !(await page.evaluate(copies)).includes("seen.gif"));
        assert((await page.evaluate(copies)).includes("new.gif"));
        await node.aether("app", "uninvite", "a", "bob");
        await untilShown(page, "no valid invite");
        await eventually(async () => assert.deepEqual(await page.evaluate(copies), []));
        await eventually(() => page.evaluate(async () => !(await caches.has("aether releases"))));
      },
    );
  });
}
