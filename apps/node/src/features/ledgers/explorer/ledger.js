// Decoders for a ledger's rows and transactions, in the formats of the crate `aether-ledger`.

import { hash, join } from "./blake3.js";
import * as cbor from "./cbor.js";
import { Reader, check, hex, isSigned, same } from "./light.js";

const LETTERS = "qpzry9x8gf2tvdw0s3jn54khce6mua7l";
const PREFIX = "aeth";

// The checksum of Bech32m (BIP 350).
function checksum(values) {
  const expanded = [
    ...Array.from(PREFIX, (letter) => letter.charCodeAt(0) >> 5),
    0,
    ...Array.from(PREFIX, (letter) => letter.charCodeAt(0) & 31),
    ...values,
  ];
  const steps = [0x3b6a57b2, 0x26508e6d, 0x1ea119fa, 0x3d4233dd, 0x2a1462b3];
  return expanded.reduce((sum, value) => {
    const top = sum >>> 25;
    const next = ((sum & 0x1ffffff) << 5) ^ value;
    return steps.reduce((all, step, bit) => ((top >> bit) & 1 ? all ^ step : all), next);
  }, 1);
}

// Regroups `from`-bit values into `to`-bit values.
function regroup(values, from, to) {
  const made = [];
  let [held, bits] = [0, 0];
  for (const value of values) {
    held = ((held << from) | value) & 0xfff;
    bits += from;
    while (bits >= to) {
      bits -= to;
      made.push((held >> bits) & (2 ** to - 1));
    }
  }
  return { made, left: bits, rest: (held << (to - bits)) & (2 ** to - 1) };
}

/** Encodes an account's address as text. */
export function addressOf(bytes) {
  const { made, left, rest } = regroup(bytes, 8, 5);
  const values = left > 0 ? [...made, rest] : made;
  const sum = checksum([...values, 0, 0, 0, 0, 0, 0]) ^ 0x2bc830a3;
  const check = Array.from({ length: 6 }, (_, place) => (sum >> (5 * (5 - place))) & 31);
  return `${PREFIX}1${[...values, ...check].map((value) => LETTERS[value]).join("")}`;
}

/** Decodes an address. Throws if it is malformed or its checksum is wrong. */
export function readAddress(text) {
  const values = Array.from(text.slice(PREFIX.length + 1), (letter) => LETTERS.indexOf(letter));
  const isWhole = text.startsWith(`${PREFIX}1`) && !values.includes(-1);
  check(isWhole && checksum(values) === 0x2bc830a3, "invalid address: check for typos");
  const bytes = Uint8Array.from(regroup(values.slice(0, -6), 5, 8).made);
  check(bytes.length === 32, "invalid address: expected 32 bytes");
  return bytes;
}

/** The key of an account's row, and of a transaction's receipt. */
export const accountRow = (address) => join(Uint8Array.of(0x61), address);
export const receiptRow = (id) => join(Uint8Array.of(0x72), id);

/** Decodes an account's nonce and balance from its row. */
export function readAccount(value) {
  if (!value) return { nonce: 0n, coins: 0n };
  const reader = new Reader(value);
  const account = { nonce: reader.u64(), coins: reader.u64() };
  reader.end();
  return account;
}

/** Decodes a receipt: the height and time of the block in which a transaction took effect. */
export function readReceipt(value) {
  const reader = new Reader(value);
  const receipt = { height: reader.u64(), time: reader.u64() };
  reader.end();
  return receipt;
}

/** Decodes a transaction, and verifies its id on this chain and its signatures. */
export async function readTransaction(bytes, chain, id) {
  const reader = new Reader(bytes);
  const [unsigned, raw] = reader.raw(() => {
    const [signers, rawSigners] = reader.raw(() => {
      const [needed, count] = [reader.number(1), reader.number(1)];
      return { needed, keys: Array.from({ length: count }, () => reader.array(32)) };
    });
    reader.array(4);
    const [nonce, fee, expires] = [reader.u64(), reader.u64(), reader.u64()];
    const call = readCall(reader.array(reader.number(2)));
    const sender = hash("aether 2026-12 ledger address v1", rawSigners);
    return { ...signers, sender, nonce, fee, expires, call };
  });
  const name = hash("aether 2026-12 ledger transaction v1", chain, raw);
  check(same(name, id), "the node returned a different transaction");
  const { needed, keys } = unsigned;
  const signatures = Array.from({ length: needed }, () => [reader.number(1), reader.array(64)]);
  reader.end();
  const ascends = signatures.every(([place], at) => at === 0 || signatures[at - 1][0] < place);
  check(needed > 0 && ascends && signatures.every(([place]) => keys[place]), "invalid signers");
  const checks = signatures.map(([place, signature]) => isSigned(keys[place], signature, name));
  check((await Promise.all(checks)).every(Boolean), "invalid sender signature");
  return unsigned;
}

// Mirrors `tokens::Call`. Fields must be in the same order as in that type.
const CALL = (() => {
  const { boolean, list, oneOf, optional, record, text, tuple, unsigned } = cbor;
  const address = (reader) => addressOf(cbor.bytes(reader));
  const id = (reader) => hex(cbor.bytes(reader));
  const supply = record({ token: text, amount: unsigned });
  return oneOf({
    pay: record({ token: optional(text), to: list(tuple([address, unsigned])) }),
    issue: supply,
    mint: supply,
    burn: supply,
    freeze: record({ token: text, account: address, is_frozen: boolean }),
    hold: record({
      payer: address,
      payee: address,
      arbiter: optional(address),
      token: optional(text),
      amount: unsigned,
      until: unsigned,
    }),
    settle: record({ escrow: id, is_paid: boolean }),
    name: record({ name: text, named: optional(record({ account: address, owner: address })) }),
    stake: record({ validator: id, coins: unsigned }),
    unstake: record({ validator: id }),
    redeem: record({ validator: id }),
    upgrade: record({ rules: unsigned, height: unsigned }),
  });
})();

/** Decodes a call as `aether ledger call` takes it, with BigInts. Trailing bytes are ignored. */
export const readCall = (bytes) => CALL(new Reader(bytes));
