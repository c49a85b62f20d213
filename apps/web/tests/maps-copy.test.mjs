// A map's copy in the browser stays what the node has, whatever the page does.

import assert from "node:assert/strict";
import { test } from "node:test";

import WebSocket from "ws";

import { memoryStorage } from "../dist/index.js";
import { backUp, startSpace } from "./documents-support.mjs";
import { newLink, untilKeys, write } from "./maps-support.mjs";
import { client, eventually, publish, startNode, whileSilent } from "./support.mjs";

/** Starts a node. Each call of `open` is a new page in one browser. */
async function setUp(t, grants = ["space:s"]) {
  const node = await startNode(t);
  await publish(node, "a", grants);
  const storage = memoryStorage();
  const open = async (options) => {
    const errors = [];
    const onError = (error) => errors.push(error.message);
    return { ...(await client(t, node.url("a"), { storage, onError, ...options })), errors };
  };
  return { node, storage, open };
}

test("changing a value that a map gave or took doesn't change the map", async (t) => {
  const { node, storage, open } = await setUp(t);
  await node.aether("map", "put", "s", "m", "bill", '{"paid":[false]}');
  await node.aether("map", "put", "s", "m", "other", "{}");
  const page = await open();
  const map = page.space("s").map("m");
  map.subscribe(() => {});
  const bill = await map.get("bill");
  const snapshot = map.get();
  for (const given of [bill, (await map.entries()).get("bill"), snapshot.get("bill")]) {
    given.paid[0] = true;
    assert.deepEqual(await map.get("bill"), { paid: [false] });
  }
  assert.equal(map.get(), map.get());

  await map.put("third", 3);
  assert.deepEqual(map.get().get("bill"), { paid: [false] });
  assert.equal(map.get().get("other"), snapshot.get("other"), "React needn't draw it again");

  const putting = map.put("bill", bill);
  bill.paid[0] = "later";
  await putting.then(page.flush);
  assert.deepEqual(await map.get("bill"), { paid: [true] });
  const stored = () => storage.get(`/v1/spaces/${page.space("s").id}/maps/m/bill`);
  await eventually(async () => (await stored()).paid[0] === true);
});

test("writes to a deleted space are set aside, and those to a closed one wait", async (t) => {
  const { node, open } = await setUp(t, ["spaces"]);
  const first = await open();
  const ids = {};
  for (const name of ["forgotten", "deleted", "closed", "open"]) {
    ids[name] = (await first.createSpace(name)).id;
  }
  first.close();
  for (const [name, id] of Object.entries(ids)) await first.space(id).map("m").put(name, 1);
  await first.space(ids.deleted).files.put("file", "text", { wait: false });
  // Creating a space makes the app forget the deleted ones, so the node refuses them differently.
  await node.aether("space", "delete", ids.forgotten, "--yes");
  await (await open({ storage: memoryStorage() })).createSpace("new");
  await node.aether("space", "delete", ids.deleted, "--yes");
  await node.aether("space", "close", ids.closed);

  const page = await open();
  const listed = ({ lost }) => lost.get().map(({ key }) => key);
  await eventually(() => listed(page).length === 3 && page.unsent.get() === 1);
  assert.deepEqual(listed(page).sort(), ["deleted", "file", "forgotten"]);
  assert.match(page.errors.join(), /can't take 3 of this browser's changes/);
  await node.aether("space", "open", ids.closed);
  await page.flush();
  for (const name of ["closed", "open"]) await node.aether("map", "get", ids[name], "m", name);
  page.close();

  const again = await open();
  assert.equal(again.unsent.get(), 0);
  await eventually(() => listed(again).length === 3);
  const file = again.lost.get().find(({ key }) => key === "file");
  assert.equal(await (await file.read()).text(), "text");
  await assert.rejects(file.restore(), /space was deleted/);
  for (const write of again.lost.get()) await write.discard();
  assert.deepEqual(listed(again), []);
});

test("a write waits for a grant that is asked for, and returns with any other", async (t) => {
  const { node, open } = await setUp(t, ["space:asked", "space:other"]);
  for (const [name, isAsked] of Object.entries({ asked: true, other: false })) {
    const page = await open({ wants: { space: "asked" } });
    const { status } = page.space(name);
    const offline = await open();
    offline.close();
    await node.aether("app", "revoke", "a", `space:${name}`);
    await eventually(() => status.get().role === null);
    await offline.space(name).map("m").put("k", 1);
    // Sending this makes the page find the other tab's write.
    const granted = page.space(isAsked ? "other" : "asked");
    await granted.map("m").put("later", 1);
    await eventually(() => page.errors.length > 0);
    assert.match(page.errors[0], isAsked ? /is not granted/ : /can't take 1/);
    assert.equal(page.lost.get().length, isAsked ? 0 : 1);

    await node.aether("app", "grant", "a", `space:${name}`);
    await eventually(() => status.get().role !== null);
    await granted.map("m").put("later", 2);
    await eventually(() => node.aether("map", "get", name, "m", "k"));
    await eventually(() => !page.lost.get().length);
    await page.flush();
    page.close();
  }
});

test("a value that JSON changes is written and reported, with the path", async (t) => {
  const page = await (await setUp(t)).open();
  const map = page.space("s").map("m");
  for (const [value, report] of [
    [new Uint8Array(1), "value (Uint8Array)"],
    [{ a: [0, { "b c": new Set() }] }, 'value.a[1]["b c"] (Set)'],
    [{ a: new Map() }, "value.a (Map)"],
    [{ a: Buffer.from("x") }, "value.a (Uint8Array)"],
    [[NaN], "value[0] (NaN)"],
    [[undefined], "value[0] (undefined)"],
    [{ a() {} }, "value.a (Function)"],
    [{ a: new Date(NaN) }, "value.a (Invalid Date)"],
    [{ a: { toJSON: () => [Infinity] } }, "value.a[0] (Infinity)"],
    [{ a: new Date(0), b: undefined, c: null, d: Object.create(null) }],
  ]) {
    await map.put("k", value);
    assert.deepEqual(await map.get("k"), JSON.parse(JSON.stringify(value)));
    const reports = page.errors.splice(0).map((text) => text.match(/value.*\)/)[0]);
    assert.deepEqual(reports, report ? [report] : []);
  }
});

/**
 * Opens the map `m` in a new page, and closes that once it has stored its cursors. Returns what the
 * page showed, and how often it asked for the map and for an author.
 */
async function visit(t, node, storage, { hasAuthors = true, write } = {}) {
  const asked = { pages: 0, authors: 0 };
  class Counting extends WebSocket {
    send(text) {
      const { call } = JSON.parse(text);
      if (call?.path.includes("/maps/m?limit")) asked.pages++;
      asked.authors += call?.body?.keys?.length ?? 0;
      super.send(text);
    }
  }
  const page = await client(t, node.url("a"), { storage, WebSocket: Counting });
  const { id, context } = page.space("s");
  const map = page.space("s").map("m");
  const { status } = await context.routes.call("GET", `/v1/spaces/${id}`);
  const end = status.entries + (write ? 1 : 0);
  (hasAuthors ? map.authors : map).subscribe(() => {});
  await map.entries();
  await write?.(map);
  await page.flush();
  if (hasAuthors) await eventually(() => asked.authors > 0);
  const rows = ["", "authors"].map((kind) => `position of ${kind}/v1/spaces/${id}/maps/m/`);
  const { epoch } = await context.routes.call("GET", `/v1/spaces/${id}/changes/m`);
  await eventually(async () => {
    const cursors = await Promise.all(rows.map((row) => storage.get(row)));
    const isAtEnd = (cursor) => cursor.epoch === epoch && cursor.position >= end;
    return cursors.slice(0, hasAuthors ? 2 : 1).every(isAtEnd);
  });
  page.close();
  const names = [...map.authors.get()].map(([key, { name }]) => [key, name]);
  return { ...asked, id, values: Object.fromEntries(map.get()), names: Object.fromEntries(names) };
}

async function putAs(t, node, guest, values) {
  const page = await client(t, await node.aether("app", "invite", "a", guest));
  for (const [key, value] of Object.entries(values)) await page.space("s").map("m").put(key, value);
  await page.flush();
  page.close();
}

test("a reload fetches only the values and authors that have changed", async (t) => {
  // An open space has no list of guests, which the node would write at a time of its own.
  const node = await startSpace(t, { access: "open" });
  const storage = memoryStorage();
  await putAs(t, node, "ada", { a: 1, b: 2, c: 3 });
  const first = await visit(t, node, storage, { write: (map) => map.delete("c") });
  assert.deepEqual([first.pages, first.values], [1, { a: 1, b: 2 }]);
  assert.deepEqual(await visit(t, node, storage), { ...first, pages: 0, authors: 1 });

  await putAs(t, node, "ada", { c: 3, d: 4, e: 5, f: 6 });
  await visit(t, node, storage);
  await putAs(t, node, "bob", { b: 2 });
  await write(node, [["f"]]);
  assert.equal((await visit(t, node, storage, { hasAuthors: false })).pages, 0);
  const later = await visit(t, node, storage);
  assert.deepEqual([later.pages, later.authors, later.names.b], [0, 2, "bob"]);
  assert.deepEqual(later.values, { a: 1, b: 2, c: 3, d: 4, e: 5 });

  // A page that only writes keeps the cursor valid.
  const writer = await client(t, node.url("a"), { storage });
  await writer.space("s").map("m").delete("e").then(writer.flush);
  await eventually(async () => !(await storage.get(`/v1/spaces/${first.id}/maps/m/e`)));
  writer.close();
  assert.equal((await visit(t, node, storage)).pages, 0);

  // A slower tab, or one of an earlier release, overwrites a row.
  await storage.write([[`/v1/spaces/${first.id}/maps/m/a`, 0]]);
  assert.deepEqual((await visit(t, node, storage)).values, { a: 1, b: 2, c: 3, d: 4 });
});

test("a revoked value leaves the copies, also of a page that has missed the rebuild", async (t) => {
  const owner = await startSpace(t, { access: "readable" });
  const writer = await startSpace(t, { seed: owner });
  const node = await startSpace(t, { seed: writer });
  const link = newLink();
  const pages = [
    await client(t, node.url("a")),
    await client(t, node.url("a"), { WebSocket: link.WebSocket }),
  ];
  const maps = pages.map((page) => page.space("s").map("m"));
  const [present, absent] = maps.map((map) => [map, map.range({ limit: 5 })]);
  for (const view of [...present, ...absent]) view.subscribe(() => {});
  const writing = await client(t, writer.url("a"));
  const peer = writing.user.get().node;
  await owner.aether("space", "grant", "s", peer, "writer");
  await eventually(() => writing.space("s").status.get().mayWrite);
  await write(owner, [["a", 1]]);
  await untilKeys(maps[0], "a");
  await owner.kill();
  await write(writer, [["revoked", 1]]);
  for (const view of [...present, ...absent]) await untilKeys(view, "a revoked");
  link.cut();
  // The owner expels the writer without having seen the value.
  await writer.kill();
  await whileSilent(node, async () => {
    await owner.start();
    await owner.aether("space", "expel", "s", peer);
  });
  for (const view of present) await untilKeys(view, "a");
  link.isCut = false;
  for (const view of absent) await untilKeys(view, "a");
});

test("a cursor doesn't hide a restore that has reached the same position", async (t) => {
  const node = await startSpace(t);
  const storage = memoryStorage();
  const restore = await backUp(node);
  for (const value of [1, 2]) {
    await restore();
    await node.start();
    await node.aether("map", "put", "s", "m", "k", `${value}`);
    assert.deepEqual((await visit(t, node, storage)).values, { k: value });
  }
});

test("stored authors get a user's new name", async (t) => {
  const node = await startSpace(t, { access: "open" });
  const storage = memoryStorage();
  for (const key of ["a", "b"]) await node.aether("map", "put", "s", "m", key, "1");
  const write = async (map) => {
    await eventually(() => map.authors.get().size === 2);
    await node.aether("person", "create", "Ada");
    await map.put("c", 1);
  };
  await visit(t, node, storage, { write });
  const map = (await client(t, node.url("a"), { storage })).space("s").map("m");
  map.authors.subscribe(() => {});
  const names = () => [...map.authors.get().values()].map(({ name }) => name);
  await eventually(() => assert.deepEqual(names(), ["Ada", "Ada", "Ada"]));
});
