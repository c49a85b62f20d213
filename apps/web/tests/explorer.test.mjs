// The ledger's explorer shows each transaction once, with its real outcome.
//
// The ledger and its outcomes are real. Which block gets a copy is up to races between nodes, so
// the test adds the copies to the node's answers, in the form that the node gives them.

import assert from "node:assert/strict";
import { join as joinPath } from "node:path";
import { test } from "node:test";

import { fromHex, join } from "../dist/ledger/bytes.js";
import { writePayment } from "../dist/ledger/calls.js";
import { transactionId, writeUnsigned } from "../dist/ledger/transaction.js";
import { toHex } from "../dist/util.js";
import { startLedger } from "./dev-ledger.mjs";
import { eventually, launch, untilShown } from "./support.mjs";

const APPLIED = "applied";
const CHARGED = "refused, fee paid";

/** Founds a ledger with three payments in blocks of their own, and a refusal that paid its fee. */
async function startShop(t) {
  const node = await startLedger(t);
  await node.aether(..."ledger init shop --validators 1 --fund alice=100 --fee 3".split(" "));
  const base = `${node.api}/v1/ledgers/shop`;
  const get = async (path) => (await fetch(base + path)).json();
  const ledger = (await get("")).id;
  async function submit(nonce, amount) {
    const call = writePayment({ to: node.bob.address, amount });
    const body = { nonce, fee: 3n, expires: 0n, call };
    const unsigned = writeUnsigned(fromHex(ledger), node.alice.publicKey, body);
    const id = transactionId(fromHex(ledger), unsigned);
    const signed = join(unsigned, [0], await node.alice.sign(id));
    await fetch(`${base}/transactions?deadline_seconds=0.1`, { method: "POST", body: signed });
    return toHex(id);
  }
  const decided = (id) =>
    eventually(async () => {
      const { height, why } = await get(`/transactions/${id}`);
      const at = height ?? Number(/in block (\d+)/.exec(why)[1]);
      const { calls } = await get(`/blocks/${at}`);
      return { id, height: at, call: calls.find((call) => call.id === id) };
    });
  const first = await decided(await submit(0n, 1n));
  // Behind a gap, a call isn't tried before its block.
  const overdrawn = await submit(2n, 900n);
  const second = await decided(await submit(1n, 2n));
  const charged = await decided(overdrawn);
  const last = await decided(await submit(3n, 4n));
  const lostId = await submit(0n, 7n);
  const lost = { id: lostId, call: { ...first.call, id: lostId } };
  return { ...node, ledger, first, second, charged, last, lost };
}

/** Opens a tab. `answers` has functions that replace the node's answers, by the end of a path. */
async function visit(t, shop) {
  const page = await (await launch(t)).newPage();
  const answers = new Map();
  await page.setViewport({ width: 1100, height: 800 });
  await page.setRequestInterception(true);
  page.on("request", async (request) => {
    const [, answer] = [...answers].find(([end]) => request.url().endsWith(end)) ?? [];
    await (answer ? request.respond(await answer(request.url())) : request.continue());
  });
  const go = async (place) => {
    await page.goto(`${shop.api}/explorer#/${shop.ledger}${place}`);
    await page.waitForSelector(`main[data-shown="#/${shop.ledger}${place}"]`);
  };
  /** Waits until the rows with a transaction are these ids, each with the text of its last cell. */
  const lists = (name, within, expected) =>
    eventually(async () => {
      const rows = await page.$$eval(`${within} tr:has([href*="/tx/"])`, (all) =>
        all.map((row) => [row.querySelector('[href*="/tx/"] span').title, row.lastChild.innerText]),
      );
      assert.deepEqual(rows.sort(), expected.map(([{ id }, text]) => [id, text]).sort(), name);
      const into = process.env.AETHER_SCREENSHOTS;
      if (into) await page.screenshot({ path: joinPath(into, `explorer-${name}.png`) });
    });
  return { page, answers, go, lists };
}

test("each transaction is shown once, with its real outcome", { timeout: 600_000 }, async (t) => {
  const shop = await startShop(t);
  const { first, second, charged, last, lost } = shop;
  const { page, answers, go, lists } = await visit(t, shop);
  const copies = [
    [first, first, "applied, and repeated in the same block"],
    [last, first, "applied in an earlier block"],
    [first, last, "too early, and applied later"],
    [last, last, "too early, and applied later in the same block"],
    [charged, charged, "charged, and repeated in the same block"],
    [first, charged, "too early, and charged later"],
    [last, charged, "charged in an earlier block"],
    [first, lost, "never with any effect"],
    [first, lost, "the same, twice in a block"],
    [last, lost, "the same, in another block"],
  ];
  for (const [{ height }] of copies) {
    const here = copies.filter(([block]) => block.height === height);
    const added = here.map(([, { call }]) => ({ ...call, done: false }));
    answers.set(`/blocks/${height}`, async (url) => {
      const block = await (await fetch(url)).json();
      const calls =
        height === first.height ? [...block.calls, ...added] : [...added, ...block.calls];
      return { contentType: "application/json", body: JSON.stringify({ ...block, calls }) };
    });
  }

  const all = [[charged, CHARGED], ...[first, second, last].map((paid) => [paid, APPLIED])];
  await go("");
  await lists("overview", "main", all);
  await go("/transactions");
  await lists("transactions", "main", all);

  for (const [block, other] of [
    [first, last],
    [last, first],
  ]) {
    await go(`/block/${block.height}`);
    await lists("block", '[aria-label="Transactions"]', [[block, APPLIED]]);
    await lists("block", '[aria-label="Without effect in this block"]', [
      [other, `${APPLIED} in block ${other.height}`],
      [charged, `${CHARGED} in block ${charged.height}`],
      [lost, "no effect so far"],
    ]);
  }
  await go(`/block/${charged.height}`);
  const beside = second.height === charged.height ? [[second, APPLIED]] : [];
  await lists("charged", "main", [[charged, CHARGED], ...beside]);

  // A node that joined late lacks the block of `first`.
  answers.set(`${first.id}/signed`, () => ({ status: 404, body: "{}" }));
  for (const [{ id }, text] of [
    [first, `Final in block ${first.height}`],
    [last, `Final in block ${last.height}`],
    [charged, `Refused in block ${charged.height}, and paid its fee`],
    [lost, "knows of no effect"],
  ]) {
    await go(`/tx/${id}`);
    await untilShown(page, text);
  }

  // A stream breaks after the first of a block's two equal payments, and begins that block again.
  const payment = { from: shop.alice.address, to: shop.bob.address, amount_text: "1" };
  const event = (id, height) => `data: ${JSON.stringify({ ...payment, id, height })}\n\n`;
  const [double, later] = ["aa", "bb"].map((byte) => byte.repeat(32));
  const streams = [event(double, 90), event(double, 90).repeat(2) + event(later, 91)];
  answers.set(`${shop.bob.address}/events`, () => ({ body: streams.shift() ?? "" }));
  await go(`/account/${shop.bob.address}`);
  await page.waitForSelector(`[title="${later}"]`);
  const shown = await page.$$eval('[href*="/tx/"] span', (links) => links.map((one) => one.title));
  assert.deepEqual(shown, [later, double, double, last.id, second.id, first.id]);
});
