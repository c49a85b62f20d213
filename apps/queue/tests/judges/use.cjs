// Everyday use by the clients for Node.js. The argument has the ports of three nodes.
const assert = require("node:assert/strict");
const { randomBytes } = require("node:crypto");
const { once } = require("node:events");
const { jetstream, jetstreamManager } = require("@nats-io/jetstream");
const { Kvm } = require("@nats-io/kv");
const { Objm } = require("@nats-io/obj");
const { Svcm } = require("@nats-io/services");
const { connect } = require("@nats-io/transport-node");
const faktory = require("faktory-worker");

const nodes = JSON.parse(process.argv[2]);

async function take(items, count, map = (item) => item) {
  const taken = [];
  for await (const item of await items) if (taken.push(await map(item)) === count) break;
  return taken;
}

async function streams(one, two, three) {
  const manager = await jetstreamManager(one);
  await manager.streams.add({ name: "jobs", subjects: ["jobs.*"] });
  await manager.consumers.add("jobs", { durable_name: "all", ack_policy: "explicit" });
  const publish = (n) => jetstream(two).publish(`jobs.${n}`, `${n}`, { msgID: `${n}` });
  await Promise.all([...Array(300).keys()].map(publish));
  assert((await publish(7)).duplicate);
  const stale = jetstream(one).publish("jobs.0", "", { expect: { lastSequence: 1 } });
  await assert.rejects(stale, /wrong last sequence: 300/);

  const consumer = await jetstream(three).consumers.get("jobs", "all");
  const done = async (message) => (await message.ackAck()) && Number(message.string());
  const numbers = [await done(await consumer.next())];
  numbers.push(...(await take(consumer.fetch({ max_messages: 9 }), 9, done)));
  numbers.push(...(await take(consumer.consume({ max_messages: 50 }), 290, done)));
  assert.deepEqual(numbers, [...Array(300).keys()]);
  assert.equal(await consumer.next({ expires: 1000 }), null);
  const ordered = await jetstream(two).consumers.get("jobs");
  const read = await take(ordered.consume({ max_bytes: 4096 }), 300, (it) => it.seq - 1);
  assert.deepEqual(read, numbers);
  assert.equal((await manager.streams.getMessage("jobs", { last_by_subj: "jobs.9" })).seq, 10);
  assert.equal((await manager.streams.purge("jobs", { keep: 1 })).purged, 299);
}

async function stores(one, two, three) {
  const writer = await new Kvm(one).create("settings", { history: 5 });
  const reader = await new Kvm(two).open("settings");
  const watch = await (await new Kvm(three).open("settings")).watch();
  const revision = await writer.create("a.b", "1");
  await assert.rejects(reader.create("a.b", "2"), /wrong last sequence/);
  await reader.update("a.b", "2", revision);
  assert.equal((await writer.get("a.b")).string(), "2");
  assert.deepEqual(await take(reader.keys("a.*")), ["a.b"]);
  assert.deepEqual(await take(reader.history(), 9, (it) => it.string()), ["1", "2"]);
  assert.deepEqual(await take(watch, 2, (it) => it.string()), ["1", "2"]);
  await writer.purge("a.b");
  assert.deepEqual(await take(reader.history(), 9, (it) => it.operation), ["PURGE"]);

  const data = randomBytes(1_000_000);
  const info = await (await new Objm(two).create("blobs")).putBlob({ name: "large" }, data);
  const blobs = await new Objm(three).open("blobs");
  await blobs.link("alias", info);
  assert(data.equals(await blobs.getBlob("alias")));
  assert.deepEqual((await blobs.list()).map((it) => it.name), ["large", "alias"]);
  assert(await blobs.destroy());
}

async function services(one, two) {
  const service = await new Svcm(one).add({ name: "words", version: "1.0.0" });
  service.addEndpoint("shout", (_, request) => request.respond(request.string().toUpperCase()));
  const ask = () => two.request("shout", "hi").catch(ask);
  assert.equal((await ask()).string(), "HI");
  const [stats] = await take(new Svcm(two).client().stats("words"), 1);
  assert.equal(stats.endpoints[0].num_requests, 1);
  await service.stop();
}

async function jobs() {
  const at = (n) => ({ host: "127.0.0.1", port: nodes[n].faktory, password: "sesame" });
  const client = await faktory.connect(at(0));
  const worker = new faktory.Worker({ ...at(2), queues: ["js"], concurrency: 2 });
  worker.register("add", (a, b) => worker.emit("sum", a + b));
  worker.register("break", () => Promise.reject(new Error("on purpose")));
  await worker.work();
  const push = (type, args, more) => {
    return Object.assign(client.job(type, ...args), { queue: "js" }, more).push();
  };
  const at1s = new Date(Date.now() + 1000).toISOString();
  const [[sum]] = await Promise.all([once(worker, "sum"), push("add", [1, 2], { at: at1s })]);
  assert(sum === 3 && Date.now() >= Date.parse(at1s));
  await Promise.all([once(worker, "fail"), push("break", [], { retry: -1 })]);
  assert.equal((await client.info()).faktory.tasks.Dead.size, 1);
  await client.dead.ofType("break").discard();
  assert.equal((await client.info()).faktory.tasks.Dead.size, 0);
  await Promise.all([worker.stop(), client.close()]);
}

async function main() {
  const clients = await Promise.all(nodes.map((it) => connect({ port: it.nats })));
  for (const scenario of [streams, stores, services]) await scenario(...clients);
  await Promise.all(clients.map((it) => it.close()));
  console.log("@nats-io: streams, consumers, keys, objects and services");
  await jobs();
  console.log("faktory-worker: a password, a job for later, failure and the dead set");
  process.exit(0);
}

process.exitCode = 1;
main();
