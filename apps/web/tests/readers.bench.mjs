// What the readers of a public app cost its host, on Linux: node tests/readers.bench.mjs [READERS]

import { readFileSync } from "node:fs";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";

import { readers, signUp, visit } from "./crowd.mjs";
import { eventually, freePort, publish, startNode } from "./support.mjs";

const READERS = Number(process.argv[2] ?? 1000);
const POSTS = 50_000;

async function fill(node) {
  for (let start = 0; start < POSTS; start += 1000) {
    const keys = Array.from({ length: 1000 }, (_, index) => `${1e6 + start + index}`);
    const put = Object.fromEntries(keys.map((key) => [key, { text: "word ".repeat(30) }]));
    const headers = { "content-type": "application/json" };
    const init = { method: "POST", headers, body: JSON.stringify({ put }) };
    await fetch(`${node.api}/v1/spaces/s/maps/posts`, init);
  }
}

/** Returns the median and the most of the milliseconds until all readers have a post. */
async function deliver(writer, all, name) {
  const times = [];
  for (let round = 0; round < 15; round++) {
    const key = `${name}${round}`;
    const start = performance.now();
    await writer.call("PUT", `maps/posts/${key}`, "news");
    while (!all.every(({ events }) => events.at(-1).key === key)) await sleep(2);
    times.push(Math.round(performance.now() - start));
  }
  times.sort((one, other) => one - other);
  return `${times[7]} ms, at most ${times.at(-1)}`;
}

test("readers", async (t) => {
  const address = `127.0.0.1:${await freePort()}`;
  const origin = `http://${address}`;
  const node = await startNode(t, { flags: ["--app", `a=${address}`] });
  const memory = () => {
    const status = readFileSync(`/proc/${node.child.pid}/status`, "utf8");
    const megabytes = (field) => Math.round(status.match(`${field}:\\s*(\\d+)`)[1] * 0.001024);
    return `${megabytes("VmRSS")} MB, at most ${megabytes("VmHWM")}`;
  };
  await publish(node, "a", ["space:s"]);
  await node.aether("app", "door", "a", "space:s", "--sign-up");
  await fill(node);
  console.log(`memory with ${POSTS} posts: ${memory()}`);
  const all = await readers(t, origin, READERS);
  const writer = await visit(t, origin, 1, (await signUp(origin, 1, "Ada")).token);
  console.log(`a post reaches ${READERS} readers in ${await deliver(writer, all, "calm")}`);

  const flooder = await visit(t, origin, 2, (await signUp(origin, 2, "Eve")).token);
  const statuses = {};
  let isFlooding = true;
  const flood = async (lane) => {
    for (let number = 0; isFlooding; number++) {
      const write = () => flooder.call("PUT", `maps/spam/${lane}-${number}`, "spam");
      const { status } = await (lane % 2 ? write() : flooder.call("GET", "maps/posts?limit=1000"));
      statuses[status] = (statuses[status] ?? 0) + 1;
    }
  };
  const floods = Array.from({ length: 64 }, (_, lane) => flood(lane));
  await eventually(() => statuses[429] > 100);
  console.log(`during a flood in ${await deliver(writer, all, "flood")}`);
  isFlooding = false;
  await Promise.all(floods);
  console.log(`the flood's answers: ${JSON.stringify(statuses)}`);
  console.log(`memory with the readers: ${memory()}`);
});
