// Carries `handle.broadcast` as presence. Presence keeps only a page's latest value, so that value
// is a numbered list of its recent messages.

import { openPresence } from "../presence.js";
import { mayWrite, type SpaceAccess } from "./space.js";

const RECENT_MS = 2000;
/** Older messages are left out beyond this size, since a node's pages share 4 KiB. */
const RECENT_BYTES = 1024;

export interface Broadcast {
  sender: string;
  document: string;
  /** CBOR, in base64. */
  data: string;
}

type Numbered = [number: number, sender: string, document: string, data: string];

const isNumbered = (value: unknown): value is Numbered =>
  Array.isArray(value) && value.map((part) => typeof part).join() === "number,string,string,string";

export function openBroadcasts(space: SpaceAccess, hear: (message: Broadcast) => void) {
  const presence = openPresence<unknown>(space.context, space.grant, "automerge-repo");
  const recent: Numbered[] = [];
  let count = 0;
  let expiry: ReturnType<typeof setTimeout> | undefined;
  let heard = new Map<string, number>();

  const stop = presence.watch((pages) => {
    const before = heard;
    heard = new Map();
    for (const { id, peer, value } of pages) {
      const messages = Array.isArray(value) ? value.filter(isNumbered) : [];
      for (const [number, sender, document, data] of messages) {
        heard.set(peer + id, number);
        if (number > (before.get(peer + id) ?? 0)) hear({ sender, document, data });
      }
    }
  });
  const clear = () => {
    clearTimeout(expiry);
    if (recent.splice(0).length) presence.clear();
  };

  return {
    send({ sender, document, data }: Broadcast): void {
      if (!mayWrite(space)) return;
      recent.push([++count, sender, document, data]);
      while (recent.length > 1 && JSON.stringify(recent).length > RECENT_BYTES) recent.shift();
      presence.set([...recent]);
      clearTimeout(expiry);
      expiry = setTimeout(clear, RECENT_MS);
    },
    close(): void {
      stop();
      clear();
    },
  };
}
