import { Backoff } from "../backoff.js";
import { live, stopAll, type Live, type Stop } from "../live.js";
import { mapPath, type Place } from "../outbox.js";
import type { ClientContext } from "../session.js";
import { MAX_PATIENCE_MS } from "../silence.js";
import type { NodeError } from "../types.js";
import { path } from "../util.js";
import { checksumOf, isSameCursor, type Cursor, type StoredCursor } from "./cursor.js";

interface Change {
  event: string;
  key?: string;
  value?: unknown;
  position?: number;
}

/**
 * What the node has said of a map. It is stored, to be shown while offline, and isn't fetched again
 * while the space's log ends at its cursor. An older cursor is of no use: the node tells neither of
 * revoked writes behind it, nor when a watch has caught up.
 */
export class Copy {
  readonly values = new Map<string, unknown>();
  /** The keys that the node has last spoken of, also if their values are as before. */
  readonly touched: Live<string[]>;
  refusal?: NodeError;
  /** The position at which the node had these values, if that is known. */
  cursor?: Cursor;
  readonly #touch: (keys: string[]) => void;
  readonly #context: ClientContext;
  readonly #place: Place;
  readonly #changed: () => void;
  readonly #prefix: string;
  readonly #restored: Promise<void>;
  readonly #backoff = new Backoff();
  /** The position of the last load, and of each key's last event since. */
  #loadedAt = 0;
  #heard = new Map<string, number>();
  /** How far the watch has come. A resumed watch has no run, since it may have missed a rebuild. */
  #watch: { run?: string; position: number } = { position: 0 };
  #checksum = 0;
  #unsaved = new Map<string, unknown>();
  #isRestored = false;
  #isLoaded = false;
  /** Whether this browser has a copy, which may be that of an empty map. */
  #isKnown = false;

  constructor(context: ClientContext, place: Place, changed: () => void) {
    this.#context = context;
    this.#place = place;
    this.#changed = changed;
    this.#prefix = `${mapPath(place)}/`;
    [this.touched, this.#touch] = live<string[]>([]);
    this.#restored = this.#restore();
  }

  /** Whether the values are the node's, or there is no use in waiting for those. */
  get isReady(): boolean {
    const { online, isConnecting, isSilent } = this.#context.routes;
    if (this.isCurrent) return true;
    const isAway = !online.get() && !isConnecting.get();
    return this.#isRestored && (isAway || (isSilent.get() && this.#isKnown));
  }

  get isCurrent(): boolean {
    return this.#isLoaded && this.#context.routes.online.get();
  }

  async #restore(): Promise<void> {
    const { storage } = this.#context;
    const [stored, wasLoaded, cursor] = await Promise.all([
      storage.list(this.#prefix),
      storage.get<true>(`loaded${this.#prefix}`),
      storage.get<StoredCursor>(`cursor${this.#prefix}`),
    ]);
    for (const [row, value] of stored) {
      const key = row.slice(this.#prefix.length);
      if (!this.#heard.has(key)) this.#replace(key, value);
    }
    if (cursor?.checksum === this.#checksum) this.cursor = cursor;
    this.#isKnown = wasLoaded ?? stored.length > 0;
    this.#isRestored = true;
    this.#changed();
  }

  /** Takes an acknowledged write whose event, after this position, is still to come. */
  expect(key: string, value: unknown, position: number): void {
    if ((this.#heard.get(key) ?? this.#loadedAt) <= position) this.#set(key, value);
  }

  follow(): Stop {
    const { routes, session } = this.#context;
    const { space, map } = this.#place;
    this.#isLoaded = false;
    this.refusal = undefined;
    const stopOnline = routes.online.subscribe(this.#changed);
    const stopWatch = routes.watch<Change>(path`/v1/spaces/${space}/events/${map}`, {
      opened: (isResumed) => {
        this.#isLoaded &&= isResumed;
        this.#watch.run = isResumed ? undefined : session().run;
        this.refusal = undefined;
      },
      event: ({ event, key, value, position = Infinity }, cursor) => {
        this.#watch.position = Number(cursor);
        if (key !== undefined) {
          this.#heard.set(key, position);
          this.#set(key, value);
          this.#moveCursor();
          this.#touch([key]);
        } else if (event === "begun" && this.#watch.run) {
          void this.#load(position, { run: this.#watch.run, position });
        } else if (event === "rebuilt" || !this.#isLoaded) {
          void this.#load(position);
        }
      },
      failed: (error) => {
        this.refusal = error;
        this.#changed();
      },
    });
    return stopAll([stopOnline, stopWatch]);
  }

  /**
   * Reads all pages, unless the copy is at the `end` of the log. A key that has an event meanwhile
   * is left to its events.
   */
  async #load(position: number, end?: Cursor): Promise<void> {
    type Page = { entries: { key: string; value: unknown }[]; next: string | null };
    const heard = (this.#heard = new Map());
    this.#loadedAt = position;
    this.#isLoaded = false;
    await this.#restored;
    if (heard !== this.#heard) return;
    if (isSameCursor(this.cursor, end)) return this.#loaded([]);
    this.#moveCursor();
    const all = new Map<string, unknown>([...this.values.keys()].map((key) => [key, undefined]));
    try {
      for (let query = "?limit=1000"; query;) {
        if (this.#context.routes.online.get()) this.#context.routes.expectAnswer(MAX_PATIENCE_MS);
        const page = await this.#context.routes.call<Page>("GET", mapPath(this.#place) + query);
        for (const { key, value } of page.entries) all.set(key, value);
        query = page.next === null ? "" : path`?limit=1000&after=${page.next}`;
      }
    } catch (error) {
      // After a break, the watch loads again.
      if ((error as NodeError).status < 500 || heard !== this.#heard) return;
      await this.#backoff.pause();
      if (heard === this.#heard) void this.#load(Infinity);
      return;
    }
    if (heard !== this.#heard) return;
    for (const [key, value] of all) if (!heard.has(key)) this.#set(key, value);
    this.#loaded([...all.keys()]);
  }

  #loaded(keys: string[]): void {
    if (!this.#isKnown) this.#store(`loaded${this.#prefix}`, true);
    this.#isLoaded = this.#isKnown = true;
    this.#moveCursor();
    this.#touch(keys);
    this.#changed();
  }

  /** Moves the cursor to where the watch is, or removes it while the values may be others. */
  #moveCursor(): void {
    const { run, position } = this.#watch;
    const cursor = this.#isLoaded && run ? { run, position } : undefined;
    if (cursor === this.cursor || isSameCursor(cursor, this.cursor)) return;
    this.cursor = cursor;
    this.#store(`cursor${this.#prefix}`, cursor && { ...cursor, checksum: this.#checksum });
  }

  /** Changes a key. A burst of changes is shown and stored together. */
  #set(key: string, value: unknown): void {
    if (this.#replace(key, value)) this.#store(this.#prefix + key, value);
  }

  /** Changes a key in memory, and returns whether its value was another. */
  #replace(key: string, value: unknown): boolean {
    const before = JSON.stringify(this.values.get(key));
    const after = JSON.stringify(value);
    if (before === after) return false;
    if (value === undefined) this.values.delete(key);
    else this.values.set(key, value);
    this.#checksum ^= checksumOf(key, before) ^ checksumOf(key, after);
    this.cursor = undefined;
    return true;
  }

  #store(row: string, value: unknown): void {
    if (!this.#unsaved.size) setTimeout(() => this.#save(), this.values.size / 100);
    this.#unsaved.set(row, value);
  }

  #save(): void {
    // The node has it all, so a full browser loses nothing.
    this.#context.storage.write([...this.#unsaved]).catch(console.warn);
    this.#unsaved.clear();
    this.#changed();
  }
}
