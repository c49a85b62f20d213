// Reads a file, for a page or for the service worker: what is unsent, or else what the node has, or
// the copy if the node doesn't answer.

import type { Grant } from "../types.js";
import { path, within } from "../util.js";
import { present } from "./present.js";
import type { FileKey, FileStore } from "./store.js";

/** A file, with its path below `/_aether/`. */
export interface FileAddress extends FileKey {
  route: string;
}

export interface Reader {
  store: FileStore;
  range?: string | null;
  /** How long the node may take if there is a copy, in milliseconds. */
  patience: number;
  fetch(route: string, headers: Record<string, string>): Promise<Response>;
  /** Is given the work that goes on after the answer. */
  finish(work: Promise<unknown>): void;
}

export function fileAddress(grant: Grant, name: string): FileAddress {
  const route =
    path`attachments/${grant.name}/` + name.split("/").map(encodeURIComponent).join("/");
  return { space: grant.id, name, route };
}

export function blobAddress(id: string): FileAddress {
  return { space: "blobs", name: id, route: path`blobs/${id}` };
}

export async function readFile(reader: Reader, file: FileAddress): Promise<Response> {
  const { store, range } = reader;
  const unsent = await store.unsent(file);
  if (unsent) return present(unsent, range);
  if (unsent === null)
    return Response.json({ detail: `"${file.name}" was deleted` }, { status: 404 });
  const copy = await store.copy(file);
  const headers = { ...(range && { range }), ...(copy?.tag && { "if-none-match": copy.tag }) };
  const fresh = reader.fetch(file.route, headers).then(async (response) => {
    if (copy && (response.ok || [403, 404].includes(response.status))) await store.drop([file]);
    return response;
  });
  reader.finish(fresh.then((response) => keep(reader, file, response)).catch(() => {}));
  if (!copy) return fresh;
  const response = await within(reader.patience, fresh).catch(() => undefined);
  if (response && response.status !== 304 && response.status < 500) return response;
  // An answer that nobody reads would hold on to its connection.
  fresh.then((unused) => unused.body?.cancel()).catch(() => {});
  return present(copy.content, range);
}

/** Reads a blob of a space, or else one that the app has added with `node.blobs`. */
export async function readBlob(reader: Reader, grant: Grant, id: string): Promise<Response> {
  if (!(await reader.store.copy(blobAddress(id)))) {
    const response = await readFile(reader, fileAddress(grant, `blobs/${id}`));
    if (response.status !== 404) return response;
  }
  return readFile(reader, blobAddress(id));
}

/** The files that are being fetched whole, since a player asks for many ranges of one. */
const completing = new Set<string>();

async function keep(reader: Reader, file: FileAddress, response: Response): Promise<void> {
  const { store } = reader;
  const length = response.headers.get("content-length");
  const size = response.headers.get("content-range")?.split("/")[1] ?? length;
  if (!response.ok || Number(size) > store.maxFileBytes) return;
  if (size === length) return keepWhole(store, file, response.clone());
  if (completing.has(file.route)) return;
  completing.add(file.route);
  try {
    const whole = await reader.fetch(file.route, {});
    if (whole.ok) await keepWhole(store, file, whole);
  } finally {
    completing.delete(file.route);
  }
}

async function keepWhole(store: FileStore, file: FileKey, { body, headers }: Response) {
  // A proxy may have left out the length.
  let room = store.maxFileBytes;
  const limit = new TransformStream<Uint8Array, Uint8Array>({
    transform(chunk, stream) {
      room -= chunk.length;
      if (room < 0) throw new RangeError("the file is too large for a copy");
      stream.enqueue(chunk);
    },
  });
  const content = await new Response(body?.pipeThrough(limit)).blob();
  const type = headers.get("content-type") ?? "";
  await store.keep(file, headers.get("etag") ?? "", new Blob([content], { type }));
}
