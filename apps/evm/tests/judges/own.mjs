// The contracts that the source tree has as hexadecimal, and the commands of `aether evm`.

import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, writeFileSync } from "node:fs";
import { homedir } from "node:os";
import { basename, join } from "node:path";

import { accounts, compile, contracts, payee, rpc, start, wallet } from "./support.mjs";

const COMPILED = [
  "apps/evm/src/contracts/Governance",
  "apps/evm/src/contracts/Multicall",
  "testnet/bench/src/works/evm/Token",
];

export function sources({ root }) {
  const settings = { optimizer: { enabled: true, runs: 200 }, metadata: { appendCBOR: false } };
  for (const path of COMPILED) {
    const { runtime } = compile([`${root}/${path}.sol`], settings)[basename(path)];
    assert.equal(readFileSync(`${root}/${path}.hex`, "utf8").trim(), runtime, path);
  }
}

export async function commands(target) {
  const { on, account, consortium } = target;
  const tea = await wallet(target, account).deploy(contracts().Tea, account.address);
  const { transactionHash } = await tea.write("transfer", payee, 5n);
  const ticket = await on("evm", "ticket", "shop");
  const folder = mkdtempSync(join(homedir(), "proofs-"));
  const verify = (name) =>
    on("evm", "verify", join(folder, name), "--ticket", ticket, "-o", "json");
  const proved = async (name, of, ...flags) => {
    await on("evm", "prove", "shop", of, join(folder, name), ...flags);
    return JSON.parse(await verify(name));
  };
  const balance = await rpc(target.url, "eth_getBalance", account.address, "latest");
  assert.equal((await proved("account", account.address)).balance, balance);
  assert.equal(BigInt((await proved("supply", tea.address, "--slot", "2")).value), 10n ** 24n);
  const receipt = await proved("receipt", transactionHash);
  assert.deepEqual([receipt.transaction, receipt.success], [transactionHash, true]);
  const forged = JSON.parse(readFileSync(join(folder, "receipt"), "utf8"));
  forged.inclusion.receipt.value = forged.inclusion.receipt.value.replace(/05$/, "06");
  writeFileSync(join(folder, "forged"), JSON.stringify(forged));
  await assert.rejects(verify("forged"), /verification failed/);

  await assert.rejects(on("evm", "init", "shop", "--gas-price", "0"), /already/);
  await assert.rejects(on("evm", "init", "poor"), /no account could pay/);
  assert.match(await on("evm", "list"), /shop/);

  const words = ["evm", "dev", "--evm", "127.0.0.1:0", "--data", join(folder, "dev")];
  const dev = await start(consortium.aether, words, /^rpc +(http\S+),/m);
  assert.equal(await rpc(dev.match[1], "eth_chainId"), "0x7a69");
  assert.equal(BigInt(await rpc(dev.match[1], "eth_getBalance", accounts[9].address)), 10n ** 22n);
  dev.child.kill();
}
