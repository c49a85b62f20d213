// Sends the same generated transactions to anvil and to us, and compares all that follows from them.

import assert from "node:assert/strict";

import { encodeFunctionData, getContractAddress, keccak256, toHex } from "viem";

import { checkBlock } from "./roots.mjs";
import { checkSchema, checkedMethods } from "./schemas.mjs";
import { accounts, batch, contracts, foundry, rpc, start, until } from "./support.mjs";

const GWEI = 10n ** 9n;
const ROUND = 100;
const ZERO = "0x0000000000000000000000000000000000000000";

// What depends on how transactions are divided into blocks.
const OF_BLOCKS = [
  "blockHash",
  "blockNumber",
  "blockTimestamp",
  "transactionIndex",
  "logIndex",
  "cumulativeGasUsed",
];
// anvil adds this to every receipt; geth only to those of blobs.
const IGNORED = new Set([...OF_BLOCKS, "blobGasPrice"]);
// In traces, anvil has words of its own for why a call halted.
const failure = (text) => (/revert/i.test(text) ? "reverted" : "halted");
function comparable(value) {
  const keep = (key, part) => {
    if (key === "error" && typeof part === "string") return failure(part);
    return IGNORED.has(key) ? undefined : part;
  };
  return JSON.parse(JSON.stringify(value, keep));
}

// Returns random code without BLOCKHASH, TIMESTAMP, NUMBER and PREVRANDAO, which depend on blocks.
function randomCode(seed) {
  const bytes = keccak256(toHex(seed), "bytes");
  return toHex(bytes.filter((byte) => ![0x40, 0x42, 0x43, 0x44].includes(byte)));
}

class Generator {
  nonces = accounts.map(() => 0);
  draws = 0;

  constructor(chainId, seed) {
    Object.assign(this, { chainId, seed });
    [this.tea, this.probe] = [0n, 1n].map((nonce) =>
      getContractAddress({ from: accounts[0].address, nonce }),
    );
  }

  below(limit) {
    return Number(BigInt(keccak256(toHex(`${this.seed} ${this.draws++}`))) % BigInt(limit));
  }

  pick(choices) {
    return choices[this.below(choices.length)];
  }

  call(from) {
    const { Tea, Probe, Child } = contracts();
    const somebody = this.below(2)
      ? this.pick(accounts).address
      : toHex(0x1000 + this.below(99), { size: 20 });
    const number = BigInt(this.below(1000));
    const act = encodeFunctionData({
      abi: Probe.abi,
      functionName: "act",
      args: [BigInt(this.below(10)), number],
    });
    // An account that has the probe's code would use up nonces if it created contracts.
    const store = encodeFunctionData({ abi: Probe.abi, functionName: "act", args: [0n, number] });
    const transfer = encodeFunctionData({
      abi: Tea.abi,
      functionName: "transfer",
      args: [somebody, number],
    });
    return this.pick([
      { to: somebody, value: number },
      { to: this.tea, data: transfer },
      { to: this.probe, data: act, value: number % 3n },
      { to: this.probe, data: act, gas: 45_000n },
      { to: accounts[(from + 1) % 10].address, data: store },
      { data: Child.bytecode + toHex(number % 2n, { size: 32 }).slice(2), value: number },
      { data: randomCode(number) },
    ]);
  }

  // Returns a signed transaction. One in twelve is invalid.
  async next(from, call = this.call(from)) {
    const type = this.pick([
      "legacy",
      "eip2930",
      "eip1559",
      ...(call.to && !call.gas && !this.below(8) ? ["eip7702"] : []),
    ]);
    const tip = BigInt(this.below(3));
    const fees = ["legacy", "eip2930"].includes(type)
      ? { gasPrice: GWEI + tip }
      : { maxFeePerGas: 2n * GWEI, maxPriorityFeePerGas: tip };
    const transaction = {
      type,
      chainId: this.chainId,
      nonce: this.nonces[from],
      gas: 250_000n,
      ...fees,
      ...call,
    };
    if (type !== "legacy")
      transaction.accessList = [{ address: this.probe, storageKeys: [toHex(tip, { size: 32 })] }];
    const faults = [{ nonce: 0 }, { gas: 20_000n }, { value: 10n ** 30n }, { chainId: 1 }];
    const fault = this.nonces[from] > 2 && !this.below(12) && this.pick(faults);
    if (!fault) this.nonces[from]++;
    if (type === "eip7702") {
      // An authorization by the sender is valid only with its next nonce.
      const nonce = this.nonces[from] + this.below(2);
      const address = this.pick([this.probe, ZERO]);
      transaction.authorizationList = [
        await accounts[from].signAuthorization({ address, chainId: 0, nonce }),
      ];
      if (!fault && nonce === this.nonces[from]) this.nonces[from]++;
    }
    return {
      raw: await accounts[from].signTransaction({ ...transaction, ...fault }),
      isValid: !fault,
    };
  }
}

// Sends transactions to us all at once, and then to anvil in the order in which we executed them.
// Returns the number of our last block, up to which all have been checked.
async function play([ours, theirs], round, checked) {
  const send = ({ raw }) => ["eth_sendRawTransaction", raw];
  const answers = await batch(ours, round.map(send));
  round.forEach(({ isValid }, at) =>
    assert.equal("result" in answers[at], isValid, answers[at].error?.message),
  );
  await until("an empty pool", async () =>
    Object.values(await rpc(ours, "txpool_status")).every((count) => count === "0x0"),
  );
  const signed = new Map(
    round.filter(({ isValid }) => isValid).map(({ raw }) => [keccak256(raw), raw]),
  );
  const last = Number(await rpc(ours, "eth_blockNumber"));
  const hashes = [];
  for (let number = checked + 1; number <= last; number++)
    hashes.push(...(await checkBlock(ours, number)));
  assert.equal(hashes.length, signed.size);
  for (const hash of hashes) {
    await rpc(theirs, "anvil_setNextBlockBaseFeePerGas", toHex(GWEI));
    await rpc(theirs, "eth_sendRawTransaction", signed.get(hash));
    await rpc(theirs, "evm_mine");
  }
  for (const invalid of round.filter(({ isValid }) => !isValid)) {
    // anvil's pool takes some that it then can't execute.
    const [{ result: hash }] = await batch(theirs, [send(invalid)]);
    if (!hash) continue;
    await rpc(theirs, "evm_mine");
    assert.equal(await rpc(theirs, "eth_getTransactionReceipt", hash), null, invalid.raw);
    await rpc(theirs, "anvil_dropTransaction", hash);
  }
  const questions = (hash) => [
    ["eth_getTransactionByHash", hash],
    ["eth_getTransactionReceipt", hash],
    ["debug_traceTransaction", hash, { tracer: "callTracer", tracerConfig: { withLog: true } }],
    [
      "debug_traceTransaction",
      hash,
      { tracer: "prestateTracer", tracerConfig: { diffMode: true } },
    ],
    ...(hash.endsWith("0") ? [["debug_traceTransaction", hash, {}]] : []),
  ];
  await compare([ours, theirs], hashes.flatMap(questions));
  return last;
}

async function compare(urls, calls) {
  const [ours, theirs] = await Promise.all(urls.map((url) => batch(url, calls)));
  calls.forEach(([method], at) => checkSchema(method, ours[at]));
  // anvil takes the intrinsic gas off the outermost call of a trace; geth and we don't.
  for (const { result } of [...ours, ...theirs])
    if (result?.gasUsed && result.input) delete result.gas;
  calls.forEach((call, at) =>
    assert.deepEqual({ call, ...comparable(ours[at]) }, { call, ...comparable(theirs[at]) }),
  );
}

// Asks what can't be compared, since it depends on the blocks.
async function survey(url, { tea, probe }) {
  const [{ blockHash, blockNumber }] = await rpc(url, "eth_getLogs", {
    fromBlock: "0x0",
    address: tea,
  });
  const call = {
    to: probe,
    data: encodeFunctionData({ abi: contracts().Probe.abi, functionName: "act", args: [0n, 1n] }),
  };
  const filter = await rpc(url, "eth_newFilter", { fromBlock: blockNumber, toBlock: blockNumber });
  const calls = [
    ...[
      "chainId",
      "blockNumber",
      "syncing",
      "accounts",
      "gasPrice",
      "maxPriorityFeePerGas",
      "blobBaseFee",
      "newBlockFilter",
    ].map((name) => [`eth_${name}`]),
    ...["call", "estimateGas", "createAccessList"].map((name) => [`eth_${name}`, call, "latest"]),
    ...["getFilterLogs", "getFilterChanges", "uninstallFilter"].map((name) => [
      `eth_${name}`,
      filter,
    ]),
    ...Object.entries({ Hash: blockHash, Number: blockNumber }).flatMap(([by, block]) => [
      [`eth_getBlockBy${by}`, block, true],
      [`eth_getBlockBy${by}`, block, false],
      [`eth_getBlockTransactionCountBy${by}`, block],
      [`eth_getTransactionByBlock${by}AndIndex`, block, "0x0"],
      [`debug_traceBlockBy${by}`, block, { tracer: "callTracer" }],
    ]),
    ["eth_getBlockReceipts", blockHash],
    ["eth_getStorageAt", tea, "0x2", "latest"],
    ["eth_feeHistory", "0x4", "latest", [25, 75]],
    ["debug_traceCall", call, "latest"],
    ["txpool_status"],
    ["txpool_content"],
  ];
  for (const [at, response] of (await batch(url, calls)).entries()) {
    assert.equal(response.error, undefined, calls[at][0]);
    checkSchema(calls[at][0], response);
  }
  if (checkedMethods.size > 0)
    console.log(`the answers of ${checkedMethods.size} methods fit their schemas`);
}

export async function anvil({ url, viem, transactions }) {
  const words = [
    "--port",
    "0",
    "--chain-id",
    viem.id,
    "--hardfork",
    "osaka",
    "--steps-tracing",
    "--no-mining",
    "--order",
    "fifo",
  ];
  const started = await start(foundry("anvil"), words.map(String), /Listening on (\S+)/);
  const urls = [url, `http://${started.match[1]}`];
  const generator = new Generator(viem.id, process.env.JUDGES_SEED ?? 0);
  const { Tea, Probe } = contracts();
  const owner = accounts[0].address.slice(2).padStart(64, "0");
  let round = [
    await generator.next(0, { data: Tea.bytecode + owner, gas: 3_000_000n }),
    await generator.next(0, { data: Probe.bytecode, gas: 3_000_000n }),
  ];
  let checked = -1;
  for (let sent = 0; round.length > 0;) {
    checked = await play(urls, round, checked);
    sent += round.length;
    round = [];
    while (round.length < Math.min(ROUND, transactions - sent))
      round.push(await generator.next(generator.below(10)));
  }
  const everybody = [
    ...accounts.map(({ address }) => address),
    generator.tea,
    generator.probe,
    ZERO,
  ];
  for (let at = 0; at < 99; at++) everybody.push(toHex(0x1000 + at, { size: 20 }));
  const methods = ["eth_getBalance", "eth_getTransactionCount", "eth_getCode"];
  await compare(
    urls,
    everybody.flatMap((address) => methods.map((method) => [method, address, "latest"])),
  );
  await compare(urls, [["eth_getLogs", { fromBlock: "0x0", address: generator.tea }]]);
  started.child.kill();
  await survey(url, generator);
}
