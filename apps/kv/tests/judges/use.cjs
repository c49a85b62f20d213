// Tests a store with the npm package etcd3. The arguments are its endpoints.
const assert = require("node:assert/strict");
const { on, once } = require("node:events");
const { Etcd3, EtcdLockFailedError } = require("etcd3");

const [one, two] = process.argv.slice(2).map((hosts) => new Etcd3({ hosts }));

async function keys() {
  await one.put("k/a").value("1");
  await one.put("k/b").value("2");
  assert.deepEqual(await two.getAll().prefix("k/").strings(), { "k/a": "1", "k/b": "2" });
  assert.equal(await two.namespace("k/").get("b").string(), "2");
  const swap = () => two.if("k/a", "Value", "==", "1").then(two.put("k/a").value("3")).commit();
  assert.equal((await swap()).succeeded, true);
  assert.equal((await swap()).succeeded, false);
  assert.equal((await one.delete().prefix("k/")).deleted, "2");
}

async function transactions() {
  const add = (client) =>
    client.stm({ retries: 100 }).transact(async (tx) => {
      await tx.put("sum").value(((await tx.get("sum").number()) ?? 0) + 1);
    });
  await Promise.all([one, two, one, two, one, two].map(add));
  assert.equal(await one.get("sum").number(), 6);
}

async function watchedLease() {
  const watcher = await two.watch().key("leased").withPreviousKV().create();
  const [put, deleted] = [once(watcher, "put"), once(watcher, "delete")];
  const lease = one.lease(60);
  await lease.put("leased").value("here");
  assert.equal(String((await put)[0].value), "here");
  assert.equal((await lease.keepaliveOnce()).TTL, "60");
  await lease.revoke();
  assert.equal(String((await deleted)[1].value), "here");
  await watcher.cancel();
}

async function lock() {
  const held = await one.lock("lock").acquire();
  await assert.rejects(two.lock("lock").acquire(), EtcdLockFailedError);
  await held.release();
  assert.equal(await two.lock("lock").do(() => "held"), "held");
}

async function election() {
  const first = one.election("election").campaign("first");
  await once(first, "elected");
  const second = two.election("election").campaign("second");
  const elected = once(second, "elected");
  const observer = await two.election("election").observe();
  assert.equal(observer.leader(), "first");
  const changes = on(observer, "change");
  await first.resign();
  await elected;
  for await (const [leader] of changes) if (leader === "second") break;
  await observer.cancel();
  await second.resign();
}

async function main() {
  for (const part of [keys, transactions, watchedLease, lock, election]) await part();
  one.close();
  two.close();
  process.exitCode = 0;
}

// A promise that never settles must not pass.
process.exitCode = 1;
main();
