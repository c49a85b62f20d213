// What becomes of a browser's acknowledged writes when its node is restored from an older backup.

import assert from "node:assert/strict";
import { test } from "node:test";

import { documentAuthors, flushDocument } from "../dist/documents.js";
import { memoryStorage } from "../dist/index.js";
import { KeptStore } from "../dist/kept/store.js";
import { backUp, openNotes, startSpace } from "./documents-support.mjs";
import { client, eventually } from "./support.mjs";

/** Returns a function that opens a page in a guest's browser. */
async function invite(t, node, name, storage = memoryStorage()) {
  const link = await node.aether("app", "invite", "a", name);
  return async () => {
    const errors = [];
    const page = await client(t, link, { storage, onError: (error) => errors.push(error.message) });
    const space = page.space("s");
    return { ...page, errors, storage, files: space.files, map: space.map("m") };
  };
}

/** Writes each key both to the map and as a file. `undefined` deletes. */
async function write({ map, files, flush }, entries) {
  for (const [key, text] of Object.entries(entries)) {
    for (const place of [map, files]) await (text ? place.put(key, text) : place.delete(key));
  }
  await flush();
}

async function assertHas({ map, files }, expected) {
  assert.deepEqual(Object.fromEntries(await map.entries()), expected);
  const read = async (name) => [name, await (await files.get(name)).text()];
  const contents = await Promise.all([...(await files.entries()).keys()].map(read));
  assert.deepEqual(Object.fromEntries(contents), expected);
}

/** Waits until a page knows that the node has all that it keeps. */
const untilReviewed = ({ storage, space }) =>
  eventually(async () => {
    const { run } = space("s").context.session();
    return (await storage.list("kept/")).every(([, write]) => write.run === run);
  });

/** Waits until a page has reviewed its writes, and returns the ones that it asks about. */
const untilAsked = ({ storage, space, lost }) =>
  eventually(async () => {
    const { run } = space("s").context.session();
    const open = (await storage.list("kept/")).filter(([, write]) => write.run !== run);
    return open.length === lost.get().length && lost.get();
  });

test("a key that may have been deleted returns only on request", async (t) => {
  const node = await startSpace(t);
  const open = await invite(t, node, "ben");
  const before = await open();
  await write(before, { edited: "1", removed: "1" });
  const restore = await backUp(node);
  await write(before, { edited: "2", removed: undefined, unseen: "2" });
  before.close();
  for (const place of ["maps/m", "attachments"]) {
    await fetch(`${node.api}/v1/spaces/s/${place}/unseen`, { method: "DELETE" });
  }
  await restore();
  await node.start();
  const ben = await open();
  assert.deepEqual(
    (await untilAsked(ben)).map(({ key }) => key),
    ["unseen", "unseen"],
  );
  await eventually(() => assertHas(ben, { edited: "2" }));
});

test("values and files return, unless they were deleted or replaced", async (t) => {
  const node = await startSpace(t, { access: "private" });
  const browsers = [await invite(t, node, "ben"), await invite(t, node, "gus")];
  const ben = await browsers[0]();
  await write(ben, { old: "1", removed: "1" });
  const restore = await backUp(node);
  const names = ["new", "old", "seen", "replaced", "deleted", "later", "absent"];
  await write(ben, { ...Object.fromEntries(names.map((key) => [key, "ben"])), removed: undefined });
  ben.map.subscribe(() => {});
  await ben.map.entries();
  for (const place of ["maps/m", "attachments"]) {
    await fetch(`${node.api}/v1/spaces/s/${place}/seen`, { method: "DELETE" });
  }
  await eventually(async () =>
    (await ben.storage.list("kept/")).every(([, { key }]) => key !== "seen"),
  );
  ben.close();
  const gus = await browsers[1]();
  await write(gus, { replaced: "gus", deleted: undefined });
  gus.close();
  const stored = await Promise.all([ben, gus].map(({ storage }) => storage.list("")));

  for (const order of [browsers, browsers.toReversed()]) {
    await restore();
    await node.start();
    const eve = await (await invite(t, node, "eve"))();
    await write(eve, { later: "eve", absent: undefined });
    for (const open of order) {
      const page = await open();
      for (const write of await untilAsked(page)) await write.restore();
      await untilReviewed(page);
      for (const error of page.errors) assert.match(error, /no longer has/);
      page.close();
    }
    await eventually(() =>
      assertHas(eve, { new: "ben", old: "ben", replaced: "gus", later: "eve" }),
    );
    eve.map.authors.subscribe(() => {});
    await eventually(() => eve.map.authors.get().get("new").name === "ben");
    eve.close();
    await Promise.all([ben, gus].map(({ storage }, at) => storage.write(stored[at])));
  }
});

test("an open page's writes return, but not as another user's or after a compaction", async (t) => {
  const node = await startSpace(t);
  const storage = memoryStorage();
  const [asBen, asGus] = [
    await invite(t, node, "ben", storage),
    await invite(t, node, "gus", storage),
  ];
  const ben = await asBen();
  await write(ben, { k: "old" });
  const restore = await backUp(node);
  await write(ben, { k: "ben" });
  await restore();
  await node.start();
  const eve = await (await invite(t, node, "eve"))();
  await eventually(() => assertHas(eve, { k: "ben" }));
  await untilReviewed(ben);
  for (const page of [ben, eve]) page.close();

  await restore();
  await node.start();
  const gus = await asGus();
  await eventually(() => gus.lost.get().length === 2);
  await assert.rejects(gus.lost.get()[0].restore(), /another user wrote "k"/);
  await eventually(() => assertHas(gus, { k: "old" }));
  gus.close();

  await node.aether("map", "put", "s", "m", "k", "1");
  await node.aether("map", "delete", "s", "m", "k");
  // A restored node refuses its first compaction.
  await eventually(() => node.aether("space", "compact", "s"));
  const again = await asBen();
  await eventually(() => again.lost.get().length === 2);
  assert.deepEqual([...(await again.map.entries())], []);
  assert.equal(await (await again.files.get("k")).text(), "old");
});

test("while a peer is away, lost writes are kept and reported", async (t) => {
  const node = await startSpace(t);
  const peer = await startSpace(t, { seed: node });
  const cy = await (await invite(t, peer, "cy"))();
  const ben = await (await invite(t, node, "ben"))();
  await write(cy, { cy: "cy" });
  await eventually(() => assertHas(ben, { cy: "cy" }));
  const restore = await backUp(node);
  await write(ben, { deleted: "ben" });
  await eventually(() => assertHas(cy, { cy: "cy", deleted: "ben" }));
  await peer.kill();
  await write(ben, { asked: "ben", discarded: "ben", waits: "ben" });
  await restore();
  await peer.start();
  await write(cy, { deleted: undefined });
  await peer.kill();
  await node.start();

  await eventually(() => ben.lost.get().length === 8);
  assert.match(ben.errors.at(-1), /no longer has 8 of this browser's changes/);
  const lost = (name) => ben.lost.get().filter(({ key }) => key === name);
  const [file, value] = await Promise.all(lost("asked").map((write) => write.read()));
  assert.deepEqual([await file.text(), value], ["ben", "ben"]);
  for (const write of lost("asked")) await write.restore();
  for (const write of lost("discarded")) await write.discard();
  await ben.flush();
  await eventually(() => assertHas(ben, { cy: "cy", asked: "ben" }));
  await peer.start();
  await eventually(() => ben.lost.get().length === 2);
  for (const write of lost("waits")) await write.restore();
  assert.deepEqual(ben.lost.get(), []);
  await eventually(() => assertHas(cy, { cy: "cy", asked: "ben", waits: "ben" }));
});

test("a page returns the changes of others, who stay their authors", async (t) => {
  const node = await startSpace(t);
  const way = async (name) => {
    const link = await node.aether("app", "invite", "a", name);
    return { url: () => link };
  };
  const [bens, storage] = [await way("ben"), memoryStorage()];
  const restore = await backUp(node);
  await fetch(`${node.api}/v1/spaces/s/documents/notes/text`, { method: "PUT", body: "a" });
  const gus = await openNotes(t, await way("gus"), { added: { tags: [] } });
  // So many changes come as a snapshot.
  let text = `a${"g".repeat(50)}`;
  for (const letter of text.slice(1)) gus.type(letter);
  await flushDocument(gus.notes);
  const ben = await openNotes(t, bens, { storage });
  ben.type("b");
  await gus.untilText((text += "b"));
  gus.type("g");
  await ben.untilText((text += "g"));
  gus.close();
  await restore();
  ben.type("b");
  await ben.repo.flush();
  ben.close();
  await node.start();

  const again = await openNotes(t, bens, { storage });
  const { routes } = again.space.context;
  const calls = t.mock.method(routes, "call");
  await flushDocument(again.notes);
  assert.equal(await node.text(), `${text}b`);
  const authors = documentAuthors((await openNotes(t, node)).notes);
  const names = () =>
    [0, 1, 51, 52, 53].map((at) => authors.get().at(["text"], at).name.slice(0, 4));
  await eventually(() => assert.deepEqual(names(), ["node", "gus", "ben", "gus", "ben"]));

  const sent = calls.mock.calls.map((call) => call.arguments);
  const [, route, body] = sent.findLast(([, , body]) => body?.receipts);
  const renamed = body.receipts.map((receipt) => btoa(atob(receipt).replace("gus", "eve")));
  const { changes } = sent.findLast(([, , body]) => body?.lane)[2];
  await routes.call("POST", route, body);
  for (const [path, altered] of [
    [route, { receipts: renamed }],
    [route, { changes }],
    [route.replace("notes", "other"), {}],
  ]) {
    await assert.rejects(routes.call("POST", path, { ...body, ...altered }), /no receipt/);
  }
});

test("kept writes are bounded, but a lost one stays", async () => {
  const kept = new KeptStore({ storage: memoryStorage() }, "write/", { count: 2, bytes: 100 });
  for (const key of "12345") {
    await kept.keep([{ space: "s", map: "m", key, value: 0 }], { session: {}, receipt: key }, []);
    if (key === "1") await kept.update(await kept.list(), { isLost: true });
  }
  assert.equal((await kept.list()).map(({ key }) => key).join(""), "145");
});
