// `aether-mesh/documents`: the documents of a space, as handles of automerge-repo. The app loads
// Automerge's WebAssembly first, by importing "@automerge/automerge" or with `initializeWasm`.

import type { DocHandle } from "@automerge/automerge-repo/slim";

import { SpaceAdapter } from "./documents/adapter.js";
import { linkOf } from "./documents/handle.js";
import type { DocumentStatus } from "./documents/link.js";
import { SpaceRepo, type SpaceRepoConfig } from "./documents/repo.js";
import type { SpaceAccess } from "./documents/seat.js";
import { type Live, until } from "./live.js";
import type { Context } from "./types.js";

export { type DocumentStatus, SpaceAdapter, SpaceRepo, type SpaceRepoConfig };

const repos = new WeakMap<Context, Map<string, Promise<SpaceRepo>>>();

/** Returns the repo of a space, to use in place of `new Repo(...)`. Works offline. */
export function openRepo(space: SpaceAccess): Promise<SpaceRepo> {
  const known = repos.get(space.context) ?? new Map<string, Promise<SpaceRepo>>();
  const create = async () => new SpaceRepo({ network: [await SpaceAdapter.open(space)] });
  const repo = known.get(space.grant.id) ?? create();
  repos.set(space.context, known.set(space.grant.id, repo));
  return repo;
}

/**
 * Opens a document, with all that the node has of it, or else from the page's storage.
 *
 * The name **and** the initial content identify it, so `initial` must be a constant. With
 * `{ text: "" }` it is the document that `aether doc` edits.
 */
export async function openDocument<T extends object>(
  space: SpaceAccess,
  name: string,
  initial: T,
): Promise<DocHandle<T>> {
  return (await openRepo(space)).named(name, initial);
}

export function documentStatus<T>(handle: DocHandle<T>): Live<DocumentStatus> {
  return linkOf(handle).status;
}

/** Waits, through breaks, until the node has synced all edits. Fails with the status's error. */
export async function flushDocument<T>(handle: DocHandle<T>): Promise<void> {
  const status = await until(documentStatus(handle), ({ unsent, error }) => !unsent || error);
  if (status.unsent) throw status.error;
}

/** Drops all that the node lacks of a document, and returns the content from before. */
export async function resetDocument<T>(handle: DocHandle<T>): Promise<T> {
  const before = handle.doc();
  await linkOf(handle).reset();
  return before;
}
