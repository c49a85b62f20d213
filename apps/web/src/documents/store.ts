// A document in the app's storage: what came from the node, which all tabs share, and the unsent
// changes of one seat.

import * as A from "@automerge/automerge/slim";

import { fromBase64, newId } from "../util.js";
import type { Address } from "./address.js";
import { type Change, readChange } from "./change.js";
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
  readonly #received: string;
  readonly #unsent: string;

  constructor(
    readonly seat: Seat,
    readonly address: Address,
  ) {
    this.#received = keyOf(seat.space, "received", address.id);
    this.#unsent = keyOf(seat.space, "unsent", seat.holder, address.id);
  }

  get #storage() {
    return this.seat.space.context.storage;
  }

  async load(): Promise<{ base: A.Doc<unknown>; unsent: Change[] }> {
    const stored = await this.#storage.list<StoredChange>(this.#unsent);
    const pieces = await this.#storage.list<Uint8Array>(this.#received);
    const all = concat([...pieces.map(([, bytes]) => bytes), fromBase64(this.address.template)]);
    const base = A.load(all, { allowMissingChanges: true });
    if (pieces.length > MAX_PIECES) await this.#replace(pieces, base).catch(console.error);
    const unsent = stored.map(([, { bytes }]) => readChange(bytes));
    return { base, unsent: unsent.sort((one, other) => one.seq - other.seq) };
  }

  async write({ received = [], added = [], removed = [] }: Update): Promise<void> {
    const entries = new Map<string, StoredChange | Uint8Array | undefined>();
    for (const { hash } of removed) entries.set(this.#unsent + hash, undefined);
    for (const { hash, bytes } of added) {
      entries.set(this.#unsent + hash, { holder: this.seat.holder, address: this.address, bytes });
    }
    if (received.length) {
      entries.set(this.#received + newId(), concat(received.map(({ bytes }) => bytes)));
    }
    if (entries.size) await this.#storage.write([...entries]);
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
