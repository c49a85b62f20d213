// Uniswap v2 and v3, and a Safe, from the code that their makers publish.

import assert from "node:assert/strict";

import { concat, encodeAbiParameters, encodeFunctionData, parseEventLogs, zeroAddress } from "viem";

import { accounts, contracts, payee, require, wallet } from "./support.mjs";

const MUCH = 10n ** 21n;

export async function uniswap(target) {
  const me = target.account.address;
  const { deploy, at } = wallet(target, target.account);
  const tokens = [await deploy(contracts().Tea, me), await deploy(contracts().Tea, me)];
  tokens.sort((one, other) => one.address.localeCompare(other.address));
  const pair = tokens.map((token) => token.address);

  const factory = await deploy(require("@uniswap/v2-core/build/UniswapV2Factory.json"), me);
  const router = await deploy(
    require("@uniswap/v2-periphery/build/UniswapV2Router02.json"),
    factory.address,
    zeroAddress,
  );
  const deadline = BigInt(Math.floor(Date.now() / 1000) + 600);
  for (const token of tokens) await token.write("approve", router.address, 2n * MUCH);
  await router.write("addLiquidity", ...pair, MUCH, MUCH, 0n, 0n, me, deadline);
  await router.write("swapExactTokensForTokens", 1000n, 0n, pair, payee, deadline);
  assert.equal(await tokens[1].read("balanceOf", payee), 996n);

  const v3 = (name) => require(`@uniswap/v3-core/artifacts/contracts/${name}.sol/${name}.json`);
  const pools = await deploy(v3("UniswapV3Factory"));
  await pools.write("createPool", ...pair, 3000);
  const pool = at(v3("UniswapV3Pool").abi, await pools.read("getPool", ...pair, 3000));
  await pool.write("initialize", 2n ** 96n);
  const trader = await deploy(contracts().Probe);
  for (const token of tokens) await token.write("transfer", trader.address, MUCH);
  const named = encodeAbiParameters([{ type: "address" }, { type: "address" }], pair);
  const trade = (functionName, ...args) =>
    trader.write(
      "forward",
      pool.address,
      encodeFunctionData({ abi: pool.abi, functionName, args: [...args, named] }),
    );
  await trade("mint", me, -600, 600, MUCH);
  await trade("swap", payee, false, 1000n, 2n ** 97n);
  assert.equal(await tokens[0].read("balanceOf", payee), 996n);
}

export async function safe(target) {
  const { client, deploy, at, done } = wallet(target, target.account);
  const artifact = (path) =>
    require(`@safe-global/safe-contracts/build/artifacts/contracts/${path}.json`);
  const singleton = await deploy(artifact("SafeL2.sol/SafeL2"));
  const factory = await deploy(artifact("proxies/SafeProxyFactory.sol/SafeProxyFactory"));
  const owners = accounts
    .slice(0, 3)
    .sort((one, other) => (BigInt(one.address) < BigInt(other.address) ? -1 : 1));
  const args = [
    owners.map((owner) => owner.address),
    2n,
    zeroAddress,
    "0x",
    zeroAddress,
    zeroAddress,
    0n,
    zeroAddress,
  ];
  const setup = encodeFunctionData({ abi: singleton.abi, functionName: "setup", args });
  const { logs } = await factory.write("createProxyWithNonce", singleton.address, setup, 0n);
  const [created] = parseEventLogs({ abi: factory.abi, logs, eventName: "ProxyCreation" });
  const vault = at(singleton.abi, created.args.proxy);
  await done(client.sendTransaction({ to: vault.address, value: 100n }));

  const payment = [payee, 60n, "0x", 0, 0n, 0n, 0n, zeroAddress, zeroAddress];
  const hash = await vault.read("getTransactionHash", ...payment, 0n);
  const signatures = await Promise.all(owners.slice(0, 2).map((owner) => owner.sign({ hash })));
  await assert.rejects(vault.write("execTransaction", ...payment, signatures[0]), /GS020/);
  await vault.write("execTransaction", ...payment, concat(signatures));
  assert.equal(await client.getBalance({ address: vault.address }), 40n);
}
