// Ledgers from Node.js: through an honest node, through breaks, and through a node that lies.

import assert from "node:assert/strict";
import { test } from "node:test";

import { NodeError, Unproved, until } from "../dist/index.js";
import { watchProved } from "../dist/ledger/watch.js";
import { intercepted, startLedger } from "./dev-ledger.mjs";
import { client, eventually, publish } from "./support.mjs";

const START = 1_000_000n;
const OPTIONS = { timeout: 360_000 };

const statusOf = async (sent) => (await sent.outcome).status;

test("an app pays coins and tokens, with fees, and follows balances", OPTIONS, async (t) => {
  const node = await startLedger(t);
  const { alice, bob } = node;
  const init = "ledger init shop --validators 1 --fund alice=9000 --fee 3 --fee-per-byte 1";
  await node.aether(...init.split(" "));
  await publish(node, "till", ["ledger:shop"]);
  const coins = (await client(t, node.url("till"))).ledger("shop");
  const watched = until(coins.watchBalance(bob.address), (balance) => balance === 15n);

  const request = { to: bob.address, amount: 5n, memo: "thé ☕" };
  const all = await Promise.all([1, 2, 3].map(() => coins.pay(request, alice)));
  assert.deepEqual(await Promise.all(all.map(statusOf)), ["final", "final", "final"]);
  await watched;
  assert.deepEqual(await coins.payment(all[0].id), {
    ...(await all[0].outcome),
    ...request,
    from: alice.address,
    token: undefined,
    payees: [[bob.address, 5n]],
  });
  assert.equal((await coins.payment("00".repeat(32))).status, "absent");

  const amount = 2n ** 64n - 1n;
  const issue = JSON.stringify({ issue: { token: "TEA", amount: `${amount}` } });
  const minted = until(coins.watchBalance(alice.address, "TEA"), (balance) => balance === amount);
  const issued = await node.aether("ledger", "call", "shop", issue, "--from", "alice");
  await minted;
  await assert.rejects(coins.payment(issued), /not a payment/);
  const tea = await coins.pay({ to: bob.address, amount, token: "TEA" }, alice);
  await tea.outcome;
  assert.equal((await coins.payment(tea.id)).token, "TEA");
  assert.equal(await coins.balance(bob.address, "TEA"), amount);

  for (const [change, message] of [
    [{ token: "TEA" }, /has 0 TEA, and needs 5/],
    [{ amount: 9000n }, /insufficient funds/],
    [{ amount: 5 }, /positive BigInt/],
    [{ amount: 2n ** 64n }, /too large/],
    [{ to: "bob" }, /invalid address bob/],
    [{ memo: "é".repeat(129) }, /258 bytes/],
  ]) {
    await assert.rejects(coins.pay({ ...request, ...change }, alice), message);
  }
  await assert.rejects(coins.pay(request), /pass a signer/);
  await assert.rejects(coins.pay(request, { ...alice, sign: bob.sign }), /invalid signature/);
  assert.equal((await coins.sent()).length, 4);
});

test("an app's signed payment outlives the node, and none starts offline", OPTIONS, async (t) => {
  const node = await startLedger(t);
  await publish(node, "till", ["ledger:dev"]);
  const coins = (await client(t, node.url("till"))).ledger("dev");
  const request = { to: node.bob.address, amount: 5n };
  const watched = until(coins.watchBalance(request.to), (balance) => balance === START + 5n);
  const sign = (id) => node.kill().then(() => node.alice.sign(id));
  const sent = await coins.pay(request, { ...node.alice, sign });
  await eventually(() => assert.rejects(coins.pay(request, node.alice), /offline/));
  await node.start();
  assert.equal(await statusOf(sent), "final");
  await watched;
});

test("a payment counts once after a reload, in two tabs, with answers lost", OPTIONS, async (t) => {
  const node = await startLedger(t);
  const { coins, link } = intercepted(t, node);
  const lost = () => Promise.reject(new NodeError(0, "no answer"));
  link.answer = (path, body) => (body ? lost() : link.honest(path));
  const sent = await coins.pay({ to: node.bob.address, amount: 5n }, node.alice);
  link.close();
  await assert.rejects(sent.outcome, { name: "AbortError" });

  const tabs = [1, 2].map(() => intercepted(t, node, { storage: link.storage }));
  for (const tab of tabs) {
    tab.link.answer = (path, body) => link.honest(path, body).then(body && lost);
  }
  for (const tab of tabs) {
    const [resumed] = await tab.coins.sent();
    assert.equal(resumed.id, sent.id);
    assert.equal(await statusOf(resumed), "final");
  }
  await node.kill();
  await node.start();
  await eventually(async () => assert.equal(await tabs[0].coins.balance(sent.to), START + 5n));
});

test("wrong proofs, and proofs of something else, are refused", OPTIONS, async (t) => {
  const node = await startLedger(t);
  const { alice, bob, ledger } = node;
  await node.aether("ledger", "init", "other", "--validators", "1", "--fund", "bob=7");
  const { coins, link } = intercepted(t, node);
  const swap = (...words) => (link.answer = (path) => link.honest(path.replace(...words)));
  const refuses = (message) =>
    assert.rejects(coins.balance(bob.address), { name: "Unproved", message });

  swap(ledger, "other");
  await refuses(/genesis does not match/);
  swap(`${ledger}/accounts`, "other/accounts");
  await refuses(/different block/);
  swap(bob.address, alice.address);
  await refuses(/different row/);

  const old = await link.honest(`/v1/ledgers/dev/accounts/${bob.address}/proof`);
  link.answer = () => old.with(-1, 255);
  await refuses(/does not match the proof/);
  link.answer = () => old;
  assert.equal(await coins.balance(bob.address), START);

  link.answer = link.honest;
  const small = await coins.pay({ to: bob.address, amount: 1n }, alice);
  const large = await coins.pay({ to: bob.address, amount: 900n }, alice);
  await Promise.all([small.outcome, large.outcome]);
  swap(`${small.id}/signed`, `${large.id}/signed`);
  await assert.rejects(coins.payment(small.id), Unproved);

  const reloaded = intercepted(t, node, { storage: link.storage });
  reloaded.link.answer = (path) => (path.endsWith("proof") ? old : link.honest(path));
  await assert.rejects(reloaded.coins.balance(bob.address), /stale proof/);
});

test("a payment that the node drops and calls final expires", OPTIONS, async (t) => {
  const node = await startLedger(t);
  const { coins, link } = intercepted(t, node);
  let withheld;
  link.answer = (path, body) => {
    if (!body) return link.honest(path);
    withheld = () => link.honest(path, body);
    return { standing: "final", height: 1, time_ms: 1 };
  };
  const sent = await coins.pay({ to: node.bob.address, amount: 5n, validSeconds: 0.3 }, node.alice);
  assert.equal(await statusOf(sent), "expired");
  await assert.rejects(withheld(), /expired/);
});

test("a node's refusal counts only once the payment can't take effect", OPTIONS, async (t) => {
  const node = await startLedger(t);
  const { coins, link } = intercepted(t, node);
  const request = { to: node.bob.address, amount: 5n };
  let withheld;
  let receipts = 0;
  link.answer = (path, body) => {
    if (path.includes("/transactions/")) receipts++;
    if (!body) return link.honest(path);
    withheld = () => link.honest(path, body);
    throw new NodeError(422, "not today");
  };
  const passedOn = await coins.pay(request, node.alice);
  await eventually(() => receipts >= 2);
  await withheld();
  assert.equal(await statusOf(passedOn), "final");

  receipts = 0;
  const overtaken = await coins.pay(request, node.alice);
  await eventually(() => receipts > 0);
  link.answer = link.honest;
  assert.equal(await statusOf(await coins.pay({ ...request, amount: 1n }, node.alice)), "final");
  assert.deepEqual(await overtaken.outcome, { status: "refused", reason: "not today" });
  await assert.rejects(withheld(), /already used/);
});

test(
  "an old proof of no receipt doesn't make a final payment a refused one",
  OPTIONS,
  async (t) => {
    const node = await startLedger(t);
    const { coins, link } = intercepted(t, node);
    let absent;
    let lies = 2;
    async function sign(id) {
      absent = await link.honest(
        `/v1/ledgers/dev/transactions/${Buffer.from(id).toString("hex")}/proof`,
      );
      return node.alice.sign(id);
    }
    link.answer = (path, body) =>
      path.includes("/transactions/") && lies-- > 0 ? absent : link.honest(path, body);
    const sent = await coins.pay({ to: node.bob.address, amount: 5n }, { ...node.alice, sign });
    assert.equal(await statusOf(sent), "final");
  },
);

test("a recovered ledger is proved only with its new ticket", OPTIONS, async (t) => {
  const node = await startLedger(t);
  const balance = (ticket) => intercepted(t, node, { ticket }).coins.balance(node.bob.address);
  assert.equal(await balance(), START);
  const old = await node.aether("ledger", "ticket", "dev");
  const earlier = intercepted(t, node);
  const past = await earlier.link.honest(`/v1/ledgers/dev/accounts/${node.bob.address}/proof`);
  const sent = await earlier.coins.pay({ to: node.alice.address, amount: 1n }, node.alice);
  assert.equal(await statusOf(sent), "final");
  const ticket = await node.aether("ledger", "recover", "dev", "--force");
  assert.equal(await balance(ticket), START);
  await assert.rejects(balance(), /quorum/);
  await assert.rejects(balance(old), /quorum/);
  const { coins, link } = intercepted(t, node, { ticket });
  link.answer = (path) => (path.endsWith("proof") ? past : link.honest(path));
  await assert.rejects(coins.balance(node.bob.address), /former validators/);
  assert.throws(() => balance(ticket.slice(0, -9)), /invalid ledger ticket/);
});

test("a watched value is proved again when the node skips blocks", OPTIONS, async (t) => {
  let stream;
  let balance = 1;
  const watch = (_, watcher) => {
    stream = watcher;
    return () => {};
  };
  const context = { routes: { watch }, closed: new AbortController().signal };
  const watched = watchProved(context, "", async () => balance);
  t.after(watched.subscribe(() => {}));
  await stream.opened();
  for (const height of [500, 900]) {
    balance += 1;
    stream.event({ height, transactions: 0 });
    await eventually(() => watched.get() === balance);
  }
});
