// Says up to where stored rows are the node's. Tabs write the same rows, each at its own pace, and
// a write may fail. So a cursor is stored with a checksum of the rows, and counts only if that fits.

import type { Place } from "../outbox.js";
import type { NodeError } from "../types.js";
import { path } from "../util.js";
import type { Get } from "./copy.js";

/** A position in a space's log. The epoch changes when the node restarts or rebuilds the maps. */
export interface Cursor {
  epoch: string;
  position: number;
}

export type StoredCursor = Cursor & { checksum: number };

/** Returns the row of the cursor for some rows. */
export const cursorRow = (prefix: string) => `position of ${prefix}`;

interface Changes {
  /** Absent if the page may not ask for changes. */
  epoch?: string;
  /** The changed keys with their present values, or `null` if any key may have changed. */
  changes: { key: string; value?: unknown }[] | null;
}

export async function changesSince(get: Get, { space, map }: Place, cursor?: Cursor) {
  const query = cursor ? path`?epoch=${cursor.epoch}&after=${cursor.position}` : "";
  return get<Changes>(path`/v1/spaces/${space}/changes/${map}` + query).catch(
    (error: NodeError): Changes => {
      if (error.status !== 403 && error.status !== 404) throw error;
      return { changes: null };
    },
  );
}

/** Returns a row's share of a checksum, which is the XOR of all shares. A missing row has none. */
export function checksumOf(key: string, json: string | undefined): number {
  if (json === undefined) return 0;
  const text = `${key}\n${json}`;
  let sum = text.length;
  for (let at = 0; at < text.length; at++) {
    sum = Math.imul(sum ^ text.charCodeAt(at), 0x5bd1e995);
    sum ^= sum >>> 15;
  }
  return sum;
}
