// Request ids, and programs that pay from one account.

import assert from "node:assert/strict";
import { test } from "node:test";

import { NodeError, until } from "../dist/index.js";
import { Reader, fromHex, join } from "../dist/ledger/bytes.js";
import { writePayment } from "../dist/ledger/calls.js";
import { readUnsigned, transactionId, writeUnsigned } from "../dist/ledger/transaction.js";
import { sleep, toHex } from "../dist/util.js";
import { intercepted, startLedger } from "./dev-ledger.mjs";
import { client, eventually, publish } from "./support.mjs";

const START = 1_000_000n;
const OPTIONS = { timeout: 360_000 };

const outcomeOf = async (paying) => (await paying).outcome;
const send = (node, ...words) => node.aether("ledger", "send", "dev", ...words, "--from", "alice");

/** Returns alice's signer, which counts its signatures and runs `before` ahead of the first. */
function counting({ alice }, before = () => {}) {
  const signer = { ...alice, count: 0 };
  signer.sign = async (id) => {
    if (signer.count++ === 0) await before();
    return alice.sign(id);
  };
  return signer;
}

test("equal payments with one nonce and one expiry are two payments", OPTIONS, async (t) => {
  const node = await startLedger(t);
  const request = { to: node.bob.address, amount: 5n };
  const first = intercepted(t, node);
  const second = intercepted(t, node);
  const proof = await first.link.honest(`/v1/ledgers/dev/accounts/${node.alice.address}/proof`);
  for (const { link } of [first, second]) {
    let isFirst = true;
    link.answer = (path, body) => {
      if (!path.includes("fresh") || !isFirst) return link.honest(path, body);
      isFirst = false;
      return proof;
    };
  }
  const now = Date.now();
  t.mock.method(Date, "now", () => now);
  const all = await Promise.all([first, second].map(({ coins }) => coins.pay(request, node.alice)));
  for (const sent of all) assert.equal((await sent.outcome).id, sent.id);
  assert.equal(await first.coins.balance(request.to), START + 10n);
});

test("a payment that lost its nonce is signed again, and shown once", OPTIONS, async (t) => {
  const node = await startLedger(t);
  for (const id of [undefined, "INVOICE-17"]) {
    const { coins, link } = intercepted(t, node);
    const listings = [];
    link.answer = (path, body) => {
      if (body) listings.push(intercepted(t, node, link).coins.sent());
      return link.honest(path, body);
    };
    const signer = counting(node, () => send(node, "bob", "1"));
    const sent = await coins.pay({ to: node.bob.address, amount: 5n, id }, signer);
    assert.equal(signer.count, 2);
    assert.equal((await sent.outcome).id, sent.id);
    assert.equal((await coins.payment(sent.id)).amount, 5n);
    const ids = (await Promise.all(listings)).flat().map((listed) => listed.id);
    assert.deepEqual(ids, [sent.id], "other tabs never see the transaction that lost");
  }
  assert.equal(await intercepted(t, node).coins.balance(node.bob.address), START + 12n);
});

test("nothing is signed again on a node's word, or once pay has returned", OPTIONS, async (t) => {
  const node = await startLedger(t);
  const { coins, link } = intercepted(t, node);
  const request = { to: node.bob.address, amount: 5n };
  let lies = 3;
  link.answer = (path, body) => {
    if (body && lies-- > 0) throw new NodeError(412, "nonce 0 was already used");
    return link.honest(path, body);
  };
  const signer = counting(node);
  const lied = await outcomeOf(coins.pay({ ...request, id: "a" }, signer));
  assert.deepEqual([lied.status, signer.count], ["final", 1]);

  link.answer = (path, body) => {
    if (body) throw new NodeError(0, "no answer");
    return link.honest(path);
  };
  const sent = await coins.pay(request, signer);
  await send(node, "bob", "1");
  assert.match((await sent.outcome).reason, /took nonce 1: pay again/);
  assert.equal(signer.count, 2);
});

test("a payment that was refused and charged is not signed again", OPTIONS, async (t) => {
  const node = await startLedger(t);
  const init = "ledger init shop --validators 1 --fund alice=100 --fee 3";
  await node.aether(...init.split(" "));
  const shop = await (await fetch(`${node.api}/v1/ledgers/shop`)).json();
  const { coins, link } = intercepted(t, { ...node, ledger: shop.id });
  const request = { to: node.bob.address, amount: 60n };
  // The first payment is held back until the second waits behind it, and the answers are lost.
  const held = [];
  link.answer = async (path, body) => {
    if (!body) return link.honest(path);
    if (held.length === 0) held.push(body);
    if (toHex(held[0]) === toHex(body)) throw new NodeError(0, "no answer");
    await link.honest(path, body).catch(() => {});
    await link.honest(path, held[0]);
    throw new NodeError(504, "no answer in time");
  };
  const first = await coins.pay(request, node.alice);
  const signer = counting(node);
  const second = await outcomeOf(coins.pay(request, signer));
  assert.deepEqual([(await first.outcome).status, second.status], ["final", "refused"]);
  assert.deepEqual([signer.count, await coins.balance(node.alice.address)], [1, 34n]);
});

test("an id is one payment through the package and the command", OPTIONS, async (t) => {
  const node = await startLedger(t);
  await publish(node, "till", ["ledger:dev"]);
  const coins = (await client(t, node.url("till"))).ledger("dev");
  const to = node.bob.address;
  const pay = (id, amount, more) => coins.pay({ to, amount, id, ...more }, node.alice);

  const first = await pay("A-1", 5n);
  assert.equal(await send(node, "bob", "5", "--id", "A-1"), (await first.outcome).id);
  await assert.rejects(send(node, "bob", "6", "--id", "A-1"), /different call/);
  const emptying = await send(node, "bob", `${START - 5n}`, "--id", "A-2");
  for (let time = 0; time < 2; time++) {
    const again = await pay("A-2", START - 5n);
    assert.deepEqual([again.id, (await again.outcome).id], [emptying, emptying]);
  }
  const listed = (await coins.sent()).map(({ id, requestId }) => [id, requestId]);
  assert.deepEqual(listed, [
    [first.id, "A-1"],
    [emptying, "A-2"],
  ]);

  for (const change of [{ amount: 6n }, { to: node.alice.address }, { memo: "tea" }]) {
    const { status, reason } = await outcomeOf(pay("A-1", 5n, change));
    assert.equal(status, "refused");
    assert.match(reason, new RegExp(`id A-1 was already used for a different call.*${first.id}`));
  }
  assert.match((await outcomeOf(pay("A-3", 5n))).reason, /insufficient funds/);
  await assert.rejects(pay("A 3", 5n), /invalid request id "A 3"/);
  await assert.rejects(pay("A-3", 5n, { validSeconds: 9 }), /omit validSeconds/);
  assert.equal(await coins.balance(to), 2n * START);
});

test("an earlier receipt counts only if it is of this very request", OPTIONS, async (t) => {
  const node = await startLedger(t);
  const paid = await send(node, "bob", "5", "--id", "paid");
  const other = await send(node, "bob", "5", "--id", "other");
  for (const hasBlocks of [true, false]) {
    const { coins, link } = intercepted(t, node);
    const lies = [other, "00".repeat(32)];
    link.answer = (path, body) => {
      if (!hasBlocks && path.endsWith("/signed")) throw new NodeError(404, "block 1 not found");
      if (body && lies.length > 0) return { standing: "final", id: lies.pop() };
      return link.honest(path, body);
    };
    const request = { to: node.bob.address, amount: 5n, id: "paid" };
    assert.equal((await outcomeOf(coins.pay(request, node.alice))).id, paid);
  }
});

test("a request that may be queued isn't refused on a node's word", OPTIONS, async (t) => {
  const node = await startLedger(t);
  const { coins, link } = intercepted(t, node);
  let withheld;
  let receipts = 0;
  link.answer = (path, body) => {
    if (path.includes("/transactions/")) receipts++;
    if (!body) return link.honest(path);
    if (withheld) throw new NodeError(422, "not today");
    withheld = () => link.honest(path, body);
    throw new NodeError(504, "no answer in time");
  };
  const sent = await coins.pay({ to: node.bob.address, amount: 5n, id: "a" }, node.alice);
  await eventually(() => receipts >= 3);
  await withheld();
  assert.equal((await sent.outcome).status, "final");
});

test("payments that release 0.1.2 stored get their outcomes", OPTIONS, async (t) => {
  const node = await startLedger(t);
  const { coins, link } = intercepted(t, node);
  const ledger = fromHex(node.ledger);
  const transfer = { to: node.bob.address, amount: 5n };
  const body = { nonce: 0n, fee: 0n, expires: BigInt(Date.now() + 600_000) };
  const call = writePayment(transfer);
  const unsigned = writeUnsigned(ledger, node.alice.publicKey, { ...body, call });
  const id = transactionId(ledger, unsigned);
  const signed = join(unsigned, [0], await node.alice.sign(id));
  const payment = { ...transfer, id: toHex(id), from: node.alice.address };
  const waiting = { payment, signed, nonce: body.nonce, expires: body.expires };
  const done = { ...waiting, outcome: { status: "final", height: 1, time: 1 } };
  const prefix = `ledger/${node.ledger}/sent/`;
  await link.storage.write([done, waiting].map((stored, index) => [prefix + index, stored]));
  const outcomes = await Promise.all((await coins.sent()).map(({ outcome }) => outcome));
  assert.deepEqual(
    outcomes.map((outcome) => outcome.id),
    [payment.id, payment.id],
  );
});

test("reading an idle ledger makes no block", OPTIONS, async (t) => {
  const node = await startLedger(t);
  await publish(node, "till", ["ledger:dev"]);
  const coins = (await client(t, node.url("till"))).ledger("dev");
  const to = node.bob.address;
  const { id, time } = await outcomeOf(coins.pay({ to, amount: 5n }, node.alice));
  const height = async () => (await (await fetch(`${node.api}/v1/ledgers/dev`)).json()).height;
  // From this age on, a request for a fresh proof would make a block.
  await eventually(() => Date.now() > time + 7000);
  const before = await height();
  await until(coins.watchBalance(to), (balance) => balance === START + 5n);
  await Promise.all([coins.balance(to), coins.balance(to, "TEA"), coins.payment(id), coins.sent()]);
  assert.equal(await height(), before);

  // Expiry counts from the call, whether the last block is old or not quite new.
  for (const pause of [0, 1000]) {
    await sleep(pause);
    const start = Date.now();
    let expires;
    const sign = (id, bytes) => {
      ({ expires } = readUnsigned(new Reader(bytes), fromHex(node.ledger)));
      return node.alice.sign(id);
    };
    await outcomeOf(coins.pay({ to, amount: 5n }, { ...node.alice, sign }));
    assert(expires >= start + 300_000);
  }
});
