// Says up to where stored rows are the node's. Tabs write the same rows, each at its own pace, and
// a write may fail. So a cursor is stored with a checksum of the rows, and counts only if that fits.

/** A position in a space's log. A restore reuses positions, so they hold for one run of a node. */
export interface Cursor {
  run: string;
  position: number;
}

export type StoredCursor = Cursor & { checksum: number };

export const isSameCursor = (one?: Cursor, other?: Cursor) =>
  one !== undefined && one.run === other?.run && one.position === other.position;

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
