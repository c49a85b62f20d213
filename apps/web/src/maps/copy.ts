// What the node has said of a map, or of a range of it.
//
// Each connection opens a new watch, and then reads what the copy has missed. A key that changes
// during a read is left to its events, since the answer may be older than they are.

import { Backoff } from "../backoff.js";
import { live, type Live, type Stop } from "../live.js";
import type { Place } from "../outbox.js";
import type { ClientContext } from "../session.js";
import { MAX_PATIENCE_MS } from "../silence.js";
import { NodeError } from "../types.js";
import { path } from "../util.js";
import type { Cursor } from "./cursor.js";

/**
 * Whose values a map shows:
 *
 * - `loading`: the stored ones, if any, while it waits for the node.
 * - `current`: the node's.
 * - `offline`: the stored ones, if any, since the node is away or silent.
 * - `refused`: the stored ones, if any, since the node refuses to show the map.
 */
export type MapStatus = "loading" | "current" | "offline" | "refused";

export type Get = <T>(route: string) => Promise<T>;

/** The result of a read. */
export interface Found {
  /** A removed key has the value `undefined`. */
  entries: Map<string, unknown>;
  /** Called if the read still counts, before the entries are taken. */
  accept(): void;
}

interface Change {
  event: string;
  key?: string;
  value?: unknown;
  position?: number;
}

/** The time from the start of a watch, or from a rebuild, to the next. */
interface Round {
  /** How far the watch has come. */
  position: number;
  isLoaded: boolean;
  /** While a read is under way, the keys that have changed since it began. */
  changed?: Set<string>;
}

export abstract class Copy {
  readonly values = new Map<string, unknown>();
  /** The keys that the node has last spoken of, also if their values are as before. */
  readonly touched: Live<string[]>;
  /** Changes with the values and the status. The copy follows the node while it is subscribed. */
  readonly changes: Live<unknown>;
  /** Counts the changes. */
  version = 0;
  refusal?: NodeError;
  /** The values include all changes up to here, if that is known. */
  cursor?: Cursor;
  /** Whether this browser has a copy, which may be an empty one. */
  protected isKnown = false;
  protected round?: Round;
  /** The position at which the watch began, and that of each key's last event since. */
  protected begunAt = 0;
  readonly #heard = new Map<string, number>();
  readonly #touch: (keys: string[]) => void;
  readonly #notify: (value: null) => void;
  readonly #backoff = new Backoff();
  readonly #restored: Promise<void>;
  #isRestored = false;
  #isSaveDue = false;

  constructor(
    readonly context: ClientContext,
    readonly place: Place,
  ) {
    [this.touched, this.#touch] = live<string[]>([]);
    [this.changes, this.#notify] = live(null, () => this.#follow());
    // The subclass's constructor must have run.
    this.#restored = Promise.resolve().then(async () => {
      await this.restore().catch(console.warn);
      this.#isRestored = true;
      this.changed();
    });
  }

  /** Returns the values to show, in order and with the page's unsent writes. */
  abstract show(unsent: ReadonlyMap<string, unknown>): Map<string, unknown>;
  protected abstract restore(): Promise<void>;
  /** Reads what the copy lacks. The first read of a round must find all that was missed. */
  protected abstract read(get: Get, isFirst: boolean): Promise<Found>;
  /** Changes a key, and returns whether the copy covers it. */
  protected abstract set(key: string, value: unknown): boolean;
  protected abstract save(): void;

  /** Whether a loaded copy needs another read. */
  protected needsMore(): boolean {
    return false;
  }

  /** Whether the values are the node's, as far as they go. */
  get isCurrent(): boolean {
    return Boolean(this.round?.isLoaded) && this.context.routes.online.get();
  }

  status(isComplete = true): MapStatus {
    const { online, isConnecting, isSilent } = this.context.routes;
    if (this.refusal) return "refused";
    if (this.isCurrent && isComplete) return "current";
    const isAway = !online.get() && !isConnecting.get();
    return this.#isRestored && (isAway || (isSilent.get() && this.isKnown)) ? "offline" : "loading";
  }

  changed(): void {
    this.version++;
    this.#notify(null);
  }

  /** Called when the outbox's writes to this map have changed. */
  unsentChanged(): void {
    this.changed();
  }

  /** Takes an acknowledged write whose event, after this position, is still to come. */
  expect(key: string, value: unknown, position: number): void {
    if (!this.#isRestored) void this.#restored.then(() => this.expect(key, value, position));
    else if ((this.#heard.get(key) ?? this.begunAt) <= position) this.#change(key, value);
  }

  #change(key: string, value: unknown): boolean {
    this.round?.changed?.add(key);
    const isCovered = this.set(key, value);
    if (isCovered) this.saveSoon();
    return isCovered;
  }

  /** A burst of changes is stored and shown together. */
  protected saveSoon(): void {
    if (this.#isSaveDue) return;
    this.#isSaveDue = true;
    setTimeout(() => {
      this.#isSaveDue = false;
      this.save();
      void this.catchUp();
      this.changed();
    }, this.values.size / 100);
  }

  #follow(): Stop {
    const { routes } = this.context;
    let stopWatch: Stop | undefined;
    let isStopped = false;
    this.refusal = undefined;
    // A resumed watch would replay all events since the break, and yet miss a rebuild.
    const restart = () => {
      if (isStopped || !this.#isRestored) return;
      stopWatch?.();
      this.round = undefined;
      stopWatch = routes.online.get() ? this.#watch() : undefined;
      this.changed();
    };
    const stopOnline = routes.online.subscribe(restart);
    void this.#restored.then(() => stopWatch ?? restart());
    return () => {
      isStopped = true;
      stopOnline();
      stopWatch?.();
      this.round = undefined;
    };
  }

  #watch(): Stop {
    const { space, map } = this.place;
    return this.context.routes.watch<Change>(path`/v1/spaces/${space}/events/${map}`, {
      event: (change, cursor) => this.#hear(change, Number(cursor)),
      failed: (error) => {
        this.refusal = error;
        this.changed();
      },
    });
  }

  #hear({ event, key, value, position = Infinity }: Change, cursor: number): void {
    if (key !== undefined) {
      if (this.round) this.round.position = cursor;
      if (this.round?.isLoaded) this.cursor &&= { ...this.cursor, position: cursor };
      this.#heard.set(key, position);
      if (this.#change(key, value)) this.#touch([key]);
      return;
    }
    if (event === "begun") {
      this.#heard.clear();
      this.begunAt = position;
    } else if (event === "rebuilt") {
      this.cursor = undefined;
    } else {
      return;
    }
    this.round = { position: cursor, isLoaded: false };
    this.refusal = undefined;
    void this.catchUp();
    this.saveSoon();
  }

  protected async catchUp(): Promise<void> {
    const { round } = this;
    if (!round || round.changed) return;
    while (round === this.round && !this.refusal && (!round.isLoaded || this.needsMore())) {
      try {
        await this.#readOnce(round);
      } catch (caught) {
        if (round !== this.round) return;
        const error = caught as NodeError;
        if (error.isTemporary) await this.#backoff.pause();
        else this.refusal = error;
      }
      round.changed = undefined;
      this.saveSoon();
    }
  }

  async #readOnce(round: Round): Promise<void> {
    const { routes } = this.context;
    const changed = (round.changed = new Set());
    const get: Get = async <T>(route: string) => {
      routes.expectAnswer(MAX_PATIENCE_MS);
      const answer = await routes.call<T>("GET", route);
      if (round !== this.round) throw new NodeError(0, "the watch has ended");
      return answer;
    };
    const { entries, accept } = await this.read(get, !round.isLoaded);
    if (round !== this.round) return;
    accept();
    round.isLoaded = this.isKnown = true;
    const keys = [...entries.keys()];
    this.#touch(keys.filter((key) => changed.has(key) || this.set(key, entries.get(key))));
    this.changed();
  }
}
