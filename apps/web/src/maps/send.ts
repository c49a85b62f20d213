// Sends the outbox's writes to maps.
//
// Before a batch is first sent, it is marked with the space's position at the node. A batch that is
// found marked may have arrived, so the node is told to skip the keys that have changed since. If
// the node can't tell, the write is set aside for its user to decide on.

import { KeptStore } from "../kept/store.js";
import { isRefused, mapPath, positionOf } from "../outbox.js";
import type { News, Receipted, Sender, Write } from "../outbox.js";
import { NodeError, type Context } from "../types.js";

export const WRITES = "write/";
const CANNOT_TELL = 412;
const MAX_BATCH = 200;
const KEPT = { count: 10_000, bytes: 16 << 20 };

export function mapSender(context: Context, warn: (error: Error) => void): Sender {
  const kept = new KeptStore(context, WRITES, KEPT);
  return {
    kept,
    prefix: WRITES,
    channel: "aether",
    maxUnsent: 100_000,
    maxPause: 5000,
    // A map that the node refuses holds up no other.
    async send(writes, announce) {
      const byMap = new Map<string, Write[]>();
      for (const write of writes) {
        const route = mapPath(write);
        if (!byMap.get(route)?.push(write)) byMap.set(route, [write]);
      }
      const sendMap = async (all: Write[]) => {
        const marked = all.filter((write) => write.sent);
        const fresh = all.filter((write) => !write.sent);
        await send(kept, marked, announce, warn);
        while (fresh.length) await send(kept, fresh.splice(0, MAX_BATCH), announce, warn);
      };
      const results = await Promise.allSettled([...byMap.values()].map(sendMap));
      for (const result of results) if (result.status === "rejected") throw result.reason;
    },
  };
}

function halve<T>(all: T[]): T[][] {
  return [all.slice(0, all.length >> 1), all.slice(all.length >> 1)];
}

/** Halves a batch so that a key's writes stay together, since the node would skip the later. */
function splitByKey(batch: Write[]): Write[][] {
  const halves = halve([...new Set(batch.map(({ key }) => key))]);
  return halves.map((keys) => batch.filter(({ key }) => keys.includes(key)));
}

/** Sends writes to one map. Either none of them is marked, or all have the same mark. */
async function send(
  kept: KeptStore,
  batch: Write[],
  announce: (news: News) => void,
  warn: (error: Error) => void,
): Promise<void> {
  const { context } = kept;
  const { storage, routes } = context;
  const [first] = batch;
  if (!first) return;
  const mark = (sent?: Write["sent"]) =>
    storage.write(batch.map((write) => [write.id, Object.assign(write, { sent })]));
  const session = context.session();
  const { instance } = session;
  const since = first.sent?.instance === instance ? first.sent.position : undefined;
  const query = since === undefined ? "" : `&if_sure=true&unless_changed_after=${since}`;
  if (!query) await mark({ instance, position: await positionOf(context, first.space) });
  const latest = new Map(batch.map((write) => [write.key, write.value]));
  const remove = [...latest.keys()].filter((key) => latest.get(key) === undefined);
  const removal = batch.map(({ id }): [string, unknown] => [id, undefined]);
  const body = { put: Object.fromEntries(latest), remove };
  let answer: Receipted;
  try {
    answer = await routes.call<Receipted>("POST", `${mapPath(first)}?receipt=true${query}`, body);
  } catch (error) {
    const { status, message } = error as NodeError;
    if (status !== CANNOT_TELL && !(await isRefused(context, first, error as NodeError)))
      throw error;
    // A repeated batch may have arrived before, so its parts keep their mark.
    const parts = query ? splitByKey(batch) : halve(batch);
    if (parts.every((part) => part.length)) {
      if (!query) await mark();
      for (const part of parts) await send(kept, part, announce, warn);
      return;
    }
    if (status === CANNOT_TELL) {
      await kept.setAside(batch, removal);
      return announce(["set aside", batch]);
    }
    const refusal = new NodeError(status, `the node refused "${first.key}": ${message}`);
    queueMicrotask(() => warn(Object.assign(refusal, { cause: batch.at(-1) })));
    await storage.write(removal);
    return announce(["dropped", batch]);
  }
  // The node may have skipped any key of a repeated batch.
  await kept.keep(
    batch,
    { session, receipt: answer?.receipt, isDoubtful: Boolean(query) },
    removal,
  );
  announce(["acknowledged", batch]);
}
