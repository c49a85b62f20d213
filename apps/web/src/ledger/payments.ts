// Signs and stores payments.
//
// A transaction is stored before it is sent. From then on only those bytes are sent, by whichever
// tab is open, and the ledger applies them at most once. A payment is signed again only after a
// proof that its transaction can't take effect, and only before the app has learned that one's id.
//
// So with a signer, `pay` returns when the payment has its outcome. It returns earlier if the
// connection breaks, if the node refuses the payment, or after ten seconds without a decision. A
// payment that loses its nonce after that is `refused`. Outside a page, payments resume after a
// restart only with a `storage` that keeps BigInts and byte arrays, as `v8.serialize` does.

import type { Context } from "../types.js";
import { localId, toHex, within } from "../util.js";
import { check, join } from "./bytes.js";
import { type Transfer, withSalt, writePayment } from "./calls.js";
import type { Signer } from "./ed25519.js";
import { Follower, type Outcome, type Stored } from "./outcome.js";
import { hashRequestId } from "./requests.js";
import { FRESH_MS, type State } from "./state.js";
import { addressOfKey, leastFee, readSigned, transactionId, writeUnsigned } from "./transaction.js";

/** How many payments are remembered. Those without an outcome are never forgotten. */
const MAX_REMEMBERED = 100;
const DEFAULT_VALID_SECONDS = 300;
/** How often a payment is signed at most. */
const MAX_TRIES = 1000;
/** How long `pay` waits for a transaction's outcome. */
const PATIENCE_MS = 10_000;

export interface PaymentRequest extends Transfer {
  /**
   * Makes the payment safe to repeat: the account pays once for this id, from whichever program.
   * It has 1 to 64 ASCII letters, digits and punctuation marks. Such a payment doesn't expire.
   */
  id?: string;
  /** How long the payment has to be signed and to become final. Default: 300. */
  validSeconds?: number;
}

export interface Sent extends Transfer {
  /** The transaction's id. If the request id was paid before, the outcome has the earlier one. */
  id: string;
  from: string;
  /** The `id` that `pay` was given. */
  requestId?: string;
  /** Waits through breaks of the connection. Rejects only if the client is closed. */
  outcome: Promise<Outcome>;
}

type Entry = [key: string, stored: Stored];

/** Throws if a request is invalid. */
export function checkRequest(request: PaymentRequest): void {
  writePayment(request);
  if (request.id === undefined) return;
  hashRequestId(request.id);
  check(request.validSeconds === undefined, "a payment with an id can't expire: omit validSeconds");
}

export function openPayments(context: Context, state: State, ledger: string) {
  const { storage } = context;
  const book = openBook(context, state, ledger);

  /** Stores and sends a transaction. Returns nothing if it has lost its nonce and is forgotten. */
  async function send(stored: Stored, mayRetry: boolean): Promise<Sent | undefined> {
    const entry = await book.add(stored);
    const follower = book.follow(entry, false);
    if (mayRetry) {
      // The outcome rejects if the client is closed, but the payment stays.
      const near = Promise.race([follower.outcome, follower.stalled]).catch(() => {});
      if ((await within(PATIENCE_MS, near)) && follower.isOvertaken) {
        await storage.write([[entry[0], undefined]]);
        return undefined;
      }
    }
    return describe(stored, follower);
  }

  async function pay(request: PaymentRequest, signer: Signer, tries: number): Promise<Sent> {
    const from = addressOfKey(signer.publicKey);
    const waiting = async () =>
      (await book.list()).filter(([, old]) => old.payment.from === from && isWaiting(old));
    if (request.id !== undefined) {
      // A node takes a request only with the account's next nonce, so it can't queue up.
      const ahead = (await waiting()).map((entry) => book.follow(entry).outcome);
      await within(PATIENCE_MS, Promise.allSettled(ahead));
      const repeated = (await waiting()).find(([, old]) => repeats(old, from, request));
      if (repeated) return describe(repeated[1], book.follow(repeated));
    }
    let expires: bigint | undefined;
    for (let left = tries - 1; ; left--) {
      const taken = request.id === undefined ? (await waiting()).map(([, old]) => old.nonce) : [];
      const stored = await sign(state, request, signer, taken, expires);
      expires = stored.expires;
      const sent = await storage.lock(book.listing, () => send(stored, left > 0));
      if (sent) return sent;
    }
  }

  const inTurn = (tries: number) => (request: PaymentRequest, signer: Signer) =>
    storage.lock(book.paying, () => pay(request, signer, tries));

  return {
    pay: inTurn(MAX_TRIES),
    /** Asks for one signature. A user couldn't tell a second request from a second payment. */
    payByUser: inTurn(1),
    async sent() {
      const entries = await storage.lock(book.listing, book.list);
      return entries.map((entry) => describe(entry[1], book.follow(entry)));
    },
  };
}

const isWaiting = ({ outcome, reason }: Stored) => !outcome && !reason;

/** Whether a request has the id and the contents of a stored payment. */
function repeats({ payment }: Stored, from: string, request: PaymentRequest): boolean {
  const call = (transfer: Transfer) => toHex(writePayment(transfer));
  if (request.id === undefined || request.id !== payment.requestId) return false;
  return from === payment.from && call(request) === call(payment);
}

function describe({ payment, outcome }: Stored, follower: Follower): Sent {
  const id = (outcome?.status === "final" && outcome.id) || payment.id;
  return { ...payment, id, outcome: follower.outcome };
}

/** The stored payments, each of which has one follower in this tab. */
function openBook(context: Context, state: State, ledger: string) {
  const { storage } = context;
  const plain = `ledger/${ledger}/sent/`;
  // These are sent with `once`.
  const requests = `ledger/${ledger}/requests/`;
  const following = new Map<string, Follower>();

  async function list(): Promise<Entry[]> {
    const entries = await Promise.all([plain, requests].map((all) => storage.list<Stored>(all)));
    const age = ([key]: Entry) => key.slice(key.lastIndexOf("/"));
    return entries.flat().sort((one, other) => (age(one) < age(other) ? -1 : 1));
  }

  /** Stores a payment, in the place of the oldest, and of one that it repeats. */
  async function add(stored: Stored): Promise<Entry> {
    const { payment } = stored;
    const request = { ...payment, id: payment.requestId };
    const entry: Entry = [(request.id === undefined ? plain : requests) + localId(), stored];
    const surplus = (await list()).filter(
      ([, old], index, all) =>
        old.outcome &&
        (index <= all.length - MAX_REMEMBERED || repeats(old, payment.from, request)),
    );
    await storage.write([entry, ...surplus.map(([key]): [string, unknown] => [key, undefined])]);
    return entry;
  }

  function follow([key, stored]: Entry, mayBeQueued = true): Follower {
    const save = () => storage.write([[key, stored]]);
    const follower = following.get(key) ?? new Follower(context, state, stored, save, mayBeQueued);
    const forget = () => following.delete(key);
    following.set(key, follower);
    follower.outcome.then(forget, forget);
    return follower;
  }

  return {
    list,
    add,
    follow,
    /** The lock that keeps two payments from taking one nonce. */
    paying: plain,
    /** The lock that hides a transaction from `sent` while another may take its place. */
    listing: `ledger/${ledger}/listing`,
  };
}

/** Signs with the first nonce that isn't `taken`. A payment that is signed again keeps `expires`. */
async function sign(
  state: State,
  { id: requestId, validSeconds = DEFAULT_VALID_SECONDS, ...transfer }: PaymentRequest,
  signer: Signer,
  taken: bigint[],
  expires = requestId === undefined ? undefined : hashRequestId(requestId),
): Promise<Stored> {
  const { amount, token } = transfer;
  const call = requestId === undefined ? withSalt(writePayment(transfer)) : writePayment(transfer);
  const genesis = await state.genesis();
  const fee = leastFee(genesis, call);
  const from = addressOfKey(signer.publicKey);
  const account = await state.account(from, { fresh: expires === undefined });
  // A request that was paid before may have emptied the account.
  if (requestId === undefined) {
    checkFunds(account.coins, token ? fee : fee + amount, "coins");
    if (token) checkFunds(await state.balance(from, token), amount, token);
  }
  let { nonce } = account;
  while (taken.includes(nonce)) nonce++;
  expires ??= ledgerTime(account.time) + BigInt(Math.round(validSeconds * 1000));
  const unsigned = writeUnsigned(genesis.id, signer.publicKey, { nonce, fee, expires, call });
  const id = transactionId(genesis.id, unsigned);
  const signed = join(unsigned, [0], await signer.sign(id, unsigned));
  await readSigned(signed, genesis.id, id);
  const payment = { ...transfer, id: toHex(id), from, ...(requestId && { requestId }) };
  return { payment, signed, nonce, expires };
}

/** This device's clock may be wrong, so it only tells how old a fresh block is. */
function ledgerTime(fresh: bigint): bigint {
  return fresh + BigInt(Math.min(Math.max(Date.now() - Number(fresh), 0), FRESH_MS));
}

function checkFunds(has: bigint, needs: bigint, unit: string): void {
  if (has < needs) {
    throw new Error(`insufficient funds: the account has ${has} ${unit}, and needs ${needs}`);
  }
}
