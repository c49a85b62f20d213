// Sends the outbox's files and deletions, one at a time.
//
// Before a write is first sent, it is marked with the file that it replaces. A write that is found
// marked may have arrived, so it is repeated only if the node still has that file.

import { request } from "../connection.js";
import { INVALID, positionOf, type News, type Sender, type Write } from "../outbox.js";
import type { ClientContext } from "../session.js";
import { NodeError } from "../types.js";
import { findGrant } from "../wants.js";
import { fileAddress } from "./read.js";
import { lookUp, tagOf, type Row } from "./rows.js";
import { UPLOADS, contentOf, removalOf, uploadsOf, type FileStore } from "./store.js";

const keyOf = ({ space, key }: Write) => ({ space, name: key });

export function fileSender(
  context: ClientContext,
  store: FileStore,
  warn: (error: Error) => void,
): Sender {
  const { storage, routes } = context;
  const settle = async (write: Write): Promise<News> => {
    const content = await storage.get<Blob>(contentOf(write.id));
    try {
      if (write.value && !content) throw new NodeError(400, "the browser has lost its content");
      const value = await send(context, store, write, content);
      return ["acknowledged", [{ ...write, value }]];
    } catch (error) {
      const { status, message } = error as NodeError;
      if (!INVALID.includes(status)) {
        const isTooOld = status === 404 && !context.session().user;
        const reason = isTooOld ? "upgrade the node, which takes no files yet" : message;
        throw new NodeError(status, `the file "${write.key}" waits in this browser: ${reason}`);
      }
      const cause = { ...keyOf(write), content };
      warn(new Error(`the node refused the file "${write.key}": ${message}`, { cause }));
      return ["dropped", [write]];
    }
  };
  return {
    prefix: UPLOADS,
    channel: "aether files",
    maxUnsent: 10_000,
    maxPause: 60_000,
    async send(writes, announce) {
      const remove = async (news: News) => {
        await storage.write(removalOf(news[1].map(({ id }) => id)));
        announce(news);
      };
      const latest = new Map(writes.map((write) => [uploadsOf(keyOf(write)), write]));
      const replaced = writes.filter((write) => latest.get(uploadsOf(keyOf(write))) !== write);
      if (replaced.length) await remove(["dropped", replaced]);
      // Deletions and small files go first, and a file that doesn't fit holds up no other.
      const size = ({ value }: Write) => (value as Row | undefined)?.size ?? -1;
      const errors: unknown[] = [];
      for (const write of [...latest.values()].sort((a, b) => size(a) - size(b))) {
        if (!routes.online.get()) break;
        await settle(write).then(remove, (error) => errors.push(error));
      }
      if (errors.length) throw errors[0];
    },
  };
}

/** Makes a write count, and returns the file that then has its name. */
async function send(context: ClientContext, store: FileStore, write: Write, content?: Blob) {
  const key = keyOf(write);
  const { instance } = context.session();
  const mark = (sent?: Write["sent"]) =>
    context.storage.write([[write.id, Object.assign(write, { sent })]]);
  const [position, found] = await Promise.all([
    positionOf(context, write.space),
    lookUp(context, key),
  ]);
  const earlier = write.sent;
  if (earlier?.instance === instance && earlier.replaces !== found?.id) {
    await store.drop([key]);
    return found;
  }
  await mark({ instance, position, replaces: found?.id });
  const row = await transfer(context, write, content).catch(async (error: NodeError) => {
    // This attempt is known not to count.
    if (error.status === 403 || error.status === 507) await mark(earlier);
    throw error;
  });
  if (!row || !content) await store.drop([key]);
  else await store.keep(key, tagOf(row), new Blob([content], { type: row.media_type }));
  return row;
}

async function transfer(context: ClientContext, write: Write, body?: Blob) {
  const { route } = fileAddress(findGrant(context.session(), "space", write.space), write.key);
  const { online, isConnecting } = context.routes;
  // An upload may take any time, so it is the socket that notices a dead link.
  const ending = new AbortController();
  const stop = isConnecting.subscribe(() =>
    queueMicrotask(() => online.get() || isConnecting.get() || ending.abort()),
  );
  try {
    const init = { method: body ? "PUT" : "DELETE", body, signal: ending.signal };
    const answer = await request(context.at, route, { ...init, cache: "no-store" });
    if (!body) return undefined;
    const { id, size, media_type } = (await answer.json()) as Row;
    return { id, size, media_type };
  } finally {
    stop();
  }
}
