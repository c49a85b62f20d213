// Runs judges against a consortium: judges.mjs AETHER SOURCE-TREE [--balanced] [all | JUDGE...]

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { setTimeout as sleep } from "node:timers/promises";

import { anvil } from "./anvil.mjs";
import { page } from "./browser.mjs";
import { Consortium } from "./consortium.mjs";
import { safe, uniswap } from "./contracts.mjs";
import { dev, simulate } from "./dev.mjs";
import { DistantConsortium } from "./distant.mjs";
import { endpoint } from "./endpoint.mjs";
import { ethers, viem, web3py } from "./libraries.mjs";
import { commands, hang, sources, tls } from "./own.mjs";
import { accounts } from "./support.mjs";
import { forge, hardhat, ponder } from "./tools.mjs";

const [aether, root, ...words] = process.argv.slice(2);
const isBalanced = words.includes("--balanced");
const asked = words.filter((word) => word !== "--balanced");
const isAll = asked.includes("all");
// The comparison with anvil needs a chain that nobody has used.
const once = { sources, anvil, commands, tls, hang, endpoint, simulate, dev };
const repeated = { forge, hardhat, viem, ethers, web3py, ponder, uniswap, safe, page };
const omit = (name, reason) => execFileSync(`${root}/testkit/checks/omit.sh`, [name, reason]);
if (!process.env.EXECUTION_APIS)
  omit("evm/schemas", "EXECUTION_APIS names no clone of ethereum/execution-apis");
if (parseInt(process.versions.node) < 22) {
  omit("evm/hardhat", "Node.js 22 is needed, or micromamba to install it");
  delete repeated.hardhat;
}
const judges = { ...once, ...repeated };
const usual = [...Object.keys(judges), ...(isAll && !isBalanced ? ["faults"] : [])];
const names = isAll || asked.length === 0 ? usual : asked;
for (const name of names) assert(name in judges || name === "faults", `there is no judge ${name}`);

const consortium = isBalanced ? new DistantConsortium(aether) : new Consortium(aether);
await consortium.found();

const failed = [];
async function hear(name, node, condition = "") {
  const began = Date.now();
  const account = accounts[Object.keys(judges).indexOf(name) % accounts.length];
  const target = {
    ...(await consortium.target(node)),
    ...(isBalanced && { url: await consortium.balancer() }),
    root,
    account,
    transactions: isAll ? 10_000 : 300,
  };
  try {
    await judges[name](target);
    console.log(`${name}${condition}: ok in ${Math.round((Date.now() - began) / 1000)} s`);
  } catch (error) {
    console.log(`${name}${condition}: FAILED`, error);
    failed.push(name + condition);
  }
}

for (const [at, name] of names.filter((name) => name !== "faults").entries())
  await hear(name, consortium.nodes[at % 4]);

// Each validator in turn is killed while all tools use its neighbour. The last is replaced.
for (let turn = 0; names.includes("faults") && turn < 4; turn++) {
  const [victim, node] = [turn, (turn + 1) % 4].map((at) => consortium.nodes[at]);
  const fault = sleep(1000).then(async () => {
    await consortium.kill(victim);
    if (turn === 3) await consortium.replace(victim);
  });
  // Another tool is in the middle of its work at each kill.
  const tools = Object.keys(repeated);
  for (const name of [...tools.slice(turn), ...tools.slice(0, turn)])
    await hear(name, node, `, without validator ${turn + 1}`);
  await fault;
  if (turn < 3) await consortium.start(victim);
  await consortium.untilHealthy();
}

await consortium.checkAgreement();
console.log(failed.length === 0 ? "judges ok" : `judges failed: ${failed.join("; ")}`);
process.exit(failed.length === 0 ? 0 : 1);
