// Turns any Automerge changes into ones that a node accepts: one actor's chain of changes of
// limited size. The operations stay the same, under new ids.

import * as A from "@automerge/automerge/slim";

import { type Change, type Id, type Operation, readOperations, writeChange } from "./change.js";

// The node's limits for one change.
const MAX_BYTES = (1 << 20) - 64;
const MAX_OPERATIONS = 100_000;
const MAX_MARKS = 1024;
/** How many more operations than bytes a change may have, apart from deletions. */
const SLACK = 4096;
const DELETE = 3;

// A part of this size is within all those limits.
const PART_OPERATIONS = 2000;
const PART_BYTES = 1 << 19;

const beginsMark = (operation?: Operation) => operation?.markName !== undefined;

export function isWithinLimits(change: Change, operations = readOperations(change)): boolean {
  return (
    operations.length > 0 &&
    operations.length <= MAX_OPERATIONS &&
    change.bytes.length <= MAX_BYTES &&
    operations.filter(beginsMark).length <= MAX_MARKS &&
    operations.filter(({ action }) => action !== DELETE).length <= SLACK + change.bytes.length
  );
}

function split(operations: Operation[]): Operation[][] {
  const parts: Operation[][] = [];
  let bytes = 0;
  for (const operation of operations) {
    const size = operation.value.length + (operation.key ?? operation.markName ?? "").length;
    const part = parts.at(-1);
    bytes += size;
    // A mark must end in the change that begins it.
    if (
      part &&
      (beginsMark(part.at(-1)) || (part.length < PART_OPERATIONS && bytes <= PART_BYTES))
    ) {
      part.push(operation);
    } else {
      parts.push([operation]);
      bytes = size;
    }
  }
  return parts;
}

/** What became of a rewritten change. */
export interface Move extends Pick<Change, "hash" | "deps" | "actor" | "startOp"> {
  /** The number of its operations. */
  count: number;
  to: { heads: string[]; actor: string; startOp: number };
}

/**
 * Rewrites changes, which are in causal order, to follow `actor`'s last change in `base`. Changes
 * that do so already keep their bytes. `moves` has the rewritten changes that they build on, and
 * gains theirs.
 */
export function rewrite(
  base: A.Doc<unknown>,
  changes: Change[],
  actor: string,
  moves: Move[] = [],
): Change[] {
  if (!changes.length) return [];
  const history = A.getChangesMetaSince(base, []);
  const lastOps = new Map(history.map(({ hash, maxOp }) => [hash, maxOp]));
  const newHashes = new Map(moves.map(({ hash, to }) => [hash, to.heads]));
  const newIds = new Map<string, Id>();
  const renumber = ({ actor, startOp, count, to }: Move) => {
    for (let at = 0; at < count; at++) {
      newIds.set(`${startOp + at}@${actor}`, { actor: to.actor, counter: to.startOp + at });
    }
  };
  const rename = (id: Id): Id => newIds.get(`${id.counter}@${id.actor}`) ?? id;
  moves.forEach(renumber);
  let last: { hash: string; seq: number } | undefined;
  last = history.findLast((change) => change.actor === actor);
  const written: Change[] = [];

  for (const change of changes) {
    let deps = change.deps.flatMap((dep) => newHashes.get(dep) ?? dep);
    deps = [...new Set(last ? [...deps, last.hash] : deps)];
    let startOp = 1 + Math.max(0, ...deps.map((dep) => lastOps.get(dep) ?? 0));
    const operations = readOperations(change);
    const from = {
      hash: change.hash,
      deps: change.deps,
      actor: change.actor,
      startOp: change.startOp,
    };
    const move = { ...from, count: operations.length, to: { heads: deps, actor, startOp } };
    renumber(move);
    for (const operation of operations) {
      operation.object = rename(operation.object);
      operation.element = rename(operation.element);
      operation.preds = operation.preds.map(rename);
    }
    const write = (part: Operation[]) =>
      writeChange({ ...change, actor, deps, startOp, seq: (last?.seq ?? 0) + 1 }, part);
    const whole = operations.length <= MAX_OPERATIONS && write(operations);
    const isWhole = whole && isWithinLimits(whole, operations);
    for (const part of isWhole ? [operations] : split(operations)) {
      const next = isWhole ? whole : write(part);
      if (next.bytes.length > MAX_BYTES) {
        const size = `${next.bytes.length} bytes, the limit is ${MAX_BYTES}`;
        throw new RangeError(`value too large for a document: ${size}; store it as a blob`);
      }
      written.push(next);
      startOp += part.length;
      lastOps.set(next.hash, startOp - 1);
      deps = [next.hash];
      last = next;
    }
    newHashes.set(change.hash, deps);
    move.to.heads = deps;
    moves.push(move);
  }
  return written;
}
