// A document in the app's storage: what came from the node, which all tabs share, and the unsent
// changes of one seat.

import * as A from "@automerge/automerge/slim";

import { fromBase64, newId } from "../util.js";
import type { Address } from "./address.js";
import { type Change, foreignDeps, readChange } from "./change.js";
import { keyOf, type Seat, type StoredChange } from "./seat.js";

/** With more stored pieces than this, loading replaces them by a snapshot. */
const MAX_PIECES = 64;

function concat(pieces: Uint8Array[]): Uint8Array {
  const all = new Uint8Array(pieces.reduce((sum, piece) => sum + piece.length, 0));
  let at = 0;
  for (const piece of pieces) {
    all.set(piece, at);
    at += piece.length;
  }
  return all;
}

/** One atomic write. `added` and `removed` are unsent changes. */
export interface Update {
  received?: Change[];
  added?: Change[];
  removed?: Change[];
}

export class Store {
  /** How many documents of this name were deleted before the one that is stored. */
  generation = 0;
  readonly #generation: string;
  readonly #received: string;
  readonly #unsent: string;

  constructor(
    readonly seat: Seat,
    readonly address: Address,
  ) {
    this.#generation = keyOf(seat.space, "generation", address.id);
    this.#received = keyOf(seat.space, "received", address.id);
    this.#unsent = keyOf(seat.space, "unsent", seat.holder, address.id);
  }

  get #storage() {
    return this.seat.space.context.storage;
  }

  async load(): Promise<{ base: A.Doc<unknown>; unsent: Change[] }> {
    this.generation = (await this.#storage.get<number>(this.#generation)) ?? 0;
    const stored = await this.#storage.list<StoredChange>(this.#unsent);
    const pieces = await this.#storage.list<Uint8Array>(this.#received);
    const all = concat([...pieces.map(([, bytes]) => bytes), fromBase64(this.address.template)]);
    const base = A.load(all, { allowMissingChanges: true });
    if (pieces.length > MAX_PIECES) await this.#replace(pieces, base).catch(console.error);
    const unsent = stored.map(([, { bytes }]) => readChange(bytes));
    // Another tab has heard that the document of these changes was deleted.
    const isOlder = stored.some(([, { generation = 0 }]) => generation < this.generation);
    if (isOlder && !A.hasHeads(base, foreignDeps(unsent))) {
      await this.write({ removed: unsent.splice(0) });
    }
    return { base, unsent: unsent.sort((one, other) => one.seq - other.seq) };
  }

  async write({ received = [], added = [], removed = [] }: Update): Promise<void> {
    const entries = new Map<string, StoredChange | Uint8Array | undefined>();
    const { seat, address, generation } = this;
    for (const { hash } of removed) entries.set(this.#unsent + hash, undefined);
    for (const { hash, bytes } of added) {
      entries.set(this.#unsent + hash, { holder: seat.holder, address, generation, bytes });
    }
    if (received.length) {
      entries.set(this.#received + newId(), concat(received.map(({ bytes }) => bytes)));
    }
    if (entries.size) await this.#storage.write([...entries]);
  }

  /** Call this after a reset, so that no deleted content is stored under the new number. */
  setGeneration(generation: number): Promise<void> {
    this.generation = generation;
    return this.#storage.write([[this.#generation, generation]]);
  }

  /** Replaces all that was received by a version of the node's. */
  async reset(base: A.Doc<unknown>): Promise<void> {
    await this.#replace(await this.#storage.list(this.#received), base);
  }

  #replace(pieces: [string, unknown][], base: A.Doc<unknown>): Promise<void> {
    const removals = pieces.map(([key]): [string, unknown] => [key, undefined]);
    // The dash sorts a snapshot before the other pieces, which loads fastest.
    return this.#storage.write([...removals, [`${this.#received}-${newId()}`, A.save(base)]]);
  }
}
