// Who wrote the values of a map. The node is asked only while the app watches. Each answer is stored
// with a hash of the value that it is about, so that it is never shown for a later value.

import { Backoff } from "../backoff.js";
import { hash } from "../ledger/blake3.js";
import { toUtf8 } from "../ledger/bytes.js";
import { live, stopAll, viewOf, type Live, type Stop } from "../live.js";
import { isAt, mapPath, type Outbox, type Place } from "../outbox.js";
import type { Context, NodeError, User } from "../types.js";
import { coalesce, path, toBase64 } from "../util.js";
import type { Copy } from "./copy.js";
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

class Authors {
  readonly #context: Context;
  readonly #source: Source;
  readonly #prefix: string;
  readonly #changed: () => void;
  readonly #restored: Promise<void>;
  readonly #bylines = new Map<string, Byline>();
  /** The keys to ask the node about. */
  readonly #stale = new Set<string>();
  readonly #backoff = new Backoff();
  #view?: Map<string, User>;

  constructor(context: Context, source: Source, notify: () => void) {
    this.#context = context;
    this.#source = source;
    this.#prefix = `authors${mapPath(source.place)}/`;
    this.#changed = () => {
      this.#view = undefined;
      notify();
    };
    this.#restored = context.storage.list<Byline>(this.#prefix).then((stored) => {
      for (const [row, byline] of stored) this.#bylines.set(row.slice(this.#prefix.length), byline);
      this.#changed();
    });
  }

  current(): Map<string, User> {
    if (this.#view) return this.#view;
    const { place, copy, outbox } = this.#source;
    const all = new Map<string, User>();
    for (const [key, value] of copy.values) {
      const byline = this.#bylines.get(key);
      if (!byline || (byline.value !== value && byline.digest !== digestOf(value))) continue;
      byline.value = value;
      all.set(key, byline.user);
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
    const doubtAll = () => doubt([...copy.values.keys(), ...this.#bylines.keys()]);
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
      // A user may have a new name.
      this.#context.routes.online.watch((isOnline) => isOnline && doubtAll()),
      () => this.#stale.clear(),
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

  async #ask(): Promise<void> {
    const { routes, session } = this.#context;
    const { place, copy } = this.#source;
    const route = path`/v1/spaces/${place.space}/authors`;
    await this.#restored;
    while (this.#stale.size && copy.isCurrent && session().user) {
      const keys = [...this.#stale].slice(0, MAX_KEYS);
      const values = keys.map((key) => copy.values.get(key));
      for (const key of keys) this.#stale.delete(key);
      try {
        const body = { map: place.map, keys };
        const found = await routes.call<Record<string, User>>("POST", route, body);
        const users = new Map(Object.entries(found));
        this.#note(keys.map((key, at) => [key, values[at], users.get(key)]));
        this.#changed();
      } catch (error) {
        if (!(error as NodeError).isTemporary) throw error;
        for (const key of keys) this.#stale.add(key);
        if (routes.online.get()) await this.#backoff.pause();
      }
    }
  }

  #note(found: [key: string, value: unknown, user: User | undefined][]): void {
    const rows: [string, unknown][] = [];
    const text = (byline?: Byline) => JSON.stringify([byline?.user, byline?.digest]);
    for (const [key, value, user] of found) {
      const byline = user && value !== undefined ? { user, digest: digestOf(value) } : undefined;
      if (text(byline) === text(this.#bylines.get(key))) continue;
      if (byline) this.#bylines.set(key, { ...byline, value });
      else this.#bylines.delete(key);
      rows.push([this.#prefix + key, byline]);
    }
    if (rows.length) this.#context.storage.write(rows).catch(console.warn);
  }
}
