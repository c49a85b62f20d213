// All nodes as one endpoint: each request of these clients goes to a random node.

import assert from "node:assert/strict";

import { JsonRpcProvider, Wallet } from "ethers";

import { contracts, keyOf, payee, rpc, until, wallet } from "./support.mjs";

// Equal payments differ only in their nonces, so an old nonce would make two of them one.
async function equalPayments({ url, account }) {
  const signer = new Wallet(keyOf(account), new JsonRpcProvider(url));
  const balance = async () => BigInt(await rpc(url, "eth_getBalance", payee, "latest"));
  const before = await balance();
  for (let count = 1n; count <= 15n; count++) {
    const { blockNumber } = await (await signer.sendTransaction({ to: payee, value: 1 })).wait();
    assert(Number(await rpc(url, "eth_blockNumber")) >= blockNumber);
    assert.equal(await balance(), before + count);
  }
  signer.provider.destroy();
}

// Each poll of a filter gets just the events since the last, wherever that was answered.
async function polledEvents(target) {
  const { client, deploy } = wallet(target, target.account);
  const { abi, address, write } = await deploy(contracts().Tea, target.account.address);
  const filter = await client.createContractEventFilter({ abi, address, eventName: "Transfer" });
  const poll = async () => (await client.getFilterChanges({ filter })).map((log) => log.args.value);
  for (let amount = 1n; amount <= 8n; amount++) {
    await write("transfer", payee, amount);
    assert.deepEqual(await poll(), [amount]);
    assert.deepEqual(await poll(), []);
  }
}

// The last nonce is sent first. All nodes know the transactions while they wait.
async function reversedNonces(target) {
  const { client } = wallet(target, target.account);
  const first = await client.getTransactionCount({ address: target.account.address });
  const hashes = [];
  for (let nonce = first + 7; nonce >= first; nonce--) {
    const hash = await client.sendTransaction({ to: payee, nonce, gas: 9_000_000n });
    for (const { url } of target.consortium.running())
      assert.equal((await rpc(url, "eth_getTransactionByHash", hash))?.hash, hash);
    hashes.push(hash);
  }
  await until("the last nonce", () => rpc(target.url, "eth_getTransactionReceipt", hashes[0]));
  await client.waitForTransactionReceipt({ hash: hashes[0], confirmations: 12 });
}

export async function endpoint(target) {
  const balanced = { ...target, url: await target.consortium.balancer() };
  await equalPayments(balanced);
  await polledEvents(balanced);
  await reversedNonces(balanced);
}
