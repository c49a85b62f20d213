// The keys and values of a ledger's provable rows, as the crate `aether-ledger` stores them.

import { type Bytes, Reader, join, toUtf8 } from "./bytes.js";

export const accountRow = (address: Bytes) => join(toUtf8("a"), address);
export const receiptRow = (id: Bytes) => join(toUtf8("r"), id);
/** The row of a transaction that a block has refused and charged. It reads as a receipt. */
export const refusalRow = (id: Bytes) => join(toUtf8("f"), id);
export const tokenRow = (address: Bytes, token: string) =>
  join(toUtf8("xh"), address, toUtf8(token));

/** Decodes an account's nonce and balance. An unused account has no row. */
export function readAccount(value: Bytes | null) {
  const reader = new Reader(value ?? new Uint8Array(16));
  const account = { nonce: reader.u64(), coins: reader.u64() };
  reader.end();
  return account;
}

/** Decodes a receipt: the height and time of the block in which a transaction took effect. */
export function readReceipt(value: Bytes) {
  const reader = new Reader(value);
  const receipt = { height: reader.u64(), time: reader.u64() };
  reader.end();
  return receipt;
}
