// Serves the app: a new page gets the node's version, and then only that version's files.

import { LONG_PATIENCE_MS, SHORT_PATIENCE_MS, ask, inTime } from "./link.js";
import { findFile, findPage, type Listing } from "./listing.js";
import { findLoose, keepLoose, serveLoose } from "./loose.js";
import { pin, versionOf } from "./pins.js";
import {
  VERSION,
  currentRelease,
  findStored,
  keepFile,
  releaseOf,
  synchronize,
} from "./releases.js";
import { decode, finish, type FetchEvent, type WorkerEvent } from "./scope.js";

/** The version that the node was last known to serve. */
let latest: string | undefined;

export function noteLatest(version?: string | null): void {
  latest = version ?? latest;
}

export async function servePage(event: FetchEvent): Promise<Response> {
  const { url, headers } = event.request;
  const fresh = ask(url, { headers, cache: "no-store" });
  finish(
    event,
    fresh.then((response) => notePage(url, response.clone())),
  );
  const release = await currentRelease();
  const isUpToDate = release && (latest ?? release.version) === release.version;
  const answer = await inTime(isUpToDate ? SHORT_PATIENCE_MS : LONG_PATIENCE_MS, fresh);
  if (!answer && !release) {
    const copy = (await findLoose(url)) ?? (await findLoose("/"));
    if (copy) return copy;
  }
  const response = answer ?? (release && (await storedPage(release, url))) ?? (await fresh);
  const version = response.headers.get(VERSION);
  if (version) finish(event, pin(event.resultingClientId, version, "loading"));
  return response;
}

/** Stores the release that a page from the node belongs to, or else that page alone. */
export async function notePage(url: string, response: Response): Promise<void> {
  const version = response.headers.get(VERSION);
  noteLatest(version);
  if (await releaseOf(version)) void response.body?.cancel();
  else await keepLoose(url, response);
  await synchronize();
}

async function storedPage(release: Listing, url: string): Promise<Response | undefined> {
  const { origin, pathname, search } = new URL(url);
  const path = decode(pathname);
  if (findFile(release, `${path}/`)) return Response.redirect(`${origin}${pathname}/${search}`);
  const file = findPage(release, path);
  return file && findStored(release, file);
}

export async function servePart(event: FetchEvent): Promise<Response> {
  const version = await versionOf(event.clientId);
  // A web worker has the version of the page that starts it.
  if (version) finish(event, pin(event.resultingClientId, version, "loading"));
  return serveFrom(event, event.request, version);
}

export async function serveFrom(event: WorkerEvent, request: Request, version?: string) {
  const path = decode(new URL(request.url).pathname);
  const find = async (release?: Listing) => {
    const file = release && findFile(release, path);
    return file && findStored(release, file, request.headers.get("range"));
  };
  const release = await releaseOf(version).catch(() => undefined);
  if (!release) {
    return serveLoose(event, request, version ? undefined : () => currentRelease().then(find));
  }
  const stored = await find(release);
  if (stored) return stored;
  const headers = new Headers(request.headers);
  headers.set(VERSION, release.version);
  const response = await ask(request.url, { headers, redirect: "follow" });
  const file = findFile(release, path);
  if (file && response.status === 200) finish(event, keepFile(file, response.clone()));
  return response;
}
