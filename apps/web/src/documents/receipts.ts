// The node's receipts for the changes that it has signed. crdt/src/documents/receipts.rs has their
// format.

import { fromBase64, toHex } from "../util.js";

/** Beyond this number for a document, the oldest receipts go. */
const MAX_RECEIPTS = 1024;

/** A receipt for an actor's changes from one sequence number to another. */
export interface Receipt {
  text: string;
  actor: string;
  first: number;
  last: number;
  /** The hash of the last change. */
  head: string;
}

export function readReceipt(text: string): Receipt {
  const bytes = fromBase64(text);
  const hex = (from: number, to: number) => toHex(bytes.subarray(from, to));
  const number = (at: number) => parseInt(hex(at, at + 8), 16);
  return { text, actor: hex(0, 16), first: number(16), last: number(24), head: hex(32, 64) };
}

export const covers = (receipt: Receipt, actor: string, first: number, last = first) =>
  receipt.actor === actor && receipt.first <= first && last <= receipt.last;

/** Returns the receipts that are worth keeping, oldest first. */
export function withReceipts(known: Receipt[], added: string[]): Receipt[] {
  for (const receipt of added.map(readReceipt)) {
    if (known.some((old) => covers(old, receipt.actor, receipt.first, receipt.last))) continue;
    known = [...known.filter((old) => !covers(receipt, old.actor, old.first, old.last)), receipt];
  }
  return known.slice(-MAX_RECEIPTS);
}
