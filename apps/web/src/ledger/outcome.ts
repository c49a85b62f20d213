// Sends a signed transaction, and follows it until its outcome is proved.
//
// A node that says "refused" may still pass the transaction on. So it has failed only if it has no
// receipt at a height after which it can't take effect: its nonce is used, or its time is up. A
// request has no time limit, and is safe to repeat, so for it a prompt refusal counts too.

import { type Context, NodeError } from "../types.js";
import { sleep } from "../util.js";
import { type Bytes, check } from "./bytes.js";
import type { Transfer } from "./calls.js";
import { hasOtherNonce, hasSameCall, isRequest } from "./requests.js";
import { FRESH_MS, type Final, type State } from "./state.js";

const FIRST_RETRY_MS = 25;
const MAX_RETRY_MS = 3000;

/** A payment had no effect, and never will. The reason is the node's word, and isn't proved. */
export interface Failed {
  status: "refused" | "expired";
  reason?: string;
}

export type Outcome = Final | Failed;

export interface Stored {
  payment: Transfer & { id: string; from: string; requestId?: string };
  signed: Bytes;
  nonce: bigint;
  expires: bigint;
  /** Why the node refused the payment. It isn't sent again, and its nonce is free. */
  reason?: string;
  outcome?: Outcome;
}

/** What the node said to a submission. It only tells which proofs to ask for. */
interface Answer {
  /** The HTTP status, or 0 without a connection. */
  status: number;
  /** The transaction that took effect, or that has used the request id. */
  named?: string;
}

export class Follower {
  readonly outcome: Promise<Outcome>;
  /** Resolves when no outcome is near: the node has refused the payment, or is gone. */
  readonly stalled: Promise<void>;
  /** Whether it is proved that another transaction took the nonce, and that this one paid no fee. */
  isOvertaken = false;

  private stall = () => {};
  /** The height after which the transaction can't take effect, and why. */
  private end?: { height: bigint; cause: "time" | "nonce" };
  /** The node's last complaint. */
  private complaint?: string;
  /** When, by this device's clock, the ledger's time is next worth a block. */
  private freshAt = 0;

  /** `mayBeQueued` says whether a node may have the transaction already. */
  constructor(
    private readonly context: Context,
    private readonly state: State,
    private readonly stored: Stored,
    private readonly save: () => Promise<void>,
    private mayBeQueued: boolean,
  ) {
    this.complaint = stored.reason;
    this.stalled = new Promise((resolve) => (this.stall = resolve));
    this.outcome = this.run();
  }

  private async run(): Promise<Outcome> {
    const { stored } = this;
    for (let attempt = 0; !stored.outcome; attempt++) {
      if (attempt > 0) await sleep(Math.min(FIRST_RETRY_MS * 2 ** attempt, MAX_RETRY_MS));
      this.context.closed.throwIfAborted();
      try {
        const answer = stored.reason ? refusal(stored.reason) : await this.submit();
        if (answer.status === 0) this.stall();
        stored.outcome = await this.decide(answer);
        if (stored.outcome) await this.save();
        else if (stored.reason) this.stall();
      } catch (error) {
        // Neither a break nor a wrong proof says anything about the payment: ask again.
        if (error instanceof NodeError && error.status === 0) this.stall();
      }
    }
    // A stored outcome may lack its id.
    const { outcome, payment } = stored;
    return outcome.status === "final" ? { ...outcome, id: outcome.id ?? payment.id } : outcome;
  }

  private async submit(): Promise<Answer> {
    const { stored } = this;
    const once = isRequest(stored.expires) ? "&once=true" : "";
    const route = `${this.state.base}/transactions?deadline_seconds=2${once}`;
    try {
      const { standing, id } = await this.context.routes.call<{ standing?: string; id?: string }>(
        "POST",
        route,
        stored.signed,
      );
      this.mayBeQueued = true;
      return standing === "final" ? { status: 200, named: id } : { status: 202 };
    } catch (error) {
      const { status, message } = error instanceof NodeError ? error : new NodeError(0, "");
      if (![412, 422, 503].includes(status)) this.mayBeQueued = true;
      if (status !== 422) return { status };
      this.complaint = message;
      // A nonce that is in use, or whose turn hasn't come, is no objection to the payment.
      if (/\bnonce\b/.test(message)) return { status: 412 };
      stored.reason = message;
      await this.save();
      return refusal(message);
    }
  }

  private async decide(answer: Answer): Promise<Outcome | undefined> {
    const { payment, expires, nonce, reason } = this.stored;
    const found = await this.checkNamed(answer);
    if (found) return found;
    this.end ??= await this.findEnd();
    const receipt = await this.state.receipt(payment.id);
    if (receipt.status === "final") return receipt;
    if (isRequest(expires)) {
      // Only these answers say that the node has looked for the id, and found no payment.
      if (answer.status !== 412 && !reason) return undefined;
      if (reason && !this.mayBeQueued) return { status: "refused", reason };
    }
    if (!this.end || receipt.height < this.end.height) return undefined;
    if (this.end.cause === "time") {
      const wasRefused = reason && !/\bexpired\b/.test(reason);
      return { status: wasRefused ? "refused" : "expired", reason: this.complaint };
    }
    this.isOvertaken = !reason && !(await this.state.isCharged(payment.id));
    const advice = payment.requestId ? "pay again with the same id" : "pay again";
    const taken = `another transaction of the account took nonce ${nonce}: ${advice}`;
    return { status: "refused", reason: this.isOvertaken ? taken : this.complaint };
  }

  /** Returns the outcome that follows from the transaction which the node has named. */
  private async checkNamed({ status, named }: Answer): Promise<Outcome | undefined> {
    const { state } = this;
    const { payment, signed, expires } = this.stored;
    if (!named || (named !== payment.id && !isRequest(expires))) return undefined;
    const receipt = await state.receipt(named);
    if (receipt.status === "absent") return undefined;
    if (named === payment.id) return receipt;
    // A node that joined late lacks early blocks.
    const isSame = await hasSameCall(state, signed, named).catch(() => undefined);
    if (isSame) return receipt;
    if (isSame === false) {
      const reason =
        `request id ${payment.requestId} was already used for a different call, by transaction ` +
        `${named}: repeat its payee, amount, token and memo, or choose another id`;
      return { status: "refused", reason };
    }
    if (status !== 200) return undefined;
    const { nonce } = await state.account(payment.from);
    const isOwn = await hasOtherNonce((await state.genesis()).id, signed, named, nonce);
    check(isOwn, `transaction ${named} is another request`);
    return receipt;
  }

  private async findEnd(): Promise<Follower["end"]> {
    const { payment, expires } = this.stored;
    const fresh = !isRequest(expires) && Date.now() >= this.freshAt;
    const { nonce, time, height, block } = await this.state.account(payment.from, { fresh });
    if (fresh) this.freshAt = Date.now() + Number(expires - time) - FRESH_MS;
    if (time > expires) return { height: block - 1n, cause: "time" };
    return nonce > this.stored.nonce ? { height, cause: "nonce" } : undefined;
  }
}

const refusal = (reason: string): Answer => ({
  status: 422,
  named: /\b[0-9a-f]{64}\b/.exec(reason)?.[0],
});
