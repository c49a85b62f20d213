// Whose data a storage holds. A browser gets another user by a link, a sign-up, a logout or a
// removal, and nobody may then send the former user's writes or find their private spaces.

import type { Session, Storage } from "./types.js";
import { path } from "./util.js";

export const ANONYMOUS = "anonymous";
/** Stands for the node's own user, whose id may change. */
const HOST = "host";
/** Below this, and then their author, are the unsent rows of former users. */
const PARKED = "parked/";
const LOCK = "user";

type Entry = [row: string, value: unknown];

/** What the values of some rows say about themselves. */
interface Marks {
  space?: string;
  author?: string;
  isUnsent?: boolean;
}

interface Row {
  /** Its key in the storage. */
  stored: string;
  /** Its key while it isn't parked. */
  name: string;
  value: unknown;
  /** A space's id, or `blobs`. */
  space?: string;
  isUnsent: boolean;
  /** Unless this is set, an unsent row belongs to the user of the stored session. */
  author?: string;
}

/** Returns who writes in a session, unless it is a stored one that names nobody. */
export function authorOf(session?: Session): string | undefined {
  if (!session?.user) return session?.visitor ? ANONYMOUS : undefined;
  return session.user.is_guest ? session.user.id : HOST;
}

export function isOtherUser(one?: Session, other?: Session): boolean {
  const authors = [authorOf(one), authorOf(other)];
  return !authors.includes(undefined) && authors[0] !== authors[1];
}

/** Some rows only hold the content of another. */
const withoutContent = (name: string) => name.replace(/^(content\/|value of )/, "");

async function listRows(storage: Storage): Promise<Row[]> {
  const all = new Map(await storage.list(""));
  return [...all].map(([stored, value]) => {
    const [parking = "", parkedFor] = /^parked\/([^/]+)\//.exec(stored) ?? [];
    const name = stored.slice(parking.length);
    const main = withoutContent(name);
    const isWrite = /^(write|upload|kept)\//.test(main);
    const marks = (isWrite ? all.get(parking + main) : undefined) as Marks | undefined;
    const [, space] = /(?:\/v1\/spaces|documents|^file)\/([^/]+)\//.exec(main) ?? [];
    const isOutgoing = /^(write|upload|documents\/[^/]+\/(outgoing|unsent))\//.test(main);
    return {
      stored,
      name,
      value,
      space: marks?.space ?? space,
      isUnsent: isOutgoing || Boolean(marks?.isUnsent),
      author: parkedFor ? decodeURIComponent(parkedFor) : marks?.author,
    };
  });
}

const removal = ({ stored }: Row): Entry => [stored, undefined];

const countWrites = (rows: Row[]) =>
  rows.filter(({ name, isUnsent }) => isUnsent && name === withoutContent(name)).length;

/**
 * Gives the storage to the user of a session, if it was another's. The copies of spaces that the
 * user lacks are removed, and the unsent rows of former users are parked until those return.
 * Returns whether the user has changed.
 */
export function handOver(storage: Storage, session: Session): Promise<boolean> {
  return storage.lock(LOCK, async () => {
    const former = await storage.get<Session>("session");
    // After a logout, no session is stored.
    if (former ? !isOtherUser(former, session) : !authorOf(session)) return false;
    const granted = session.grants.map(({ kind, id }) => (kind === "blobs" ? kind : id));
    const isLacking = ({ space }: Row) => space !== undefined && !granted.includes(space);
    const rows = await listRows(storage);
    const moves = rows.flatMap((row): Entry[] => {
      if (!row.isUnsent) return isLacking(row) ? [removal(row)] : [];
      const author = row.author ?? authorOf(former ?? session) ?? HOST;
      const place = (author === authorOf(session) ? "" : PARKED + path`${author}/`) + row.name;
      return place === row.stored ? [] : [removal(row), [place, row.value]];
    });
    await storage.write([...moves, ["session", session]]);
    return true;
  });
}

/** Counts the present user's unsent writes to maps, files and documents. */
export async function countUnsent(storage: Storage): Promise<number> {
  return countWrites((await listRows(storage)).filter(({ stored, name }) => stored === name));
}

/** Removes all that was stored for the user of a session, unless another user has followed. */
export function eraseUser(storage: Storage, session: Session): Promise<void> {
  return storage.lock(LOCK, async () => {
    if (isOtherUser(await storage.get<Session>("session"), session)) return;
    const isUsers = ({ stored }: Row) =>
      !stored.startsWith(PARKED) && !stored.startsWith("worker/");
    await storage.write((await listRows(storage)).filter(isUsers).map(removal));
  });
}

/** Removes the copies of a space. Its unsent writes stay, to be listed as lost. */
export async function eraseSpace(storage: Storage, id: string): Promise<void> {
  const rows = await listRows(storage);
  await storage.write(rows.filter(({ space, isUnsent }) => space === id && !isUnsent).map(removal));
}
