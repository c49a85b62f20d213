// Nodes that share a space, and pages that edit its documents.

import { build } from "esbuild";

import { eventually, publish, startNode } from "./support.mjs";

/** Starts a node that serves the app `a`, with the space `s`: a new one, or that of `seed`. */
export async function startSpace(t, { seed, files } = {}) {
  const node = await startNode(t, { seed });
  if (seed) await node.aether("space", "join", await seed.aether("space", "ticket", "s"));
  await publish(node, "a", ["space:s"], files);
  node.text = async () => (await fetch(`${node.api}/v1/spaces/s/documents/notes/text`)).text();
  node.untilText = (text) => eventually(async () => (await node.text()) === text);
  return node;
}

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
