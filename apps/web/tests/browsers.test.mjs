// Pages in real browsers: outages, and what other origins can do.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { test } from "node:test";

import {
  BROWSERS,
  PIXEL,
  eventually,
  launch,
  open,
  publish,
  startNode,
  untilKept,
  untilShown,
} from "./support.mjs";

async function outages(browser, node) {
  await publish(node, "tabs", ["space:tabs"]);
  const openTab = async () => {
    const tab = await open(browser, node.url("tabs"));
    await tab.evaluate(() => {
      window.seen = [];
      window.maps = Array.from({ length: 50 }, (_, at) => window.node.space("tabs").map(`m${at}`));
      window.maps.forEach((map, at) =>
        map.watch((all) => (window.seen[at] = `${[...all.keys()]}`)),
      );
    });
    return tab;
  };
  const write = (tab, key) =>
    tab.evaluate((key) => Promise.all(window.maps.map((map) => map.put(key, 1))), key);
  const untilSeen = async (tabs, keys) => {
    const seen = (tab) => tab.evaluate(() => window.seen);
    for (const tab of tabs) {
      await eventually(async () => assert.deepEqual(await seen(tab), Array(50).fill(keys)));
    }
  };
  const entries = async () =>
    (await (await fetch(`${node.api}/v1/spaces/tabs`)).json()).status.entries;
  const writeAtNode = async (key) => {
    const request = { method: "PUT", body: "1", headers: { "content-type": "application/json" } };
    for (let at = 0; at < 50; at++)
      await fetch(`${node.api}/v1/spaces/tabs/maps/m${at}/${key}`, request);
  };

  const tabs = [];
  while (tabs.length < 6) tabs.push(await openTab());
  await writeAtNode("a");
  await untilSeen(tabs, "a");
  await untilKept(tabs[0]);

  // Some of these writes are on their way when the node dies.
  await write(tabs[1], "b");
  await node.kill();
  await write(tabs[5], "c");
  await tabs.pop().close();
  await node.start();
  await writeAtNode("d");
  await untilSeen(tabs, "a,b,c,d");
  await tabs[0].evaluate(() => window.node.flush());

  const before = await entries();
  await node.kill();
  await tabs[0].evaluate(() => window.maps[0].put("e", 1));
  for (const tab of tabs) await tab.close();
  const again = [await openTab(), await openTab()];
  await eventually(() => again[0].evaluate(() => window.seen[0] === "a,b,c,d,e"));
  await node.start();
  for (const tab of again) await tab.evaluate(() => window.node.flush());
  assert.equal(await entries(), before + 1);
  for (let at = 0; at < 50; at++) {
    const { entries } = await (await fetch(`${node.api}/v1/spaces/tabs/maps/m${at}`)).json();
    assert.equal(entries.map(({ key }) => key).join(), at ? "a,b,c,d" : "a,b,c,d,e");
  }
  for (const tab of again) await tab.close();
}

/** Tries each way to reach an app from a page, and returns those that worked. */
async function reach(origin, api, blob) {
  const loads = (target, event = "onload") =>
    new Promise((resolve, reject) => Object.assign(target, { [event]: resolve, onerror: reject }));
  const add = (tag, properties) =>
    document.body.appendChild(Object.assign(document.createElement(tag), properties));
  const ways = {
    fetch: () => fetch(`${origin}/_aether/session`),
    header: () => fetch(`${api}/_aether/session`, { headers: { "aether-app": "mine" } }),
    api: () => fetch(`${api}/v1/spaces`),
    image: () => loads(add("img", { src: `${origin}/_aether/blobs/${blob}` })),
    socket: () => loads(new WebSocket(`${origin.replace("http", "ws")}/_aether/socket`), "onopen"),
  };
  const results = await Promise.allSettled(Object.values(ways).map(async (way) => way()));
  // These tell the page nothing, so the test looks for their effects.
  const blocked = () => new Promise((resolve) => (document.onsecuritypolicyviolation = resolve));
  const frame = add("iframe", { src: `${origin}/#framed` });
  await Promise.race([loads(frame), blocked()]).catch(() => {});
  const post = { method: "POST", mode: "no-cors", body: location.host };
  for (const url of [`${origin}/_aether/blobs`, `${api}/v1/blobs`])
    await fetch(url, post).catch(() => {});
  const form = add("form", { action: `${origin}/_aether/blobs`, method: "POST", target: "sink" });
  const sink = add("iframe", { name: "sink", src: "about:blank" });
  const submit = async () => {
    form.submit();
    await Promise.race([loads(sink), blocked()]);
  };
  await submit().catch(() => {});
  return Object.keys(ways).filter((_, at) => results[at].status === "fulfilled");
}

async function isolation(t, browser, node) {
  await publish(node, "mine", ["space:mine", "blobs"]);
  await publish(node, "other", ["space:other"]);
  const foreign = createServer((_, response) => {
    response.setHeader("content-type", "text/html").end("<!doctype html><body>");
  });
  await once(foreign.listen(0, "127.0.0.1"), "listening");
  t.after(() => foreign.close().closeAllConnections());
  const mine = await open(browser, node.url("mine"));
  const [blob, space] = await mine.evaluate(async (pixel) => {
    const picture = await (await fetch(`data:image/gif;base64,${pixel}`)).blob();
    return [await window.node.blobs.add(picture), window.node.space("mine").grant.id];
  }, PIXEL);
  const attempt = (page) => page.evaluate(reach, node.url("mine"), node.api, blob);
  const blobs = async () => (await node.json("blob", "list")).blobs.length;
  const before = await blobs();

  const { port } = foreign.address();
  for (const url of [
    `http://127.0.0.1:${port}`,
    `http://mine.localhost:${port}`,
    node.url("other"),
  ]) {
    const page = await open(browser, url, () => true);
    assert.deepEqual(await attempt(page), [], url);
    for (const frame of page.mainFrame().childFrames()) {
      assert.notEqual(await frame.title().catch(() => ""), "test", url);
    }
    await page.close();
  }
  assert.equal(await blobs(), before);
  assert.deepEqual(await attempt(mine), ["fetch", "image", "socket"]);
  await eventually(async () => (await blobs()) === before + 2);

  // After the refused sockets, Firefox delays the next one, and the page starts without it.
  const other = await open(browser, node.url("other"), () => window.node.online.get());
  const statuses = await other.evaluate(
    async (space, blob) => {
      const { routes } = window.node.space("other").context;
      const calls = [
        routes.call("GET", `/v1/spaces/${space}/maps/m`),
        routes.call("PUT", "/v1/spaces/mine/maps/m/k", 1),
        routes.call("PUT", "/v1/apps/other/grants/space:mine"),
        window.node.blobs.get(blob),
        fetch("/v1/spaces"),
        fetch(`/_aether/blobs/${blob}`, { headers: { "aether-app": "mine" } }),
      ];
      return Promise.all(calls.map(async (call) => (await call.catch((error) => error)).status));
    },
    space,
    blob,
  );
  assert.deepEqual(statuses, [403, 403, 403, 403, 404, 403]);
}

async function consent(browser, node) {
  const name = "<img src=x>";
  await publish(node, "asks");
  const app = await open(browser, node.url("asks"));
  await app.evaluate((space) => {
    window.node.close();
    window.aether.connect({ wants: { space } }).then(() => document.body.append("granted"));
  }, name);
  await untilShown(app, `asks for space:${name}`);
  const page = await open(
    browser,
    await app.$eval("#aether-notice", (link) => link.href),
    () => true,
  );
  await untilShown(page, `Read and edit the space “${name}”`);
  await page.click("button");
  await untilShown(app, "granted");
  await untilShown(page, "Take back");
  await page.click("button");
  await untilShown(app, "asks for");
}

async function leaving(browser, node) {
  await publish(node, "room", ["space:room"]);
  const watcher = await open(browser, node.url("room"));
  const page = await open(browser, node.url("room"));
  const untilPresent = (count) =>
    eventually(() => watcher.evaluate((count) => window.count === count, count));
  await watcher.evaluate(
    () =>
      void window.node
        .space("room")
        .presence("p")
        .watch((all) => (window.count = all.length)),
  );
  await page.evaluate(() => window.node.space("room").presence("p").set(1));
  await untilPresent(1);
  await page.goto(`${node.url("room")}/elsewhere`);
  await untilPresent(0);
}

for (const name of BROWSERS) {
  test(name, async (t) => {
    const [browser, node] = await Promise.all([launch(t, name), startNode(t)]);
    await t.test("six tabs with 50 watches each lose nothing in outages", () =>
      outages(browser, node),
    );
    await t.test("other origins read and write nothing", () => isolation(t, browser, node));
    await t.test("a page that is left is no longer present", () => leaving(browser, node));
    await t.test("the user grants a space, and takes it back", () => consent(browser, node));
  });
}
