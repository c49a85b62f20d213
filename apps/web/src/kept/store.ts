// The browser's last write to each key, kept after the node has acknowledged it, since a restore
// from a backup may lose it. A write whose space is gone is kept here too. Each outbox has one such
// store, which changes only under its lock.

import { blake3 } from "@noble/hashes/blake3.js";

import { NAMES, isRow } from "../files/rows.js";
import { contentOf } from "../files/store.js";
import { toUtf8 } from "../ledger/bytes.js";
import { live } from "../live.js";
import type { Place, Write } from "../outbox.js";
import type { Context, Session } from "../types.js";
import { path, toHex } from "../util.js";

export type Key = Place & { key: string };
type Entry = [row: string, value: unknown];

export interface KeptWrite extends Key {
  /** The node's receipt, which starts with its time. */
  receipt: string;
  /** The session's `lanes`, which differ for each node and user. */
  owner?: string;
  /** The last run of the node that is known to have the write. */
  run: string;
  /** Identifies the value. A deletion has none. */
  digest?: string;
  size: number;
  /** A later write may have replaced it, so it is never sent again unasked. */
  isDoubtful?: boolean;
  /** The node lacks it, so it is never evicted. */
  isLost?: boolean;
  /** Its space was gone before the node acknowledged it. Its `receipt` is its id in the outbox. */
  isUnsent?: boolean;
}

/** What the node has answered to writes that were sent in a session. */
export interface Acknowledgement {
  session: Session;
  receipt?: string | null;
  isDoubtful?: boolean;
}

export interface Limits {
  count: number;
  bytes: number;
}

/** The node returns an object's keys in another order. */
const sortKeys = (_: string, value: unknown) =>
  value && typeof value === "object" && !Array.isArray(value)
    ? Object.fromEntries(Object.entries(value).sort(([one], [other]) => (one < other ? -1 : 1)))
    : value;

export function digestOf({ map }: Place, value: unknown): string | undefined {
  if (value === undefined) return undefined;
  if (map === NAMES && isRow(value)) return value.id;
  return toHex(blake3(toUtf8(JSON.stringify(value, sortKeys)), { dkLen: 16 }));
}

export class KeptStore {
  /** The values that the node was seen to have, by row, until they are compared. */
  readonly seen = new Map<string, { value: unknown; run: string }>();
  readonly #sightings = live(null);
  /** Changes when `seen` grows. */
  readonly sightings = this.#sightings[0];
  /** The share of the limits that was added since the last eviction. */
  #added = 1;

  constructor(
    readonly context: Context,
    /** The outbox's prefix, which also names its lock. */
    readonly prefix: string,
    readonly limits: Limits,
  ) {}

  rowOf({ space, map, key }: Key): string {
    return `kept/${this.prefix}${path`${space}/${map}/`}${key}`;
  }

  async list(): Promise<KeptWrite[]> {
    const rows = await this.context.storage.list<KeptWrite>(`kept/${this.prefix}`);
    return rows.map(([, write]) => write);
  }

  get(row: string): Promise<KeptWrite | undefined> {
    return this.context.storage.get(row);
  }

  /** Returns a write's value, or a file's content unless that was too large to keep. */
  content(key: Key): Promise<unknown> {
    return this.context.storage.get(this.#contentRow(key));
  }

  see(key: Key, value: unknown): void {
    this.seen.set(this.rowOf(key), { value, run: this.context.session().run });
    this.#sightings[1](null);
  }

  /** Keeps acknowledged writes, or one file, and writes `entries` in the same step. */
  async keep(writes: Write[], answer: Acknowledgement, entries: Entry[], file?: Blob) {
    const { storage } = this.context;
    const { session, receipt, isDoubtful } = answer;
    const keepNone = () => storage.write([...entries, ...this.#removalOf(writes)]);
    if (!receipt) return keepNone();
    const terms = { receipt, isDoubtful, owner: session.lanes, run: session.run };
    const added = writes.flatMap(({ space, map, key, value }): Entry[] => {
      const bytes = file?.size ?? JSON.stringify(value ?? null).length;
      const fits = bytes <= this.limits.bytes / 4;
      const digest = digestOf({ space, map }, value);
      const write: KeptWrite = { space, map, key, digest, size: fits ? bytes : 0, ...terms };
      this.#added += Math.max(write.size / this.limits.bytes, 1 / this.limits.count);
      this.seen.delete(this.rowOf(write));
      return [
        [this.rowOf(write), write],
        [this.#contentRow(write), fits ? (file ?? value) : undefined],
      ];
    });
    // If the storage is full, an older write must not stay in place of these.
    await storage.write([...entries, ...added]).catch(keepNone);
    if (this.#added >= 1 / 16) await this.#evict().catch(console.warn);
  }

  /** Keeps writes that the node can't take, whatever their size, and writes `entries` with them. */
  async setAside(writes: Write[], entries: Entry[]): Promise<void> {
    const { storage } = this.context;
    const terms = { run: "", size: 0, isLost: true, isUnsent: true };
    const added: Entry[] = [];
    for (const { id, space, map, key, value, sent } of writes) {
      const digest = digestOf({ space, map }, value);
      const write = { space, map, key, digest, receipt: id, isDoubtful: Boolean(sent), ...terms };
      const content = map === NAMES ? await storage.get(contentOf(id)) : value;
      added.push([this.rowOf(write), write], [this.#contentRow(write), content]);
    }
    await storage.write([...entries, ...added]);
  }

  async update(writes: KeptWrite[], change: Partial<KeptWrite> = {}): Promise<void> {
    const entries = writes.map((one): Entry => [this.rowOf(one), Object.assign(one, change)]);
    if (entries.length) await this.context.storage.write(entries);
  }

  async forget(keys: Key[]): Promise<void> {
    if (keys.length) await this.context.storage.write(this.#removalOf(keys));
  }

  /** Frees the content of all that the node has, as far as is known. A loss is still reported. */
  async makeRoom(): Promise<void> {
    const stored = (await this.list()).filter(({ isLost }) => !isLost);
    await this.context.storage.write(stored.map((one) => [this.#contentRow(one), undefined]));
  }

  async #evict(): Promise<void> {
    this.#added = 0;
    const stored = (await this.list()).filter(({ isLost }) => !isLost);
    stored.sort((one, other) => parseInt(other.receipt) - parseInt(one.receipt));
    let room = this.limits.bytes;
    await this.forget(
      stored.filter(({ size }, at) => (room -= size) < 0 || at >= this.limits.count),
    );
  }

  #contentRow(key: Key): string {
    return `value of ${this.rowOf(key)}`;
  }

  #removalOf(keys: Key[]): Entry[] {
    const rows = keys.flatMap((key) => [this.rowOf(key), this.#contentRow(key)]);
    return rows.map((row) => [row, undefined]);
  }
}
