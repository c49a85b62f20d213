// The calls in transactions. They mirror `tokens::Call` of the crate `aether-ledger`, and their
// fields must be in the same order as there.

import { toHex } from "../util.js";
import { addressOf, readAddress } from "./address.js";
import { type Bytes, Reader, check, join, same, toUtf8 } from "./bytes.js";
import {
  Kind,
  boolean,
  bytes as byteString,
  list,
  oneOf,
  optional,
  record,
  text,
  tuple,
  unsigned,
  writeHead,
} from "./cbor.js";

const MAX_MEMO_BYTES = 256;
const ENCODED_NULL = 0xf6;
const SALT_BYTES = 16;

export interface Transfer {
  /** The payee's address. */
  to: string;
  amount: bigint;
  /** A token's symbol. Without one, the amount is in coins. */
  token?: string;
  /** A public note of at most 256 bytes. It is signed, and the ledger's rules ignore it. */
  memo?: string;
}

export type Call = ReturnType<typeof readCallFrom>;

const address = (reader: Reader) => addressOf(byteString(reader));
const id = (reader: Reader) => toHex(byteString(reader));
const pay = record({ token: optional(text), to: list(tuple(address, unsigned)) }, "memo");

/** Decodes a call, if it is a payment. */
export const readPayment = (bytes: Bytes) => oneOf({ pay })(new Reader(bytes)).pay;

/** Decodes a call as `aether ledger call` takes it, with BigInts. Trailing bytes are ignored. */
export const readCall = (bytes: Bytes) => readCallFrom(new Reader(bytes));

/** Like `readCall`, but refuses trailing bytes other than a salt. */
export function readWholeCall(bytes: Bytes): Call {
  const reader = new Reader(bytes);
  const call = readCallFrom(reader);
  const rest = bytes.subarray(reader.at);
  const isSalt = same(rest.subarray(0, -SALT_BYTES), writeHead(Kind.Bytes, SALT_BYTES));
  if (!isSalt) reader.end();
  return call;
}

function readCallFrom(reader: Reader) {
  const supply = record({ token: text, amount: unsigned });
  const call = oneOf({
    pay,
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
  return call(reader);
}

const writeString = (kind: Kind, bytes: Bytes) => join(writeHead(kind, bytes.length), bytes);
const writeText = (value: string) => writeString(Kind.Text, toUtf8(value));
const writeArray = (...items: Bytes[]) => join(writeHead(Kind.Array, items.length), ...items);

function writeMap(fields: Record<string, Bytes>): Bytes {
  const entries = Object.entries(fields).map(([key, value]) => join(writeText(key), value));
  return join(writeHead(Kind.Map, entries.length), ...entries);
}

export function writePayment({ to, amount, token, memo }: Transfer): Bytes {
  const isPositive = typeof amount === "bigint" && amount > 0n;
  check(isPositive, `invalid amount ${amount}: use a positive BigInt, such as 5n`);
  const { length } = toUtf8(memo ?? "");
  check(length <= MAX_MEMO_BYTES, `memo too long: ${length} bytes, the limit is ${MAX_MEMO_BYTES}`);
  const payee = writeString(Kind.Bytes, readAddress(to));
  const pay = writeMap({
    token: token ? writeText(token) : join([ENCODED_NULL]),
    to: writeArray(writeArray(payee, writeHead(Kind.Positive, amount))),
    ...(memo && { memo: writeText(memo) }),
  });
  return writeMap({ pay });
}

/** Appends random bytes, which the ledger ignores, so that equal calls are two transactions. */
export const withSalt = (call: Bytes): Bytes =>
  join(call, writeString(Kind.Bytes, crypto.getRandomValues(new Uint8Array(SALT_BYTES))));
