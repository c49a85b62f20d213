// How long a keystroke takes from one Chromium page to another: through two nodes, and through one
// sync server of automerge-repo. All pages store in IndexedDB. The server stores nothing.
//
// AETHER_BUILT=../../target/release node tests/keystroke.bench.mjs

import { once } from "node:events";
import { createServer } from "node:http";
import { setTimeout as sleep } from "node:timers/promises";

import { Repo } from "@automerge/automerge-repo";
import { WebSocketServerAdapter } from "@automerge/automerge-repo-network-websocket";
import { WebSocketServer } from "ws";

import { bundle, startSpace } from "./documents-support.mjs";
import { eventually, launch, open } from "./support.mjs";

const ROUNDS = 4;
const KEYS = 20;
/** automerge-repo sends at most every 100 ms, which delays only the faster typist. */
const PAUSES_MS = [200, 60];
const TYPES = { html: "text/html", js: "text/javascript", wasm: "application/wasm" };

const EDITOR = `
  const url = location.hash.slice(1);
  const handle = url ? await repo.find(url) : repo.create({ text: "" });
  window.shown = [];
  handle.on("change", ({ doc }) => {
    while (shown.length < doc.text.length) shown.push(Date.now());
  });
  window.type = async (keys, pause) => {
    const typed = [];
    while (typed.length < keys) {
      typed.push(Date.now());
      handle.change((doc) => A.splice(doc, ["text"], doc.text.length, 0, "x"));
      await new Promise((resolve) => setTimeout(resolve, pause));
    }
    return typed;
  };
  window.url = handle.url;`;

async function startNodes(t) {
  const files = await bundle(`
    import { connect } from "../dist/index.js";
    import { openRepo } from "../dist/documents.js";
    const repo = await openRepo((await connect()).space("s"));
    ${EDITOR}`);
  const seed = await startSpace(t, { files });
  return [seed.url("a"), (await startSpace(t, { files, seed })).url("a")];
}

async function startSyncServer() {
  const files = await bundle(`
    import { Repo } from "@automerge/automerge-repo/slim";
    import { WebSocketClientAdapter } from "@automerge/automerge-repo-network-websocket";
    import { IndexedDBStorageAdapter } from "@automerge/automerge-repo-storage-indexeddb";
    const network = [new WebSocketClientAdapter("ws://" + location.host)];
    const repo = new Repo({ network, storage: new IndexedDBStorageAdapter() });
    ${EDITOR}`);
  const server = createServer((request, response) => {
    const name = request.url.slice(1) || "index.html";
    response.setHeader("content-type", TYPES[name.split(".").at(-1)] ?? "text/plain");
    response.end(files[name]);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const network = [new WebSocketServerAdapter(new WebSocketServer({ server }))];
  new Repo({ network, sharePolicy: async () => false });
  return ["one", "two"].map((name) => `http://${name}.localhost:${server.address().port}`);
}

/** Opens two pages, and returns a function that types a round and returns the delays. */
async function openPair(browser, [from, to]) {
  const isReady = () => Boolean(window.url);
  const writer = await open(browser, from, isReady);
  const reader = await open(browser, `${to}/#${await writer.evaluate("url")}`, isReady);
  let count = 0;
  return async (pause) => {
    const typed = await writer.evaluate(`type(${KEYS}, ${pause})`);
    count += KEYS;
    await eventually(() => reader.evaluate(`shown.length === ${count}`));
    await sleep(300);
    return (await reader.evaluate("shown")).slice(-KEYS).map((time, at) => time - typed[at]);
  };
}

const median = (values) => values.toSorted((one, other) => one - other)[values.length >> 1];

const cleanups = [];
const t = { after: (cleanup) => cleanups.push(cleanup) };
try {
  const browser = await launch(t);
  const pairs = [
    await openPair(browser, await startNodes(t)),
    await openPair(browser, await startSyncServer()),
  ];
  for (const warmUp of pairs) await warmUp(20);
  for (const pause of PAUSES_MS) {
    const delays = pairs.map(() => []);
    for (let round = 0; round < ROUNDS; round++) {
      for (const [at, type] of pairs.entries()) delays[at].push(...(await type(pause)));
    }
    const [nodes, server] = delays.map(median);
    const medians = `two nodes ${nodes} ms, sync server ${server} ms`;
    console.log(`a key every ${pause} ms: ${medians}, ratio ${(nodes / server).toFixed(2)}`);
  }
} finally {
  for (const cleanup of cleanups) await cleanup();
}
// The sync server's timers would keep the process alive.
process.exit();
