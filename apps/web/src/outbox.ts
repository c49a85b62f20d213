// The writes that the node has not acknowledged. Any tab sends them, one tab at a time. There is
// one outbox for maps and one for files, so that a long upload holds up no edit.

import { Backoff } from "./backoff.js";
import { removalOf } from "./files/store.js";
import type { KeptStore } from "./kept/store.js";
import { derive, live, when, type Live } from "./live.js";
import type { ClientContext } from "./session.js";
import { TOO_FAST, type Context, type NodeError } from "./types.js";
import { authorOf } from "./users.js";
import { idAt, path, timeOf, within } from "./util.js";

/** The longest time for which a new write waits because others have failed. */
const NEW_WRITE_MS = 1000;
/** How long writes wait, after a break, for the files that they may refer to. */
const HEAD_START_MS = 5000;
/** The statuses of a write that the node will never take. */
export const INVALID = [400, 413, 422];
/** The status of a write to another author's key, but also of any call to a closed space. */
const CONFLICT = 409;

export interface Place {
  space: string;
  map: string;
}

export interface Write extends Place {
  /** Its row in the storage. Of two writes to a key, the later has the greater id. */
  id: string;
  key: string;
  /** `undefined` removes the key. */
  value: unknown;
  /** Who made it. A tab of another user neither shows nor sends it. */
  author?: string;
  /** Set before it is first sent. `replaces` is the id of the file that then had the name. */
  sent?: { instance: string; position: number; replaces?: string };
}

/** The answer to a batch for a map. */
export type Receipted = { receipt: string } | undefined;

export type News = [kind: "added" | "acknowledged" | "dropped" | "set aside", writes: Write[]];

/** What differs between the outboxes. */
export interface Sender {
  kept: KeptStore;
  /** What the ids of the writes start with. */
  prefix: string;
  /** The name under which tabs exchange news. */
  channel: string;
  maxUnsent: number;
  /** The longest time between two attempts, in milliseconds. */
  maxPause: number;
  /** Sends writes, and removes them from the storage. Throws if some are left. */
  send(writes: Write[], announce: (news: News) => void): Promise<void>;
}

export interface Outbox {
  /** The writes that have left it. */
  readonly kept: KeptStore;
  readonly writes: ReadonlyMap<string, Write>;
  /** The latest change to `writes`, made by any tab. */
  readonly news: Live<News>;
  /** The number of this tab's attempts that have left writes behind. */
  readonly failures: Live<number>;
  /** Returns the end of a new write's id. It sorts after the others, whatever the clock says. */
  nextId(): string;
  /** Shows a write at once, and resolves when it is stored, together with `rows`. */
  add(write: Write, rows?: [string, unknown][]): Promise<void>;
  /** Passes an error to the app's `onError`, which can't break the caller. */
  report(error: Error): void;
}

/** Opens an outbox. After a break, the outbox `first` gets a head start. */
export async function openOutbox(
  context: ClientContext,
  sender: Sender,
  warn: (error: Error) => void,
  first?: Outbox,
): Promise<Outbox> {
  const { storage } = context;
  const { prefix, maxUnsent } = sender;
  const user = () => authorOf(context.session());
  const isOwn = ({ author }: Write) => !author || !user() || author === user();
  const listOwn = async () =>
    new Map((await storage.list<Write>(prefix)).filter(([, write]) => isOwn(write)));
  const writes = await listOwn();
  const [news, setNews] = live<News>(["added", []]);
  const [failures, setFailures] = live(0);
  const tabs = globalThis.document && new BroadcastChannel(sender.channel);

  const apply = ([kind, some]: News): void => {
    for (const write of some) {
      if (kind === "added") writes.set(write.id, write);
      else writes.delete(write.id);
    }
    setNews([kind, some]);
  };
  const announce = (change: News): void => {
    apply(change);
    tabs?.postMessage(change);
  };
  if (tabs)
    tabs.onmessage = ({ data }) => apply([(data as News)[0], (data as News)[1].filter(isOwn)]);
  // The storage has the new user's writes before the session changes.
  derive([context.sessions], user).subscribe(async () => {
    apply(["dropped", [...writes.values()]]);
    apply(["added", [...(await listOwn()).values()]]);
  });

  const sendAll = async (): Promise<void> => {
    const known = [...writes.values()];
    const stored = await listOwn();
    // Another tab has sent these.
    apply(["dropped", known.filter(({ id }) => !stored.has(id))]);
    const left = await setAsideGone(context, sender.kept, [...stored.values()], announce);
    await sender.send(left, announce);
  };
  const report = (error: Error) => queueMicrotask(() => warn(error));
  let reported = "";
  const attempt = async (): Promise<boolean> => {
    try {
      await storage.lock(prefix, sendAll);
      reported = "";
      return true;
    } catch (caught) {
      const error = caught as NodeError;
      if (![0, TOO_FAST].includes(error.status) && error.message !== reported) report(error);
      reported = error.message;
      setFailures(failures.get() + 1);
      return false;
    }
  };

  const add: Outbox["add"] = async (write, rows = []) => {
    if (writes.size >= maxUnsent) throw new RangeError(`${maxUnsent} writes wait for the node`);
    write.author = user();
    const stored = storage.write([[write.id, write], ...rows]);
    announce(["added", [write]]);
    await stored.catch((error) => {
      announce(["dropped", [write]]);
      throw error;
    });
  };
  const nextId = idsAfter(writes, news);
  const outbox = { writes, news, failures, nextId, add, report, kept: sender.kept };
  void drain(context, outbox, { attempt, maxPause: sender.maxPause, first });
  return outbox;
}

/** Moves the writes whose space is gone to the kept ones, and returns the others. */
async function setAsideGone(
  context: ClientContext,
  kept: KeptStore,
  writes: Write[],
  announce: (news: News) => void,
): Promise<Write[]> {
  for (const space of new Set(writes.map(({ space }) => space))) {
    if (!(await isGone(context, space))) continue;
    const gone = writes.filter((write) => write.space === space);
    await kept.setAside(gone, removalOf(gone.map(({ id }) => id)));
    announce(["set aside", gone]);
    writes = writes.filter((write) => write.space !== space);
  }
  return writes;
}

/** Whether a space is deleted, or neither granted nor asked for. A closed one answers 409. */
async function isGone(context: ClientContext, space: string): Promise<boolean> {
  // Without the session's spaces, a page can't list its lost writes.
  const { spaces } = context.session();
  if (!spaces || spaces[space]) return false;
  const isAsking = () => context.missing().some((want) => want.startsWith("space"));
  return positionOf(context, space).then(
    () => false,
    ({ status }: NodeError) => status === 404 || (status === 403 && !isAsking()),
  );
}

/** Whether the node will never take a write that has failed with this error. */
export async function isRefused(context: Context, { space }: Place, { status }: NodeError) {
  if (status !== CONFLICT) return INVALID.includes(status);
  const { visitor, author_only } = context.session();
  if (!visitor && !author_only?.length) return false;
  return positionOf(context, space).then(
    () => true,
    () => false,
  );
}

function idsAfter(writes: Outbox["writes"], news: Outbox["news"]): Outbox["nextId"] {
  let latest = 0;
  const note = ({ id }: Write) => (latest = Math.max(latest, timeOf(id)));
  writes.forEach(note);
  news.subscribe(() => news.get()[1].forEach(note));
  return () => idAt((latest = Math.max(latest + 1, Date.now())));
}

interface Schedule {
  /** Returns whether all was sent. */
  attempt(this: void): Promise<boolean>;
  maxPause: number;
  first?: Outbox;
}

/** Sends whenever there is a connection and something to send. */
async function drain(context: Context, outbox: Outbox, schedule: Schedule): Promise<void> {
  const { online } = context.routes;
  const { attempt, maxPause, first } = schedule;
  let isAfterBreak = true;
  let hasNew = false;
  const backoff = new Backoff(maxPause);
  online.subscribe(() => {
    isAfterBreak = true;
    backoff.reset();
  });
  outbox.news.subscribe(() => (hasNew ||= outbox.news.get()[0] === "added"));
  while (!context.closed.aborted) {
    await when([online, outbox.news], () => online.get() && outbox.writes.size);
    if (isAfterBreak && first?.writes.size) await within(HEAD_START_MS, untilTried(first));
    isAfterBreak = hasNew = false;
    if ((await attempt()) || isAfterBreak) {
      backoff.reset();
      continue;
    }
    // A new session ends the pause at once, and a new write shortens it.
    const pause = backoff.pause().then(() => true);
    let isOver = false;
    while (!isOver) isOver = (await within(NEW_WRITE_MS, pause)) ?? hasNew;
  }
}

function untilTried({ writes, news, failures }: Outbox): Promise<void> {
  const before = failures.get();
  return when([news, failures], () => !writes.size || failures.get() > before);
}

export const isAt = (place: Place) => (other: Place) =>
  other.space === place.space && other.map === place.map;

export function mapPath({ space, map }: Place): string {
  return path`/v1/spaces/${space}/maps/${map}`;
}

/** Returns the number of entries that the node has of a space. */
export async function positionOf({ routes }: Context, space: string): Promise<number> {
  type Space = { status: { entries: number } };
  return (await routes.call<Space>("GET", path`/v1/spaces/${space}`)).status.entries;
}
