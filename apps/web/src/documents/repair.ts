// The rare steps that take changes out of a replica. Each runs in the replica's turn, in one tab at
// a time, and on all that is stored.
//
// Unsent changes are rewritten if their lane was used twice, as by a copy of the browser's profile,
// or if they were made offline in a new document with the name of a deleted one. Editors follow a
// rewrite, but heads, cursors and object ids from the rewritten changes become invalid.

import * as A from "@automerge/automerge/slim";

import { fromBase64 } from "../util.js";
import { type Change, foreignDeps, readChanges } from "./change.js";
import { fork, futureOf, has, hasAll, hashesOf, pastOf, rivalsOf } from "./history.js";
import type { Doc, Outline } from "./history.js";
import type { Replica } from "./replica.js";
import { rewrite } from "./rewrite.js";
import type { Unsent } from "./store.js";

function repair(replica: Replica, step: () => void): Promise<void> {
  return replica.store.lock(async () => {
    await replica.load();
    // Another page may have the seat by now.
    if (replica.isClosed) return;
    try {
      step();
    } finally {
      replica.show();
    }
    await replica.stored;
  });
}

/** Removes changes, and stores the rest. The browser's actors among them write no more. */
function cut(replica: Replica, gone: Outline[], removed: Unsent[] = []): void {
  const { copy, store } = replica;
  const actors = new Set([...gone, ...removed].map(({ actor }) => actor));
  const retired = [...actors].filter((actor) => store.writers.has(actor));
  for (const actor of retired) store.retired.add(actor);
  copy.remove(gone);
  copy.forget(removed);
  const snapshot = A.save(fork(copy.doc, copy.baseHeads()));
  void replica.write({ snapshot, isWhole: true, removed, retired });
  // This asks for a new lane before the next edit needs one.
  replica.lane();
}

/** Drops all that a version lacks. */
function cutTo(replica: Replica, version: A.Heads): void {
  const { doc, unsent } = replica.copy;
  cut(replica, A.getChangesMetaSince(doc, version), [...unsent.values()]);
}

/** Drops all that a version of the node's lacks, and returns the content from before. */
export async function reset(replica: Replica, version: A.Heads): Promise<Doc> {
  let before = replica.copy.doc;
  await repair(replica, () => {
    before = replica.copy.doc;
    cutTo(replica, version);
  });
  return before;
}

/** Drops changes that no longer count at the node, except those that unsent ones build on. */
export async function drop(replica: Replica, version: A.Heads, dropped: Set<string>) {
  const unneeded = () => {
    const { doc, unsent } = replica.copy;
    const all = A.getChangesMetaSince(doc, version);
    const needed = hashesOf(pastOf(all, foreignDeps([...unsent.values()])));
    return futureOf(all, ({ hash }) => dropped.has(hash) && !needed.has(hash) && !unsent.has(hash));
  };
  if (!dropped.size || !unneeded().length) return;
  await repair(replica, () => unneeded().length && cut(replica, unneeded()));
}

/** Drops the changes whose numbers the node has given to others, and then calls `receive`. */
export function makeRoom(replica: Replica, changes: Change[], receive: () => void): Promise<void> {
  return repair(replica, () => {
    const rivals = rivalsOf(replica.copy.doc, replica.copy.unknown(changes));
    if (rivals.length) cut(replica, rivals);
    receive();
  });
}

/** Goes on with another document of the same name. `isDeleted` says that the content must go. */
export function enterGeneration(replica: Replica, generation: number, isDeleted: boolean) {
  const { store } = replica;
  return repair(replica, () => {
    if (store.generation === generation) return;
    store.generation = generation;
    if (isDeleted) cutTo(replica, [...hashesOf(readChanges(fromBase64(store.address.template)))]);
    else cut(replica, []);
  });
}

/**
 * Writes unsent changes anew in this page's lane, with all that builds on them. The node must lack
 * them, and be unable to accept them as they are.
 */
export async function rewriteUnsent(replica: Replica, test: (change: Unsent) => boolean) {
  if (!rewritable(replica, test).length || replica.storageError) return;
  await repair(replica, () => {
    const { copy, store } = replica;
    const removed = rewritable(replica, test);
    if (!removed.length) return;
    const gone = hashesOf(removed);
    copy.remove(futureOf([...removed, ...copy.implied.values()], ({ hash }) => gone.has(hash)));
    copy.forget(removed);
    const lane = replica.lane();
    const earlier = store.moves.filter(({ hash }) => !has(copy.doc, hash));
    const moves = pastOf(earlier, foreignDeps(removed));
    const changes = rewrite(copy.doc, removed, replica.actorIn(lane.id), moves);
    const added = changes.map((change) => ({ ...change, lane, generation: store.generation }));
    copy.admit(added);
    replica.rewriteStored = replica.write({ added, removed, moves });
  });
}

/** Returns the changes that pass a test or build on one that does, as far as their past is known. */
function rewritable({ copy, store }: Replica, test: (change: Unsent) => boolean): Unsent[] {
  const chosen = futureOf(copy.unsent.values(), (change) => !change.wasSynced && test(change));
  if (!chosen.length) return [];
  const known = hashesOf([
    ...chosen,
    ...store.moves.filter(({ to }) => hasAll(copy.doc, to.heads)),
  ]);
  const lacksPast = ({ deps }: Unsent) =>
    deps.some((dep) => !known.has(dep) && !has(copy.doc, dep));
  const stuck = new Set(futureOf(chosen, lacksPast));
  return chosen.filter((change) => !stuck.has(change));
}

/** Rewrites the changes whose number is taken, or whose past another tab has just rewritten. */
export async function rewriteMisfits(replica: Replica): Promise<void> {
  if (!replica.copy.waiting.size) return;
  await rewriteUnsent(replica, ({ hash }) => replica.copy.waiting.has(hash));
}
