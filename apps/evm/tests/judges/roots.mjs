// Recomputes a block's hash, roots and bloom from the answers of JSON-RPC.

import assert from "node:assert/strict";

import {
  concat,
  formatTransaction,
  hexToBytes,
  keccak256,
  serializeTransaction,
  toHex,
  toRlp,
} from "viem";

import { rpc } from "./support.mjs";

// RLP takes a number as bytes without leading zeros.
function quantity(number) {
  const digits = BigInt(number).toString(16).replace(/^0$/, "");
  return `0x${digits.padStart(digits.length + (digits.length % 2), "0")}`;
}

// Returns a node of a Merkle Patricia trie over [path, value] pairs, whose paths are hexadecimal digits.
function node(entries) {
  const packed = (path, flag) =>
    `0x${flag + (path.length % 2)}${path.length % 2 ? "" : "0"}${path}`;
  const child = (part) => {
    const built = part.length === 0 ? "0x" : node(part);
    return toRlp(built).length < 2 + 64 ? built : keccak256(toRlp(built));
  };
  const after = (part, count) => part.map(([path, value]) => [path.slice(count), value]);
  const [[first, value]] = entries;
  if (entries.length === 1) return [packed(first, 2), value];
  const shared = [...first].findIndex((digit, at) => entries.some(([path]) => path[at] !== digit));
  if (shared > 0) return [packed(first.slice(0, shared), 0), child(after(entries, shared))];
  const branch = (digit) =>
    child(
      after(
        entries.filter(([path]) => path[0] === digit),
        1,
      ),
    );
  return [...[..."0123456789abcdef"].map(branch), "0x"];
}

function root(values) {
  const entries = values.map((value, index) => [toRlp(quantity(index)).slice(2), value]);
  return keccak256(toRlp(values.length === 0 ? "0x" : node(entries)));
}

function bloom(logs) {
  let bits = 0n;
  for (const item of logs.flatMap((log) => [log.address, ...log.topics])) {
    const hash = hexToBytes(keccak256(item));
    for (const at of [0, 2, 4]) bits |= 1n << BigInt(((hash[at] << 8) | hash[at + 1]) & 2047);
  }
  return toHex(bits, { size: 256 });
}

function encodeTransaction(answer) {
  const { input, r, s, v, yParity, ...fields } = formatTransaction(answer);
  if (fields.type !== "legacy" && fields.type !== "eip2930") delete fields.gasPrice;
  return serializeTransaction(
    { ...fields, data: input },
    fields.type === "legacy" ? { r, s, v } : { r, s, yParity },
  );
}

function encodeReceipt({ type, status, cumulativeGasUsed, logs }) {
  const items = logs.map((log) => [log.address, log.topics, log.data]);
  const fields = toRlp([quantity(status), quantity(cumulativeGasUsed), bloom(logs), items]);
  return concat([quantity(type), fields]);
}

function hashOf(block) {
  const numbers = (...names) => names.map((name) => quantity(block[name]));
  const bytes = (...names) => names.map((name) => block[name]);
  return keccak256(
    toRlp([
      ...bytes(
        "parentHash",
        "sha3Uncles",
        "miner",
        "stateRoot",
        "transactionsRoot",
        "receiptsRoot",
        "logsBloom",
      ),
      ...numbers("difficulty", "number", "gasLimit", "gasUsed", "timestamp"),
      ...bytes("extraData", "mixHash", "nonce"),
      ...numbers("baseFeePerGas"),
      block.withdrawalsRoot,
      ...numbers("blobGasUsed", "excessBlobGas"),
      ...bytes("parentBeaconBlockRoot", "requestsHash"),
    ]),
  );
}

/** Checks a block, and returns the hashes of its transactions. */
export async function checkBlock(url, number) {
  const block = await rpc(url, "eth_getBlockByNumber", toHex(number), true);
  const receipts = await rpc(url, "eth_getBlockReceipts", block.hash);
  const logs = receipts.flatMap((receipt) => receipt.logs);
  const transactions = block.transactions.map(encodeTransaction);
  assert.equal(hashOf(block), block.hash);
  assert.equal(root(transactions), block.transactionsRoot);
  assert.equal(root(receipts.map(encodeReceipt)), block.receiptsRoot);
  assert.equal(bloom(logs), block.logsBloom);
  assert.equal(
    receipts.reduce((sum, receipt) => sum + Number(receipt.gasUsed), 0),
    Number(block.gasUsed),
  );
  logs.forEach((log, index) => assert.equal(Number(log.logIndex), index));
  assert.deepEqual(await rpc(url, "eth_getLogs", { blockHash: block.hash }), logs);
  if (number > 0)
    assert.equal(
      Number((await rpc(url, "eth_getBlockByHash", block.parentHash, false)).number),
      number - 1,
    );
  return transactions.map((raw) => keccak256(raw));
}
