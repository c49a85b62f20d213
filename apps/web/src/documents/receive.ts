// What a replica does with the node's changes. All of it runs in the replica's turn.

import * as A from "@automerge/automerge/slim";

import { type Change, concat, foreignDeps, readChange } from "./change.js";
import { isDerived } from "./fields.js";
import { apply, hasAll, inCausalOrder, type Outline, rivalsOf } from "./history.js";
import { enterGeneration, makeRoom, rewriteMisfits } from "./repair.js";
import type { Replica } from "./replica.js";
import type { Unsent } from "./store.js";

/** What brings a copy to a version of the node's. */
export interface Batch {
  changes: Change[];
  snapshot?: Uint8Array;
  receipts: string[];
  version: A.Heads;
}

/** Applies and stores a batch, unless the copy has dropped changes that it builds on. */
export async function receive(replica: Replica, { changes, snapshot, receipts, version }: Batch) {
  const { copy } = replica;
  if (hasAll(copy.doc, version)) snapshot = undefined;
  if (snapshot) {
    const whole = A.load(snapshot, { actor: A.getActorId(copy.doc) });
    if (hasAll(whole, A.getHeads(copy.doc))) copy.doc = whole;
    else changes = A.getBackend(copy.doc).getChangesAdded(A.getBackend(whole)).map(readChange);
  }
  const take = () => {
    const { copy } = replica;
    const fresh = copy.unknown(changes);
    if (!hasAll(copy.doc, foreignDeps(fresh))) return;
    copy.doc = apply(copy.doc, fresh);
    const removed = copy.syncedAt(version);
    copy.forget(removed);
    const received = inCausalOrder([...removed, ...fresh]);
    void replica.write({ snapshot, received, receipts, removed });
    replica.show();
  };
  if (rivalsOf(copy.doc, copy.unknown(changes)).length) await makeRoom(replica, changes, take);
  else take();
  await rewriteMisfits(replica);
}

/** Follows the node to another document of the same name, before its first batch is received. */
export async function followDeletion(replica: Replica, generation: number, batch: Batch) {
  const { copy, store } = replica;
  if (generation === store.generation) return;
  const bytes = batch.snapshot ?? concat(batch.changes.map(({ bytes }) => bytes));
  const merged = A.loadIncremental(A.clone(copy.doc), bytes);
  const isDeleted = copy.beyond(batch.version, merged).length > 0;
  // A lower generation may be a restored node's, so unsent edits then wait.
  if (isDeleted && generation < store.generation && copy.unsent.size) return;
  await enterGeneration(replica, generation, isDeleted);
}

/**
 * Counts as unsent again what this user wrote in this browser, of changes that the node has lost.
 */
export function resend(replica: Replica, lost: Outline[]): void {
  const { copy, store } = replica;
  const owner = store.space.context.session().lanes;
  if (!owner) return;
  const added = lost.flatMap(({ hash, actor, seq }): Unsent[] => {
    const lane = store.writers.get(actor);
    const isCandidate = lane ? lane.owner === owner : seq === 1;
    const bytes = isCandidate && A.getBackend(copy.doc).getChangeByHash(hash);
    const change = bytes && readChange(bytes);
    if (!change || !(lane || isDerived(change))) return [];
    return [{ ...change, lane, generation: store.generation, wasSynced: true }];
  });
  copy.admit(added);
  void replica.write({ added });
}
