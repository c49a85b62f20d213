// A browser's copy of a document, through breaks, restores and changed roles.

import assert from "node:assert/strict";
import { test } from "node:test";

import * as A from "@automerge/automerge";
import WebSocket from "ws";

import { documentAuthors, documentStatus, flushDocument } from "../dist/documents.js";
import { openDocument, resetDocument } from "../dist/documents.js";
import { memoryStorage } from "../dist/index.js";
import { proseMirror, watchEditors } from "./documents-editors.mjs";
import { backUp, openNotes, startSpace, startWire, untilCurrent } from "./documents-support.mjs";
import { eventually } from "./support.mjs";

const untilSent = ({ notes }) => eventually(() => documentStatus(notes).get().unsent === 0);
const untilRefused = ({ notes }) =>
  eventually(() => assert.equal(documentStatus(notes).get().error.status, 403));

/** Returns a browser, whose tabs open a document with the name of the test. */
async function startBrowser(t, node) {
  const wire = await startWire(t, node.port);
  const storage = memoryStorage();
  const name = t.name.slice(0, 40);
  const tab = (options) => openNotes(t, wire, { storage, name, ...options });
  return { wire, storage, name, tab, atNode: () => node.aether("doc", "show", "s", name) };
}

test("at one node", async (t) => {
  const node = await startSpace(t);
  t.mock.method(console, "error", () => {});

  await t.test("tabs share edits offline, and any sends them unchanged", async (t) => {
    const { wire, tab, atNode } = await startBrowser(t, node);
    const first = await tab();
    const shows = watchEditors(first.notes);
    wire.set("down");
    first.type("a");
    const second = await tab();
    second.type("b");
    await first.untilText("ab");
    first.type("c");
    await second.untilText("abc");
    second.type("d");
    const heads = second.notes.heads();
    second.close();
    await first.untilText("abcd");
    wire.set("up");
    await flushDocument(first.notes);
    assert.equal(await atNode(), "abcd");
    assert.deepEqual(first.notes.heads(), heads);
    shows("abcd");
  });

  await t.test("a change is stored before it is sent", async (t) => {
    const { storage, tab } = await startBrowser(t, node);
    const steps = [];
    class Watched extends WebSocket {
      send(text) {
        if (text.includes('"changes":')) steps.push("sent");
        super.send(text);
      }
    }
    const page = await tab({ WebSocket: Watched });
    const { write } = storage;
    storage.write = async (entries) => {
      await node.text();
      await write(entries);
      steps.push("stored");
    };
    page.type("a");
    await flushDocument(page.notes);
    assert.deepEqual(steps.slice(0, 2), ["stored", "sent"]);
  });

  await t.test("a copied storage loses no edit, though two pages have one lane", async (t) => {
    const [one, two] = [await startBrowser(t, node), await startBrowser(t, node)];
    const first = await one.tab();
    await two.storage.write(await one.storage.list(""));
    two.wire.set("down");
    const second = await two.tab();
    const shows = watchEditors(second.notes);
    first.type("a");
    second.type("b");
    await flushDocument(first.notes);
    two.wire.set("up");
    await flushDocument(second.notes);
    assert.match(await one.atNode(), /^(ab|ba)$/);
    shows(await one.atNode());
  });

  await t.test("on a silent link a stored document opens, and in time a new one", async (t) => {
    const { wire, name, tab } = await startBrowser(t, node);
    const first = await tab();
    first.type("kept");
    await flushDocument(first.notes);
    first.close();
    const { space } = await tab({ name: "other" });
    wire.set("silent");
    assert.equal((await openDocument(space, name, { text: "" })).doc().text, "kept");
    t.mock.timers.enable({ apis: ["setTimeout"] });
    const opening = openDocument(space, "never seen", { text: "" });
    await new Promise(setImmediate);
    t.mock.timers.tick(10_000);
    assert.equal(documentStatus(await opening).get().isCurrent, false);
    assert.ok(space.context.routes.online.get());
    t.mock.timers.reset();
  });

  await t.test("a snapshot opens a document, or joins unsent edits", async (t) => {
    const [writer, reader, away] = await Promise.all([1, 2, 3].map(() => startBrowser(t, node)));
    const [page, late] = await Promise.all([writer.tab(), away.tab()]);
    const shows = watchEditors(late.notes);
    away.wire.set("down");
    late.type("x");
    for (let key = 0; key < 300; key++) page.type("x");
    await flushDocument(page.notes);
    assert.equal((await reader.tab()).notes.doc().text.length, 300);
    assert.ok(reader.wire.bytes < 10_000, `${reader.wire.bytes} bytes`);
    away.wire.set("up");
    await flushDocument(late.notes);
    shows("x".repeat(301));
    away.wire.set("down");
    assert.equal((await away.tab()).notes.doc().text.length, 301);
  });

  await t.test("205 closed documents take no places, and are sent", async (t) => {
    const { wire, storage, tab } = await startBrowser(t, node);
    const first = await tab();
    wire.set("down");
    let url;
    for (let number = 0; number < 205; number++) {
      const handle = first.repo.create({ number });
      url = handle.url;
      await first.repo.removeFromCache(handle.documentId);
    }
    await first.repo.flush();
    first.close();
    const { space } = await tab();
    const unsent = async () => (await storage.list(`documents/${space.grant.id}/outgoing/`)).length;
    assert.equal(await unsent(), 205);
    wire.set("up");
    await eventually(async () => (await unsent()) === 0);
    assert.equal((await (await openNotes(t, node)).repo.find(url)).doc().number, 204);
  });

  await t.test("editors of all tabs follow a reset and a deletion", async (t) => {
    const { name, tab, atNode } = await startBrowser(t, node);
    const tabs = [await tab(), await tab()];
    const editors = tabs.map(({ notes }) => watchEditors(notes));
    const untilShown = (text) => eventually(() => editors.forEach((shows) => shows(text)));
    tabs[0].type("a");
    await flushDocument(tabs[0].notes);
    tabs[0].notes.change((doc) => (doc["k".repeat(2000)] = 1));
    tabs[0].type("b");
    await untilShown("ab");
    await assert.rejects(flushDocument(tabs[1].notes), { status: 422 });
    await resetDocument(tabs[1].notes);
    await untilShown("a");
    tabs[0].type("c");
    await untilShown("ac");
    await untilSent(tabs[0]);
    await node.aether("doc", "delete", "s", name, "--yes");
    await untilShown("");
    tabs[1].type("d");
    await untilShown("d");
    await eventually(async () => assert.equal(await atNode(), "d"));
  });

  await t.test("ProseMirror follows when paragraphs go", async (t) => {
    const { notes } = await (await startBrowser(t, node)).tab();
    const editor = proseMirror(notes);
    editor.type("one two");
    editor.split();
    editor.type("three");
    await flushDocument(notes);
    notes.change((doc) => (doc["k".repeat(2000)] = 1));
    editor.split(4);
    editor.type(" four");
    editor.split();
    editor.type("five");
    await resetDocument(notes);
    editor.type("!");
    await flushDocument(notes);
    for (const { text } of [editor, proseMirror(notes)]) assert.equal(text(), "one two\nthree!");
  });

  await t.test("a created document that is deleted becomes empty", async (t) => {
    const handle = (await openNotes(t, node)).repo.create({ text: "gone" });
    const heard = [];
    handle.on("change", ({ patches }) => heard.push(...patches));
    await flushDocument(handle);
    await node.aether("doc", "delete", "s", handle.url, "--yes");
    await eventually(() => assert.deepEqual(A.toJS(handle.doc()), {}));
    assert.deepEqual(heard, [{ action: "del", path: ["text"] }]);
  });

  await t.test("pages that add a field while apart edit the same one", async (t) => {
    const added = { tags: [], look: { title: "", size: 1 } };
    const browsers = [await startBrowser(t, node), await startBrowser(t, node)];
    const older = await openNotes(t, node, { name: browsers[0].name });
    const pages = await Promise.all(browsers.map(({ tab }) => tab({ added })));
    for (const [at, { notes }] of pages.entries()) {
      assert.equal(documentStatus(notes).get().unsent, 0);
      browsers[at].wire.set("down");
      notes.change((doc) => {
        doc.tags.push("tag");
        A.splice(doc, ["look", "title"], 0, 0, "t");
        if (at) doc.look.size = 2;
      });
    }
    older.type("v1");
    for (const { wire } of browsers) wire.set("up");
    const all = { text: "v1", tags: ["tag", "tag"], look: { title: "tt", size: 2 } };
    for (const page of [older, ...pages]) {
      await eventually(() => assert.deepEqual(A.toJS(page.notes.doc()), all));
      await untilSent(page);
    }
    const large = { added: { text: "x".repeat(5000) } };
    await assert.rejects(openDocument(older.space, "large", {}, large), /too large/);
  });

  await t.test("authors are live, stored, and known for unsent edits", async (t) => {
    const { wire, name, tab } = await startBrowser(t, node);
    const host = await tab();
    const authors = documentAuthors(host.notes);
    const url = await node.aether("app", "invite", "a", "carol");
    const guest = await openNotes(t, node, { url, name });
    const [me, carol] = [host, guest].map(({ space }) => space.context.session().user);
    assert.equal(carol.name, "carol");
    guest.type("c");
    guest.notes.change((doc) => (doc.entry = {}));
    await eventually(() => assert.deepEqual(authors.get().of(host.notes.doc().entry), carol));
    wire.set("down");
    host.type("h");
    const { notes } = await tab();
    await eventually(() => {
      const { all, at, of, ofChange } = documentAuthors(notes).get();
      assert.deepEqual(at(["text"], 0), carol);
      assert.deepEqual(at(["text"], A.getCursor(notes.doc(), ["text"], 1)), me);
      assert.deepEqual([notes.heads()[0], A.getHeads(notes.doc())[0]].map(ofChange), [me, me]);
      assert.equal(of(notes.doc()), undefined);
      assert.deepEqual(new Set(all), new Set([me, carol]));
    });
  });

  await t.test("what dan left when he was uninvited waits for his next invite", async (t) => {
    const { tab, atNode } = await startBrowser(t, node);
    const visit = async (guest) => tab({ url: await node.aether("app", "invite", "a", guest) });
    const first = await visit("dan");
    await node.aether("app", "uninvite", "a", "dan");
    await eventually(() => !first.space.context.routes.online.get());
    first.type("left");
    first.close();
    const eve = await visit("eve");
    await flushDocument(eve.notes);
    assert.equal(eve.notes.doc().text, "");
    eve.close();
    const { notes } = await visit("dan");
    const shows = watchEditors(notes);
    await flushDocument(notes);
    assert.equal(await atNode(), "left");
    shows("left");
    assert(A.hasHeads(notes.doc(), A.getHeads(first.notes.doc())));
    await eventually(() => documentAuthors(notes).get().at(["text"], 0).name === "dan");
  });

  await t.test("a restored node gets the browser's changes again", async (t) => {
    const restore = await backUp(node);
    const { tab, atNode } = await startBrowser(t, node);
    const page = await tab({ added: { tags: [] } });
    page.type("lost ");
    await flushDocument(page.notes);
    await restore();
    page.type("and found");
    const heads = page.notes.heads();
    await node.start();
    await flushDocument(page.notes);
    assert.match(await atNode(), /lost and found/);
    assert.deepEqual(page.notes.heads(), heads);
  });
});

test("edits resume after a promotion, and revoked ones leave the editors", async (t) => {
  t.mock.method(console, "error", () => {});
  const owner = await startSpace(t, { access: "readable" });
  const node = await startSpace(t, { seed: owner });
  const storage = memoryStorage();
  const page = await openNotes(t, node, { storage });
  const kept = await openNotes(t, node, { name: "kept" });
  const shows = watchEditors(page.notes);
  const peer = page.space.context.session().user.node;
  const grant = (role) => owner.aether("space", "grant", "s", peer, role);
  page.type("a");
  await untilRefused(page);
  await grant("writer");
  await owner.untilText("a");

  // The owner demotes the node without having seen these edits.
  await owner.kill();
  for (const { type } of [page, kept]) type(" revoked");
  await Promise.all([page, kept].map(untilSent));
  await node.kill();
  kept.repo.networkSubsystem.disconnect();
  kept.type(", but built on");
  await owner.start();
  await owner.aether("space", "expel", "s", peer);
  await node.start();
  await eventually(() => shows("a"));
  kept.repo.networkSubsystem.reconnect();
  await untilRefused(kept);
  assert.equal(kept.notes.doc().text, " revoked, but built on");

  const actor = A.getActorId(page.notes.doc());
  page.close();
  const reloaded = await openNotes(t, node, { storage });
  reloaded.type("b");
  assert.notEqual(A.getActorId(reloaded.notes.doc()), actor);
  await untilCurrent(reloaded.notes);
  await grant("writer");
  await owner.untilText("ab");
  await (await openNotes(t, owner, { name: "kept" })).untilText(" revoked, but built on");
});
