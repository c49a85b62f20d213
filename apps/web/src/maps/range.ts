// A copy of the first keys of a span. It holds one key more than it shows, to tell whether more
// follow. Each connection reads it anew, which costs the same however much the map has changed.
//
// While a range is watched, the page receives each change to the map, also outside the range.

import { mapPath, type Place } from "../outbox.js";
import type { ClientContext } from "../session.js";
import type { Storage } from "../types.js";
import { path } from "../util.js";
import { Copy, type Found, type Get, type MapStatus } from "./copy.js";
import { beyond, compareIn, isIn, queryOf, readSpan, type Entry, type Span } from "./keys.js";

/** How many ranges of a space the browser stores. */
const MAX_STORED = 100;

export interface RangeOptions extends Span {
  /** How many entries to show at first, and how many each `more()` adds. */
  limit: number;
}

interface StoredPage {
  entries: Entry[];
  edge?: string;
}

export class RangeCopy extends Copy {
  /** What the rows of this range start with. */
  readonly prefix: string;
  readonly #options: RangeOptions;
  readonly #unsent: () => ReadonlyMap<string, unknown>;
  /** How many entries to show. */
  #wanted: number;
  /** The last key that the copy covers, unless it covers all of the span. */
  #edge?: string;
  #isUnsaved = false;

  constructor(
    context: ClientContext,
    place: Place,
    options: RangeOptions,
    unsent: () => ReadonlyMap<string, unknown>,
  ) {
    super(context, place);
    this.prefix = `range${mapPath(place)}${queryOf(options, options.limit)}/`;
    this.#options = options;
    this.#unsent = unsent;
    this.#wanted = options.limit;
  }

  show(unsent: ReadonlyMap<string, unknown>): Map<string, unknown> {
    return new Map(this.#covered(unsent).slice(0, this.#wanted));
  }

  hasMore(): boolean {
    return this.#edge !== undefined || this.#covered(this.#unsent()).length > this.#wanted;
  }

  override status(): MapStatus {
    const isFull = () => this.#covered(this.#unsent()).length >= this.#wanted;
    return super.status(this.#edge === undefined || isFull());
  }

  /** Shows another page, unless the last one is still missing. */
  grow(): void {
    if (!this.hasMore() || this.show(this.#unsent()).size < this.#wanted) return;
    this.#wanted += this.#options.limit;
    void this.catchUp();
    this.changed();
  }

  override unsentChanged(): void {
    super.unsentChanged();
    this.saveSoon();
  }

  #covers(key: string): boolean {
    if (!isIn(this.#options, key)) return false;
    return this.#edge === undefined || compareIn(this.#options, key, this.#edge) <= 0;
  }

  #covered(unsent: Iterable<Entry> = []): Entry[] {
    return [...new Map([...this.values, ...unsent])]
      .filter(([key, value]) => value !== undefined && this.#covers(key))
      .sort(([one], [other]) => compareIn(this.#options, one, other));
  }

  /** Returns the covered keys that the node has and that the page isn't deleting. */
  #staying(): string[] {
    const deletions = [...this.#unsent()].filter(([, value]) => value === undefined);
    return this.#covered(deletions).map(([key]) => key);
  }

  protected override needsMore(): boolean {
    return this.#edge !== undefined && this.#staying().length <= this.#wanted;
  }

  protected async restore(): Promise<void> {
    const page = await this.context.storage.get<StoredPage>(this.prefix);
    for (const [key, value] of page?.entries ?? []) this.values.set(key, value);
    this.#edge = page?.edge;
    this.isKnown = Boolean(page);
  }

  protected async read(get: Get, isFirst: boolean): Promise<Found> {
    const from = isFirst ? undefined : this.#edge;
    const span = from === undefined ? this.#options : beyond(this.#options, from);
    const count = this.#wanted + 1 - (from === undefined ? 0 : this.#staying().length);
    const entries = new Map<string, unknown>();
    for (const key of this.values.keys()) if (isIn(span, key)) entries.set(key, undefined);
    const found = await readSpan(get, this.place, span, count);
    for (const [key, value] of found) entries.set(key, value);
    const accept = () => {
      this.#edge = found[count - 1]?.[0];
      this.#isUnsaved = true;
      if (isFirst) noteUse(this.context.storage, this.place, this.prefix).catch(console.warn);
    };
    return { entries, accept };
  }

  protected set(key: string, value: unknown): boolean {
    // A read may move the edge past this key.
    const isHeld = this.round?.changed ? isIn(this.#options, key) : this.#covers(key);
    if (isHeld && value !== undefined) this.values.set(key, value);
    else this.values.delete(key);
    // The values of a range that isn't watched may be older than another tab's.
    this.#isUnsaved ||= isHeld && this.round !== undefined;
    return isHeld;
  }

  protected save(): void {
    if (!this.round?.changed) {
      const staying = this.#staying();
      if (staying.length > this.#wanted + 1) this.#edge = staying[this.#wanted];
      for (const key of this.values.keys()) if (!this.#covers(key)) this.values.delete(key);
    }
    if (!this.#isUnsaved || !this.isKnown) return;
    this.#isUnsaved = false;
    const all = this.#covered();
    const entries = all.slice(0, this.#options.limit + 1);
    const edge = entries.length < all.length ? entries.at(-1)?.[0] : this.#edge;
    this.context.storage.write([[this.prefix, { entries, edge }]]).catch(console.warn);
  }
}

/** Puts a range first in the list of its space, and removes the rows of the ranges that were used longest ago. */
function noteUse(storage: Storage, { space }: Place, prefix: string): Promise<void> {
  const list = path`ranges/v1/spaces/${space}/`;
  return storage.lock(list, async () => {
    const before = (await storage.get<string[]>(list)) ?? [];
    if (before[0] === prefix) return;
    const all = [...new Set([prefix, ...before])];
    const old = await Promise.all(all.splice(MAX_STORED).map((one) => storage.list(one)));
    await storage.write([[list, all], ...old.flat().map(([row]): Entry => [row, undefined])]);
  });
}
