import { Backoff } from "../backoff.js";
import { live, stopAll, type Live, type Stop } from "../live.js";
import { mapPath, type Place } from "../outbox.js";
import type { ClientContext } from "../session.js";
import { MAX_PATIENCE_MS } from "../silence.js";
import type { NodeError } from "../types.js";
import { path } from "../util.js";

interface Change {
  event: string;
  key?: string;
  value?: unknown;
  position?: number;
}

/** What the node has said of a map. It is stored, to be shown while offline. */
export class Copy {
  readonly values = new Map<string, unknown>();
  /** The keys that the node has last spoken of, also if their values are as before. */
  readonly touched: Live<string[]>;
  refusal?: NodeError;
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
    const [stored, wasLoaded] = await Promise.all([
      storage.list(this.#prefix),
      storage.get<true>(`loaded${this.#prefix}`),
    ]);
    for (const [row, value] of stored) {
      const key = row.slice(this.#prefix.length);
      if (!this.#heard.has(key)) this.values.set(key, value);
    }
    this.#isKnown = wasLoaded ?? stored.length > 0;
    this.#isRestored = true;
    this.#changed();
  }

  /** Takes an acknowledged write whose event, after this position, is still to come. */
  expect(key: string, value: unknown, position: number): void {
    if ((this.#heard.get(key) ?? this.#loadedAt) <= position) this.#set(key, value);
  }

  follow(): Stop {
    const { routes } = this.#context;
    const { space, map } = this.#place;
    this.#isLoaded = false;
    this.refusal = undefined;
    const stopOnline = routes.online.subscribe(this.#changed);
    const stopWatch = routes.watch<Change>(path`/v1/spaces/${space}/events/${map}`, {
      opened: (isResumed) => {
        this.#isLoaded &&= isResumed;
        this.refusal = undefined;
      },
      event: ({ event, key, value, position = Infinity }) => {
        if (key !== undefined) {
          this.#heard.set(key, position);
          this.#set(key, value);
          this.#touch([key]);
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

  /** Reads all pages. A key that has an event meanwhile is left to its events. */
  async #load(position: number): Promise<void> {
    type Page = { entries: { key: string; value: unknown }[]; next: string | null };
    const heard = (this.#heard = new Map());
    this.#loadedAt = position;
    this.#isLoaded = false;
    await this.#restored;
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
    if (!this.#isKnown) this.#store(`loaded${this.#prefix}`, true);
    this.#isLoaded = this.#isKnown = true;
    this.#touch([...all.keys()]);
    this.#changed();
  }

  /** Changes a key. A burst of changes is shown and stored together. */
  #set(key: string, value: unknown): void {
    if (JSON.stringify(value) === JSON.stringify(this.values.get(key))) return;
    if (value === undefined) this.values.delete(key);
    else this.values.set(key, value);
    this.#store(this.#prefix + key, value);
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
