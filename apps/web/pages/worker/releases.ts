// The stored versions of the app. Files are kept by path and hash, so versions share those that
// haven't changed. One row names the version that opens offline, and is written after its last
// file.

import { withRange } from "../../src/files/present.js";
import { FileStore } from "../../src/files/store.js";
import { coalesce } from "../../src/util.js";
import { ask } from "./link.js";
import { essentials, type AppFile, type Listing } from "./listing.js";
import { CLIENT, dropLoose, findLoose, keepInvitePage, keepLoose, refreshLoose } from "./loose.js";
import { versionsInUse } from "./pins.js";
import { storage } from "./scope.js";

export const VERSION = "aether-version";
const CACHE = "aether releases";
const CURRENT = "worker/current";
/** The node's latest policy for pages. It changes with the app's grants, and not with its files. */
const POLICY = "worker/policy";
const POLICY_HEADER = "content-security-policy";
const LISTINGS = "worker/version/";
const LISTING_MS = 20_000;
const FILE_MS = 240_000;
/** The downloads at a time. A browser has six connections, and the page needs some. */
const DOWNLOADS = 3;

const listings = new Map<string, Promise<Listing>>();

const urlOf = ({ path }: AppFile) =>
  location.origin + path.split("/").map(encodeURIComponent).join("/");
const keyOf = (file: AppFile) => `${urlOf(file)}?${file.hash}`;

const askForListing = (headers = {}) =>
  ask("/_aether/files", { headers, cache: "no-store", signal: AbortSignal.timeout(LISTING_MS) });

/**
 * Returns the files of a release, or `undefined` for a draft. Throws if the node is needed, and
 * away.
 */
export async function releaseOf(version?: string | null): Promise<Listing | undefined> {
  if (!version) return undefined;
  const loading = listings.get(version) ?? loadListing(version);
  listings.set(version, loading);
  loading.catch(() => listings.delete(version));
  const listing = await loading;
  return listing.is_draft ? undefined : listing;
}

async function loadListing(version: string): Promise<Listing> {
  const stored = await storage.get<Listing>(LISTINGS + version);
  if (stored) return stored;
  const answer = await askForListing({ [VERSION]: version });
  // A node forgets a draft as soon as there is another.
  if (answer.status === 410) return { version, is_draft: true, files: [] };
  if (!answer.ok) throw new Error(`failed to list version ${version}: status ${answer.status}`);
  const listing = (await answer.json()) as Listing;
  storage.write([[LISTINGS + version, listing]]).catch(console.warn);
  return listing;
}

/** Returns the release that opens offline. */
export const currentRelease = async () => releaseOf(await storage.get<string>(CURRENT));

export async function findStored({ version }: Listing, file: AppFile, range?: string | null) {
  const stored = await caches.match(keyOf(file), { cacheName: CACHE, ignoreVary: true });
  if (!stored) return undefined;
  // The file may have come with another version, and is no longer compressed.
  const headers = new Headers(stored.headers);
  headers.set(VERSION, version);
  headers.set("server-timing", `aether;desc=${version}, stored`);
  const policy = await storage.get<string>(POLICY);
  if (policy) headers.set(POLICY_HEADER, policy);
  headers.delete("content-encoding");
  headers.set("content-length", `${file.size}`);
  if (range) return withRange(await stored.blob(), headers, range);
  return new Response(stored.body, { headers });
}

export async function keepFile(file: AppFile, response: Response): Promise<void> {
  if (response.status !== 200)
    throw new Error(`failed to fetch ${file.path}: status ${response.status}`);
  await (await caches.open(CACHE)).put(keyOf(file), response);
}

/** Stores what the node serves now, and frees what nobody needs. A failure switches nothing. */
export const synchronize = coalesce(() =>
  storage.lock(CURRENT, async () => {
    const answer = await askForListing();
    if (answer.status === 403) return forgetAll();
    if (!answer.ok && answer.status !== 404) return;
    await keepPolicy(answer).catch(console.warn);
    const listing = answer.ok ? ((await answer.json()) as Listing) : undefined;
    await keepInvitePage().catch(console.warn);
    if (listing && !listing.is_draft) await switchTo(listing);
    else await storage.write([[CURRENT, undefined]]);
    await free();
  }),
);

async function keepPolicy({ headers }: Response): Promise<void> {
  const policy = headers.get(POLICY_HEADER) ?? undefined;
  if (policy !== (await storage.get(POLICY))) await storage.write([[POLICY, policy]]);
}

async function switchTo(listing: Listing): Promise<void> {
  const { version } = listing;
  const isNew = version !== (await storage.get(CURRENT));
  listings.set(version, Promise.resolve(listing));
  try {
    if (isNew) await free(listing);
    await download(listing);
    const client = await findLoose(CLIENT);
    if (!client) await refreshLoose(CLIENT);
    else if (isNew) await keepLoose(CLIENT, client);
    if (isNew)
      await storage.write(Object.entries({ [LISTINGS + version]: listing, [CURRENT]: version }));
    await dropLoose();
  } catch (error) {
    console.warn(`version ${version} of this app is not stored for offline use:`, error);
    // After a break the download resumes, but half a version must not take the room for edits.
    if ((error as Error).name === "QuotaExceededError") await free(undefined, version);
    throw error;
  }
}

async function download(listing: Listing): Promise<void> {
  const stored = new Set((await (await caches.open(CACHE)).keys()).map(({ url }) => url));
  const missing = essentials(listing).filter((file) => !stored.has(keyOf(file)));
  const { quota = Infinity, usage = 0 } = (await navigator.storage?.estimate?.()) ?? {};
  const bytes = missing.reduce((sum, { size }) => sum + size, 0);
  if (bytes && bytes > quota - usage) {
    throw new DOMException(`the browser has no room for ${bytes} bytes`, "QuotaExceededError");
  }
  const headers = { [VERSION]: listing.version };
  const work = async () => {
    for (let file = missing.shift(); file; file = missing.shift()) {
      const signal = AbortSignal.timeout(FILE_MS);
      await keepFile(file, await ask(urlOf(file), { headers, signal }));
    }
  };
  const results = await Promise.allSettled(Array.from({ length: DOWNLOADS }, work));
  for (const result of results) if (result.status === "rejected") throw result.reason;
}

/**
 * Removes all versions but the current one, the `next`, and those of open pages unless `tooLarge`.
 */
async function free(next?: Listing, tooLarge?: string): Promise<void> {
  const cache = await caches.open(CACHE);
  const [keys, rows] = await Promise.all([cache.keys(), storage.list<Listing>(LISTINGS)]);
  const open = (await versionsInUse()).filter((version) => version !== tooLarge);
  const needed = new Set([await storage.get<string>(CURRENT), next?.version, ...open]);
  const kept = rows.map(([, listing]) => listing).filter(({ version }) => needed.has(version));
  const urls = new Set([...kept, next].flatMap((listing) => listing?.files.map(keyOf) ?? []));
  for (const key of keys) if (!urls.has(key.url)) await cache.delete(key, { ignoreVary: true });
  for (const version of listings.keys()) if (!needed.has(version)) listings.delete(version);
  const unused = rows.filter(([, { version }]) => !needed.has(version));
  if (unused.length) await storage.write(unused.map(([row]) => [row, undefined]));
}

/** Removes the app and the copies of its users' files, after the invite has ended. */
async function forgetAll(): Promise<void> {
  await storage.write([[CURRENT, undefined]]);
  await Promise.all([caches.delete(CACHE), dropLoose(), new FileStore(storage).clear()]);
}
