// Tells the page of the writes that the node has lost or can't take, for its user to decide on.

import { harmless } from "../files/present.js";
import { NAMES } from "../files/rows.js";
import { live, type Live } from "../live.js";
import { checkWritable } from "../map.js";
import type { Outbox } from "../outbox.js";
import { showNotice } from "../page/notice.js";
import type { ClientContext } from "../session.js";
import { NodeError } from "../types.js";
import { Review } from "./review.js";
import type { KeptWrite } from "./store.js";

/**
 * A write that the node acknowledged and no longer has, and that isn't safe to repeat unasked. Or a
 * write that couldn't be sent, because its space is gone.
 */
export interface LostWrite {
  /** The space's id. */
  space: string;
  /** The map's name, or `undefined` for a file. */
  map?: string;
  /** The key, or the file's name. */
  key: string;
  isDeletion: boolean;
  /** Its space was deleted or is no longer granted, so `restore` fails. */
  isSpaceGone?: boolean;
  /** Returns the value, or a file's `Blob` unless that was too large to keep. */
  read(): Promise<unknown>;
  /** Writes it again, which may replace what the key has now. Only its author can. */
  restore(): Promise<void>;
  discard(): Promise<void>;
}

const isSpaceGone = ({ session }: ClientContext, write: KeptWrite) =>
  Boolean(write.isUnsent && !session().spaces?.[write.space]);

const GONE = "space was deleted or is no longer granted";

function describe(review: Review, write: KeptWrite): LostWrite {
  const { context, outbox } = review;
  const { space, map, key, digest } = write;
  const check = (value: unknown) => {
    if (isSpaceGone(context, write))
      throw new NodeError(404, `can't restore "${key}": its ${GONE}`);
    checkWritable(context, space, key);
    if (!write.isUnsent && write.owner !== context.session().lanes) {
      throw new NodeError(403, `another user wrote "${key}": open their invite to restore it`);
    }
    if (digest && value === undefined) {
      throw new NodeError(410, `the browser had no room to keep "${key}": add it again`);
    }
  };
  return {
    space,
    map: map === NAMES ? undefined : map,
    key,
    isDeletion: !digest,
    isSpaceGone: isSpaceGone(context, write),
    async read() {
      const content = await outbox.kept.content(write);
      return content instanceof Blob ? harmless(content) : content;
    },
    restore: () => review.release(write, check),
    discard: () => review.release(write),
  };
}

function summary(all: LostWrite[]): string {
  const changes = `${all.length} of this browser's changes, such as "${all[0]?.key}"`;
  const areAllGone = all.every((write) => write.isSpaceGone);
  return areAllGone ? `can't take ${changes}, whose ${GONE}` : `no longer has ${changes}`;
}

function offer(all: LostWrite[], warn: (error: Error) => void): void {
  if (!all.length) return showNotice("lost");
  const restorable = all.filter((write) => !write.isSpaceGone);
  const Restore = () => Promise.all(restorable.map((write) => write.restore())).catch(warn);
  const caution = restorable.length ? " Restoring them may undo later changes." : "";
  showNotice("lost", {
    text: `The node ${summary(all)}.${caution}`,
    actions: {
      ...(restorable.length > 0 && { Restore }),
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
    const ids = reviews.flatMap(({ held, outbox: { kept } }) =>
      held.get().map((one) => `${one.receipt} ${kept.rowOf(one)} ${isSpaceGone(context, one)}`),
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
