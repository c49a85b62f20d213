// Foundry, Hardhat Ignition and Ponder.

import assert from "node:assert/strict";
import { cpSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";

import { contracts, foundry, keyOf, payee, run, start, until, wallet } from "./support.mjs";

export async function forge({ url, viem, account }) {
  cpSync("node_modules/@openzeppelin", "project/lib/@openzeppelin", { recursive: true });
  const options = { cwd: "project", env: { ETH_RPC_URL: url } };
  const cast = (...words) => run(foundry("cast"), words, options);
  const key = ["--private-key", keyOf(account)];
  await run(
    foundry("forge"),
    ["script", "script/Deploy.s.sol", "--rpc-url", url, "--broadcast", ...key],
    options,
  );
  const record = `project/broadcast/Deploy.s.sol/${viem.id}/run-latest.json`;
  const { transactions, receipts } = JSON.parse(readFileSync(record, "utf8"));
  assert.deepEqual(
    receipts.map((receipt) => receipt.status),
    Array(6).fill("0x1"),
  );
  const tea = transactions[0].contractAddress;
  const holder = "0x0000000000000000000000000000000000001005";
  const sent = JSON.parse(
    await cast("send", tea, "transfer(address,uint256)", holder, "4", "--json", ...key),
  );
  assert.equal(await cast("call", tea, "balanceOf(address)(uint256)", holder), "9");
  const before = String(BigInt(sent.blockNumber) - 1n);
  assert.equal(
    await cast("call", tea, "balanceOf(address)(uint256)", holder, "--block", before),
    "5",
  );
  const replayed = await cast("run", sent.transactionHash, "--evm-version", "osaka");
  assert.match(replayed, new RegExp(`Gas used: ${BigInt(sent.gasUsed)}`));
}

export async function hardhat(target) {
  rmSync("project/ignition/deployments", { recursive: true, force: true });
  const env = {
    ETH_RPC_URL: target.url,
    KEY: keyOf(target.account),
    CI: "1",
    HARDHAT_IGNITION_CONFIRM_DEPLOYMENT: "no",
  };
  const words = [
    "ignition",
    "deploy",
    "project/ignition/modules/tea.js",
    "--network",
    "shop",
    "--config",
    "hardhat.config.mjs",
  ];
  const [, address] = /Tea#Tea - (0x\w{40})/.exec(
    await run("node_modules/.bin/hardhat", words, { env }),
  );
  const tea = wallet(target, target.account).at(contracts().Tea.abi, address);
  assert.equal(await tea.read("balanceOf", "0x0000000000000000000000000000000000001001"), 7n);
}

const INDEXER = `
import { ponder } from "ponder:registry";
import { transfer } from "ponder:schema";
ponder.on("Tea:Transfer", ({ event, context }) =>
  context.db.insert(transfer).values({ id: event.id, amount: event.args.value }));`;
const SCHEMA = `
import { onchainTable } from "ponder";
export const transfer = onchainTable("transfer", (t) => ({ id: t.text().primaryKey(), amount: t.bigint() }));`;
const API = `
import { db } from "ponder:api";
import { transfer } from "ponder:schema";
import { Hono } from "hono";
export default new Hono().get("/amounts", async (c) =>
  c.text((await db.select().from(transfer).orderBy(transfer.amount)).map((row) => row.amount).join()));`;

export async function ponder(target) {
  const { client, deploy } = wallet(target, target.account);
  const startBlock = Number(await client.getBlockNumber());
  const tea = await deploy(contracts().Tea, target.account.address);
  await tea.write("transfer", payee, 1n);
  const config = {
    chains: { shop: { id: target.viem.id, rpc: target.url } },
    contracts: { Tea: { chain: "shop", abi: tea.abi, address: tea.address, startBlock } },
  };
  mkdirSync("indexer/src/api", { recursive: true });
  rmSync("indexer/.ponder", { recursive: true, force: true });
  const files = {
    "package.json": JSON.stringify({ type: "module" }),
    "ponder.config.ts": `export default ${JSON.stringify(config)};`,
    "ponder.schema.ts": SCHEMA,
    "src/index.ts": INDEXER,
    "src/api/index.ts": API,
  };
  for (const [name, text] of Object.entries(files)) writeFileSync(`indexer/${name}`, text);
  const words = ["start", "--schema", "judge", "--hostname", "127.0.0.1", "--log-format", "json"];
  const env = { ...process.env, PONDER_TELEMETRY_DISABLED: "true" };
  const indexer = await start("../node_modules/.bin/ponder", words, /"port":(\d+)/, {
    cwd: "indexer",
    env,
  });
  const read = async () => (await fetch(`http://127.0.0.1:${indexer.match[1]}/amounts`)).text();
  const shows = (text) => until(text, async () => (await read().catch(() => "")) === text);
  await shows(`1,${10n ** 24n}`);
  await tea.write("transfer", payee, 2n);
  await shows(`1,2,${10n ** 24n}`);
  indexer.child.kill();
}
