// A map's copy in the browser stays what the node has, whatever the page does.

import assert from "node:assert/strict";
import { test } from "node:test";

import { memoryStorage } from "../dist/index.js";
import { client, eventually, publish, startNode } from "./support.mjs";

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
