// Sends the outbox's files and deletions, one at a time.
//
// Before a write is first sent, it is marked with the file that it replaces. A write that is found
// marked may have arrived, so it is repeated only if the name hasn't changed since. If the node
// can't tell, the write is set aside for its user to decide on.

import { fatesOf } from "../kept/replay.js";
import { KeptStore } from "../kept/store.js";
import type { Get } from "../maps/copy.js";
import { changesSince } from "../maps/cursor.js";
import { isRefused, mapPath, positionOf } from "../outbox.js";
import type { News, Receipted, Sender, Write } from "../outbox.js";
import type { ClientContext } from "../session.js";
import { NodeError, TOO_FAST } from "../types.js";
import { lookUp, tagOf, type Row } from "./rows.js";
import { UPLOADS, contentOf, removalOf, uploadsOf, type FileStore } from "./store.js";
import { OTHER_USER, transfer } from "./transfer.js";

const MAX_KEPT = 2000;

const keyOf = ({ space, key }: Write) => ({ space, name: key });

export function fileSender(
  context: ClientContext,
  store: FileStore,
  keptBytes: number,
  warn: (error: Error) => void,
): Sender {
  const { storage, routes } = context;
  const kept = new KeptStore(context, UPLOADS, { count: MAX_KEPT, bytes: keptBytes });
  const settle = async (write: Write): Promise<News> => {
    const content = await storage.get<Blob>(contentOf(write.id));
    try {
      if (write.value && !content) throw new NodeError(400, "the browser has lost its content");
      return await send(context, { store, kept }, write, content);
    } catch (error) {
      const { status, message } = error as NodeError;
      if (!(await isRefused(context, write, error as NodeError))) {
        const isTooOld = status === 404 && !context.session().user;
        const reason = isTooOld ? "upgrade the node, which takes no files yet" : message;
        throw new NodeError(status, `the file "${write.key}" waits in this browser: ${reason}`);
      }
      const cause = { ...keyOf(write), content };
      const refusal = new NodeError(status, `the node refused the file "${write.key}": ${message}`);
      warn(Object.assign(refusal, { cause }));
      return ["dropped", [write]];
    }
  };
  return {
    kept,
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
      const errors: NodeError[] = [];
      for (const write of [...latest.values()].sort((a, b) => size(a) - size(b))) {
        if (!routes.online.get() || errors.at(-1)?.status === TOO_FAST) break;
        await settle(write).then(remove, (error: NodeError) => errors.push(error));
      }
      if (errors.length) throw errors[0];
    },
  };
}

interface Stores {
  store: FileStore;
  kept: KeptStore;
}

/** Makes a write count or sets it aside. An acknowledgement has the file that then has the name. */
async function send(
  context: ClientContext,
  { store, kept }: Stores,
  write: Write,
  content?: Blob,
): Promise<News> {
  const key = keyOf(write);
  const session = context.session();
  const { instance } = session;
  const mark = (sent?: Write["sent"]) =>
    context.storage.write([[write.id, Object.assign(write, { sent })]]);
  const earlier = write.sent?.instance === instance ? write.sent : undefined;
  const [position, found, changes] = await Promise.all([
    positionOf(context, write.space),
    lookUp(context, key),
    earlier ? writtenSince(context, write, earlier.position) : [],
  ]);
  const hasChanged =
    earlier && (earlier.replaces !== found?.id || changes?.some(({ key }) => key === write.key));
  if (!changes && !hasChanged) {
    await kept.setAside([write], removalOf([write.id]));
    return ["set aside", [write]];
  }
  // A restore from a backup also changes what a name has.
  if (
    hasChanged &&
    position >= earlier.position &&
    !(await hasLostPrevious(context, kept, write))
  ) {
    const mayBeOwn = found?.size === content?.size;
    const receipt = mayBeOwn ? await currentReceipt(context, write.space) : undefined;
    await kept.keep(
      [{ ...write, value: found }],
      { session, receipt, isDoubtful: true },
      [],
      content,
    );
    await store.drop([key]);
    return ["acknowledged", [{ ...write, value: found }]];
  }
  await mark({ instance, position, replaces: found?.id });
  const sending = transfer<Row>(context, key, content);
  const { body, receipt } = await sending.catch(async (error: NodeError) => {
    // This attempt is known not to count.
    if ([403, OTHER_USER, TOO_FAST, 507].includes(error.status)) await mark(earlier);
    throw error;
  });
  const row = body && { id: body.id, size: body.size, media_type: body.media_type };
  await kept.keep([{ ...write, value: row }], { session, receipt }, removalOf([write.id]), content);
  if (!row || !content) await store.drop([key]);
  else await store.keep(key, tagOf(row), new Blob([content], { type: row.media_type }));
  return ["acknowledged", [{ ...write, value: row }]];
}

/**
 * Returns the names that were written after a position, or `null` if the node can't tell. A restart
 * or a rebuild hides no write, so the present epoch will do.
 */
async function writtenSince({ routes }: ClientContext, write: Write, position: number) {
  const get: Get = (route) => routes.call("GET", route);
  const { epoch } = await changesSince(get, write);
  return epoch ? (await changesSince(get, write, { epoch, position })).changes : [];
}

/** Whether the node has lost this browser's previous write to a name. */
async function hasLostPrevious(context: ClientContext, kept: KeptStore, write: Write) {
  const previous = await kept.get(kept.rowOf(write));
  if (!previous || !context.session().user) return false;
  return (await fatesOf(context, write.space, [previous])).get(previous.receipt) !== "stored";
}

/** Returns a receipt for all that the node has written, which an empty batch for any map gets. */
async function currentReceipt({ routes }: ClientContext, space: string) {
  const route = `${mapPath({ space, map: "files" })}?receipt=true`;
  return (await routes.call<Receipted>("POST", route, { put: {}, remove: [] }))?.receipt;
}
