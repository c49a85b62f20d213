// The contracts that the source tree has as hexadecimal, the commands of `aether evm`, TLS,
// and a validator that hangs.

import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtempSync, readFileSync, writeFileSync } from "node:fs";
import { homedir } from "node:os";
import { basename, join } from "node:path";

import { WebSocketProvider } from "ethers";

import { accounts, compile, contracts, payee, rpc, run, start, until, wallet } from "./support.mjs";

const COMPILED = [
  "apps/evm/src/contracts/Consortium",
  "apps/evm/src/contracts/Governance",
  "apps/evm/src/contracts/Multicall",
  "testnet/bench/src/works/evm/Token",
];

export function sources({ root }) {
  const settings = { optimizer: { enabled: true, runs: 200 }, metadata: { appendCBOR: false } };
  const files = COMPILED.map((path) => `${root}/${path}.sol`);
  const all = compile(files, settings);
  for (const path of COMPILED) {
    const { runtime } = all[basename(path)];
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
  await once(dev.child, "exit");
  const other = run(consortium.aether, [...words, "--chain-id", "5"]);
  await assert.rejects(other, /was started with --chain-id 31337: repeat that/);
}

export async function tls({ consortium }) {
  const folder = mkdtempSync(join(homedir(), "tls-"));
  const [certificate, key] = ["certificate.pem", "key.pem"].map((name) => join(folder, name));
  const request =
    "req -x509 -newkey rsa:2048 -nodes -subj /CN=dev -addext subjectAltName=IP:127.0.0.1";
  await run("openssl", [...request.split(" "), "-out", certificate, "-keyout", key]);
  const env = { ...process.env, AETHER_EVM__CERTIFICATE: certificate, AETHER_EVM__KEY: key };
  const words = ["evm", "dev", "--evm", "127.0.0.1:0"];
  const dev = await start(consortium.aether, words, /^rpc +(https\S+),/m, { env });
  const script = `
    import { createPublicClient, http, webSocket } from "viem";
    const url = process.argv[1];
    for (const transport of [http(url), webSocket(url.replace("http", "ws"))])
      console.log(await createPublicClient({ transport }).getChainId());
    process.exit();`;
  const client = ["--input-type=module", "--eval", script, dev.match[1]];
  const printed = await run(process.execPath, client, {
    env: { NODE_EXTRA_CA_CERTS: certificate },
  });
  assert.equal(printed, "31337\n31337");
  dev.child.kill();
}

// A validator hangs while the others go on. Its subscriber then gets every block that it missed.
export async function hang(target) {
  const hung = target.consortium.running().find((node) => node.url !== target.url);
  const socket = new WebSocketProvider(hung.url.replace("http", "ws"));
  const numbers = [];
  await socket.on("block", (number) => numbers.push(number));
  const { client, done } = wallet(target, target.account);
  const pay = () => done(client.sendTransaction({ to: payee, value: 1n }));
  await until("a subscription", async () => (await pay()) && numbers.length > 0);
  hung.isHung = true;
  hung.child.kill("SIGSTOP");
  let last;
  for (let count = 0; count < 12; count++) last = Number((await pay()).blockNumber);
  hung.child.kill("SIGCONT");
  await until("the missed blocks", () => numbers.at(-1) >= last);
  assert.deepEqual(
    numbers,
    numbers.map((_, at) => numbers[0] + at),
  );
  hung.isHung = false;
  await socket.destroy();
  await target.consortium.untilHealthy();
}
