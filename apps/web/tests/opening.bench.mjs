// What opening a text of 10,000 keystrokes costs: the bytes of a first opening, beside those through
// automerge-repo's WebSocket adapter, and the time in Chromium once it is stored and the link is
// silent. Bytes are counted in both directions, from the first request on.
//
// AETHER_BUILT=../../target/release node tests/opening.bench.mjs
//
// With a debug build on two busy cores, a first opening took 10.5 kB, and 17.5 to 29.9 kB through
// the adapter. A stored copy opened in 0.11 to 0.18 s, and the whole reload took 0.85 to 0.96 s.

import { once } from "node:events";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";

import * as A from "@automerge/automerge";
import { Repo } from "@automerge/automerge-repo";
import * as adapters from "@automerge/automerge-repo-network-websocket";
import { WebSocketServer } from "ws";

import { flushDocument } from "../dist/documents.js";
import { bundle, openNotes, startSpace, startWire } from "./documents-support.mjs";
import { eventually, launch, open, root, untilKept } from "./support.mjs";

const KEYS = 10_000;
const ROUNDS = 5;

const files = await bundle(`
  import { connect } from "../dist/index.js";
  import { openDocument } from "../dist/documents.js";
  const space = (await connect()).space("s");
  const start = performance.now();
  const notes = await openDocument(space, "notes", { text: "" });
  const page = performance.now();
  if (notes.doc().text.length === ${KEYS}) window.times = { page, document: page - start };`);

async function countBytes(t, port, openAt) {
  const wire = await startWire(t, port);
  const handle = await openAt(wire);
  await eventually(() => handle.doc().text.length === KEYS);
  await sleep(1000);
  return wire.bytes;
}

async function throughSyncServer(t, doc) {
  const server = new WebSocketServer({ host: "127.0.0.1", port: 0 });
  await once(server, "listening");
  const network = [new adapters.WebSocketServerAdapter(server)];
  const { url } = new Repo({ network, sharePolicy: async () => false }).import(A.save(doc));
  return countBytes(t, server.address().port, ({ port }) => {
    const network = [new adapters.WebSocketClientAdapter(`ws://127.0.0.1:${port}`)];
    return new Repo({ network }).find(url);
  });
}

async function onSilentLink(t, node) {
  const wire = await startWire(t, node.port);
  const tab = await open(await launch(t), wire.url("a"), () => Boolean(window.times));
  await untilKept(tab, ["/main.js", "/automerge.wasm"]);
  wire.set("silent");
  for (let round = 0; round < ROUNDS; round++) {
    await tab.reload();
    const { page, document } = await eventually(() => tab.evaluate("window.times ?? false"));
    console.log(`silent link: openDocument ${document.toFixed()} ms, reload ${page.toFixed()} ms`);
  }
}

const cleanups = [];
const t = { after: (cleanup) => cleanups.push(cleanup) };
try {
  const node = await startSpace(t, { files });
  const writer = await openNotes(t, node);
  const prose = readFileSync(join(root, "LICENSE-APACHE"), "utf8").replace(/\s+/g, " ");
  for (let key = 1; key <= KEYS; key++) {
    writer.type(prose[key % prose.length]);
    if (key % 200 === 0) await flushDocument(writer.notes);
  }
  const ours = await countBytes(t, node.port, async (wire) => (await openNotes(t, wire)).notes);
  const theirs = await throughSyncServer(t, writer.notes.doc());
  const ratio = (ours / theirs).toFixed(2);
  console.log(`first opening: node ${ours} bytes, sync server ${theirs} bytes, ratio ${ratio}`);
  await onSilentLink(t, node);
} finally {
  for (const cleanup of cleanups) await cleanup();
}
// The sync server's timers would keep the process alive.
process.exit();
