// Exclusion between tabs. Pages without HTTPS have no Web Locks, so they store claims instead.

import type { Storage } from "../types.js";
import { localId, sleep } from "../util.js";

/** An older claim for a short piece of work is a dead tab's. */
const WORK_MS = 60_000;
const BACKOFF_MS = 200;
/** A closing page can no longer write to IndexedDB, so it notes its release in `localStorage`. */
const RELEASED = "aether/released/";

export const lacksLocks = () => Boolean(globalThis.location) && !navigator.locks;

/**
 * Claims a name, and returns the function that releases it, or nothing if it is taken. Each tab
 * writes before it reads, so of two that try at once, at least one sees the other.
 */
export async function claim(storage: Storage, name: string, lifetime = Infinity) {
  const prefix = `claims/${name}`;
  const own = prefix + localId();
  const remove = async (key: string) => {
    await storage.write([[key, undefined]]);
    localStorage.removeItem(RELEASED + key);
  };
  const release = async () => {
    try {
      localStorage.setItem(RELEASED + own, "yes");
    } finally {
      await remove(own);
    }
  };
  const isTaken = async () => {
    for (const [key, end] of await storage.list<number>(prefix)) {
      if (end < Date.now() || localStorage.getItem(RELEASED + key)) await remove(key);
      else if (key !== own) return true;
    }
    return false;
  };
  if (await isTaken()) return undefined;
  await storage.write([[own, Math.min(Date.now() + lifetime, Number.MAX_SAFE_INTEGER)]]);
  if (await isTaken()) return void (await remove(own));
  // Forget the notes of pages whose last write did succeed.
  const notes = Object.keys(localStorage).filter((key) => key.startsWith(RELEASED + prefix));
  for (const key of notes) localStorage.removeItem(key);
  return release;
}

export const isClaimed = async (storage: Storage, name: string) =>
  (await storage.list(`claims/${name}`)).length > 0;

/** Removes a stored entry together with the claims on its key. */
export async function removeClaimed(storage: Storage, key: string): Promise<void> {
  const claims = await storage.list(`claims/${key}`);
  await storage.write([key, ...claims.map(([key]) => key)].map((key) => [key, undefined]));
}

/** Runs a short piece of work while no other tab runs any under this name. */
export async function exclusively(storage: Storage, name: string, work: () => Promise<void>) {
  if (!lacksLocks()) return storage.lock(name, work);
  for (;;) {
    const release = await claim(storage, name, WORK_MS);
    if (release) return work().finally(release);
    await sleep(BACKOFF_MS * Math.random());
  }
}
