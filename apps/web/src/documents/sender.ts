// Sends a replica's unsent changes, whichever tab made them, while the page follows the node.

import { NodeError } from "../types.js";
import { toBase64 } from "../util.js";
import { futureOf, hashesOf, inCausalOrder } from "./history.js";
import { rewriteUnsent } from "./repair.js";
import type { Replica } from "./replica.js";
import { type Lane, leaseLane } from "./seat.js";
import { routeOf } from "./space.js";
import type { Unsent } from "./store.js";

const RETRY_MS = 500;
/** How soon a refused request is repeated, in case that its cause was mended. */
const REFUSED_MS = 5000;
/** How long the tab that made a change has to send it, before the others do. */
const PRECEDENCE_MS = 1000;
const REQUEST_BYTES = 2 << 20;
const STATUS = { foreignLane: 409, invalid: 422, lacksPast: 424, diskFull: 507 };

/** A refused request. It is judged after catching up, since some of it may have arrived before. */
export interface Refusal {
  hashes: Set<string>;
  /** The node accepts nothing more in their lane. */
  hasEnded: boolean;
}

export interface SenderEvents {
  changed(): void;
  /** The link must catch up again, and pass this to the next sender. */
  refused(refusal: Refusal): void;
}

export class Sender {
  readonly #sent = new WeakSet<Unsent>();
  #failure?: { error: Error; changes: Unsent[]; isFinal: boolean };
  #timer?: ReturnType<typeof setTimeout>;
  #notBefore = 0;
  #isBusy = false;
  #isStopped = false;

  constructor(
    readonly replica: Replica,
    readonly events: SenderEvents,
    readonly refusal?: Refusal,
  ) {}

  /** Why changes can't be sent. */
  get error(): Error | undefined {
    const isUnsent = ({ hash }: Unsent) => this.replica.copy.unsent.has(hash);
    return this.#failure?.changes.some(isUnsent) ? this.#failure.error : undefined;
  }

  stop(): void {
    this.#isStopped = true;
    clearTimeout(this.#timer);
  }

  /** Sends what is due, unless it builds on changes that the node has lost. */
  advance(lost: string[]): void {
    if (this.#isBusy || this.#isStopped || (this.#failure?.isFinal && this.error)) return;
    clearTimeout(this.#timer);
    const unsent = [...this.replica.copy.unsent.values()];
    const missing = new Set(lost);
    const isHeld = ({ deps }: Unsent) => deps.some((dep) => missing.has(dep));
    const held = new Set(missing.size ? futureOf(unsent, isHeld) : []);
    const due = unsent.filter((change) => !this.#sent.has(change) && !held.has(change));
    if (!due.length) return;
    const heard = due.reduce(
      (first, { heardAt = -Infinity }) => Math.min(first, heardAt),
      Infinity,
    );
    const delay = Math.max(this.#notBefore, heard + PRECEDENCE_MS) - performance.now();
    if (delay > 0) this.#timer = setTimeout(() => this.events.changed(), delay);
    else void this.#send(this.#request(due));
  }

  /** Returns the first changes of one lane. Those whose past is missing come last. */
  #request(due: Unsent[]): Unsent[] {
    const shown = due.filter(({ hash }) => !this.replica.copy.waiting.has(hash));
    const ordered = inCausalOrder(shown.length ? shown : due);
    const first = ordered.find(({ lane }) => lane);
    const skipped = new Set<string>();
    const request = [];
    let bytes = 0;
    for (const change of ordered) {
      const { lane, actor } = change;
      const isOther = lane && (actor !== first?.actor || lane.holder !== first.lane?.holder);
      if (isOther || change.deps.some((dep) => skipped.has(dep))) skipped.add(change.hash);
      else if ((bytes += change.bytes.length) <= REQUEST_BYTES) request.push(change);
    }
    return request;
  }

  async #send(changes: Unsent[]): Promise<void> {
    const { replica } = this;
    const { space, address } = replica.store;
    const lane = changes.find(({ lane }) => lane)?.lane ?? replica.lane();
    this.#isBusy = true;
    try {
      if (changes.some(this.#isUnacceptable)) {
        await replica.seat.tryLease();
        await replica.inTurn(() => rewriteUnsent(replica, this.#isUnacceptable));
      }
      await Promise.all([replica.stored, replica.rewriteStored]);
      if (this.#isStopped || !changes.every(({ hash }) => replica.copy.unsent.has(hash))) return;
      const right = lane.holder ? { holder: lane.holder } : { lane: lane.id, pass: lane.pass };
      const body = { ...right, changes: changes.map(({ bytes }) => toBase64(bytes)) };
      await space.context.routes.call("POST", routeOf(space, address, "changes"), body);
      for (const change of changes) this.#sent.add(change);
      this.#failure = undefined;
    } catch (error) {
      await this.#fail(error as Error, changes, lane).catch(() => this.#pause(RETRY_MS));
    } finally {
      this.#isBusy = false;
      this.events.changed();
    }
  }

  readonly #isUnacceptable = ({ hash, lane, generation }: Unsent): boolean => {
    const { store } = this.replica;
    if (this.#isStopped) return false;
    const hasEnded = Boolean(this.refusal?.hasEnded && this.refusal.hashes.has(hash));
    return Boolean(lane) && (hasEnded || generation < store.generation);
  };

  async #fail(error: Error, changes: Unsent[], lane: Lane): Promise<void> {
    const status = error instanceof NodeError ? error.status : undefined;
    if (error instanceof NodeError && error.isTemporary && status !== STATUS.diskFull) {
      return this.#pause(RETRY_MS);
    }
    const isOfContent = [STATUS.foreignLane, STATUS.invalid, STATUS.lacksPast].includes(
      status ?? 0,
    );
    const hasEnded =
      status === STATUS.foreignLane ||
      (status === STATUS.invalid && (await this.#hasOtherActor(changes, lane)));
    const { refusal } = this;
    const isRepeated =
      refusal?.hasEnded === hasEnded && changes.some(({ hash }) => refusal.hashes.has(hash));
    if (this.#isStopped) return;
    if (isOfContent && !isRepeated) {
      return this.events.refused({ hashes: hashesOf(changes), hasEnded });
    }
    const isFinal = status === STATUS.invalid;
    const old = this.error;
    this.#failure = { error: old?.message === error.message ? old : error, changes, isFinal };
    this.#pause(isFinal ? RETRY_MS : REFUSED_MS);
  }

  /** Whether changes were made for another generation, or for another lease of their holder. */
  async #hasOtherActor(changes: Unsent[], { id, holder }: Lane): Promise<boolean> {
    const now = holder ? (await leaseLane(this.replica.store.space, holder, false)).id : id;
    return changes.find(({ lane }) => lane)?.actor !== this.replica.actorIn(now);
  }

  #pause(milliseconds: number): void {
    this.#notBefore = performance.now() + milliseconds;
  }
}
