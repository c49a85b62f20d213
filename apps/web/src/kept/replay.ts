// Asks the node which writes it has lost, and sends them again. The node then skips each key that
// has had a later write.

import { request } from "../connection.js";
import { enqueue } from "../files.js";
import { NAMES, lookUp } from "../files/rows.js";
import { RECEIPT, transfer } from "../files/transfer.js";
import { WRITES } from "../maps/send.js";
import type { Outbox } from "../outbox.js";
import type { ClientContext } from "../session.js";
import { path } from "../util.js";
import type { KeptStore, KeptWrite, Key } from "./store.js";

const REQUEST_MS = 60_000;
const MAX_RECEIPTS = 1000;
const MAX_BATCH = 200;
/** The characters of a batch's values, of which each takes up to three bytes. */
const MAX_BATCH_SIZE = 1 << 19;

/** `unknown` says that the node lacks a write, but can't tell whether it was replaced. */
type Fate = "stored" | "lost" | "unknown";
type Outcomes = Record<string, { outcome: "written" | "replaced" | "unknown"; receipt?: string }>;

async function post<T>({ at }: ClientContext, route: string, body: unknown): Promise<T> {
  const signal = AbortSignal.timeout(REQUEST_MS);
  return (await request(at, route, { method: "POST", body: JSON.stringify(body), signal })).json();
}

/** Returns what has become of writes to a space, by their receipts. */
export async function fatesOf(context: ClientContext, space: string, writes: KeptWrite[]) {
  const fates = new Map<string, Fate | undefined>();
  const receipts = [...new Set(writes.map(({ receipt }) => receipt))];
  while (receipts.length) {
    const some = receipts.splice(0, MAX_RECEIPTS);
    const found = await post<Fate[]>(context, path`spaces/${space}/receipts`, some);
    some.forEach((receipt, at) => fates.set(receipt, found[at]));
  }
  return fates;
}

/**
 * Returns those of a batch's writes that would bring back a key which the node lacks. The loss may
 * have taken a later deletion too, so nobody knows whether the key should exist.
 */
export async function revivalsIn({ routes }: ClientContext, batch: Batch): Promise<KeptWrite[]> {
  const [{ space, map }] = batch;
  const puts = batch.filter(({ digest }) => digest);
  if (!puts.length) return [];
  // Only a key with a value has an author.
  const body = { map, keys: puts.map(({ key }) => key) };
  const authors = await routes.call<object>("POST", path`/v1/spaces/${space}/authors`, body);
  return puts.filter(({ key }) => !Object.hasOwn(authors, key));
}

/** Adds a kept write to the outbox, in place of what its key has now. */
export async function writeAnew(outbox: Outbox, { space, map, key }: Key, content: unknown) {
  if (map === NAMES) await enqueue(outbox, { space, name: key }, content as Blob | undefined);
  else await outbox.add({ id: WRITES + outbox.nextId(), space, map, key, value: content });
}

export type Batch = [KeptWrite, ...KeptWrite[]];

/** Splits the writes to a space, in the order of their rows, into requests. */
export function inBatches(writes: KeptWrite[]): Batch[] {
  const batches: Batch[] = [];
  let size = 0;
  for (const write of writes) {
    const last = batches.at(-1);
    size += write.size;
    const isSameMap = last?.[0].map === write.map && write.map !== NAMES;
    if (isSameMap && last.length < MAX_BATCH && size <= MAX_BATCH_SIZE) {
      last.push(write);
    } else {
      batches.push([write]);
      size = write.size;
    }
  }
  return batches;
}

export async function replay(context: ClientContext, kept: KeptStore, batch: Batch): Promise<void> {
  const { run } = context.session();
  const contents = await Promise.all(batch.map((write) => kept.content(write)));
  if (batch.some(({ digest }, at) => digest && contents[at] === undefined)) {
    return kept.update(batch, { isDoubtful: true });
  }
  const outcomes = await (batch[0].map === NAMES
    ? sendFile(context, batch[0], contents[0] as Blob | undefined)
    : sendValues(context, batch, contents));
  for (const write of batch) {
    const { outcome, receipt } = outcomes[write.key] ?? {};
    if (outcome === "written") kept.seen.delete(kept.rowOf(write));
    Object.assign(write, receipt ? { receipt, run, isLost: false } : { isDoubtful: true });
  }
  await kept.update(batch);
  await kept.forget(batch.filter(({ key }) => outcomes[key]?.outcome === "replaced"));
}

function sendValues(context: ClientContext, batch: Batch, values: unknown[]): Promise<Outcomes> {
  const [{ space, map }] = batch;
  return post(context, path`spaces/${space}/replays`, {
    map,
    receipts: Object.fromEntries(batch.map(({ key, receipt }) => [key, receipt])),
    put: Object.fromEntries(batch.map(({ key }, at) => [key, values[at]])),
  });
}

async function sendFile(context: ClientContext, write: KeptWrite, content?: Blob) {
  const file = { space: write.space, name: write.key };
  const { body } = await transfer<Outcomes>(context, file, content, { [RECEIPT]: write.receipt });
  // In a private space, each upload has another id.
  if (content) write.digest = (await lookUp(context, file))?.id ?? write.digest;
  return body ?? {};
}
