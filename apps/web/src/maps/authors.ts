// Who wrote the values of a map. The node is asked only while the app watches. Each answer is stored
// with a hash of the value that it is about, so that it is never shown for a later value.
// The answers have their own cursor, since a page may follow a map without its authors.

import { Backoff } from "../backoff.js";
import { hash } from "../ledger/blake3.js";
import { toUtf8 } from "../ledger/bytes.js";
import { live, stopAll, viewOf, type Live, type Stop } from "../live.js";
import { isAt, mapPath, type Outbox, type Place } from "../outbox.js";
import type { Context, NodeError, User } from "../types.js";
import { coalesce, path, toBase64 } from "../util.js";
import type { Copy } from "./copy.js";
import { checksumOf, isSameCursor, type Cursor, type StoredCursor } from "./cursor.js";
import { snapshotsOf } from "./values.js";

const MAX_KEYS = 1000;

interface Source {
  place: Place;
  copy: Copy;
  outbox: Outbox;
  /** The map's changes. The copy follows the node while something subscribes. */
  changes: Live<unknown>;
}

interface Byline {
  user: User;
  digest: string;
  /** In memory: a value that is known to have this digest. */
  value?: unknown;
}

export function openAuthors(context: Context, source: Source): Live<ReadonlyMap<string, User>> {
  let authors: Authors | undefined;
  const open = (): Authors => (authors ??= new Authors(context, source, () => notify(null)));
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

  constructor(context: Context, source: Source, notify: () => void) {
    this.#context = context;
    this.#source = source;
    this.#prefix = `authors${mapPath(source.place)}/`;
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
      storage.get<StoredCursor>(`cursor/${this.#prefix}`),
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
    const { place, copy, outbox } = this.#source;
    const all = new Map<string, User>();
    for (const [key, value] of copy.values) {
      const author = this.#userOf(key, value);
      if (author) all.set(key, author);
    }
    const { user } = this.#context.session();
    for (const { key, value } of [...outbox.writes.values()].filter(isAt(place))) {
      if (user && value !== undefined) all.set(key, user);
      else all.delete(key);
    }
    return (this.#view = all);
  }

  follow(): Stop {
    const { copy, changes } = this.#source;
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
      changes.subscribe(mapChanged),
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
    const { place, outbox } = this.#source;
    const [kind, writes] = outbox.news.get();
    if (kind !== "acknowledged") return;
    const { user } = this.#context.session();
    // If somebody has overwritten one already, the node's answer about that must stay.
    const own = writes.filter(isAt(place)).filter(({ key, value }) => {
      const shown = this.#source.copy.values.get(key);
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
  #doubtMissed(): void {
    const { copy } = this.#source;
    this.#state = "following";
    if (!isSameCursor(this.#cursor, copy.cursor)) return this.#doubtAll();
    const sampled = new Set<string>();
    for (const [key, value] of copy.values) {
      const user = JSON.stringify(this.#userOf(key, value));
      if (sampled.has(user)) continue;
      this.#stale.add(key);
      if (!user) continue;
      sampled.add(user);
      this.#samples.add(key);
    }
  }

  async #ask(): Promise<void> {
    const { routes, session } = this.#context;
    await this.#restored;
    while (this.#state !== "stopped" && this.#source.copy.isCurrent && session().user) {
      if (this.#state === "connected") this.#doubtMissed();
      if (!this.#stale.size) return this.#moveCursor();
      const keys = [...this.#stale].slice(0, MAX_KEYS);
      for (const key of keys) this.#stale.delete(key);
      try {
        await this.#askAbout(keys);
      } catch (error) {
        for (const key of keys) this.#stale.add(key);
        if (!(error as NodeError).isTemporary) throw error;
        if (routes.online.get()) await this.#backoff.pause();
      }
    }
  }

  async #askAbout(keys: string[]): Promise<void> {
    const { place, copy } = this.#source;
    const route = path`/v1/spaces/${place.space}/authors`;
    const values = keys.map((key) => copy.values.get(key));
    const body = { map: place.map, keys };
    const found = await this.#context.routes.call<Record<string, User>>("POST", route, body);
    const users = new Map(Object.entries(found));
    const isRenamed = (key: string) =>
      JSON.stringify(users.get(key)) !== JSON.stringify(this.#bylines.get(key)?.user);
    if (keys.filter((key) => this.#samples.delete(key)).some(isRenamed)) this.#doubtAll();
    this.#note(keys.map((key, at) => [key, values[at], users.get(key)]));
    this.#changed();
  }

  #moveCursor(): void {
    const { cursor } = this.#source.copy;
    if (!cursor || isSameCursor(cursor, this.#cursor)) return;
    this.#cursor = cursor;
    const stored: StoredCursor = { ...cursor, checksum: this.#checksum };
    this.#context.storage.write([[`cursor/${this.#prefix}`, stored]]).catch(console.warn);
  }

  #replace(key: string, byline?: Byline): void {
    const before = textOf(this.#bylines.get(key));
    this.#checksum ^= checksumOf(key, before) ^ checksumOf(key, textOf(byline));
    this.#cursor = undefined;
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
    if (rows.length) this.#context.storage.write(rows).catch(console.warn);
  }
}
