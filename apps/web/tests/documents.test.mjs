// Documents and presence in Node.js, against real nodes.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { rmSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";

import * as A from "@automerge/automerge";
import { generateAutomergeUrl } from "@automerge/automerge-repo";
import WebSocket from "ws";

import { documentStatus, flushDocument, openDocument, resetDocument } from "../dist/documents.js";
import { memoryStorage } from "../dist/index.js";
import { backUp, openNotes, startSpace } from "./documents-support.mjs";
import { eventually, folder, publish } from "./support.mjs";

test("pages and the API edit one text, at two nodes", async (t) => {
  const one = await startSpace(t);
  const two = await startSpace(t, { seed: one });
  const ada = await openNotes(t, one);
  const bob = await openNotes(t, two);
  ada.type("tea 😀");
  await flushDocument(ada.notes);
  assert.equal(await one.aether("doc", "show", "s", "notes"), "tea 😀");
  await fetch(`${one.api}/v1/spaces/s/documents/notes/text`, { method: "PUT", body: "tea" });
  await bob.untilText("tea");

  await t.test("changeAt edits an older version", async () => {
    const heads = bob.notes.heads();
    bob.notes.change((doc) => A.splice(doc, ["text"], 0, 0, "green "));
    const after = bob.notes.changeAt(heads, (doc) => A.splice(doc, ["text"], 3, 0, "s"));
    assert.deepEqual(after, bob.notes.heads());
    await ada.untilText("green teas");
  });

  await t.test("created, cloned and named documents are found", async () => {
    const content = { list: [1.5, null], bytes: Uint8Array.of(1), count: new A.Counter(2) };
    const created = ada.repo.create(content);
    for (const { url } of [created, ada.repo.clone(created)]) {
      await eventually(async () =>
        assert.deepEqual(A.toJS((await bob.repo.find(url)).doc()), content),
      );
    }
    (await openDocument(ada.space, "list", { a: [], b: 1 })).change((doc) => doc.a.push(1));
    const list = await openDocument(bob.space, "list", { b: 1, a: [] });
    await eventually(() => list.doc().a.length === 1);
    assert.deepEqual(Object.keys((await openDocument(bob.space, "list", {})).doc()), []);
    assert.match(documentStatus(await openDocument(bob.space, "list", {})).get().warning, /list/);
    assert.match(await two.aether("space", "contents", "s"), /document +list/);
    assert.deepEqual(JSON.parse(await two.aether("doc", "show", "s", "list")), { a: [1], b: 1 });
  });

  await t.test("presence shows the other pages, through a break, until they close", async () => {
    const eve = await openNotes(t, one);
    const [adas, bobs, eves] = [ada, bob, eve].map(({ space }) => space.presence("here"));
    const sees = (presence, names) =>
      eventually(() =>
        assert.deepEqual(
          presence
            .get()
            .map(({ value }) => value)
            .sort(),
          names,
        ),
      );
    adas.set("ada");
    bobs.set("bob");
    eves.set("eve");
    await sees(adas, ["bob", "eve"]);
    await sees(bobs, ["ada", "eve"]);
    let heard;
    bob.notes.on("ephemeral-message", ({ message }) => (heard = message));
    await eventually(() => (ada.notes.broadcast({ at: 1 }), heard?.at === 1));
    await one.kill();
    await sees(adas, []);
    await one.start();
    await sees(adas, ["bob", "eve"]);
    eve.close();
    await sees(bobs, ["ada"]);
    bobs.clear();
    await sees(adas, []);
  });
});

test("at one node", async (t) => {
  const node = await startSpace(t);
  const reported = t.mock.method(console, "error", () => {});

  await t.test("a refused change is reported, and kept until it is reset", async () => {
    const storage = memoryStorage();
    const first = await openNotes(t, node, { storage });
    assert.throws(() => first.notes.change((doc) => (doc.file = new Uint8Array(1 << 20))), /blob/);
    first.type("a");
    first.notes.change((doc) => (doc["k".repeat(2000)] = 1));
    first.type("b");
    await assert.rejects(flushDocument(first.notes), { status: 422 });
    assert.match(reported.mock.calls.at(-1).arguments[0], /refused/);
    first.close();
    const second = await openNotes(t, node, { storage });
    assert.equal((await resetDocument(second.notes)).text, "ab");
    second.type("c");
    await node.untilText("ac");
  });

  await t.test("a reader follows and can't write", async () => {
    await publish(node, "reader");
    await node.aether("app", "grant", "reader", "space:s", "--read-only");
    const reader = await openNotes(t, node, {}, "reader");
    assert.throws(() => reader.type("x"), { status: 403 });
    (await openNotes(t, node)).type("d");
    await eventually(() => reader.notes.doc().text.endsWith("d"));
  });

  await t.test("reloads keep their lane, and the storage is compacted", async (t) => {
    const storage = memoryStorage();
    const before = await node.text();
    const actors = new Set();
    const reloads = Number(process.env.AETHER_RELOADS ?? 70);
    for (let reload = 0; reload < reloads; reload++) {
      const page = await openNotes(t, node, { storage });
      page.type("r");
      actors.add(A.getActorId(page.notes.doc()));
      if (reload % 10) await flushDocument(page.notes);
      page.close();
    }
    await node.untilText(before + "r".repeat(reloads));
    assert.equal(actors.size, 1);
    assert.ok((await storage.list("documents/")).length < 68);
  });

  await t.test("a full storage is reported, and edits still reach the node", async () => {
    const storage = memoryStorage();
    const page = await openNotes(t, node, { storage });
    storage.write = () => Promise.reject(new Error("full"));
    page.type("f");
    await assert.rejects(page.repo.flush(), /failed to store/);
    await node.untilText(page.notes.doc().text);
  });

  await t.test("200 documents are sent at once, and no more are opened", async (t) => {
    const { repo } = await openNotes(t, node);
    const handles = Array.from({ length: 199 }, (_, number) => repo.create({ number }));
    assert.throws(() => repo.create(), /too many/);
    await Promise.all(handles.map(flushDocument));
    await repo.removeFromCache(handles[7].documentId);
    assert.equal((await repo.find(handles[7].url)).doc().number, 7);
  });

  await t.test("a paste of 200,000 letters arrives", async () => {
    const { space } = await openNotes(t, node);
    const long = await openDocument(space, "long", { text: "" });
    const text = "0123456789".repeat(20_000);
    long.change((doc) => A.splice(doc, ["text"], 0, 0, text));
    await flushDocument(long);
    assert.ok((await node.aether("doc", "show", "s", "long")) === text);
  });
});

test("an edit whose answer is lost counts once, though the node has a new feed", async (t) => {
  const node = await startSpace(t);
  const storage = memoryStorage();
  class Deaf extends WebSocket {
    send(text) {
      if (text.includes('"changes":')) this.onmessage = null;
      super.send(text);
    }
  }
  const first = await openNotes(t, node, { storage, WebSocket: Deaf });
  first.type("sent ");
  await node.untilText("sent ");
  first.type("unsent");
  const { url } = first.repo.create({ isNew: true });
  assert.equal(documentStatus(first.notes).get().unsent, 2);
  first.close();
  await node.kill();
  // Without this, the node would continue its feed.
  rmSync(join(node.data, "store", "spaces-marker"), { recursive: true });
  await node.start();
  const second = await openNotes(t, node, { storage });
  await flushDocument(second.notes);
  assert.equal(await node.text(), "sent unsent");
  assert.deepEqual(second.notes.heads(), first.notes.heads());
  await eventually(() => {
    second.type("");
    assert.notEqual(A.getActorId(second.notes.doc()), A.getActorId(first.notes.doc()));
  });
  const { repo } = await openNotes(t, node);
  await eventually(async () => (await repo.find(url)).doc().isNew);
});

test("a deleted document leaves open and closed pages, and its name is free", async (t) => {
  const node = await startSpace(t);
  const storage = memoryStorage();
  const open = await openNotes(t, node);
  const closed = await openNotes(t, node, { storage });
  open.type("secret");
  await flushDocument(open.notes);
  await closed.untilText("secret");
  closed.repo.networkSubsystem.disconnect();
  closed.type(" and more");
  await closed.repo.flush();
  closed.close();
  await node.aether("doc", "delete", "s", "notes", "--yes");
  await open.untilText("");
  open.type("a");
  await node.untilText("a");
  for (const [before, options] of [
    ["a", { storage }],
    ["a+", { storage }],
    ["a++", {}],
  ]) {
    const page = await openNotes(t, node, options);
    assert.equal(page.notes.doc().text, before);
    page.type("+");
    await flushDocument(page.notes);
    page.close();
  }
  await open.untilText("a+++");
});

test("edits wait while a restored node lacks their past from another node", async (t) => {
  t.mock.method(console, "error", () => {});
  const node = await startSpace(t);
  const restore = await backUp(node);
  const peer = await startSpace(t, { seed: node });
  await fetch(`${peer.api}/v1/spaces/s/documents/notes/text`, { method: "PUT", body: "lost " });
  await node.untilText("lost ");
  await peer.kill();
  const page = await openNotes(t, node);
  const archive = join(folder(), "s.space");
  await node.aether("space", "export", "s", archive);
  await restore();
  page.type("and found");
  await assert.rejects(page.repo.find(generateAutomergeUrl()), /unavailable/);
  await node.start();
  await assert.rejects(flushDocument(page.notes), /lacks changes/);
  await node.aether("space", "import", archive);
  await node.untilText("lost and found");
});

test("automerge-repo's tests for adapters pass", async (t) => {
  const node = await startSpace(t);
  const vitest = join(import.meta.dirname, "../node_modules/vitest/vitest.mjs");
  const env = { ...process.env, APP_URL: node.url("a"), NO_COLOR: "1" };
  const options = { cwd: join(import.meta.dirname, "adapter"), env };
  const { stdout } = await promisify(execFile)(process.execPath, [vitest, "run"], options);
  assert.match(stdout, /4 passed/);
});
