// How the dashboard sorts problems by their causes, and which of their ends are good news.

import assert from "node:assert/strict";
import { test } from "node:test";

import { tsImport } from "tsx/esm/api";

const { causesOf } = await tsImport("../pages/dashboard/mesh/causes.ts", import.meta.url);
const { logOf } = await tsImport("../pages/dashboard/mesh/log.ts", import.meta.url);

const peer = (number) => `Peer${number}Id`;
const nodes = [1, 2, 3, 30].map((number) => ({
  peer: peer(number),
  name: `node${number}`,
  answer: number === 3 ? "silent" : "ok",
}));
const problem = (id, more) => ({
  id,
  about: id.split(":")[0],
  severity: "warning",
  nodes: [peer(1)],
  says: "",
  since: 1,
  ...more,
});
const dead = problem("dead", { about: "node", nodes: [peer(3)], advice: "`aether run`" });
const short = (kind, name) => problem(`${kind}: a: short_of_members`, { advice: `start ${name};` });
const halted = problem("ledger: dev: no_quorum", {
  severity: "critical",
  says: "dev: no quorum",
  advice: "start node2 and node3",
});
const cards = (...problems) =>
  causesOf({ nodes, problems }).map(({ about, severity, effects }) =>
    [severity, about, ...effects.map(({ about }) => about)].join(" "),
  );

test("absent nodes are one cause, as severe as its worst effect", () => {
  const suspect = problem("suspect", { about: "node", nodes: [peer(2)] });
  assert.deepEqual(
    cards(halted, dead, suspect, short("broker", "node3"), short("store", "node3")),
    ["critical node ledger broker store"],
  );
});

test("what a dead node doesn't explain keeps its own card", () => {
  const others = [short("store", "node30"), problem("queue: mail"), problem("chain: a: diverged")];
  assert.equal(cards(dead, ...others).length, 4);
});

test("effects share a card before their cause is known", () => {
  assert.deepEqual(cards(short("broker", "node3"), short("store", "node3")), [
    "warning broker store",
  ]);
});

test("a full disk and a cut link explain their effects", () => {
  assert.deepEqual(cards(problem("store: a: disk_full"), problem("disk: full")), [
    "warning disk store",
  ]);
  const cut = problem(`cut ${peer(2)}`, { about: "link", nodes: [peer(2), peer(1)] });
  assert.deepEqual(cards(cut, problem(`ledger: a: cut of ${peer(2)}`)), ["warning link ledger"]);
});

test("only a testnet is told to heal", () => {
  const advice = (testnet) => causesOf({ nodes, problems: [dead] }, testnet)[0].advice;
  assert.equal(advice(), dead.advice);
  assert.match(advice({ nodes: [{ peer: peer(3), process: "killed" }] }), /aether testnet heal/);
});

test("a problem is resolved only if things got better", () => {
  const ended = { kind: "problem_ended", time: 5, says: "ended (ledger): dev: works, 3 of 4" };
  const began = { kind: "problem_began", time: 5, says: "node1 reports (ledger): dev: no quorum" };
  const kinds = (events, ...problems) => logOf({ nodes, events, problems }).map(({ kind }) => kind);
  assert.deepEqual(kinds([ended, began], halted), ["problem_began"]);
  assert.deepEqual(kinds([ended], halted), ["ended"]);
  assert.deepEqual(kinds([{ ...ended, peer: peer(3) }]), ["ended"]);
  assert.deepEqual(kinds([ended], { ...halted, says: "other: no quorum" }), ["problem_ended"]);
});
