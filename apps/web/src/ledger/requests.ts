// Request ids, which make a payment safe to repeat. They are those of `aether ledger send --id`.

import { sleep, toHex } from "../util.js";
import { hash } from "./blake3.js";
import { type Bytes, Reader, check, fromHex, same, toInteger, toUtf8 } from "./bytes.js";
import type { State } from "./state.js";
import { readSigned, readUnsigned, transactionId, writeUnsigned } from "./transaction.js";

/** A transaction's `expires` is a request id from this value on. */
const FIRST_ID = 2n ** 63n;
/** How many nonces are tried before the page gets a turn. */
const NONCES_PER_TURN = 1024n;

export const isRequest = (expires: bigint) => expires >= FIRST_ID;

/** Returns the `expires` that stands for a request id. */
export function hashRequestId(id: string): bigint {
  check(
    typeof id === "string" && /^[!-~]{1,64}$/.test(id),
    `invalid request id "${id}": use 1 to 64 ASCII letters, digits or punctuation marks, ` +
      "without spaces",
  );
  const digest = hash("aether 2026-12 ledger request id v1", toUtf8(id));
  return FIRST_ID | toInteger(digest.subarray(0, 8));
}

/**
 * Verifies that a final transaction has the account and the request id of a signed request, and
 * returns whether it has its call too.
 */
export async function hasSameCall(state: State, request: Bytes, final: string): Promise<boolean> {
  const ledger = (await state.genesis()).id;
  const own = readUnsigned(new Reader(request), ledger);
  const bytes = await state.get(`/transactions/${final}/signed`);
  const other = await readSigned(bytes, ledger, fromHex(final));
  const hasSameId = same(other.sender, own.sender) && other.expires === own.expires;
  check(hasSameId, `transaction ${final} is another request`);
  return same(other.call, own.call);
}

/** Whether a transaction is this request with a nonce below `end`. This needs no block. */
export async function hasOtherNonce(ledger: Bytes, request: Bytes, id: string, end: bigint) {
  const own = readUnsigned(new Reader(request), ledger);
  const [key = new Uint8Array()] = own.keys;
  for (let nonce = end - 1n; nonce >= 0n; nonce--) {
    const candidate = transactionId(ledger, writeUnsigned(ledger, key, { ...own, nonce }));
    if (toHex(candidate) === id) return true;
    if (nonce % NONCES_PER_TURN === 0n) await sleep(0);
  }
  return false;
}
