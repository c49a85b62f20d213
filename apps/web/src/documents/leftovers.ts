// Migrates the unsent changes that are stored apart for each holder. A page that still uses that
// format locks its holder.

import { within } from "../util.js";
import type { Address } from "./address.js";
import { exclusively } from "./locks.js";
import { keyOf, type SpaceAccess } from "./space.js";
import type { StoredChange } from "./store.js";
import type { News, Share } from "./tabs.js";

/** How long a page that is being reloaded may take to release its lock. */
const RELEASE_MS = 200;

interface Leftover {
  holder: string;
  address: Address;
  generation?: number;
  bytes: Uint8Array;
}

async function move(space: SpaceAccess, holder: string, share: Share): Promise<News[]> {
  const writes = new Map<string, [string, unknown][]>();
  const stored = await space.context.storage.list<Leftover>(keyOf(space, "unsent", holder));
  for (const [key, { address, generation = 0, bytes }] of stored) {
    const change: StoredChange = { address, generation, bytes, lane: { id: holder, holder } };
    const newKey = keyOf(space, "outgoing", address.id) + key.split("/").at(-1);
    const entries = writes.get(address.id) ?? [];
    entries.push([key, undefined], [newKey, change]);
    writes.set(address.id, entries);
  }
  // Its next page must not go on in the lane without these changes.
  await space.context.storage.write([[keyOf(space, "seats", holder), undefined]]);
  const write = async ([document, entries]: [string, [string, unknown][]]) => {
    const news = { document, isReplaced: true };
    await share(entries, news);
    return news;
  };
  return Promise.all([...writes].map(write));
}

/** Returns once the changes of closed pages are taken over. Those of open ones follow later. */
export async function takeLeftovers(space: SpaceAccess, share: Share, hear: (news: News) => void) {
  const { storage, closed } = space.context;
  const list = (kind: string) => storage.list<{ holder: string }>(keyOf(space, kind));
  const stored = (await Promise.all([list("seats"), list("unsent")])).flat();
  const take = async (holder: string) => {
    let isLocked = false;
    const taken = exclusively(storage, keyOf(space, "seats", holder), async () => {
      isLocked = true;
      if (!closed.aborted) for (const news of await move(space, holder, share)) hear(news);
    }).catch(console.error);
    await within(RELEASE_MS, taken);
    if (isLocked) await taken;
  };
  await Promise.all([...new Set(stored.map(([, { holder }]) => holder))].map(take));
}
