// The files that a browser holds: those that wait for the node, and copies of those that it has
// shown. Pages and the service worker share them.

import type { Write } from "../outbox.js";
import type { Storage } from "../types.js";
import { path } from "../util.js";

export const UPLOADS = "upload/";
const COPIES = "file/";

const MAX_BYTES = 256 << 20;
const MAX_COPIES = 2000;
/** A use is noted at most this often. */
const USE_MS = 60_000;

export interface FileKey {
  /** A space's id, or `blobs` for the node's blobs. */
  space: string;
  name: string;
}

export interface FileCopy extends FileKey {
  /** The node's `ETag`. */
  tag: string;
  size: number;
  usedAt: number;
}

/** Returns what the ids of a file's unsent writes start with. */
export const uploadsOf = ({ space, name }: FileKey) => UPLOADS + path`${space}/${name}/`;
/** Content has rows of its own, so that lists are cheap. */
export const contentOf = (row: string) => `content/${row}`;
const rowOf = ({ space, name }: FileKey) => `${COPIES}${space}/${name}`;

/** Returns the entries that remove rows together with their content. */
export const removalOf = (rows: string[]) =>
  [...rows, ...rows.map(contentOf)].map((row): [string, unknown] => [row, undefined]);

export class FileStore {
  /** The size of the largest file of which a copy is kept. */
  readonly maxFileBytes: number;
  readonly #storage: Storage;
  readonly #maxBytes: number;

  constructor(storage: Storage, maxBytes = MAX_BYTES) {
    this.#storage = storage;
    this.#maxBytes = maxBytes;
    this.maxFileBytes = maxBytes / 4;
  }

  /** Returns a file's unsent content, or `null` for an unsent deletion. */
  async unsent(key: FileKey): Promise<Blob | null | undefined> {
    const [, write] = (await this.#storage.list<Write>(uploadsOf(key))).at(-1) ?? [];
    if (!write) return undefined;
    return write.value ? this.#storage.get<Blob>(contentOf(write.id)) : null;
  }

  async copy(key: FileKey): Promise<{ tag: string; content: Blob } | undefined> {
    const row = rowOf(key);
    const copy = await this.#storage.get<FileCopy>(row);
    const content = copy && (await this.#storage.get<Blob>(contentOf(row)));
    if (!content) return undefined;
    if (Date.now() - copy.usedAt > USE_MS) this.#noteUse(row).catch(console.warn);
    return { tag: copy.tag, content };
  }

  async list(space?: string): Promise<FileCopy[]> {
    const rows = await this.#storage.list<FileCopy>(space ? `${COPIES}${space}/` : COPIES);
    return rows.map(([, copy]) => copy);
  }

  /** Keeps a copy if there is room, for which it evicts the least recently used ones. */
  async keep({ space, name }: FileKey, tag: string, content: Blob): Promise<void> {
    const copy = { space, name, tag, size: content.size, usedAt: Date.now() };
    if (copy.size > this.maxFileBytes) return this.drop([copy]);
    const row = rowOf(copy);
    const replace = async () => {
      const all = await this.list();
      const others = all.filter((one) => rowOf(one) !== row).sort((a, b) => b.usedAt - a.usedAt);
      let bytes = copy.size;
      const evicted = others.filter(({ size }, at) => {
        bytes += size;
        return bytes > this.#maxBytes || at + 1 >= MAX_COPIES;
      });
      const added = Object.entries({ [row]: copy, [contentOf(row)]: content });
      await this.#storage.write([...removalOf(evicted.map(rowOf)), ...added]);
    };
    // The storage is full. An older copy must not stay in place of this one.
    await this.#storage.lock(COPIES, replace).catch(() => this.drop([copy]));
  }

  async drop(keys: FileKey[]): Promise<void> {
    if (!keys.length) return;
    await this.#storage.lock(COPIES, () => this.#storage.write(removalOf(keys.map(rowOf))));
  }

  /** Drops all copies, and nothing that is unsent. */
  async clear(): Promise<void> {
    await this.drop(await this.list());
  }

  #noteUse(row: string): Promise<void> {
    return this.#storage.lock(COPIES, async () => {
      const copy = await this.#storage.get<FileCopy>(row);
      if (copy) await this.#storage.write([[row, { ...copy, usedAt: Date.now() }]]);
    });
  }
}
