// A copy of all of a map. It is stored as one row for each key, with a cursor.
//
// A reload or a reconnection fetches only what has changed. It fetches the whole map if the node
// has restarted or rebuilt the space's maps, or if more than 4 MiB of the map or 20,000 entries of
// the space are new.

import { mapPath, type Place } from "../outbox.js";
import type { ClientContext } from "../session.js";
import { Copy, type Found, type Get } from "./copy.js";
import { changesSince, checksumOf, cursorRow, type StoredCursor } from "./cursor.js";
import { readSpan } from "./keys.js";

export class WholeCopy extends Copy {
  readonly #prefix: string;
  readonly #unsaved = new Map<string, unknown>();
  #checksum = 0;
  /** The JSON of the cursor's row, as this tab has last read or written it. */
  #savedCursor?: string;

  constructor(context: ClientContext, place: Place) {
    super(context, place);
    this.#prefix = `${mapPath(place)}/`;
  }

  show(unsent: ReadonlyMap<string, unknown>): Map<string, unknown> {
    const all = new Map([...this.values, ...unsent]);
    const keys = [...all.keys()].filter((key) => all.get(key) !== undefined).sort();
    return new Map(keys.map((key) => [key, all.get(key)]));
  }

  protected async restore(): Promise<void> {
    const { storage } = this.context;
    const [stored, wasLoaded, cursor] = await Promise.all([
      storage.list(this.#prefix),
      storage.get<true>(`loaded${this.#prefix}`),
      storage.get<StoredCursor>(cursorRow(this.#prefix)),
    ]);
    for (const [row, value] of stored) this.#replace(row.slice(this.#prefix.length), value);
    this.isKnown = wasLoaded ?? stored.length > 0;
    if (cursor?.checksum !== this.#checksum) return;
    this.cursor = cursor;
    this.begunAt = cursor.position;
    this.#savedCursor = JSON.stringify(cursor);
  }

  protected async read(get: Get): Promise<Found> {
    const { epoch, changes } = await changesSince(get, this.place, this.cursor);
    const accept = () => {
      if (!this.isKnown) this.#unsaved.set(`loaded${this.#prefix}`, true);
      // The answer reaches further than the watch, but some of its keys were left to their events.
      const position = this.round?.position ?? 0;
      this.cursor = epoch === undefined ? undefined : { epoch, position };
    };
    if (changes) return { entries: new Map(changes.map(({ key, value }) => [key, value])), accept };
    const entries = new Map<string, unknown>();
    for (const key of this.values.keys()) entries.set(key, undefined);
    for (const [key, value] of await readSpan(get, this.place, {})) entries.set(key, value);
    return { entries, accept };
  }

  protected set(key: string, value: unknown): boolean {
    if (this.#replace(key, value)) this.#unsaved.set(this.#prefix + key, value);
    return true;
  }

  /** Changes a key in memory, and returns whether its value was another. */
  #replace(key: string, value: unknown): boolean {
    const before = JSON.stringify(this.values.get(key));
    const after = JSON.stringify(value);
    if (before === after) return false;
    if (value === undefined) this.values.delete(key);
    else this.values.set(key, value);
    this.#checksum ^= checksumOf(key, before) ^ checksumOf(key, after);
    return true;
  }

  protected save(): void {
    const cursor = this.cursor && { ...this.cursor, checksum: this.#checksum };
    if (JSON.stringify(cursor) !== this.#savedCursor) {
      this.#unsaved.set(cursorRow(this.#prefix), cursor);
      this.#savedCursor = JSON.stringify(cursor);
    }
    // The node has it all, so a full browser loses nothing.
    if (this.#unsaved.size) this.context.storage.write([...this.#unsaved]).catch(console.warn);
    this.#unsaved.clear();
  }
}
