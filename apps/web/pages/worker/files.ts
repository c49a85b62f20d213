// Serves the files that users have added: the attachments of spaces, and blobs.

import { blobAddress, fileAddress, readBlob, readFile, type Reader } from "../../src/files/read.js";
import { FileStore } from "../../src/files/store.js";
import type { Session } from "../../src/types.js";
import { downloadOf, inTurn } from "./downloads.js";
import { SHORT_PATIENCE_MS, ask, unlessSilent } from "./link.js";
import { decode, finish, storage, type WorkerEvent } from "./scope.js";

const ROUTE = /^\/_aether\/(?:attachments\/(?<space>[^/]+)\/(?<name>.+)|blobs\/(?<blob>[^/]+))$/;
/** What a file may be loaded as. Scripts, workers and styles are not among them. */
const PASSIVE = ["", "document", "image", "audio", "video", "track", "font"];

const store = new FileStore(storage);

export const isUserFile = (url: URL) => ROUTE.test(url.pathname);

export const wouldRun = ({ destination }: Request) => !PASSIVE.includes(destination);

async function parse(address: string) {
  const url = new URL(address);
  const { space, name = "", blob } = ROUTE.exec(url.pathname)?.groups ?? {};
  const named = space ? decode(space) : url.searchParams.get("space");
  const session = await storage.get<Session>("session");
  const grant = session?.grants.find((one) => one.kind === "space" && one.name === named);
  return { grant, name: decode(name), blob: blob && decode(blob) };
}

/** Whether the browser has a file, or an unsent deletion of it. */
async function isHere({ url }: Request): Promise<boolean> {
  const { grant, name, blob } = await parse(url);
  if (blob && (await store.copy(blobAddress(blob)))) return true;
  if (!grant) return false;
  const file = fileAddress(grant, blob ? `blobs/${blob}` : name);
  return (await store.unsent(file)) !== undefined || Boolean(await store.copy(file));
}

/** Serves a file. All tabs share its download, which also outlasts a reload. */
export async function serveUserFile(event: WorkerEvent, request: Request): Promise<Response> {
  const isUrgent = request.headers.has("range") || request.mode === "navigate";
  if (isUrgent || (await isHere(request))) return read(event, request);
  const { pathname } = new URL(request.url);
  const earlier = downloadOf(pathname);
  if (earlier) return earlier.then(() => read(event, request));
  return new Promise((resolve) => {
    const download = async () => {
      const rest: Promise<unknown>[] = [];
      const waitUntil = (work: Promise<unknown>) => {
        rest.push(work);
        event.waitUntil(work);
      };
      const response = read({ waitUntil }, request);
      resolve(response);
      await response;
      await Promise.all(rest);
    };
    finish(event, inTurn(pathname, download));
  });
}

async function read(event: WorkerEvent, request: Request): Promise<Response> {
  const { grant, name, blob } = await parse(request.url);
  const reader: Reader = {
    store,
    range: request.headers.get("range"),
    patience: unlessSilent(SHORT_PATIENCE_MS),
    fetch: (route, headers) => ask(`/_aether/${route}`, { headers, cache: "no-store" }),
    finish: (work) => finish(event, work),
  };
  if (blob) return grant ? readBlob(reader, grant, blob) : readFile(reader, blobAddress(blob));
  // A browser has resolved the dots of a path, but not those behind an escaped slash.
  const staysInSpace = !name.split("/").includes("..");
  if (grant && staysInSpace) return readFile(reader, fileAddress(grant, name));
  return ask(request.url, { headers: request.headers });
}

/** Drops the copy of a file that a page replaces or deletes with a request of its own. */
export async function dropUserFile({ url }: Request): Promise<void> {
  const { grant, name } = await parse(url);
  if (grant) await store.drop([fileAddress(grant, name)]);
}
