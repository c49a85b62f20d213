// Eight programs pay equal sums from one account through four nodes, while both are killed.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { test } from "node:test";

import { addressOfKey, signerFromSecret } from "../dist/ledger/signer.js";
import { background, client, eventually, folder, publish, startNode } from "./support.mjs";

const EACH = 8;
const SECRET = "01".repeat(32);
const addressOf = async (secret) => addressOfKey((await signerFromSecret(secret)).publicKey);

async function startValidators(t, payer) {
  const first = await startNode(t);
  const others = await Promise.all([2, 3, 4].map(() => startNode(t, { seed: first })));
  const init = ["ledger", "create", "coins", "--fund", `${payer}=100000`, "--fee", "1"];
  const ticket = await first.aether(...init);
  await Promise.all(others.map((node) => node.aether("ledger", "join", ticket)));
  const nodes = [first, ...others];
  for (const node of nodes) {
    await eventually(() => node.aether("ledger", "balance", "coins", payer));
    await publish(node, "till", ["ledger:coins"]);
  }
  return nodes;
}

test("the coins that arrive equal the payments reported final", { timeout: 900_000 }, async (t) => {
  const payer = await addressOf(SECRET);
  const payee = await addressOf("02".repeat(32));
  const nodes = await startValidators(t, payer);
  const keyFile = join(folder({ key: SECRET }), "key");
  for (const node of nodes) await node.aether("ledger", "keys", "import", "till", keyFile);

  /** The transactions that were reported final, by the payment's request id or `Sent.id`. */
  const reports = new Map();
  const report = ({ name, id }) => reports.set(name, new Set(reports.get(name)).add(id));
  const running = new Set();
  t.after(() => running.forEach((child) => child.kill("SIGKILL")));

  /** Starts a program again and again, until it succeeds. */
  async function finish(start, hear) {
    for (let code; code !== 0;) {
      t.signal.throwIfAborted();
      const child = start();
      running.add(child);
      createInterface(child.stdout).on("line", hear);
      child.stderr.on("data", (text) => process.env.PAGE_ERRORS && console.error(`${text}`));
      [code] = await once(child, "close");
      running.delete(child);
    }
  }
  function byPackage(node, ...prefix) {
    const words = [node.url("till"), SECRET, payee, join(folder(), "sent"), EACH, ...prefix];
    const start = () => spawn(process.execPath, [join(import.meta.dirname, "payer.mjs"), ...words]);
    return finish(start, (line) => report(JSON.parse(line)));
  }
  async function byCommand(node, prefix) {
    for (let number = 0; number < EACH; number++) {
      const name = prefix + number;
      const words = ["ledger", "send", "coins", payee, "5", "--from", "till", "--id", name];
      const start = () => background(t, ["--data", node.data, ...words]);
      await finish(start, (id) => report({ name, id }));
    }
  }

  // The ids that begin with "both" are paid by a command and by two programs of the package.
  const paying = Promise.all([
    ...nodes.slice(0, 3).map((node) => byPackage(node)),
    byPackage(nodes[3], "package-"),
    byPackage(nodes[0], "both-"),
    byPackage(nodes[1], "both-"),
    byCommand(nodes[2], "both-"),
    byCommand(nodes[3], "command-"),
  ]);
  const expected = 6 * EACH;
  let kills = 0;
  for (const [round, node] of nodes.entries()) {
    await eventually(() => reports.size >= (round + 0.5) * EACH);
    const victims = [...running].filter((_, index) => index % 2 === round % 2);
    kills += victims.filter((child) => child.kill("SIGKILL")).length;
    await node.kill();
    await node.start();
  }
  await paying;
  t.diagnostic(`${reports.size} payments, ${kills} programs killed`);

  const transactions = [...reports.values()].flatMap((ids) => [...ids]);
  assert(kills > 0);
  assert.deepEqual(
    [reports.size, transactions.length, new Set(transactions).size],
    [expected, expected, expected],
    "each payment is one transaction of its own",
  );
  for (const node of nodes) {
    const coins = (await client(t, node.url("till"))).ledger("coins");
    assert.equal(await eventually(() => coins.balance(payee)), BigInt(5 * reports.size));
  }
});
