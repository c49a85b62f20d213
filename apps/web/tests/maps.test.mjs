// The package in Node.js, against real nodes.

import assert from "node:assert/strict";
import { test } from "node:test";

import WebSocket from "ws";

import { memoryStorage, newId, until } from "../dist/index.js";
import { client, eventually, publish, startNode } from "./support.mjs";

async function setUp(t, grants = ["space:s"]) {
  const node = await startNode(t);
  await publish(node, "a", grants);
  return { node, connect: (options) => client(t, node.url("a"), options) };
}

/** Returns a socket that hears nothing from its first write on, and sends that write or not. */
const deafAtWrite = (isSent, reached) =>
  class extends WebSocket {
    send(text) {
      const isWrite = text.includes('"POST"');
      if (isSent || !isWrite) super.send(text);
      if (!isWrite) return;
      this.onmessage = () => {};
      reached();
    }
  };

for (const isSent of [true, false]) {
  test(`a write counts once if its ${isSent ? "answer" : "request"} is lost`, async (t) => {
    const { node, connect } = await setUp(t);
    const storage = memoryStorage();
    let isReached = false;
    const WebSocket = deafAtWrite(isSent, () => (isReached = true));
    const first = await connect({ storage, WebSocket });
    await first.space("s").map("m").put("tea", 1);
    await eventually(() => isReached);
    if (isSent) {
      await eventually(() => node.aether("map", "get", "s", "m", "tea"));
      await node.aether("map", "delete", "s", "m", "tea");
    }
    first.close();
    await node.kill();
    await node.start();

    const again = await connect({ storage });
    assert.equal(again.unsent.get(), 1);
    await again.flush();
    assert.equal(await again.space("s").map("m").get("tea"), isSent ? undefined : 1);
  });
}

test("a repeated write revives no key whose deletion a compaction has hidden", async (t) => {
  const { node, connect } = await setUp(t);
  const storage = memoryStorage();
  const first = await connect({ storage, WebSocket: deafAtWrite(true, () => {}) });
  await Promise.all(["tea", "milk"].map((key) => first.space("s").map("m").put(key, 1)));
  await eventually(() => node.aether("map", "get", "s", "m", "tea"));
  first.close();
  await node.aether("map", "delete", "s", "m", "tea");
  await node.aether("space", "compact", "s");

  const again = await connect({ storage, onError() {} });
  await again.flush();
  assert.deepEqual([...(await again.space("s").map("m").entries())], [["milk", 1]]);
  await eventually(() => again.lost.get().length > 0);
  assert.deepEqual(
    again.lost.get().map(({ key }) => key),
    ["tea"],
  );
});

test("new ids go by the node's clock", async (t) => {
  const { connect } = await setUp(t);
  const { now } = Date;
  const ids = [];
  for (const days of [1, -30, 0]) {
    const clock = t.mock.method(Date, "now", () => now() + days * 86_400_000);
    await connect();
    ids.push(newId());
    clock.mock.restore();
  }
  const hoursOff = (id) => Math.round(Math.abs(parseInt(id.slice(0, 12), 16) - now()) / 3_600_000);
  assert.deepEqual(ids.map(hoursOff), [0, 0, 0]);
});

test("a write that the node refuses is reported, and holds up no other", async (t) => {
  const { connect } = await setUp(t);
  const errors = [];
  const writer = await connect({ onError: (error) => errors.push(error.cause.key) });
  const map = writer.space("s").map("a/b ?");
  const long = "k".repeat(2000);
  const keys = ["__proto__", "ä/../?#"];
  await Promise.all([map.put(long, 1), map.put("big", "x".repeat(7 << 20))]);
  await Promise.all([map.put(`${long}2`, 1), ...keys.map((key) => map.put(key, null))]);
  await writer.flush();
  assert.deepEqual(errors, [long, "big", `${long}2`]);
  for (const one of [writer, await connect()]) {
    assert.deepEqual([...(await one.space("s").map("a/b ?").entries()).keys()], keys);
  }
});

test("half a character is replaced, as in documents", async (t) => {
  const { connect } = await setUp(t);
  const [writer, reader] = [await connect(), await connect()];
  const half = "👀".slice(0, 1);
  const value = (part) => ({ [part]: [`👀${part}`, `\\${part}`, "\\ud83d"] });
  await writer.space("s").map(half).put(half, value(half));
  await writer.flush();
  assert.deepEqual(await reader.space("s").map(half).get(half), value("\ufffd"));
  const here = reader.space("s").presence("p");
  here.subscribe(() => {});
  writer.space("s").presence("p").set(half);
  await eventually(() => here.get()[0].value === "\ufffd");
});

test("a map of several pages loads whole, and one's own writes never go back", async (t) => {
  const { connect } = await setUp(t);
  const writer = await connect();
  const map = writer.space("s").map("m");
  const seen = [];
  map.watch((all) => seen.push(all.get("count") ?? 0));
  await map.entries();
  for (let count = 1; count <= 40; count++) {
    await map.put("count", count);
    if (count % 3) await writer.flush();
  }
  assert.deepEqual(
    seen,
    seen.toSorted((a, b) => a - b),
  );
  for (let key = 0; key < 2500; key++) await writer.space("s").map("big").put(`${key}`, key);
  await writer.flush();
  assert.equal((await (await connect()).space("s").map("big").entries()).size, 2500);
});

test("a map catches up without loading anew, and a topic reports the break", async (t) => {
  const { node, connect } = await setUp(t, ["space:s", "topic:news"]);
  let socket;
  let isCut = false;
  const sent = [];
  class Breakable extends WebSocket {
    constructor(url, options) {
      socket = super(isCut ? `${url}-not` : url, options);
    }
    send(text) {
      sent.push(text);
      super.send(text);
    }
  }
  const reader = await connect({ WebSocket: Breakable });
  const map = reader.space("s").map("m");
  const heard = [];
  map.subscribe(() => {});
  reader.topic("news").subscribe(
    (text) => heard.push(text),
    () => heard.push(null),
  );
  await map.entries();
  await eventually(() =>
    reader
      .topic("news")
      .publish("a\nb")
      .then(() => heard[0] === "a\nb"),
  );
  isCut = true;
  socket.terminate();
  await node.aether("map", "put", "s", "m", "tea", "1");
  await assert.rejects(reader.topic("news").publish("late"), { status: 0 });
  isCut = false;
  await eventually(() => map.get().get("tea") === 1 && heard.includes(null));
  assert.equal(sent.filter((text) => text.includes("/maps/m")).length, 1);
});

test("grants are checked by the node, and a revocation ends what is open", async (t) => {
  const { node, connect } = await setUp(t, ["space:s", "blobs"]);
  await assert.rejects(connect({ wants: { topic: "t" } }), /aether app grant a topic:t/);
  await assert.rejects(connect({ wants: { spaces: "s" } }), /can't ask for "spaces"/);
  const app = await connect();
  const { context, grant } = app.space("s");
  const route = `/v1/spaces/${grant.id}/maps/m/k`;
  const blob = await app.blobs.add("picture");
  assert.equal(await (await app.blobs.get(blob)).text(), "picture");
  let refusal;
  const watcher = { event() {}, failed: (error) => (refusal = error) };
  context.routes.watch(`/v1/spaces/${grant.id}/events/m`, watcher);

  await node.aether("app", "grant", "a", "space:s", "blobs", "--read-only");
  await until(app.online, (is) => is && context.session().grants.every((one) => !one.write));
  await assert.rejects(context.routes.call("PUT", route, 1), /may only read space:s/);
  await assert.rejects(app.space("s").map("m").put("k", 1), { status: 403 });
  await assert.rejects(app.blobs.add("other"), { status: 403 });

  await node.aether("app", "revoke", "a", "space:s", "blobs");
  await eventually(() => refusal?.status === 403);
  await assert.rejects(app.blobs.get(blob), { status: 403 });
  await assert.rejects(node.aether("app", "revoke", "a", "space:s"), /has no grant/);
});

test("with a stored copy, a healthy link gives the node's value and grants", async (t) => {
  const { node, connect } = await setUp(t);
  const storage = memoryStorage();
  for (const value of [1, 2]) {
    await node.aether("map", "put", "s", "m", "k", `${value}`);
    await node.aether("app", "grant", "a", `topic:t${value}`);
    const app = await connect({ storage });
    await app.topic(`t${value}`).publish("at once");
    assert.equal(await app.space("s").map("m").get("k"), value);
    await node.aether("map", "put", "s", "m", "k", "0");
    assert.equal(await app.space("s").map("m").get("k"), 0);
    app.close();
  }
});

test("a write stays in the stored copy if a page sends it without reading its map", async (t) => {
  const { node, connect } = await setUp(t);
  const storage = memoryStorage();
  const first = await connect({ storage });
  first.close();
  await first.space("s").map("m").put("k", 1);
  await (await connect({ storage })).flush();
  await node.kill();
  const read = async () => (await connect({ storage })).space("s").map("m").get("k");
  await eventually(async () => (await read()) === 1);
});

test("a call waits for the connection that follows a changed session", async (t) => {
  const { node, connect } = await setUp(t, ["topic:t"]);
  const app = await connect();
  const called = until(app.online, (is) => !is).then(() => app.topic("t").publish("between"));
  await Promise.all([called, node.aether("app", "grant", "a", "blobs")]);
});
