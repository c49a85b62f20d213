// Keeps a page's copy of a document in step with the browser's storage.
//
// A change is unsent until it comes back from the node, which has then synced it. It is stored
// before the node or another tab gets it, so a lane's next page knows each number that was used.
//
// Edits happen at any time. All else runs `inTurn`, and calls `show` before it next waits, so that
// an edit always applies to the content that the app has seen.

import * as A from "@automerge/automerge/slim";

import { live } from "../live.js";
import { fromBase64 } from "../util.js";
import { actorOf, inGeneration } from "./address.js";
import { type Change, foreignDeps, readChange, readChanges } from "./change.js";
import { Copy } from "./copy.js";
import { apply, type Doc, fork, hasAll, loadPieces, rivalsOf } from "./history.js";
import { isWithinLimits, rewrite } from "./rewrite.js";
import type { Lane, Seat } from "./seat.js";
import type { Store, Unsent, Update } from "./store.js";
import type { News } from "./tabs.js";

export class Replica {
  copy = new Copy(A.init());
  /** The defaults of added fields, by their JSON. */
  readonly #fields = new Map<string, object>();
  /** Resolves when all writes so far have ended. */
  stored = Promise.resolve();
  storageError?: Error;
  /** Fails if a rewrite wasn't stored. Its changes would count twice if they were sent. */
  rewriteStored = Promise.resolve();
  isClosed = false;
  readonly #shown = live(undefined);
  /** Changes whenever the copy may have. */
  readonly changed = this.#shown[0];
  /** Called when the app has seen a change. */
  afterShow = () => {};
  #turn: Promise<unknown> = Promise.resolve();
  /** The edits since the storage is being read. */
  #recent?: Unsent[];

  constructor(
    readonly seat: Seat,
    readonly store: Store,
  ) {}

  /** Runs work after all earlier work. */
  inTurn<T>(work: () => Promise<T>): Promise<T> {
    const done = this.#turn.then(work);
    this.#turn = done.catch(() => {});
    return done;
  }

  show(): void {
    this.copy.complete(this.#fields.values());
    this.#shown[1](undefined);
    this.afterShow();
  }

  addFields(defaults: object): void {
    const key = JSON.stringify(defaults, (_, part) => (typeof part === "bigint" ? 0 : part));
    this.#fields.set(key, defaults);
    this.show();
  }

  actorIn(lane: string): string {
    const { space, address, generation } = this.store;
    return actorOf(space.grant.id, inGeneration(address, generation), lane);
  }

  /** Returns a lane for new changes. The copy has all that was ever written in it. */
  lane(): Lane {
    const { seat, store, copy } = this;
    const waiting = new Set([...copy.waiting.values()].map(({ actor }) => actor));
    return seat.findLane(({ id }) => {
      const actor = this.actorIn(id);
      if (id === seat.lane && store.retired.has(actor)) seat.renew();
      return !store.retired.has(actor) && !waiting.has(actor);
    });
  }

  /** Replaces the copy by what is stored. */
  async load(mayCompact = false): Promise<void> {
    const { store } = this;
    const recent: Unsent[] = (this.#recent = []);
    await this.stored;
    const read = await store.read();
    this.#recent = undefined;
    if (this.storageError) return;
    store.generation = read.generation;
    const pieces = [...read.pieces, fromBase64(store.address.template)];
    const base = loadPieces(pieces, this.actorIn(this.lane().id));
    if (mayCompact && store.needsCompaction) store.compact(A.save(base)).catch(console.error);
    // Automerge would apply changes that lack their past later, without a check for rivals.
    const copy = new Copy(A.getMissingDeps(base, []).length ? fork(base, A.getHeads(base)) : base);
    const synced = copy.admit([...read.unsent, ...recent]);
    copy.complete([]);
    const ofDeleted = [...copy.waiting.values()].filter((one) => one.generation < read.generation);
    copy.forget(ofDeleted);
    this.copy = copy;
    void this.write({ removed: [...synced, ...ofDeleted] });
    this.show();
  }

  /** Takes in what another tab has stored. */
  async hear({ piece, added = [], isReplaced }: News): Promise<void> {
    if (isReplaced) return this.load();
    const { store, copy } = this;
    const bytes = piece ? await store.readPiece(piece) : new Uint8Array();
    const unsent = await store.readUnsent(added);
    const received = bytes ? readChanges(bytes) : [];
    const fresh = copy.unknown(received);
    const fits = hasAll(copy.doc, foreignDeps(fresh)) && !rivalsOf(copy.doc, fresh).length;
    if (!bytes || !fits) return this.load();
    copy.doc = apply(copy.doc, fresh);
    copy.forget(received);
    const heardAt = performance.now();
    void this.write({ removed: copy.admit(unsent.map((change) => ({ ...change, heardAt }))) });
    this.show();
    if (unsent.some(({ hash }) => copy.waiting.has(hash))) await this.load();
  }

  /**
   * Makes an edit, and returns its changes. `isPlain` says that it is one `A.change`. If it throws,
   * the content is unchanged.
   */
  edit(make: (doc: Doc) => Doc, isPlain: boolean): Change[] {
    const { copy } = this;
    const lane = this.lane();
    const actor = this.actorIn(lane.id);
    if (A.getActorId(copy.doc) !== actor) copy.doc = A.clone(copy.doc, { actor });
    try {
      const heads = A.getHeads(copy.doc);
      const edited = make(copy.doc);
      let changes = A.getChangesSince(edited, heads).map(readChange);
      if (isPlain && changes.every((change) => isWithinLimits(change))) {
        copy.doc = edited;
      } else {
        copy.doc = fork(copy.doc, heads);
        changes = rewrite(copy.doc, changes, actor);
        copy.doc = apply(copy.doc, changes);
      }
      if (changes.length) this.#keep(changes, lane);
      return changes;
    } finally {
      this.show();
    }
  }

  write(update: Update): Promise<void> {
    // Writes after a failed one would depend on what it lost.
    const written = this.storageError
      ? Promise.reject(this.storageError)
      : this.store.write(update);
    const ended = written.catch(async (cause: unknown) => {
      if (this.storageError) return;
      const advice = "keep the page open until its edits are sent, then free some space";
      this.storageError = new Error(`failed to store the document: ${advice}`, { cause });
      this.show();
      await this.seat.abandon();
    });
    this.stored = this.stored.then(() => ended);
    return written;
  }

  #keep(changes: Change[], lane: Lane): void {
    const { implied, unsent } = this.copy;
    const { generation } = this.store;
    const own = changes.map((change) => ({ ...change, lane }));
    const added = [...implied.values(), ...own].map((change) => ({ ...change, generation }));
    implied.clear();
    for (const change of added) {
      unsent.set(change.hash, change);
      this.#recent?.push(change);
    }
    void this.write({ added });
  }
}
