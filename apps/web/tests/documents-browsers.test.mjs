// Documents in real browsers, with their storage and locks.

import assert from "node:assert/strict";
import { test } from "node:test";

import { bundle, startSpace } from "./documents-support.mjs";
import { BROWSERS, eventually, launch, open, untilKept } from "./support.mjs";

const files = await bundle(`
  import { connect } from "../dist/index.js";
  import { documentStatus, openDocument, openRepo } from "../dist/documents.js";
  // As on a page without HTTPS.
  if (location.search === "?plain") delete Navigator.prototype.locks;
  const space = (await connect()).space("s");
  const notes = await openDocument(space, "notes", { text: "" });
  window.read = () => ({ text: notes.doc().text, unsent: documentStatus(notes).get().unsent });
  window.actor = () => A.getActorId(notes.doc());
  window.type = async (letters) => {
    for (const letter of letters) notes.change((doc) => A.splice(doc, ["text"], 0, 0, letter));
    await (await openRepo(space)).flush();
  };`);

const type = (tab, letters) => tab.evaluate((letters) => window.type(letters), letters);
const read = (tab) => tab.evaluate(() => window.read());

for (const name of BROWSERS) {
  test(`${name}: edits count once through a killed node and closed tabs`, async (t) => {
    const [node, browser] = await Promise.all([startSpace(t, { files }), launch(t, name)]);
    const openTab = () => open(browser, node.url("a"), () => Boolean(window.type));
    const stays = await openTab();
    await untilKept(stays, ["/", "/main.js", "/automerge.wasm"]);
    const closes = await openTab();
    await Promise.all([type(stays, "ab"), type(closes, "cd")]);
    await eventually(async () => (await read(closes)).text.length === 4);

    await Promise.all([type(stays, "efg"), node.kill()]);
    await eventually(async () => (await read(closes)).text.length === 7);
    await type(closes, "hi");
    await closes.close();
    const heldLocks = () => stays.evaluate(() => navigator.locks.query());
    const isSeat = ({ name }) => name.includes("/seats/");
    await eventually(async () => (await heldLocks()).held.filter(isSeat).length === 1);
    const reopened = await openTab();
    assert.match((await read(reopened)).text, /^ihgfe....$/);
    await type(reopened, "jk");
    // This tab never had a lane, and never comes back.
    const third = await openTab();
    await type(third, "lm");
    await third.close();
    await type(stays, "n");

    await node.start();
    await eventually(async () => {
      const text = await node.text();
      assert.equal([...text].sort().join(""), "abcdefghijklmn");
      for (const tab of [stays, reopened]) assert.deepEqual(await read(tab), { text, unsent: 0 });
    });
  });
}

test("without Web Locks, tabs write in different lanes, and later pages reuse them", async (t) => {
  const [node, browser] = await Promise.all([startSpace(t, { files }), launch(t)]);
  const openTab = () => open(browser, `${node.url("a")}/?plain`, () => Boolean(window.type));
  const tabs = await Promise.all([openTab(), openTab()]);
  const actors = () => Promise.all(tabs.map((tab) => tab.evaluate(() => window.actor())));
  await Promise.all([type(tabs[0], "ab"), type(tabs[1], "cd")]);
  const before = await actors();
  assert.notEqual(before[0], before[1]);
  await tabs[1].reload();
  await eventually(() => tabs[1].evaluate(() => Boolean(window.type)));
  await type(tabs[1], "e");
  assert.deepEqual(await actors(), before);
  await eventually(async () => assert.equal([...(await node.text())].sort().join(""), "abcde"));
});
