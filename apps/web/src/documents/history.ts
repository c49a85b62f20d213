// Questions about the graph of a document's changes.

import * as A from "@automerge/automerge/slim";

import { type Change, concat, foreignDeps } from "./change.js";

export type Doc = A.Doc<unknown>;

/** A change, as far as the graph is concerned. */
export type Outline = Pick<Change, "hash" | "deps" | "actor" | "seq" | "startOp">;

export const outlineOf = (doc: Doc, hash: string) => A.getBackend(doc).getChangeMetaByHash(hash);
export const has = (doc: Doc, hash: string) => Boolean(outlineOf(doc, hash));
export const hasAll = (doc: Doc, hashes: string[]) => hashes.every((hash) => has(doc, hash));
export const hashesOf = (changes: { hash: string }[]) => new Set(changes.map(({ hash }) => hash));

/** A change's operations are numbered after those of all its dependencies. */
export const inCausalOrder = <T extends { startOp: number }>(changes: Iterable<T>) =>
  [...changes].sort((one, other) => one.startOp - other.startOp);

export function apply(doc: Doc, changes: Change[]): Doc {
  const encoded = changes.map(({ bytes }) => bytes);
  return encoded.length ? A.applyChanges(doc, encoded)[0] : doc;
}

export function fork(doc: Doc, heads: A.Heads): Doc {
  const actor = A.getActorId(doc);
  return heads.length ? A.clone(A.view(doc, heads), { actor }) : A.init({ actor });
}

/** Loads stored pieces. Those that are damaged or contradict the others are left to the node. */
export function loadPieces(pieces: Uint8Array[], actor: string): Doc {
  const options = { actor, allowMissingChanges: true };
  try {
    return A.load(concat(pieces), options);
  } catch {
    const backend = A.getBackend(A.init());
    for (const piece of pieces) {
      try {
        backend.loadIncremental(piece);
      } catch (error) {
        console.error("skipped an invalid part of a stored document:", error);
      }
    }
    return A.load(backend.save(), options);
  }
}

/** Returns the version that is left when the latest changes that pass a test are taken away. */
export function headsWithout(doc: Doc, isLeftOut: (hash: string) => boolean): A.Heads {
  const reached = new Set(A.getHeads(doc));
  const heads = [];
  for (const hash of reached) {
    if (!isLeftOut(hash)) heads.push(hash);
    else for (const dep of outlineOf(doc, hash)?.deps ?? []) reached.add(dep);
  }
  return heads;
}

/** Returns those of the changes that are among `heads`, or that these build on. */
export function pastOf<T extends Pick<Change, "hash" | "deps">>(
  changes: T[],
  heads: string[],
): T[] {
  const deps = new Map(changes.map(({ hash, deps }) => [hash, deps]));
  const reached = new Set(heads);
  for (const hash of reached) for (const dep of deps.get(hash) ?? []) reached.add(dep);
  return changes.filter(({ hash }) => reached.has(hash));
}

/** Returns the changes that pass a test and those that build on them, in causal order. */
export function futureOf<T extends Outline>(changes: Iterable<T>, test: (change: T) => boolean) {
  const reached = new Map<string, T>();
  for (const change of inCausalOrder(changes)) {
    if (test(change) || change.deps.some((dep) => reached.has(dep)))
      reached.set(change.hash, change);
  }
  return [...reached.values()];
}

const turnOf = ({ actor, seq }: Outline) => `${seq}@${actor}`;

function concurrentWith(doc: Doc, deps: string[]): Outline[] {
  const known = [...new Set(deps)].filter((dep) => has(doc, dep));
  return A.getChangesMetaSince(doc, known);
}

/** Returns what must leave a document because new changes have the same sequence numbers. */
export function rivalsOf(doc: Doc, changes: Change[]): Outline[] {
  if (!changes.length) return [];
  const turns = new Set(changes.map(turnOf));
  return futureOf(concurrentWith(doc, foreignDeps(changes)), (old) => turns.has(turnOf(old)));
}

/** Returns the new changes whose dependencies are there, and whose sequence numbers are free. */
export function fitting<T extends Change>(doc: Doc, changes: Iterable<T>): T[] {
  const found = new Map<string, T>();
  const actors = new Set<string>();
  const taken = new Set<string>();
  for (const change of inCausalOrder(changes)) {
    if (!change.deps.every((dep) => found.has(dep) || has(doc, dep))) continue;
    if (!actors.has(change.actor)) {
      actors.add(change.actor);
      for (const other of concurrentWith(doc, change.deps)) taken.add(turnOf(other));
    }
    if (taken.has(turnOf(change))) continue;
    taken.add(turnOf(change));
    found.set(change.hash, change);
  }
  return [...found.values()];
}
