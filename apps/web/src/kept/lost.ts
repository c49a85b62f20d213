// Tells the page of the writes that the node has lost, and that only its user can decide on.

import { enqueue } from "../files.js";
import { harmless } from "../files/present.js";
import { NAMES } from "../files/rows.js";
import { live, type Live } from "../live.js";
import { checkWritable } from "../map.js";
import { WRITES } from "../maps/send.js";
import type { Outbox } from "../outbox.js";
import { showNotice } from "../page/notice.js";
import type { ClientContext } from "../session.js";
import { NodeError } from "../types.js";
import { Review } from "./review.js";
import type { KeptWrite } from "./store.js";

/** A write that the node acknowledged and no longer has, and that isn't safe to repeat unasked. */
export interface LostWrite {
  /** The space's id. */
  space: string;
  /** The map's name, or `undefined` for a file. */
  map?: string;
  /** The key, or the file's name. */
  key: string;
  isDeletion: boolean;
  /** Returns the value, or a file's `Blob` unless that was too large to keep. */
  read(): Promise<unknown>;
  /** Writes it anew, in place of what the key has now. Only its author can. */
  restore(): Promise<void>;
  discard(): Promise<void>;
}

function describe(review: Review, write: KeptWrite): LostWrite {
  const { context, outbox } = review;
  const { space, map, key, digest } = write;
  const writeAnew = async (value: unknown) => {
    checkWritable(context, space, key);
    if (write.owner !== context.session().lanes) {
      throw new NodeError(403, `another user wrote "${key}": open their invite to restore it`);
    }
    if (digest && value === undefined) {
      throw new NodeError(410, `the browser had no room to keep "${key}": add it again`);
    }
    if (map === NAMES) await enqueue(outbox, { space, name: key }, value as Blob | undefined);
    else await outbox.add({ id: WRITES + outbox.nextId(), space, map, key, value });
  };
  return {
    space,
    map: map === NAMES ? undefined : map,
    key,
    isDeletion: !digest,
    async read() {
      const content = await outbox.kept.content(write);
      return content instanceof Blob ? harmless(content) : content;
    },
    restore: () => review.release(write, writeAnew),
    discard: () => review.release(write),
  };
}

const summary = (all: LostWrite[]) =>
  `no longer has ${all.length} of this browser's changes, such as "${all[0]?.key}"`;

function offer(all: LostWrite[], warn: (error: Error) => void): void {
  if (!all.length) return showNotice("lost");
  showNotice("lost", {
    text: `The node ${summary(all)}. Restoring them may undo later changes.`,
    actions: {
      Restore: () => Promise.all(all.map((write) => write.restore())).catch(warn),
      Discard: () => Promise.all(all.map((write) => write.discard())).catch(warn),
      Later: () => showNotice("lost"),
    },
  });
}

/** Reviews the outboxes' kept writes. Losses go to a bar on the page, or else to `warn`. */
export function watchLosses(
  context: ClientContext,
  outboxes: Outbox[],
  warn: (error: Error) => void,
  hasBar: boolean,
): Live<LostWrite[]> {
  const [lost, setLost] = live<LostWrite[]>([]);
  const reviews = outboxes.map((outbox) => new Review(context, outbox));
  let known = new Set<string>();
  const show = () => {
    const ids = reviews.flatMap(({ held, outbox }) =>
      held.get().map((write) => `${write.receipt} ${outbox.kept.rowOf(write)}`),
    );
    const hasNew = ids.some((id) => !known.has(id));
    if (!hasNew && ids.length === known.size) return;
    known = new Set(ids);
    const all = reviews.flatMap((one) => one.held.get().map((write) => describe(one, write)));
    setLost(all);
    if (hasBar) offer(all, warn);
    else if (hasNew) warn(new Error(`the node ${summary(all)}: see node.lost`, { cause: all }));
  };
  for (const { held } of reviews) held.subscribe(show);
  return lost;
}
