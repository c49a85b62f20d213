// Shows a replica's document in a `DocHandle`.
//
// Editors follow a handle by comparing versions, which Automerge can do only within one history. So
// when changes must go, the handle first goes back to the last version that both histories have,
// within the old one, and then forward within the new one.

import * as A from "@automerge/automerge/slim";
import type { DocHandle, DocHandleChangePayload } from "@automerge/automerge-repo/slim";

import { type Doc, has, hasAll, headsWithout } from "./history.js";

/** What a text has in the place of a block, such as the start of a paragraph. */
const BLOCK = "\ufffc";

const valueAt = (doc: Doc, path: A.Prop[]) =>
  path.reduce((parent: unknown, step) => (parent as Record<A.Prop, unknown>)?.[step], doc);

const isWithin = ({ action, path }: A.Patch, text: A.Prop[]) =>
  (path.length > text.length || action === "mark") && text.every((step, at) => step === path[at]);

/**
 * Returns the patches of a step back. @automerge/prosemirror 0.2 misplaces the deletion of a block
 * unless it runs from a block to the end, so a text that loses one is emptied and written again.
 */
function patchesBack(before: Doc, after: Doc): A.Patch[] {
  const heads = A.getHeads(after);
  let patches = A.diff(after, A.getHeads(before), heads);
  const parents = patches.flatMap(({ action, path }) =>
    action === "del" ? [path.slice(0, -1)] : [],
  );
  for (const path of new Map(parents.map((path) => [JSON.stringify(path), path])).values()) {
    const [old, now] = [before, after].map((doc) => valueAt(doc, path));
    const [oldParent, parent] = [before, after].map((doc) => valueAt(doc, path.slice(0, -1)));
    if (typeof old !== "string" || typeof now !== "string" || Array.isArray(parent)) continue;
    const inserted = patches.some((patch) => patch.action === "insert" && isWithin(patch, path));
    const block = old.indexOf(BLOCK);
    const losesBlock =
      block >= 0 && (inserted || now.split(BLOCK).length < old.split(BLOCK).length);
    if (!losesBlock || A.getObjectId(oldParent) !== A.getObjectId(parent)) continue;
    patches = patches.filter((patch) => !isWithin(patch, path));
    patches.push({ action: "del", path: [...path, block], length: old.length - block });
    if (block) patches.push({ action: "del", path: [...path, 0], length: block });
    patches = patches.concat(A.diff(after, [], heads).filter((patch) => isWithin(patch, path)));
  }
  return patches;
}

/** Returns a function that makes the handle show the latest document. */
export function mirror(handle: DocHandle<unknown>, latest: () => Doc): () => void {
  const update = handle.update.bind(handle);
  const emit = handle.emit.bind(handle);
  let shown: Doc | undefined;
  /** The document before each step back. */
  const stepsBack = new WeakMap<object, Doc>();
  handle.emit = (name, ...values) => {
    const { doc } = (values[0] ?? {}) as Partial<DocHandleChangePayload<unknown>>;
    const before = doc && stepsBack.get(doc);
    if (!doc || !before) return emit(name, ...values);
    if (name === "change") return false;
    emit(name, ...values);
    // This is due even without patches, since an editor may hold heads that are about to go.
    const patchInfo = { before, after: doc, source: "change" } as const;
    return emit("change", { handle, doc, patchInfo, patches: patchesBack(before, doc) });
  };
  const show = (doc: Doc) => {
    shown = doc;
    update(() => doc);
  };
  return () => {
    if (latest() === shown || handle.isDeleted() || handle.isUnloaded()) return;
    if (shown && !hasAll(latest(), A.getHeads(shown))) {
      const heads = headsWithout(shown, (hash) => !has(latest(), hash));
      const common = A.view(shown, heads);
      stepsBack.set(common, shown);
      show(common);
    }
    show(latest());
  };
}
