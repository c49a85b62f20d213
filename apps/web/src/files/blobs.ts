// Blobs of the node and of a space, which have the same ids. A space's are its files `blobs/HASH`.
// Any writer can replace such a file, so `get` checks the hash.

import { blake3 } from "@noble/hashes/blake3.js";

import { request } from "../connection.js";
import { download, toBlob, type Content, type Files } from "../files.js";
import type { ClientContext } from "../session.js";
import { NodeError, type Grant } from "../types.js";
import { path, toHex } from "../util.js";
import { blobAddress, readBlob, readFile } from "./read.js";
import type { FileStore } from "./store.js";

/** The bytes that are hashed at a time. The page can draw in between. */
const CHUNK = 1 << 20;

/** Files by their hash. */
export interface Blobs {
  /** Returns the id, once the node has synced the content. A space's blobs also work offline. */
  add(content: Content): Promise<string>;
  get(id: string): Promise<Blob>;
  /** Returns a URL for `<img>`, `<video>` or a link. */
  url(id: string): string;
}

/** Opens the node's blobs. It verifies them, and fetches them from whoever has them. */
export function openBlobs(context: ClientContext, store: FileStore): Blobs {
  return {
    async add(body) {
      const answer = await request(context.at, "blobs", { method: "POST", body });
      return ((await answer.json()) as { id: string }).id;
    },
    get: (id) => download(context, store, (reader) => readFile(reader, blobAddress(id))),
    url: (id) => context.at.url + path`/_aether/blobs/${id}`,
  };
}

export function openSpaceBlobs(
  context: ClientContext,
  grant: Grant,
  files: Files,
  store: FileStore,
): Blobs {
  // An app that has moved here from `node.blobs` still has ids from there. But the hashes of a
  // private space's files must not be looked for in the mesh.
  const readsNodeBlobs = () => {
    const { grants, spaces } = context.session();
    const access = spaces?.[grant.id]?.access ?? "private";
    return access !== "private" && grants.some(({ kind }) => kind === "blobs");
  };
  return {
    async add(content) {
      const blob = toBlob(content);
      const id = await hashOf(blob);
      await files.put(`blobs/${id}`, blob);
      return id;
    },
    async get(id) {
      const content = readsNodeBlobs()
        ? await download(context, store, (reader) => readBlob(reader, grant, id))
        : await files.get(`blobs/${id}`);
      if (!content) throw new NodeError(404, `the space has no blob ${id}`);
      if ((await hashOf(content)) === id.toLowerCase()) return content;
      throw new NodeError(409, `a writer has replaced the content of blobs/${id}: add it again`);
    },
    url: (id) =>
      context.at.url +
      (readsNodeBlobs()
        ? path`/_aether/blobs/${id}?space=${grant.name}`
        : path`/_aether/attachments/${grant.name}/blobs/${id}`),
  };
}

async function hashOf(content: Blob): Promise<string> {
  const hasher = blake3.create();
  for (let at = 0; at < content.size; at += CHUNK) {
    hasher.update(new Uint8Array(await content.slice(at, at + CHUNK).arrayBuffer()));
  }
  return toHex(hasher.digest());
}
