// What the released package has stored.

import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { existsSync, rmSync, symlinkSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";

import * as A from "@automerge/automerge";
import { build } from "esbuild";
import WebSocket from "ws";

import { flushDocument } from "../dist/documents.js";
import { memoryStorage } from "../dist/index.js";
import { watchEditors } from "./documents-editors.mjs";
import { openNotes, startSpace } from "./documents-support.mjs";
import { eventually, folder, omit, root } from "./support.mjs";

const RELEASE = "585bb696";
const archive = spawnSync("git", ["archive", `${RELEASE}:apps/web/src`], { cwd: root });
const skip = archive.status !== 0 && `this clone lacks the commit ${RELEASE}`;
if (skip) omit("web/released", skip);

async function importReleased() {
  const resolveDir = folder();
  execFileSync("tar", ["-x", "-C", resolveDir], { input: archive.stdout });
  symlinkSync(join(root, "apps/web/node_modules"), join(resolveDir, "node_modules"));
  const stdin = { contents: 'export * from "./index"; export * from "./documents";', resolveDir };
  const outfile = join(resolveDir, "released.mjs");
  const tsconfigRaw = { compilerOptions: { useDefineForClassFields: false } };
  await build({ stdin, outfile, tsconfigRaw, bundle: true, packages: "external", format: "esm" });
  return import(outfile);
}

for (const lease of ["lasts", "has ended"]) {
  test(
    `the released package's unsent edits count once if its lease ${lease}`,
    { skip },
    async (t) => {
      const [node, released] = await Promise.all([startSpace(t), importReleased()]);
      const storage = memoryStorage();
      const old = await released.connect({ url: node.url("a"), WebSocket, storage });
      t.after(() => old.close());
      const notes = await released.openDocument(old.space("s"), "notes", { text: "" });
      notes.change((doc) => A.splice(doc, ["text"], 0, 0, "sent"));
      await released.flushDocument(notes);
      await node.kill();
      notes.change((doc) => A.splice(doc, ["text"], 4, 0, " unsent"));
      const { url } = (await released.openRepo(old.space("s"))).create({ isClosed: true });
      old.close();

      const tabs = [await openNotes(t, node, { storage }), await openNotes(t, node, { storage })];
      const editors = tabs.map(({ notes }) => watchEditors(notes));
      editors[0]("sent unsent");
      tabs[0].type(" one");
      await tabs[1].untilText("sent unsent one");
      tabs[1].type(" two");
      // Without this marker a killed node starts a new feed. The released node never has it.
      const marker = join(node.data, "store/spaces-marker");
      if (lease === "has ended") rmSync(marker, { recursive: true, force: true });
      const isKept = existsSync(marker);
      await node.start();
      await Promise.all(tabs.map(({ notes }) => flushDocument(notes)));
      assert.equal(await node.text(), "sent unsent one two");
      await eventually(() => editors.forEach((shows) => shows("sent unsent one two")));
      assert.equal(A.hasHeads(tabs[0].notes.doc(), A.getHeads(notes.doc())), isKept);
      const { repo } = await openNotes(t, node);
      await eventually(async () => (await repo.find(url)).doc().isClosed);
    },
  );
}
