// A page's copy of a map: what the node has said, overlaid with the writes in the outbox.

import { live, until, type Live, type Stop } from "./live.js";
import { mapPath, type Outbox } from "./outbox.js";
import { NodeError, type Context } from "./types.js";
import { path } from "./util.js";

/**
 * A map from text to JSON, sorted by key. It is eventually consistent: of concurrent writes to a
 * key, the one that reaches a node last wins. A page sees its own writes at once.
 */
export interface SharedMap<T> extends Live<ReadonlyMap<string, T>> {
  get(this: void): ReadonlyMap<string, T>;
  /** Returns one value of `entries`. */
  get(this: void, key: string): Promise<T | undefined>;
  /** Returns the entries once they are loaded from the node, or the stored copy while offline. */
  entries(): Promise<ReadonlyMap<string, T>>;
  /** Resolves when the write is stored in the browser. It reaches the node once, also offline. */
  put(key: string, value: T): Promise<void>;
  delete(key: string): Promise<void>;
}

interface Place {
  space: string;
  map: string;
}

export function openMap<T>(context: Context, outbox: Outbox, place: Place): SharedMap<T> {
  const copy = new Copy(context, place, () => changed());
  const isHere = ({ space, map }: Place) => space === place.space && map === place.map;
  const [changes, notify] = live(null, () => copy.follow());
  let view: Map<string, T> | undefined;
  const changed = (): void => {
    view = undefined;
    notify(null);
  };
  outbox.news.subscribe(() => {
    const [kind, writes] = outbox.news.get();
    for (const { key, value, sent } of kind === "acknowledged" ? writes.filter(isHere) : []) {
      copy.expect(key, value, sent?.position ?? 0);
    }
    if (writes.some(isHere)) changed();
  });

  const current = (): Map<string, T> => {
    if (view) return view;
    const all = new Map(copy.values);
    for (const write of outbox.writes.values()) if (isHere(write)) all.set(write.key, write.value);
    const keys = [...all.keys()].filter((key) => all.get(key) !== undefined).sort();
    return (view = new Map(keys.map((key) => [key, all.get(key) as T])));
  };
  const entries = async () => {
    await until(changes, () => copy.isReady || copy.refusal);
    if (copy.refusal) throw copy.refusal;
    return current();
  };
  const write = async (key: string, value: unknown) => {
    if (!context.session().grants.some((grant) => grant.id === place.space && grant.write)) {
      throw new NodeError(403, `this page may not write to the space of "${place.map}"`);
    }
    const json: unknown = value === undefined ? value : JSON.parse(JSON.stringify(value));
    await outbox.add({ ...place, key: String(key), value: json });
  };
  const get = (key?: string) =>
    key === undefined ? current() : entries().then((all) => all.get(key));
  return {
    get: get as SharedMap<T>["get"],
    subscribe: changes.subscribe,
    watch: (listener) => changes.watch(() => listener(current())),
    entries,
    put: write,
    delete: (key) => write(key, undefined),
  };
}

interface Change {
  event: string;
  key?: string;
  value?: unknown;
  position?: number;
}

/** What the node has said of a map. It is stored, to be shown while offline. */
class Copy {
  readonly values = new Map<string, unknown>();
  refusal?: NodeError;
  readonly #context: Context;
  readonly #place: Place;
  readonly #changed: () => void;
  readonly #prefix: string;
  readonly #restored: Promise<void>;
  /** The position of the last load, and of each key's last event since. */
  #loadedAt = 0;
  #heard = new Map<string, number>();
  #unsaved = new Map<string, unknown>();
  #isRestored = false;
  #isLoaded = false;

  constructor(context: Context, place: Place, changed: () => void) {
    this.#context = context;
    this.#place = place;
    this.#changed = changed;
    this.#prefix = `${mapPath(place)}/`;
    this.#restored = context.storage.list(this.#prefix).then((stored) => {
      for (const [row, value] of stored) {
        const key = row.slice(this.#prefix.length);
        if (!this.#heard.has(key)) this.values.set(key, value);
      }
      this.#isRestored = true;
      changed();
    });
  }

  get isReady(): boolean {
    return this.#context.routes.online.get() ? this.#isLoaded : this.#isRestored;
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
        } else if (event === "rebuilt" || !this.#isLoaded) {
          void this.#load(position);
        }
      },
      failed: (error) => {
        this.refusal = error;
        this.#changed();
      },
    });
    return () => {
      stopOnline();
      stopWatch();
    };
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
        const page = await this.#context.routes.call<Page>("GET", mapPath(this.#place) + query);
        for (const { key, value } of page.entries) all.set(key, value);
        query = page.next === null ? "" : path`?limit=1000&after=${page.next}`;
      }
    } catch (error) {
      // After a break, the watch loads again.
      if ((error as NodeError).status < 500) return;
      return void setTimeout(() => heard === this.#heard && this.#load(Infinity), 1000);
    }
    if (heard !== this.#heard) return;
    for (const [key, value] of all) if (!heard.has(key)) this.#set(key, value);
    this.#isLoaded = true;
    this.#changed();
  }

  /** Changes a key. A burst of changes is shown and stored together. */
  #set(key: string, value: unknown): void {
    if (JSON.stringify(value) === JSON.stringify(this.values.get(key))) return;
    if (value === undefined) this.values.delete(key);
    else this.values.set(key, value);
    if (!this.#unsaved.size) setTimeout(() => this.#save(), this.values.size / 100);
    this.#unsaved.set(this.#prefix + key, value);
  }

  #save(): void {
    // The node has it all, so a full browser loses nothing.
    this.#context.storage.write([...this.#unsaved]).catch(console.warn);
    this.#unsaved.clear();
    this.#changed();
  }
}
