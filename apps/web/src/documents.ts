// `aether-mesh/documents`: the documents of a space, as handles of automerge-repo. The app loads
// Automerge's WebAssembly first, by importing "@automerge/automerge" or with `initializeWasm`.

import type { DocHandle } from "@automerge/automerge-repo/slim";

import { SpaceAdapter } from "./documents/adapter.js";
import { type Authors, authorsOf } from "./documents/authors.js";
import { linkOf } from "./documents/handle.js";
import type { DocumentStatus } from "./documents/link.js";
import { type DocumentOptions, SpaceRepo, type SpaceRepoConfig } from "./documents/repo.js";
import type { SpaceAccess } from "./documents/space.js";
import { type Live, until } from "./live.js";
import type { Context } from "./types.js";

export { SpaceAdapter, SpaceRepo };
export type { Authors, DocumentOptions, DocumentStatus, SpaceRepoConfig };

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
 * Opens a document. One that the browser has stored opens at once, and catches up afterwards. A
 * first opening waits for the node's content, unless the node is away or silent.
 *
 * The name **and** the initial content identify it, so `initial` must be a constant. With
 * `{ text: "" }` it is the document that `aether doc` edits.
 */
export async function openDocument<T extends object, Added = unknown>(
  space: SpaceAccess,
  name: string,
  initial: T,
  options?: DocumentOptions<Added>,
): Promise<DocHandle<T & Added>> {
  return (await openRepo(space)).named(name, initial, options);
}

export function documentStatus<T>(handle: DocHandle<T>): Live<DocumentStatus> {
  return linkOf(handle).status;
}

/** Returns who wrote what, as the nodes have signed it. Works offline. */
export function documentAuthors<T>(handle: DocHandle<T>): Live<Authors> {
  return authorsOf(linkOf(handle));
}

/** Waits, through breaks, until the node has synced all edits. Fails with the status's error. */
export async function flushDocument<T>(handle: DocHandle<T>): Promise<void> {
  const status = await until(documentStatus(handle), ({ unsent, error }) => !unsent || error);
  if (status.unsent) throw status.error;
}

/** Drops all that the node lacks of a document, and returns the content from before. */
export async function resetDocument<T>(handle: DocHandle<T>): Promise<T> {
  return (await linkOf(handle).reset()) as T;
}
