// Who wrote the values of a map. The node is asked only while the app watches. Each answer is stored
// with a hash of the value that it is about, so that it is never shown for a later value.
// The answers have their own cursor, since a page may follow a map without its authors.

import { Backoff } from "../backoff.js";
import { hash } from "../ledger/blake3.js";
import { toUtf8 } from "../ledger/bytes.js";
import { live, stopAll, viewOf, type Live, type Stop } from "../live.js";
import { isAt, type Outbox } from "../outbox.js";
import type { Context, NodeError, User } from "../types.js";
import { coalesce, path, toBase64 } from "../util.js";
import type { Copy, Get } from "./copy.js";
import { changesSince, checksumOf, cursorRow, type Cursor, type StoredCursor } from "./cursor.js";
import { snapshotsOf } from "./values.js";

const MAX_KEYS = 1000;

interface Source {
  copy: Copy;
  outbox: Outbox;
  /** Returns the page's unsent values. */
  unsent(this: void): ReadonlyMap<string, unknown>;
  /** Returns the entries that are shown. */
  current(this: void): ReadonlyMap<string, unknown>;
  /** What the stored rows start with. */
  prefix: string;
}

interface Byline {
  user: User;
  digest: string;
  /** In memory: a value that is known to have this digest. */
  value?: unknown;
}

export function openAuthors(source: Source): Live<ReadonlyMap<string, User>> {
  let authors: Authors | undefined;
  const open = (): Authors => (authors ??= new Authors(source, () => notify(null)));
  const [changes, notify] = live(null, () => open().follow());
  const snapshot = snapshotsOf(() => open().current());
  return viewOf(changes, snapshot);
}

/** Hashes JSON, whatever the order of its fields. */
function digestOf(value: unknown): string {
  const sorted = (_: string, part: unknown) =>
    part && typeof part === "object" && !Array.isArray(part)
      ? Object.fromEntries(Object.entries(part).sort(([a], [b]) => (a < b ? -1 : 1)))
      : part;
  return toBase64(hash("aether page byline", toUtf8(JSON.stringify(value, sorted))));
}

const textOf = (byline?: Byline) => byline && JSON.stringify([byline.user, byline.digest]);

class Authors {
  readonly #context: Context;
  readonly #source: Source;
  readonly #prefix: string;
  readonly #changed: () => void;
  readonly #restored: Promise<void>;
  readonly #bylines = new Map<string, Byline>();
  /** The keys to ask the node about. */
  readonly #stale = new Set<string>();
  /** One stale key of each user, which shows whether the user has a new name. */
  readonly #samples = new Set<string>();
  readonly #backoff = new Backoff();
  /** The copy's cursor when no key was last stale. */
  #cursor?: Cursor;
  #checksum = 0;
  /** `following` says that each key whose author may have changed is stale. */
  #state: "stopped" | "connected" | "following" = "stopped";
  #view?: Map<string, User>;

  constructor(source: Source, notify: () => void) {
    this.#context = source.copy.context;
    this.#source = source;
    this.#prefix = source.prefix;
    this.#changed = () => {
      this.#view = undefined;
      notify();
    };
    this.#restored = this.#restore();
  }

  async #restore(): Promise<void> {
    const { storage } = this.#context;
    const [stored, cursor] = await Promise.all([
      storage.list<Byline>(this.#prefix),
      storage.get<StoredCursor>(cursorRow(this.#prefix)),
    ]);
    for (const [row, byline] of stored) this.#replace(row.slice(this.#prefix.length), byline);
    if (cursor?.checksum === this.#checksum) this.#cursor = cursor;
    this.#changed();
  }

  #userOf(key: string, value: unknown): User | undefined {
    const byline = this.#bylines.get(key);
    if (!byline || (byline.value !== value && byline.digest !== digestOf(value))) return undefined;
    byline.value = value;
    return byline.user;
  }

  current(): Map<string, User> {
    if (this.#view) return this.#view;
    const unsent = this.#source.unsent();
    const { user } = this.#context.session();
    const all = new Map<string, User>();
    for (const [key, value] of this.#source.current()) {
      const author = unsent.has(key) ? user : this.#userOf(key, value);
      if (author) all.set(key, author);
    }
    return (this.#view = all);
  }

  follow(): Stop {
    const { copy } = this.#source;
    const ask = coalesce(() => this.#ask());
    const doubt = (keys: Iterable<string>) => {
      for (const key of keys) this.#stale.add(key);
      ask().catch(console.warn);
    };
    let news = this.#source.outbox.news.get();
    const mapChanged = () => {
      if (news !== this.#source.outbox.news.get()) this.#noteOwnWrites();
      news = this.#source.outbox.news.get();
      this.#changed();
    };
    queueMicrotask(this.#changed);
    return stopAll([
      copy.changes.subscribe(mapChanged),
      copy.touched.subscribe(() => doubt(copy.touched.get())),
      this.#context.routes.online.watch(() => {
        this.#state = "connected";
        doubt([]);
      }),
      () => {
        this.#state = "stopped";
        this.#stale.clear();
      },
    ]);
  }

  /** Keeps the author of the writes that have just left the outbox. */
  #noteOwnWrites(): void {
    const { copy, outbox } = this.#source;
    const [kind, writes] = outbox.news.get();
    if (kind !== "acknowledged") return;
    const { user } = this.#context.session();
    // If somebody has overwritten one already, the node's answer about that must stay.
    const own = writes.filter(isAt(copy.place)).filter(({ key, value }) => {
      const shown = copy.values.get(key);
      return digestOf([shown]) === digestOf([value]);
    });
    this.#note(own.map(({ key, value }) => [key, value, user]));
  }

  #doubtAll(): void {
    const keys = [...this.#source.copy.values.keys(), ...this.#bylines.keys()];
    for (const key of keys) this.#stale.add(key);
    this.#samples.clear();
  }

  /** Marks the keys whose authors may have changed while the page didn't follow them. */
  async #doubtMissed(): Promise<void> {
    const { copy } = this.#source;
    this.#state = "following";
    if (!this.#cursor) return this.#doubtAll();
    const get: Get = (route) => this.#context.routes.call("GET", route);
    const { changes } = await changesSince(get, copy.place, this.#cursor).catch((error) => {
      if (this.#state === "following") this.#state = "connected";
      throw error;
    });
    if (!changes) return this.#doubtAll();
    for (const { key } of changes) this.#stale.add(key);
    const sampled = new Set<string>();
    for (const [key, value] of copy.values) {
      if (this.#stale.has(key)) continue;
      const user = JSON.stringify(this.#userOf(key, value));
      if (sampled.has(user)) continue;
      this.#stale.add(key);
      if (!user) continue;
      sampled.add(user);
      this.#samples.add(key);
    }
  }

  async #ask(): Promise<void> {
    const { routes } = this.#context;
    await this.#restored;
    while (this.#state !== "stopped" && this.#source.copy.isCurrent) {
      try {
        if (this.#state === "connected") await this.#doubtMissed();
        else if (this.#stale.size) await this.#askAboutStale();
        else return this.#moveCursor();
      } catch (error) {
        if (!(error as NodeError).isTemporary) throw error;
        if (routes.online.get()) await this.#backoff.pause();
      }
    }
  }

  async #askAboutStale(): Promise<void> {
    const { place, values: all } = this.#source.copy;
    const keys = [...this.#stale].slice(0, MAX_KEYS);
    for (const key of keys) this.#stale.delete(key);
    const values = keys.map((key) => all.get(key));
    const body = { map: place.map, keys: keys.filter((key) => all.has(key)) };
    const route = path`/v1/spaces/${place.space}/authors`;
    let found: Record<string, User> = {};
    try {
      if (body.keys.length) found = await this.#context.routes.call("POST", route, body);
    } catch (error) {
      for (const key of keys) this.#stale.add(key);
      throw error;
    }
    const users = new Map(Object.entries(found));
    const isRenamed = (key: string) =>
      JSON.stringify(users.get(key)) !== JSON.stringify(this.#bylines.get(key)?.user);
    if (keys.filter((key) => this.#samples.delete(key)).some(isRenamed)) this.#doubtAll();
    this.#note(keys.map((key, at) => [key, values[at], users.get(key)]));
    this.#changed();
  }

  #moveCursor(): void {
    const { cursor } = this.#source.copy;
    if (!cursor || cursor === this.#cursor) return;
    this.#cursor = cursor;
    this.#store([]);
  }

  #store(rows: [string, unknown][]): void {
    const cursor = this.#cursor && { ...this.#cursor, checksum: this.#checksum };
    this.#context.storage.write([...rows, [cursorRow(this.#prefix), cursor]]).catch(console.warn);
  }

  #replace(key: string, byline?: Byline): void {
    const before = textOf(this.#bylines.get(key));
    this.#checksum ^= checksumOf(key, before) ^ checksumOf(key, textOf(byline));
    if (byline) this.#bylines.set(key, byline);
    else this.#bylines.delete(key);
  }

  #note(found: [key: string, value: unknown, user: User | undefined][]): void {
    const rows: [string, unknown][] = [];
    for (const [key, value, user] of found) {
      const byline = user && value !== undefined ? { user, digest: digestOf(value) } : undefined;
      if (textOf(byline) === textOf(this.#bylines.get(key))) continue;
      this.#replace(key, byline && { ...byline, value });
      rows.push([this.#prefix + key, byline]);
    }
    if (rows.length) this.#store(rows);
  }
}
