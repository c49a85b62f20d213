// Transactions, in the format of the crate `aether-ledger`.

import { addressOf } from "./address.js";
import { hash } from "./blake3.js";
import { type Bytes, Reader, check, fromInteger, join, repeat, same } from "./bytes.js";
import { record, unsigned } from "./cbor.js";
import { type Signature, checkSignatures, verifyByWebCrypto } from "./ed25519.js";
import type { Genesis } from "./light.js";

/** The length of a signed transaction of one key, without its call. */
const OVERHEAD = 129;

interface Body {
  nonce: bigint;
  fee: bigint;
  /** The latest block time at which it is valid. 0, and 2^63 or more, mean never. */
  expires: bigint;
  call: Bytes;
}

export interface Transaction extends Body {
  id: Bytes;
  sender: Bytes;
  /** How many of the account's keys must sign. */
  needed: number;
  keys: Bytes[];
}

const oneSigner = (key: Bytes) => join([1, 1], key);
const accountOf = (signers: Bytes) => hash("aether 2026-12 ledger address v1", signers);

/** Returns the address of a public key's account. */
export const addressOfKey = (key: Bytes): string => addressOf(accountOf(oneSigner(key)));

export const transactionId = (ledger: Bytes, bytes: Bytes): Bytes =>
  hash("aether 2026-12 ledger transaction v1", ledger, bytes);

/** Returns the least fee of a payment from one key to one payee, which is one unit of work. */
export function leastFee(genesis: Genesis, call: Bytes): bigint {
  const config = record({ prices: record({ base: unsigned, byte: unsigned, work: unsigned }) });
  const { prices } = config(new Reader(genesis.application));
  return prices.base + prices.byte * BigInt(OVERHEAD + call.length) + prices.work;
}

export function writeUnsigned(ledger: Bytes, key: Bytes, body: Body): Bytes {
  const numbers = [body.nonce, body.fee, body.expires].map((value) => fromInteger(value, 8));
  const length = fromInteger(body.call.length, 2);
  return join(oneSigner(key), ledger.subarray(0, 4), ...numbers, length, body.call);
}

/** Decodes a transaction up to its signatures, from a reader that is at its start. */
export function readUnsigned(reader: Reader, ledger: Bytes): Transaction {
  const needed = reader.number(1);
  const keys = repeat(reader.number(1), () => reader.array(32));
  const sender = accountOf(reader.since(0));
  check(needed > 0, "invalid signers");
  check(same(reader.array(4), ledger.subarray(0, 4)), "the transaction is for another ledger");
  return {
    needed,
    keys,
    sender,
    nonce: reader.u64(),
    fee: reader.u64(),
    expires: reader.u64(),
    call: reader.sized(),
    id: transactionId(ledger, reader.since(0)),
  };
}

/** Decodes a transaction, and verifies its id on this ledger and its signatures. */
export async function readSigned(
  bytes: Bytes,
  ledger: Bytes,
  id: Bytes,
  verify = verifyByWebCrypto,
): Promise<Transaction> {
  const reader = new Reader(bytes);
  const transaction = readUnsigned(reader, ledger);
  check(same(transaction.id, id), "the node returned a different transaction");
  const signatures = repeat<Signature>(transaction.needed, () => [
    reader.number(1),
    reader.array(64),
  ]);
  reader.end();
  await checkSignatures(transaction.keys, signatures, id, verify);
  return transaction;
}
