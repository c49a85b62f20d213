// Sends payments, and follows each until its outcome is proved.
//
// A payment is signed once, and stored before it is sent. From then on only those bytes are sent,
// by whichever tab is open, and the ledger applies them at most once.

import { type Context, NodeError } from "../types.js";
import { newId, sleep, toHex } from "../util.js";
import { type Bytes, join } from "./bytes.js";
import { type Transfer, writePayment } from "./calls.js";
import type { Signer } from "./ed25519.js";
import type { Final, State } from "./state.js";
import { addressOfKey, leastFee, readSigned, transactionId, writeUnsigned } from "./transaction.js";

/** How many payments are remembered. Those without an outcome are never forgotten. */
const MAX_REMEMBERED = 100;
const DEFAULT_VALID_SECONDS = 300;
const FIRST_RETRY_MS = 100;
const MAX_RETRY_MS = 3000;

export interface PaymentRequest extends Transfer {
  /** How long the payment has to be signed and to become final. Default: 300. */
  validSeconds?: number;
}

/** A payment had no effect, and never will. The reason is the node's word, and isn't proved. */
export interface Failed {
  status: "refused" | "expired";
  reason?: string;
}

export type Outcome = Final | Failed;

export interface Sent extends Transfer {
  id: string;
  from: string;
  /** Waits through breaks of the connection. Rejects only if the client is closed. */
  outcome: Promise<Outcome>;
}

interface Stored {
  payment: Omit<Sent, "outcome">;
  signed: Bytes;
  nonce: bigint;
  expires: bigint;
  /** Why the node refused the payment. It isn't sent again, and its nonce is free. */
  reason?: string;
  outcome?: Outcome;
}

export function openPayments(context: Context, state: State, ledger: string) {
  const { storage } = context;
  const prefix = `ledger/${ledger}/sent/`;
  const following = new Map<string, Promise<Outcome>>();

  function track([key, stored]: [string, Stored]): Sent {
    const outcome = following.get(key) ?? follow(context, state, key, stored);
    const forget = () => following.delete(key);
    following.set(key, outcome);
    outcome.then(forget, forget);
    return { ...stored.payment, outcome };
  }

  // The lock keeps two payments from taking one nonce.
  const pay = (request: PaymentRequest, signer: Signer) =>
    storage.lock(prefix, async () => {
      const earlier = await storage.list<Stored>(prefix);
      const waiting = earlier.map(([, old]) => old).filter((old) => !old.outcome && !old.reason);
      const entry: [string, Stored] = [
        prefix + newId(),
        await sign(state, request, signer, waiting),
      ];
      const surplus = earlier.slice(0, 1 - MAX_REMEMBERED).filter(([, old]) => old.outcome);
      await storage.write([entry, ...surplus.map(([key]): [string, unknown] => [key, undefined])]);
      return track(entry);
    });

  return { pay, sent: async () => (await storage.list<Stored>(prefix)).map(track) };
}

async function sign(
  state: State,
  { validSeconds = DEFAULT_VALID_SECONDS, ...transfer }: PaymentRequest,
  signer: Signer,
  waiting: Stored[],
): Promise<Stored> {
  const { amount, token } = transfer;
  const call = writePayment(transfer);
  const genesis = await state.genesis();
  const fee = leastFee(genesis, call);
  const from = addressOfKey(signer.publicKey);
  await state.catchUp();
  const account = await state.account(from);
  checkFunds(account.coins, token ? fee : fee + amount, "coins");
  if (token) checkFunds(await state.balance(from, token), amount, token);
  let { nonce } = account;
  while (waiting.some((other) => other.payment.from === from && other.nonce === nonce)) nonce++;
  // The ledger's clock decides, and this device's may be wrong.
  const expires = account.time + BigInt(Math.round(validSeconds * 1000));
  const unsigned = writeUnsigned(genesis.id, signer.publicKey, { nonce, fee, expires, call });
  const id = transactionId(genesis.id, unsigned);
  const signed = join(unsigned, [0], await signer.sign(id, unsigned));
  await readSigned(signed, genesis.id, id);
  return { payment: { ...transfer, id: toHex(id), from }, signed, nonce, expires };
}

function checkFunds(has: bigint, needs: bigint, unit: string): void {
  if (has < needs) {
    throw new Error(`insufficient funds: the account has ${has} ${unit}, and needs ${needs}`);
  }
}

/**
 * A node that says "refused" may still pass the payment on. So a payment has failed only if it has
 * no receipt at a height after which it can't take effect: its nonce is used, or its time is up.
 */
async function follow(
  context: Context,
  state: State,
  key: string,
  stored: Stored,
): Promise<Outcome> {
  const { id, from } = stored.payment;
  const save = () => context.storage.write([[key, stored]]);
  let lastChance: { height: bigint; status: Failed["status"] } | undefined;
  let wasRefused = !!stored.reason;

  async function submit(): Promise<void> {
    try {
      await context.routes.call(
        "POST",
        `${state.base}/transactions?deadline_seconds=2`,
        stored.signed,
      );
    } catch (error) {
      if (!(error instanceof NodeError) || error.status !== 422) return;
      stored.reason = error.message;
      await save();
    }
  }

  async function decide(): Promise<Outcome | undefined> {
    const { nonce, time, height, block } = await state.account(from);
    // A refusal that was heard only after the expiry says nothing about the payment.
    if (time > stored.expires)
      lastChance ??= { height: block - 1n, status: wasRefused ? "refused" : "expired" };
    else wasRefused = !!stored.reason;
    if (nonce > stored.nonce) lastChance ??= { height, status: "refused" };
    const receipt = await state.receipt(id);
    if (receipt.status === "final") return receipt;
    if (!lastChance || receipt.height < lastChance.height) return undefined;
    return { status: lastChance.status, reason: stored.reason };
  }

  for (let attempt = 0; !stored.outcome; attempt++) {
    if (attempt > 0) await sleep(Math.min(FIRST_RETRY_MS * 2 ** attempt, MAX_RETRY_MS));
    context.closed.throwIfAborted();
    try {
      // An idle ledger's time stands still.
      if (attempt > 0) await state.catchUp();
      if (!stored.reason) await submit();
      stored.outcome = await decide();
      if (stored.outcome) await save();
    } catch {
      // Neither a break nor a wrong proof says anything about the payment: ask again.
    }
  }
  return stored.outcome;
}
