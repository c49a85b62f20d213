// `aether evm dev` under viem's test client and ethers' signers, and `eth_simulateV1` on any chain.

import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtempSync } from "node:fs";
import { homedir } from "node:os";
import { join } from "node:path";

import { JsonRpcProvider, WebSocketProvider, verifyMessage, verifyTypedData } from "ethers";
import { createTestClient, http, publicActions } from "viem";
import { foundry } from "viem/chains";

import { accounts, contracts, payee, rpc, start, until, wallet } from "./support.mjs";

const me = accounts[0].address;

async function steer(url, mode) {
  const test = createTestClient({ mode, transport: http(url) }).extend(publicActions);
  const from = (address) => wallet({ url, viem: foundry }, address);
  await test.reset();
  const tea = await from(me).deploy(contracts().Tea, me);
  const before = await test.getBlock();
  const id = await test.snapshot();

  const give = (amount) => from(payee).at(tea.abi, tea.address).write("transfer", me, amount);
  await assert.rejects(give(0n), /unknown account/);
  await test.impersonateAccount({ address: payee });
  await test.setBalance({ address: payee, value: 10n ** 18n });
  await rpc(url, `${mode}_dealERC20`, payee, tea.address, "0x7");
  await assert.rejects(give(8n), /ERC20InsufficientBalance/);
  await give(2n);
  const state = await test.dumpState();

  await test.increaseTime({ seconds: 1e8 });
  await test.mine({ blocks: 3 });
  const later = await test.getBlock();
  assert.equal(later.number, before.number + 5n);
  assert(later.timestamp > before.timestamp + 10n ** 8n);

  await test.revert({ id });
  assert.deepEqual(await test.getBlock(), before);
  assert.equal(await tea.read("balanceOf", payee), 0n);
  await test.reset();
  await test.loadState({ state });
  assert.equal(await tea.read("balanceOf", payee), 5n);
}

async function sign(url) {
  const provider = new JsonRpcProvider(url);
  const signer = await provider.getSigner(1);
  assert.equal(verifyMessage("tea", await signer.signMessage("tea")), accounts[1].address);
  const types = { Order: [{ name: "cups", type: "uint8[]" }] };
  const typed = [{ name: "shop", chainId: 31337 }, types, { cups: [1, 2] }];
  assert.equal(verifyTypedData(...typed, await signer.signTypedData(...typed)), signer.address);
  const sent = await signer.sendTransaction({ to: payee, value: 1 });
  assert.equal((await sent.wait()).status, 1);
  provider.destroy();
}

// A subscriber hears of a block that replaces a reverted one.
async function subscribe(url) {
  const socket = new WebSocketProvider(url.replace("http", "ws"));
  const numbers = [];
  await socket.on("block", (number) => numbers.push(number));
  await until("a subscription", async () => (await rpc(url, "evm_mine")) && numbers.length > 0);
  const next = Number(await rpc(url, "eth_blockNumber")) + 1;
  for (const times of [1, 2]) {
    const id = await rpc(url, "evm_snapshot");
    await rpc(url, "evm_mine");
    await until("a block", () => numbers.filter((number) => number === next).length >= times);
    await rpc(url, "evm_revert", id);
  }
  await socket.destroy();
}

export async function dev({ consortium }) {
  const folder = mkdtempSync(join(homedir(), "dev-"));
  const using = async (name, flags, use) => {
    const words = ["evm", "dev", "--evm", "127.0.0.1:0", "--data", join(folder, name), ...flags];
    const { child, match } = await start(consortium.aether, words, /^rpc +(http\S+),/m);
    await use(match[1]);
    child.kill();
    await once(child, "exit");
  };
  await using("new", [], async (url) => {
    for (const mode of ["anvil", "hardhat"]) await steer(url, mode);
    await sign(url);
    await subscribe(url);
    await rpc(url, "evm_mine", 2 ** 40);
  });
  await using("new", [], async (url) => {
    await rpc(url, "evm_mine");
    assert(Number((await rpc(url, "eth_getBlockByNumber", "latest", false)).timestamp) > 2 ** 40);
  });
}

export async function simulate(target) {
  const { client, deploy } = wallet(target, target.account);
  const tea = await deploy(contracts().Tea, target.account.address);
  const call = (functionName, ...args) => ({ to: tea.address, abi: tea.abi, functionName, args });
  const { results } = await client.simulateCalls({
    account: target.account,
    calls: [call("transfer", payee, 5n), call("balanceOf", payee), call("transfer", me, 2n ** 99n)],
  });
  assert.equal(results[1].result, 5n);
  assert.equal(results[2].status, "failure");
  assert.equal(await tea.read("balanceOf", payee), 0n);
}
