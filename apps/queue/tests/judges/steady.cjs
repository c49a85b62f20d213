// Works until it is killed, and prints each step: `sent NAME ID` once a message is confirmed, and
// `got NAME ID` when one is delivered. The argument has the ports of three nodes.
const { setTimeout: sleep } = require("node:timers/promises");
const { jetstream } = require("@nats-io/jetstream");
const { connect } = require("@nats-io/transport-node");
const faktory = require("faktory-worker");

const nodes = JSON.parse(process.argv[2]);
let isSending = true;
process.on("SIGUSR2", () => (isSending = false));
// The clients report each failed attempt to connect.
console.error = () => {};

async function send(js) {
  for (let id = 0; isSending; await sleep(20)) {
    const options = { msgID: `${id}`, timeout: 2000 };
    const publish = () => js.publish("js", `${id}`, options).catch(() => sleep(100).then(publish));
    await publish();
    console.log("sent js", id++);
  }
  console.log("end js 0");
}

async function main() {
  const servers = nodes.map((it) => `127.0.0.1:${it.nats}`);
  const options = { noRandomize: true, maxReconnectAttempts: -1, reconnectTimeWait: 100 };
  const js = jetstream(await connect({ servers, ...options }));
  const consumer = await js.consumers.get("js", "worker");
  const callback = (message) => (console.log("got js", message.string()), message.ack());
  await consumer.consume({ callback, expires: 2000 });
  // A worker knows one address, and waits for its node to come back.
  for (const [n, { faktory: port }] of nodes.entries()) {
    const queues = [`node${n}`, "worked"];
    const worker = new faktory.Worker({ host: "127.0.0.1", port, password: "sesame", queues });
    await worker.register("note", (id) => console.log("got faktory", id)).work();
  }
  await send(js);
}

main();
