// The files of a space: its attachments, overlaid with those in the outbox.

import { paced } from "./backoff.js";
import { accepted } from "./connection.js";
import { BYTES, harmless } from "./files/present.js";
import { fileAddress, readFile, type Reader } from "./files/read.js";
import { MAX_NAME_BYTES, NAMES, isName, isRow, lookUp, tagOf } from "./files/rows.js";
import { contentOf, uploadsOf, type FileKey, type FileStore } from "./files/store.js";
import { viewOf, when, type Live } from "./live.js";
import { checkWritable, openMap, type SharedMap } from "./map.js";
import type { Outbox } from "./outbox.js";
import type { ClientContext } from "./session.js";
import { NodeError, type Grant } from "./types.js";
import { coalesce, localId, path, sleep } from "./util.js";

/** The least time between two searches for copies of deleted files. */
const PRUNE_MS = 250;

export type Content = Blob | BufferSource | string;

export interface PutOptions {
  type?: string;
  /** With `false`, `put` resolves once the browser has stored the file, also while online. */
  wait?: boolean;
}

export interface FileInfo {
  name: string;
  /** The media type that its writer gave. */
  type: string;
  size: number;
  /** A URL that changes with the content, so that an `<img>` follows. */
  url: string;
}

/**
 * Files by name, sorted. They are eventually consistent: of concurrent writes to a name, the one
 * that reaches a node last wins. A page sees its own writes at once.
 */
export interface Files extends Live<ReadonlyMap<string, FileInfo>> {
  /** Returns the content, with a type that can't run, or `undefined` if there is no such file. */
  get(this: void, name: string): Promise<Blob | undefined>;
  get(this: void): ReadonlyMap<string, FileInfo>;
  /** Returns the files that the node has, or the stored list if it doesn't answer. */
  entries(): Promise<ReadonlyMap<string, FileInfo>>;
  /** Resolves when the node has the file, or when the browser has stored it to send it later. */
  put(name: string, content: Content, options?: PutOptions): Promise<void>;
  delete(name: string): Promise<void>;
  /** Returns a URL for `<img>`, `<video>` or a link. */
  url(name: string): string;
}

export function openFiles(
  context: ClientContext,
  grant: Grant,
  uploads: Outbox,
  store: FileStore,
): Files {
  const names = openMap<unknown>(context, uploads, { space: grant.id, map: NAMES });
  const prune = coalesce(() => dropOutdated(context, grant.id, names, store).catch(() => {}));
  names.subscribe(prune);

  const address = (name: string) => {
    if (isName(name)) return fileAddress(grant, name);
    const rule = `expected a relative path of at most ${MAX_NAME_BYTES} bytes`;
    throw new NodeError(422, `invalid file name ${JSON.stringify(name)}: ${rule}`);
  };
  const url = (name: string) => `${context.at.url}/_aether/${address(name).route}`;
  const views = new WeakMap<object, Map<string, FileInfo>>();
  const list = (rows = names.get()) => {
    const view = views.get(rows) ?? describe(rows, url);
    views.set(rows, view);
    return view;
  };
  const read = async (name: string) => {
    const file = address(name);
    return download(context, store, (reader) => readFile(reader, file)).catch(
      (error: NodeError) => {
        if (error.status !== 404) throw error;
      },
    );
  };
  const write = async (name: string, content?: Blob, wait = true) => {
    const file = address(name);
    checkWritable(context, grant.id, name);
    const id = await enqueue(uploads, file, content).catch(async (error: Error) => {
      if (error.name !== "QuotaExceededError") throw error;
      // Copies can be fetched again, and this file can't.
      await store.clear();
      await uploads.kept.makeRoom();
      return enqueue(uploads, file, content);
    });
    if (wait) await untilSentOrHeld(context, uploads, file, id);
  };
  return {
    ...viewOf(names, () => list()),
    get: ((name?: string) => (name === undefined ? list() : read(name))) as Files["get"],
    entries: () => names.entries().then(list),
    put: async (name, content, options) =>
      write(name, toBlob(content, options?.type), options?.wait),
    delete: (name) => write(name),
    url,
  };
}

export function toBlob(content: Content, type?: string): Blob {
  const isBytes = content instanceof ArrayBuffer || ArrayBuffer.isView(content);
  if (content instanceof Blob) return new Blob([content], { type: type ?? content.type });
  if (isBytes || typeof content === "string") return new Blob([content], { type });
  throw new TypeError(`invalid content ${content}: expected a File, a Blob, bytes or text`);
}

/** Reads a file in the page, which works without a service worker too. */
export async function download(
  { at, routes }: ClientContext,
  store: FileStore,
  read: (reader: Reader) => Promise<Response>,
): Promise<Blob> {
  const response = read({
    store,
    patience: routes.isSilent.get() ? 0 : routes.patience(),
    fetch: (route, headers) =>
      paced(() =>
        fetch(`${at.url}/_aether/${route}`, {
          headers: { ...at.headers, ...headers },
          cache: "no-store",
        }),
      ),
    finish() {},
  });
  return harmless(await (await accepted(at, response)).blob());
}

function describe(rows: ReadonlyMap<string, unknown>, urlOf: (name: string) => string) {
  const all = new Map<string, FileInfo>();
  for (const [name, row] of rows) {
    if (!isName(name) || !isRow(row)) continue;
    const url = urlOf(name) + path`?v=${row.id}`;
    all.set(name, { name, type: row.media_type, size: row.size, url });
  }
  return all;
}

/** Adds a file or a deletion to the outbox, and returns its id there. */
export async function enqueue(uploads: Outbox, file: FileKey, content?: Blob): Promise<string> {
  const id = uploadsOf(file) + uploads.nextId();
  const value = content && { id: localId(), size: content.size, media_type: content.type || BYTES };
  const write = { id, space: file.space, map: NAMES, key: file.name, value };
  await uploads.add(write, [[contentOf(id), content]]);
  return id;
}

/** Waits for an upload while the node answers, so that a post doesn't overtake its picture. */
async function untilSentOrHeld(context: ClientContext, uploads: Outbox, file: FileKey, id: string) {
  const { online, isConnecting, isSilent, expectAnswer } = context.routes;
  const failures = uploads.failures.get();
  if (online.get() && expectAnswer()) lookUp(context, file).catch(() => {});
  const isAway = () => isSilent.get() || !(online.get() || isConnecting.get());
  await when(
    [online, isConnecting, isSilent, uploads.news, uploads.failures],
    () => !uploads.writes.has(id) || uploads.failures.get() > failures || isAway(),
  );
}

/** Drops the copies of files that were deleted or replaced. */
async function dropOutdated(
  context: ClientContext,
  space: string,
  names: SharedMap<unknown>,
  store: FileStore,
) {
  const rows = await names.entries();
  if (!context.routes.online.get()) return;
  for (const copy of await store.list(space)) {
    const isOf = (row: unknown) => isRow(row) && copy.tag.endsWith(tagOf(row));
    // The copy may be newer than the list.
    if (!isOf(rows.get(copy.name)) && !isOf(await lookUp(context, copy))) await store.drop([copy]);
  }
  await sleep(PRUNE_MS);
}
