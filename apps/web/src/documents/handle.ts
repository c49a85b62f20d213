// Binds a `DocHandle` to a replica. Edits pass through the replica before the handle shows them, so
// the app never sees a change that is too large or has a foreign actor.

import * as A from "@automerge/automerge/slim";
import { decodeHeads, type DocHandle, encodeHeads } from "@automerge/automerge-repo/slim";

import type { Stop } from "../live.js";
import { NodeError } from "../types.js";
import type { Doc } from "./history.js";
import type { Link } from "./link.js";
import { mirror } from "./mirror.js";
import { mayWrite, type SpaceAccess } from "./space.js";

const links = new WeakMap<object, Link>();

export function linkOf<T>(handle: DocHandle<T>): Link {
  const link = links.get(handle);
  if (!link) throw new TypeError(`${handle.url} is not in a space: use openDocument or openRepo`);
  return link;
}

export function checkWritable(space: SpaceAccess): void {
  if (space.context.closed.aborted) throw new NodeError(0, "the client is closed: connect again");
  if (mayWrite(space)) return;
  if (space.context.session().visitor) {
    throw new NodeError(403, "the public can't edit documents: ask the host for an invite");
  }
  throw new NodeError(
    403,
    `this app may not write to the space ${space.grant.name}: ask for a grant`,
  );
}

/** Makes a handle show and edit a link's replica, until the returned function is called. */
export function bind(handle: DocHandle<unknown>, link: Link): Stop {
  const { replica } = link;
  const stop = replica.changed.watch(mirror(handle, () => replica.copy.doc));
  links.set(handle, link);
  const edit = (make: (doc: Doc) => Doc, isPlain: boolean) => {
    checkWritable(replica.store.space);
    if (!handle.isReady()) throw new Error(`can't edit ${handle.url}: it is ${handle.state}`);
    const last = replica.edit(make, isPlain).at(-1);
    return last && encodeHeads([last.hash]);
  };
  handle.update = (make) => void edit(make, false);
  handle.change = (change, options = {}) =>
    void edit((doc) => A.change(doc, options, change), true);
  handle.changeAt = (version, change, options = {}) => {
    const heads = decodeHeads(version);
    if (heads.toSorted().join() === A.getHeads(replica.copy.doc).toSorted().join()) {
      return edit((doc) => A.change(doc, options, change), true);
    }
    if (!A.hasHeads(replica.copy.doc, heads)) {
      throw new RangeError(`${handle.url} has no version ${version.join()}: read heads() again`);
    }
    return edit((doc) => A.changeAt(doc, heads, options, change).newDoc, false);
  };
  handle.merge = () => {
    throw new Error("documents of a space share no history, so they can't merge: use changeAt()");
  };
  return stop;
}
