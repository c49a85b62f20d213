// Rewriting changes, with Automerge as the judge.

import assert from "node:assert/strict";
import { test } from "node:test";

import * as A from "@automerge/automerge";

import { readChange, readOperations, writeChange } from "../dist/documents/change.js";
import { addFields, isDerived } from "../dist/documents/fields.js";
import { isWithinLimits, rewrite } from "../dist/documents/rewrite.js";

const EDITS = [
  (doc, n) => (doc[`key ${n % 3}`] = [1.5, NaN, -n, 2n ** 60n, null, true, new Date(n)][n % 7]),
  (doc, n) => doc.list.splice(n % doc.list.length, n % 2, { bytes: Uint8Array.of(n), "": "é" }),
  (doc, n) => doc.count.increment(n - 50),
  (doc, n) => A.splice(doc, ["text"], n % 5, n % 3, "word"),
  (doc, n) => A.mark(doc, ["text"], { start: 1, end: 4, expand: n % 2 ? "both" : "none" }, "m", n),
  (doc) => A.splitBlock(doc, ["text"], 2, { type: "😀" }),
];
const initial = () => A.from({ text: "some text", list: [0], count: new A.Counter() }, "80");

test("added fields are created by the same changes as in Rust", () => {
  const folders = [{ url: new A.ImmutableString("inbox") }];
  const added = { tags: [], folders, summary: "né", views: new A.Counter(10) };
  const { doc, changes } = addFields(A.init(), { added });
  assert.deepEqual(A.toJS(doc), { added });
  assert.ok(changes.every(isDerived));
  // From `derived_changes_are_stable_and_bound_to_their_actors`, which has two more fields.
  const rusts = "539734df 6b28f75d 763a673f e7aa1cfa fed704b0 ffbe20d3".split(" ");
  assert.equal(A.getHeads(doc).filter((head) => rusts.includes(head.slice(0, 8))).length, 4);
});

test("changes of concurrent authors encode to Automerge's bytes", () => {
  const base = initial();
  const docs = ["aa", "11", "cc"].map((actor) => A.clone(base, actor));
  let seed = 1;
  const random = (below) => (seed = (seed * 48271) % 0x7fffffff) % below;
  for (let step = 0; step < 200; step++) {
    const at = random(3);
    docs[at] = A.change(docs[at], `step ${step}`, (doc) => {
      for (let left = random(4); left >= 0; left--) EDITS[random(EDITS.length)](doc, random(100));
    });
    const change = readChange(A.getLastLocalChange(docs[at]));
    assert.deepEqual(writeChange(change, readOperations(change)).bytes, change.bytes);
    if (!random(4)) docs[at] = A.merge(docs[at], docs[(at + 1) % 3]);
  }
});

test("rewritten changes have the same content, within the limits", () => {
  const base = initial();
  let doc = A.emptyChange(A.clone(base, "ff"));
  for (let n = 0; n < 21; n++) doc = A.change(doc, (doc) => EDITS.forEach((edit) => edit(doc, n)));
  doc = A.change(doc, (doc) => {
    // Nulls take no bytes. The first part would end within the mark.
    doc.list.push(...Array(1999).fill(null));
    A.mark(doc, ["text"], { start: 5, end: 9 }, "last", true);
    doc.list.push(...Array(3000).fill(null));
  });
  const changes = rewrite(base, A.getChanges(base, doc).map(readChange), "01");
  assert.ok(changes.every((change) => isWithinLimits(change)));
  assert.equal(readOperations(changes[21]).length, 2001);
  assert.deepEqual(rewrite(base, changes, "01"), changes);
  const [rewritten] = A.applyChanges(
    base,
    changes.map(({ bytes }) => bytes),
  );
  assert.deepEqual(A.toJS(A.load(A.save(rewritten))), A.toJS(doc));
  assert.deepEqual(A.spans(rewritten, ["text"]), A.spans(doc, ["text"]));
});
