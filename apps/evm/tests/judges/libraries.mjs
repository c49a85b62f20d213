// viem, ethers and web3.py.

import assert from "node:assert/strict";

import { ContractFactory, JsonRpcProvider, Wallet, WebSocketProvider } from "ethers";
import { createPublicClient, encodeFunctionData, webSocket } from "viem";
import { generatePrivateKey, privateKeyToAccount } from "viem/accounts";

import { contracts, keyOf, payee, run, until, wallet } from "./support.mjs";

export async function viem(target) {
  const { account } = target;
  const { client, deploy, done } = wallet(target, account);
  const tea = await deploy(contracts().Tea, account.address);
  const cup = await deploy(contracts().Cup);

  const live = createPublicClient({ transport: webSocket(target.url.replace("http", "ws")) });
  const [heads, events] = [[], []];
  const { abi, address } = tea;
  await live.transport.subscribe({
    params: ["newHeads"],
    onData: ({ result }) => heads.push(result),
  });
  await live.transport.subscribe({
    params: ["logs", { address }],
    onData: ({ result }) => events.push(result),
  });
  const filter = await client.createContractEventFilter({ abi, address, eventName: "Transfer" });
  for (const amount of [1n, 2n, 3n]) await tea.write("transfer", payee, amount);
  await cup.write("mint", 7n);
  await until("the notifications", () => events.length === 3 && heads.length >= 8);
  heads.slice(1).forEach((head, before) => assert.equal(head.parentHash, heads[before].hash));
  (await live.transport.getRpcClient()).close();
  const changes = await client.getFilterChanges({ filter });
  assert.deepEqual(
    changes.map((log) => log.args.value),
    [1n, 2n, 3n],
  );

  const calls = [
    { abi, address, functionName: "balanceOf", args: [payee] },
    { abi: cup.abi, address: cup.address, functionName: "ownerOf", args: [7n] },
    { abi: cup.abi, address: cup.address, functionName: "ownerOf", args: [8n] },
  ];
  const [balance, owner, nobody] = await client.multicall({ contracts: calls });
  assert.deepEqual([balance.result, owner.result], [6n, account.address]);
  assert.match(nobody.error.message, /ERC721NonexistentToken/);
  await assert.rejects(tea.write("transfer", payee, 10n ** 30n), /ERC20InsufficientBalance/);

  // An account without ether gets code (EIP-7702).
  const probe = await deploy(contracts().Probe);
  const owned = privateKeyToAccount(generatePrivateKey());
  const authorization = await client.signAuthorization({
    account: owned,
    contractAddress: probe.address,
  });
  const data = encodeFunctionData({ abi: probe.abi, functionName: "act", args: [0n, 21n] });
  await done(
    client.sendTransaction({ to: owned.address, data, authorizationList: [authorization] }),
  );
  const slot = { abi: probe.abi, address: owned.address, functionName: "slots", args: [5n] };
  assert.equal(await client.readContract(slot), 21n);
}

export async function ethers({ url, account }) {
  const signer = new Wallet(keyOf(account), new JsonRpcProvider(url));
  const { abi, bytecode } = contracts().Tea;
  const tea = await new ContractFactory(abi, bytecode, signer).deploy(account.address);
  await tea.waitForDeployment();
  const live = new WebSocketProvider(url.replace("http", "ws"));
  const heard = [];
  await tea.connect(live).on("Transfer", (from, to, amount) => heard.push(amount));
  // The answer to this comes after the subscription has been made.
  await live.getBlockNumber().then(() => live.getBalance(payee));
  // ethers reuses a nonce for 250 ms, which is longer than a transaction takes.
  for (let amount = 1n; amount <= 8n; amount++) await (await tea.transfer(payee, amount)).wait();
  assert.equal(await tea.balanceOf(payee), 36n);
  assert.equal((await tea.queryFilter(tea.filters.Transfer(null, payee))).length, 8);
  await until("the events", () => heard.length === 8);
  await assert.rejects(tea.transfer.staticCall(payee, 10n ** 30n), /ERC20InsufficientBalance/);
  await assert.rejects(signer.sendTransaction({ to: payee, nonce: 0 }), { code: "NONCE_EXPIRED" });
  await assert.rejects(signer.sendTransaction({ to: payee, value: 10n ** 30n }), {
    code: "INSUFFICIENT_FUNDS",
  });
  await live.destroy();
  signer.provider.destroy();
}

export async function web3py({ url, account }) {
  const env = { KEY: keyOf(account), CONTRACT: JSON.stringify(contracts().Tea) };
  assert.equal(await run("venv/bin/python", ["transfer.py", url, payee], { env }), "5 [5]");
}
