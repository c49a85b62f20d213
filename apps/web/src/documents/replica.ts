// A page's copy of a document: changes from the node, followed by one actor's unsent changes.
//
// A change is unsent until it comes back from the node, which has then synced it. It is rewritten
// only when the node can no longer accept it as it is, and the rewritten change is stored before it
// is sent. So each edit counts once.

import * as A from "@automerge/automerge/slim";

import { actorOf, inGeneration } from "./address.js";
import { type Change, foreignDeps, readChange } from "./change.js";
import { isWithinLimits, rewrite } from "./rewrite.js";
import type { Store, Update } from "./store.js";

export type Doc = A.Doc<unknown>;

function apply(doc: Doc, changes: Change[]): Doc {
  const encoded = changes.map(({ bytes }) => bytes);
  return encoded.length ? A.applyChanges(doc, encoded)[0] : doc;
}

function fork(doc: Doc, heads: A.Heads, actor: string): Doc {
  return heads.length ? A.clone(A.view(doc, heads), { actor }) : A.init({ actor });
}

export class Replica {
  doc: Doc;
  unsent: Change[] = [];
  /** How often changes that `doc` had were replaced or dropped. */
  rewrites = 0;
  /** Resolves when the latest rewrite is stored. */
  rewriteStored = Promise.resolve();
  /** Resolves when all writes so far have ended. */
  stored = Promise.resolve();
  storageError?: Error;
  onStorageError = () => {};
  #actor: string;

  constructor(readonly store: Store) {
    this.#actor = this.#actorIn(store.seat.lane);
    this.doc = A.init({ actor: this.#actor });
  }

  async load(): Promise<void> {
    const { base, unsent } = await this.store.load();
    // Another tab may have received them.
    const isReceived = ({ hash }: Change) => A.hasHeads(base, [hash]);
    void this.#write({ removed: unsent.filter(isReceived) });
    this.unsent = unsent.filter((change) => !isReceived(change));
    this.#actor = this.unsent[0]?.actor ?? this.#actorIn(this.store.seat.lane);
    this.#rebuild(A.clone(base, { actor: this.#actor }));
  }

  /** Returns the version without the unsent changes. */
  baseHeads(): A.Heads {
    const heads = new Set([...A.getHeads(this.doc), ...this.unsent.flatMap(({ deps }) => deps)]);
    for (const { hash } of this.unsent) heads.delete(hash);
    return [...heads].filter((head) => A.hasHeads(this.doc, [head]));
  }

  /** Whether this copy has received changes that the node lacks at its version. */
  isAheadOf(version: A.Heads): boolean {
    return A.getChangesMetaSince(this.doc, version).length > this.unsent.length;
  }

  /**
   * Makes an edit, and returns its changes. `isPlain` says that it is one `A.change`. If it throws,
   * the content is unchanged.
   */
  edit(make: (doc: Doc) => Doc, isPlain: boolean): Change[] {
    const heads = A.getHeads(this.doc);
    const edited = make(this.doc);
    let added = A.getChangesSince(edited, heads).map(readChange);
    if (isPlain && added.every((change) => isWithinLimits(change))) {
      this.doc = edited;
    } else {
      this.doc = fork(this.doc, heads, this.#actor);
      added = rewrite(this.doc, added, this.#actor);
      this.doc = apply(this.doc, added);
    }
    this.unsent = this.unsent.concat(added);
    void this.#write({ added });
    return added;
  }

  /** Applies changes from the node. */
  receive(received: Change[]): void {
    const hashes = new Set(received.map(({ hash }) => hash));
    const removed = this.unsent.filter(({ hash }) => hashes.has(hash));
    this.unsent = this.unsent.filter(({ hash }) => !hashes.has(hash));
    for (const { hash } of removed) hashes.delete(hash);
    const others = received.filter(({ hash }) => hashes.has(hash));
    void this.#write({ received, removed });
    const next = this.unsent[0];
    if (others.some(({ actor, seq }) => actor === next?.actor && seq === next.seq)) {
      // The lane's next number is taken, for example by a new holder.
      this.#rebuild(apply(fork(this.doc, this.baseHeads(), this.#actor), others));
    } else {
      this.doc = apply(this.doc, others);
    }
  }

  /** Continues in a lane. All that the node accepted in the old one must have been received. */
  moveTo(lane: string): void {
    const actor = this.#actorIn(lane);
    if (actor === this.#actor) return;
    this.#actor = actor;
    this.#rebuild(fork(this.doc, this.baseHeads(), actor));
  }

  /** Drops all that the node lacks at its version. */
  reset(version: A.Heads): Promise<void> {
    this.doc = fork(this.doc, version, this.#actor);
    this.rewrites++;
    this.rewriteStored = this.#write({ removed: this.unsent });
    this.unsent = [];
    return this.store.reset(A.clone(this.doc));
  }

  #actorIn(lane?: string): string {
    const { seat, address, generation } = this.store;
    return actorOf(seat.space.grant.id, inGeneration(address, generation), lane);
  }

  /** Puts the unsent changes on top of a document without them. */
  #rebuild(base: Doc): void {
    const removed = this.unsent;
    // If stored changes are missing, the unsent ones wait as they are for the node to send those.
    const needed = foreignDeps(removed);
    const added = A.hasHeads(base, needed) ? rewrite(base, removed, this.#actor) : removed;
    this.doc = apply(base, added);
    if (added.at(-1)?.hash === removed.at(-1)?.hash) return;
    this.unsent = added;
    this.rewrites++;
    this.rewriteStored = this.#write({ added, removed });
  }

  #write(update: Update): Promise<void> {
    // Writes after a failed one would depend on what it lost.
    const written = this.storageError
      ? Promise.reject(this.storageError)
      : this.store.write(update);
    const ended = written.catch((cause: unknown) => {
      const advice = "keep the page open until its edits are sent, then free some space";
      this.storageError ??= new Error(`failed to store the document: ${advice}`, { cause });
      this.onStorageError();
    });
    this.stored = this.stored.then(() => ended);
    return written;
  }
}
