// The writes to maps that the node has not acknowledged. Any tab sends them, one tab at a time.
//
// Before a batch is first sent, it is marked with the space's position at the node. A batch that is
// found marked may have arrived, so the node is told to skip the keys that have changed since.

import { live, type Live } from "./live.js";
import type { Context, NodeError } from "./types.js";
import { newId, path, sleep } from "./util.js";

const PREFIX = "write/";
const MAX_UNSENT = 100_000;
const MAX_BATCH = 200;
const RETRY_MS = 1000;
/** The statuses of a batch that the node will never take. */
const INVALID = [400, 413, 422];

export interface Write {
  id: string;
  space: string;
  map: string;
  key: string;
  /** `undefined` removes the key. */
  value: unknown;
  sent?: { instance: string; position: number };
}

export type News = [kind: "added" | "acknowledged" | "dropped", writes: Write[]];

export interface Outbox {
  readonly writes: ReadonlyMap<string, Write>;
  /** The latest change to `writes`, made by any tab. */
  readonly news: Live<News>;
  /** Shows a write at once, and resolves when it is stored. */
  add(write: Omit<Write, "id">): Promise<void>;
}

export async function openOutbox(context: Context, warn: (error: Error) => void): Promise<Outbox> {
  const { storage, routes } = context;
  const writes = new Map(await storage.list<Write>(PREFIX));
  const [news, setNews] = live<News>(["added", []]);
  const tabs = globalThis.document && new BroadcastChannel("aether");
  let isSending = false;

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

  /** Sends all that is stored. A map that the node refuses holds up no other. */
  const sendAll = async (): Promise<void> => {
    const gone = new Map(writes);
    const byMap = new Map<string, Write[]>();
    for (const [id, write] of await storage.list<Write>(PREFIX)) {
      gone.delete(id);
      const route = mapPath(write);
      if (!byMap.get(route)?.push(write)) byMap.set(route, [write]);
    }
    // Another tab has sent these.
    apply(["dropped", [...gone.values()]]);
    const sendMap = async (all: Write[]) => {
      const marked = all.filter((write) => write.sent);
      const fresh = all.filter((write) => !write.sent);
      await send(context, marked, announce, warn);
      while (fresh.length) await send(context, fresh.splice(0, MAX_BATCH), announce, warn);
    };
    const results = await Promise.allSettled([...byMap.values()].map(sendMap));
    for (const result of results) if (result.status === "rejected") throw result.reason;
  };

  const drain = async (): Promise<void> => {
    if (isSending) return;
    isSending = true;
    let reported = "";
    while (writes.size && routes.online.get()) {
      await storage.lock(PREFIX, sendAll).catch((error: NodeError) => {
        if (error.status !== 0 && error.message !== reported) warn(error);
        reported = error.message;
        return sleep(RETRY_MS);
      });
    }
    isSending = false;
  };

  routes.online.watch(drain);
  if (tabs) tabs.onmessage = ({ data }) => apply(data as News);
  news.subscribe(drain);
  return {
    writes,
    news,
    async add(fields) {
      if (writes.size >= MAX_UNSENT) throw new RangeError(`${MAX_UNSENT} writes wait for the node`);
      const write = { ...fields, id: PREFIX + newId() };
      const stored = storage.write([[write.id, write]]);
      announce(["added", [write]]);
      await stored.catch((error) => {
        announce(["dropped", [write]]);
        throw error;
      });
    },
  };
}

export function mapPath({ space, map }: Pick<Write, "space" | "map">): string {
  return path`/v1/spaces/${space}/maps/${map}`;
}

/** Sends writes to one map. Either none of them is marked, or all have the same mark. */
async function send(
  context: Context,
  batch: Write[],
  announce: (news: News) => void,
  warn: (error: Error) => void,
): Promise<void> {
  const { storage, routes } = context;
  const [first] = batch;
  if (!first) return;
  const mark = (sent?: Write["sent"]) =>
    storage.write(batch.map((write) => [write.id, Object.assign(write, { sent })]));
  const { instance } = context.session();
  const query =
    first.sent?.instance === instance ? `?unless_changed_after=${first.sent.position}` : "";
  if (!query) {
    type Space = { status: { entries: number } };
    const space = await routes.call<Space>("GET", path`/v1/spaces/${first.space}`);
    await mark({ instance, position: space.status.entries });
  }
  const latest = new Map(batch.map((write) => [write.key, write.value]));
  const remove = [...latest.keys()].filter((key) => latest.get(key) === undefined);
  let outcome: News[0] = "acknowledged";
  try {
    await routes.call("POST", mapPath(first) + query, { put: Object.fromEntries(latest), remove });
  } catch (error) {
    if (!INVALID.includes((error as NodeError).status)) throw error;
    if (batch.length > 1) {
      await mark();
      for (const write of batch) await send(context, [write], announce, warn);
      return;
    }
    outcome = "dropped";
    warn(new Error(`the node refused "${first.key}": ${error}`, { cause: first }));
  }
  await storage.write(batch.map((write) => [write.id, undefined]));
  announce([outcome, batch]);
}
