// Ranges of maps, and the status of maps and ranges. AETHER_POSTS sets the size of the large map.
//
// With the connection and one write, 20 posts of 100 letters and their authors cost 12.9 kB at
// first and 8.0 kB after a reload, whether the map has 500 posts or 50,000.

import assert from "node:assert/strict";
import { test } from "node:test";

import { memoryStorage, until } from "../dist/index.js";
import { startSpace, startWire } from "./documents-support.mjs";
import { keysOf, newLink, untilKeys, write } from "./maps-support.mjs";
import { client, eventually } from "./support.mjs";

const valued = (keys, value) => keys.split(" ").map((key) => [key, value]);

/** Starts a node whose map has these keys. Each call of `open` is a new page in one browser. */
async function setUp(t, keys) {
  const node = await startSpace(t, { access: "open" });
  await write(node, valued(keys, 0));
  const storage = memoryStorage();
  const open = async (link = newLink(), url = node.url("a")) => {
    const page = await client(t, url, { storage, WebSocket: link.WebSocket });
    return { page, link, map: page.space("s").map("m") };
  };
  return { node, storage, open };
}

async function watched(view) {
  view.subscribe(() => {});
  await view.entries();
  return view;
}

test("ranges page through their keys", async (t) => {
  const { open } = await setUp(t, "a b/1 b/2 b/3 b/4 c \uffee 👀");
  const { map } = await open(newLink());
  for (const [span, ...pages] of [
    [{}, "a b/1", "b/2 b/3", "b/4 c", "\uffee 👀"],
    [{ prefix: "b/", reverse: true }, "b/4 b/3", "b/2 b/1"],
    [{ after: "b/1", before: "c" }, "b/2 b/3", "b/4"],
    [{ after: "b/3", before: "👀", reverse: true }, "\uffee c", "b/4"],
    [{ prefix: "z" }, ""],
  ]) {
    const range = await watched(map.range({ ...span, limit: 2 }));
    assert.equal(range, map.range({ limit: 2, ...span }), "React may ask on each render");
    for (const at of pages.keys()) {
      assert.equal(keysOf(range), pages.slice(0, at + 1).join(" "));
      assert.equal(range.hasMore.get(), at + 1 < pages.length);
      await range.more();
    }
  }
  for (const limit of [0, 1.5, undefined]) assert.throws(() => map.range({ limit }), RangeError);
});

test("a range follows changes and refills, without loading the map", async (t) => {
  const { node, open } = await setUp(t, "a b c d e f g h i j");
  const { page, link, map } = await open();
  const range = await watched(map.range({ reverse: true, limit: 3 }));
  range.authors.subscribe(() => {});
  await write(node, valued("k a1", 1));
  await untilKeys(range, "k j i");
  await write(node, valued("k j i h g", undefined));
  await untilKeys(range, "f e d");
  await Promise.all([map.delete("f"), map.delete("e"), map.put("z", 1), map.put("a2", 1)]);
  await page.flush();
  await untilKeys(range, "z d c");
  await untilKeys(range.authors, "z d c");
  assert(link.pages().every(({ path }) => /limit=[1-4]&/.test(path)));
  assert(!link.calls.some(({ body }) => body?.keys?.includes("a")));
});

test("a change that overtakes a page isn't undone by it", async (t) => {
  const { node, open } = await setUp(t, "a b c d e f g h i");
  const { link, map } = await open();
  const range = await watched(map.range({ limit: 3 }));
  const holding = link.holdPage();
  const more = [range.more(), range.more()];
  const deliver = await holding;
  assert.equal(range.status.get(), "loading");
  await write(node, [["e"], ["f", 1]]);
  await write(node, [["a", 1]]);
  await until(range, (all) => all.get("a") === 1);
  deliver();
  await Promise.all(more);
  assert.deepEqual(Object.fromEntries(range.get()), { a: 1, b: 0, c: 0, d: 0, f: 1, g: 0 });
});

test("offline, a range shows its stored first page with the unsent writes", async (t) => {
  const { node, storage, open } = await setUp(t, "b c d e f g h");
  const first = await open();
  const before = await watched(first.map.range({ limit: 2 }));
  before.authors.subscribe(() => {});
  await before.more();
  await untilKeys(before.authors, "b c d e");
  await eventually(async () => (await storage.list("range/")).some(([, row]) => row.entries));
  first.page.close();
  await write(node, [["c"], ["d", 1]]);

  const link = newLink();
  link.cut();
  const { map } = await open(link);
  const range = await watched(map.range({ limit: 2 }));
  range.authors.subscribe(() => {});
  assert.deepEqual([keysOf(range), range.status.get()], ["b c", "offline"]);
  await Promise.all([map.put("a", 1), map.put("z", 1), map.delete("b")]);
  await untilKeys(range.authors, "a c");
  await range.more();
  assert.deepEqual([keysOf(range), range.hasMore.get()], ["a c d", true], "no gap before z");
  link.isCut = false;
  await untilKeys(range, "a d e f");
});

test("a browser stores the last 100 ranges of a space", async (t) => {
  const { storage, open } = await setUp(t, "a");
  const { map } = await open();
  for (let limit = 1; limit <= 103; limit++) await map.range({ limit }).entries();
  const limits = async () => (await storage.list("range/")).map(([row]) => row.match(/=(\d+)/)[1]);
  await eventually(async () => (await limits()).includes("103"));
  await eventually(async () => (await limits()).length === 100 && !(await limits()).includes("3"));
});

test("the status tells loading from empty, offline and refused", async (t) => {
  const { node, open } = await setUp(t, "a");
  const { link, page, map } = await open();
  const views = [page.space("s").map("empty"), map.range({ limit: 1 }), map.order];
  const all = (status) => Promise.all(views.map((one) => until(one.status, (is) => is === status)));
  for (const { status } of views) status.watch(() => {});
  for (const { status } of views) assert.equal(status.get(), "loading");
  await all("current");
  link.cut();
  await all("offline");
  link.isCut = false;
  await all("current");
  await node.aether("app", "revoke", "a", "space:s");
  await all("refused");
  for (const view of [...views, page.space("s").map("unwatched")])
    await assert.rejects(view.entries(), { status: 403 });
});

test("a first screen and a reload cost the same, however many posts there are", async (t) => {
  const costs = [];
  for (const count of [500, Number(process.env.AETHER_POSTS ?? 3000)]) {
    const { node, open } = await setUp(t, "0");
    const post = (_, at) => [`${at}`.padStart(28, "0"), { text: "x".repeat(100) }];
    await write(node, Array.from({ length: count }, post));
    const wire = await startWire(t, node.port);
    const visit = async () => {
      const before = wire.bytes;
      const { page, map } = await open(newLink(), wire.url("a"));
      const range = await watched(map.range({ reverse: true, limit: 20 }));
      await until(range.authors, (all) => all.size === 20);
      await map.put("0", 1).then(page.flush);
      page.close();
      return wire.bytes - before;
    };
    costs.push([await visit(), await visit()]);
    t.diagnostic(`${count} posts: ${costs.at(-1).join(" bytes, and for a reload ")}`);
  }
  for (const at of [0, 1]) assert(costs[1][at] <= 1.5 * costs[0][at], `${costs}`);
});
