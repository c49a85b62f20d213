// Binds a `DocHandle` to a replica. Edits pass through the replica before the handle shows them, so
// the app never sees a change that is too large or has a foreign actor.

import * as A from "@automerge/automerge/slim";
import {
  decodeHeads,
  type DocHandle,
  type DocHandleChangePayload,
  encodeHeads,
} from "@automerge/automerge-repo/slim";

import { NodeError } from "../types.js";
import { Link } from "./link.js";
import type { Doc, Replica } from "./replica.js";
import { mayWrite, type SpaceAccess } from "./seat.js";

const links = new WeakMap<object, Link>();

export function linkOf<T>(handle: DocHandle<T>): Link {
  const link = links.get(handle);
  if (!link) throw new TypeError(`${handle.url} is not in a space: use openDocument or openRepo`);
  return link;
}

export function checkWritable(space: SpaceAccess): void {
  if (space.context.closed.aborted) throw new NodeError(0, "the client is closed: connect again");
  if (mayWrite(space)) return;
  throw new NodeError(
    403,
    `this app may not write to the space ${space.grant.name}: ask for a grant`,
  );
}

/** Returns patches that replace all content. Automerge can't compare two different histories. */
function replacement({ before, after }: A.PatchInfo<unknown>): A.Patch[] {
  const gone = Object.keys(before).filter((key) => !Object.hasOwn(after, key));
  const deletions = gone.map((key): A.Patch => ({ action: "del", path: [key] }));
  return [...deletions, ...A.diff(after, [], A.getHeads(after))];
}

/** Returns a function that makes the handle show the replica's document. */
function mirror(handle: DocHandle<unknown>, replica: Replica): () => void {
  const update = handle.update.bind(handle);
  const emit = handle.emit.bind(handle);
  let shown: Doc | undefined;
  let rewrites = 0;
  let rewritten: A.PatchInfo<unknown> | undefined;
  handle.emit = (name, ...values) => {
    const patchInfo = rewritten;
    const { doc } = (values[0] ?? {}) as Partial<DocHandleChangePayload<unknown>>;
    if (!patchInfo || doc !== patchInfo.after) return emit(name, ...values);
    // The handle's own patches for a rewritten history are wrong or missing.
    if (name === "change") return false;
    emit(name, ...values);
    return emit("change", { handle, doc, patchInfo, patches: replacement(patchInfo) });
  };
  return () => {
    const { doc } = replica;
    if (doc === shown || handle.isDeleted() || handle.isUnloaded()) return;
    if (shown && rewrites !== replica.rewrites) {
      rewritten = { before: shown, after: doc, source: "change" };
    }
    rewrites = replica.rewrites;
    shown = doc;
    update(() => doc);
  };
}

export function bind(handle: DocHandle<unknown>, replica: Replica): Link {
  const link = new Link(replica, mirror(handle, replica));
  links.set(handle, link);
  const edit = (make: (doc: Doc) => Doc, isPlain: boolean) => {
    checkWritable(replica.store.seat.space);
    if (!handle.isReady()) throw new Error(`can't edit ${handle.url}: it is ${handle.state}`);
    try {
      const last = replica.edit(make, isPlain).at(-1);
      return last && encodeHeads([last.hash]);
    } finally {
      link.advance();
    }
  };
  handle.update = (make) => void edit(make, false);
  handle.change = (change, options = {}) =>
    void edit((doc) => A.change(doc, options, change), true);
  handle.changeAt = (version, change, options = {}) => {
    const heads = decodeHeads(version);
    if (heads.toSorted().join() === A.getHeads(replica.doc).toSorted().join()) {
      return edit((doc) => A.change(doc, options, change), true);
    }
    if (!A.hasHeads(replica.doc, heads)) {
      throw new RangeError(`${handle.url} has no version ${version.join()}: read heads() again`);
    }
    return edit((doc) => A.changeAt(doc, heads, options, change).newDoc, false);
  };
  handle.merge = () => {
    throw new Error("documents of a space share no history, so they can't merge: use changeAt()");
  };
  return link;
}
