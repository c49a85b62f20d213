// Nodes that share a space, and pages that edit its documents.

import assert from "node:assert/strict";
import { once } from "node:events";
import { cpSync, rmSync } from "node:fs";
import { connect, createServer } from "node:net";

import * as A from "@automerge/automerge";
import { build } from "esbuild";

import { documentStatus, openDocument, openRepo } from "../dist/documents.js";
import { client, eventually, folder, publish, startNode } from "./support.mjs";

/** Starts a node that serves the app `a`, with the space `s`: a new one, or that of `seed`. */
export async function startSpace(t, { seed, files, access } = {}) {
  const node = await startNode(t, { seed });
  if (access) await node.aether("space", "create", "s", "--access", access);
  if (seed) await node.aether("space", "join", await seed.aether("space", "ticket", "s"));
  await publish(node, "a", ["space:s"], files);
  node.text = async () => (await fetch(`${node.api}/v1/spaces/s/documents/notes/text`)).text();
  node.untilText = (text) => eventually(async () => (await node.text()) === text);
  return node;
}

/** Backs a node up, and returns a function that kills it and restores its data. */
export async function backUp(node) {
  const backup = folder();
  await node.kill();
  cpSync(node.data, backup, { recursive: true });
  await node.start();
  return async () => {
    await node.kill();
    rmSync(node.data, { recursive: true });
    cpSync(backup, node.data, { recursive: true });
  };
}

/** Opens a text in a new client. Clients with the same `storage` are tabs of one browser. */
export async function openNotes(t, node, { name = "notes", added, ...options } = {}, app = "a") {
  const page = await client(t, node.url(app), options);
  const space = page.space("s");
  const notes = await openDocument(space, name, { text: "" }, { added });
  return {
    space,
    notes,
    repo: await openRepo(space),
    close: () => page.close(),
    type: (text) => notes.change((doc) => A.splice(doc, ["text"], doc.text.length, 0, text)),
    untilText: (text) => eventually(() => assert.equal(notes.doc().text, text)),
  };
}

export const untilCurrent = (handle) => eventually(() => documentStatus(handle).get().isCurrent);

/** Starts a way to a port that counts bytes, and can be set "up", "down" or "silent". */
export async function startWire(t, port) {
  const sockets = new Set();
  const wire = { state: "up", bytes: 0 };
  const pass = (from, to) => {
    sockets.add(from.setNoDelay().on("error", () => {}));
    from.on("close", () => sockets.delete(from) && to.end());
    from.on("data", (data) => {
      wire.bytes += data.length;
      if (wire.state === "up") to.write(data);
    });
  };
  const server = createServer((near) => {
    if (wire.state === "down") return near.destroy();
    const far = connect(port, "127.0.0.1");
    pass(near, far);
    pass(far, near);
  });
  await once(server.listen(0, "127.0.0.1").unref(), "listening");
  wire.port = server.address().port;
  wire.url = (app) => `http://${app}.localhost:${wire.port}`;
  wire.set = (state) => {
    if (state !== "silent" && state !== wire.state) for (const socket of sockets) socket.destroy();
    wire.state = state;
  };
  t.after(() => wire.set("down"));
  return wire;
}

/** The editors' bindings import Automerge with its WebAssembly, which the page loads itself. */
const slim = {
  name: "slim",
  setup: ({ onResolve, resolve }) =>
    onResolve({ filter: /^@automerge\/automerge$/ }, ({ path, kind, resolveDir }) =>
      resolve(`${path}/slim`, { kind, resolveDir }),
    ),
};

/** Returns the files of a page with a script, in which `A` is Automerge. */
export async function bundle(script) {
  const contents = `
    import * as A from "@automerge/automerge/slim";
    import wasm from "@automerge/automerge/automerge.wasm";
    await A.initializeWasm(fetch(wasm));
    ${script}`;
  const { outputFiles } = await build({
    stdin: { contents, resolveDir: import.meta.dirname },
    bundle: true,
    plugins: [slim],
    format: "esm",
    loader: { ".wasm": "file" },
    assetNames: "[name]",
    outfile: "/main.js",
    write: false,
  });
  return {
    "index.html": `<!doctype html><title>test</title><script type="module" src="main.js"></script>`,
    ...Object.fromEntries(outputFiles.map(({ path, contents }) => [path.slice(1), contents])),
  };
}
