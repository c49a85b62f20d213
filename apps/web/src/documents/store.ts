// A document in the app's storage, which all tabs share.
//
// | key, after `documents/SPACE/` | value |
// |---|---|
// | `received/ID/PIECE` | changes from the node, or a snapshot |
// | `outgoing/ID/HASH` | an unsent change |
// | `writers/ID/ACTOR` | the lane of one of this browser's actors |
// | `retired/ID/ACTOR` | set if changes of the actor were dropped, which may come back |
// | `moves/ID/` | what became of the changes that were rewritten last |
// | `generation/ID/` | how many documents of this name were deleted before this one |
// | `receipts/ID/RECEIPT` | when the node gave this receipt for received changes |
// | `authors/ID/` | the users of the actors |

import { localId } from "../util.js";
import type { Address } from "./address.js";
import { type Change, concat, readChange } from "./change.js";
import { exclusively } from "./locks.js";
import { readReceipt, type Receipt, withReceipts } from "./receipts.js";
import type { Move } from "./rewrite.js";
import type { Lane } from "./seat.js";
import { keyOf, type SpaceAccess } from "./space.js";
import type { Share } from "./tabs.js";

/** With more stored pieces than this, or more snapshots, loading replaces them by one snapshot. */
const MAX_PIECES = 64;
const MAX_SNAPSHOTS = 1;
/** The moves of this many rewrites are kept. */
const MAX_REWRITES = 8;

interface Envelope {
  /** A derived change has none, and goes with any. */
  lane?: Lane;
  generation: number;
  /** The node had this change and lost it. Peers may have it, so it is never rewritten. */
  wasSynced?: boolean;
}

export interface Unsent extends Change, Envelope {
  /** When another tab told of it. That tab is likely to send it. */
  heardAt?: number;
}

export interface StoredChange extends Envelope {
  address: Address;
  bytes: Uint8Array;
}

/** One atomic write. `added` and `removed` are unsent changes. */
export interface Update {
  received?: Change[];
  receipts?: string[];
  snapshot?: Uint8Array;
  /** The snapshot replaces the pieces that were read last. */
  isWhole?: boolean;
  added?: Unsent[];
  removed?: Change[];
  retired?: string[];
  moves?: Move[];
}

const toUnsent = ({ bytes, lane, generation, wasSynced }: StoredChange): Unsent => ({
  ...readChange(bytes),
  lane,
  generation,
  wasSynced,
});

/** Returns the documents that have unsent changes. */
export async function listUnfinished(space: SpaceAccess): Promise<Address[]> {
  const stored = await space.context.storage.list<StoredChange>(keyOf(space, "outgoing"));
  return [...new Map(stored.map(([, { address }]) => [address.id, address])).values()];
}

export class Store {
  generation = 0;
  /** Whether this browser has opened the document before. */
  isKnown = false;
  readonly writers = new Map<string, Lane>();
  readonly retired = new Set<string>();
  #rewrites: Move[][] = [];
  #pieces: string[] = [];
  #receipts: Receipt[] = [];

  constructor(
    readonly space: SpaceAccess,
    readonly address: Address,
    readonly share: Share,
  ) {}

  get moves(): Move[] {
    return this.#rewrites.flat();
  }

  get needsCompaction(): boolean {
    const snapshots = this.#pieces.filter((key) => key.startsWith("-"));
    return this.#pieces.length > MAX_PIECES || snapshots.length > MAX_SNAPSHOTS;
  }

  get #storage() {
    return this.space.context.storage;
  }

  async read(): Promise<{ pieces: Uint8Array[]; unsent: Unsent[]; generation: number }> {
    // Changes move from the first list to the second, so this order misses none.
    const unsent = await this.#list<StoredChange>("outgoing");
    const pieces = await this.#list<Uint8Array>("received");
    const [generation = 0, rewrites = [], writers, retired, receipts] = await Promise.all([
      this.#storage.get<number>(this.#key("generation")),
      this.#storage.get<Move[][]>(this.#key("moves")),
      this.#list<Lane>("writers"),
      this.#list<true>("retired"),
      this.readReceipts(),
    ]);
    this.#receipts = receipts;
    for (const [actor, lane] of writers) this.writers.set(actor, lane);
    for (const [actor] of retired) this.retired.add(actor);
    this.#rewrites = rewrites;
    this.#pieces = pieces.map(([key]) => key);
    this.isKnown ||= pieces.length + unsent.length > 0;
    return {
      pieces: pieces.filter(([key]) => isOf(key, generation)).map(([, bytes]) => bytes),
      unsent: unsent.map(([, stored]) => toUnsent(stored)),
      generation,
    };
  }

  async readReceipts(): Promise<Receipt[]> {
    const rows = await this.#list<number>("receipts");
    return rows.sort(([, one], [, other]) => one - other).map(([text]) => readReceipt(text));
  }

  async readPiece(key: string): Promise<Uint8Array | undefined> {
    return isOf(key, this.generation) ? this.#storage.get(this.#key("received") + key) : undefined;
  }

  /** Returns those of these changes that are still unsent. */
  async readUnsent(hashes: string[]): Promise<Unsent[]> {
    const get = (hash: string) => this.#storage.get<StoredChange>(this.#key("outgoing") + hash);
    const stored = await Promise.all(hashes.map(get));
    const unsent = stored.flatMap((change) => (change ? toUnsent(change) : []));
    for (const { actor, lane } of unsent) if (lane) this.writers.set(actor, lane);
    return unsent;
  }

  async write(update: Update): Promise<void> {
    const { received, snapshot, isWhole, added = [], removed = [], retired = [], moves } = update;
    const { address } = this;
    const entries = new Map<string, unknown>();
    for (const { hash } of removed) entries.set(this.#key("outgoing") + hash, undefined);
    for (const { hash, actor, bytes, lane, generation, wasSynced } of added) {
      entries.set(this.#key("outgoing") + hash, { address, bytes, lane, generation, wasSynced });
      if (!lane || this.writers.has(actor)) continue;
      this.writers.set(actor, lane);
      entries.set(this.#key("writers") + actor, lane);
    }
    for (const actor of retired) entries.set(this.#key("retired") + actor, true);
    if (moves) {
      this.#rewrites = [...this.#rewrites, moves].slice(-MAX_REWRITES);
      entries.set(this.#key("moves"), this.#rewrites);
    }
    if (isWhole) {
      for (const key of this.#pieces.splice(0)) entries.set(this.#key("received") + key, undefined);
      entries.set(this.#key("generation"), this.generation);
    }
    let piece: string | undefined;
    // An empty piece says that the document was opened.
    if (snapshot || received?.length || (received && !this.isKnown)) {
      piece = this.#newPiece(Boolean(snapshot));
      const bytes = snapshot ?? concat(received?.map(({ bytes }) => bytes) ?? []);
      entries.set(this.#key("received") + piece, bytes);
    }
    if (update.receipts?.length) this.#addReceipts(update.receipts, entries);
    if (!entries.size) return;
    this.isKnown = true;
    const news = { piece, added: added.map(({ hash }) => hash) };
    const isReplaced = Boolean(snapshot ?? moves);
    await this.share([...entries], { document: address.id, ...news, isReplaced });
  }

  /** Replaces the pieces that were read last by a snapshot of the same content. */
  compact(snapshot: Uint8Array): Promise<void> {
    const prefix = this.#key("received");
    const removals = this.#pieces
      .splice(0)
      .map((key): [string, unknown] => [prefix + key, undefined]);
    return this.#storage.write([...removals, [prefix + this.#newPiece(true), snapshot]]);
  }

  /** Runs work while no other tab drops or rewrites changes of this document. */
  lock(work: () => Promise<void>): Promise<void> {
    return exclusively(this.#storage, this.#key("history"), work);
  }

  #addReceipts(added: string[], entries: Map<string, unknown>): void {
    const prefix = this.#key("receipts");
    const outdated = new Set(this.#receipts);
    this.#receipts = withReceipts(this.#receipts, added);
    for (const receipt of this.#receipts) {
      if (!outdated.delete(receipt)) entries.set(prefix + receipt.text, Date.now());
    }
    for (const { text } of outdated) entries.set(prefix + text, undefined);
  }

  /** The dash sorts a snapshot before the other pieces, which loads fastest. */
  #newPiece(isSnapshot: boolean): string {
    return `${isSnapshot ? "-" : ""}${localId()}.${this.generation}`;
  }

  #key(kind: string): string {
    return keyOf(this.space, kind, this.address.id);
  }

  async #list<T>(kind: string): Promise<[string, T][]> {
    const prefix = this.#key(kind);
    const entries = await this.#storage.list<T>(prefix);
    return entries.map(([key, value]) => [key.slice(prefix.length), value]);
  }
}

/** Whether a piece is of a generation. A tab may store one before it hears of a deletion. */
const isOf = (key: string, generation: number) =>
  !key.includes(".") || key.endsWith(`.${generation}`);
