// The order of a map's entries.

import assert from "node:assert/strict";
import { test } from "node:test";

import { startSpace } from "./documents-support.mjs";
import { keysOf, newLink, untilKeys, write } from "./maps-support.mjs";
import { client } from "./support.mjs";

async function open(t, node) {
  const link = newLink();
  const page = await client(t, node.url("a"), { WebSocket: link.WebSocket });
  const map = page.space("s").map("m");
  map.order.subscribe(() => {});
  await map.order.entries();
  return { link, map, order: map.order, flush: page.flush };
}

/** Runs work while the pages can't hear each other, and then lets them send in turn. */
async function apart(pages, work) {
  for (const { link } of pages) link.cut();
  await work();
  for (const page of pages) {
    page.link.isCut = false;
    await page.flush();
  }
}

test("concurrent moves lose no edit, double nothing and revive nothing", async (t) => {
  const node = await startSpace(t);
  const pages = [await open(t, node), await open(t, node)];
  const [ada, bob] = pages;
  await Promise.all([..."dcba"].map((key) => ada.order.insert(key, 0)));
  await ada.flush();
  await untilKeys(bob.order, "d c b a");
  await apart(pages, async () => {
    await ada.map.put("d", "edited");
    await ada.order.move("d", { after: "c" });
    await ada.order.delete("b");
    await bob.order.move("d");
    await bob.order.move("b", { before: "c" });
  });
  for (const { order } of pages) {
    await untilKeys(order, "c a d");
    assert.deepEqual([...(await order.entries())].flat(), ["c", 0, "a", 0, "d", "edited"]);
  }
});

test("an entry fits between equal, missing and invalid ranks, which stay", async (t) => {
  const node = await startSpace(t);
  const ranks = { a: "a1", b: "a1", c: "a10", d: 7, e: "a1 ", f: undefined };
  await write(
    node,
    [..."abcdefx"].map((key) => [key, 0]),
  );
  await write(node, Object.entries(ranks), "m.ranks");
  const { order, link, flush } = await open(t, node);
  assert.equal(keysOf(order), "a b c d e f x");
  for (const key of "abcdef") {
    for (const [side, pair] of Object.entries({ before: `x ${key}`, after: `${key} x` })) {
      await order.move("x", { [side]: key });
      assert.equal(keysOf(order), "a b c d e f".replace(key, pair));
    }
  }
  await order.move("x", { before: "a" });
  await order.move("x", { before: "x" });
  await order.move("absent");
  assert.equal(keysOf(order), "x a b c d e f");
  await order.move("x", { before: "absent" });
  assert.equal(keysOf(order), "a b c d e f x");
  await flush();
  const written = link.calls.flatMap(({ body }) => Object.keys(body?.put ?? {}));
  assert.deepEqual(new Set(written), new Set("x"));
});

test("many moves give the order of an array", async (t) => {
  const { order } = await open(t, await startSpace(t));
  const model = [];
  for (let step = 1; step <= 600; step++) {
    const key = `k${(step * 7) % 23}`;
    if (model.includes(key)) model.splice(model.indexOf(key), 1);
    const at = (step * step) % (model.length + 1);
    await order.insert(
      key,
      step,
      step % 2 || !at ? { before: model[at] } : { after: model[at - 1] },
    );
    model.splice(at, 0, key);
    assert.equal(keysOf(order), model.join(" "));
  }
});
