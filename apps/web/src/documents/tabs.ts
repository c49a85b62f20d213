// Tabs tell each other what they have stored. The news only names it: the storage is the truth.

import type { Storage } from "../types.js";
import { localId } from "../util.js";
import { keyOf, type SpaceAccess } from "./space.js";

/** If a write isn't confirmed in this time, its tab may have closed, and the others look. */
const WRITE_MS = 1000;

export interface News {
  document: string;
  /** The key of changes from the node. */
  piece?: string;
  /** The hashes of new unsent changes. */
  added?: string[];
  /** More has changed, so the document must be read again. */
  isReplaced?: boolean;
}

interface Message {
  id: string;
  news: News;
  isWritten: boolean;
}

type Listener = (message: Message) => void;

/** Outside a browser, the clients that share a storage stand for tabs. */
const neighbours = new WeakMap<Storage, Map<Listener, string>>();

/** Listens until the client closes, and returns the function that tells all others. */
function openChannel(space: SpaceAccess, hear: Listener): Listener {
  const { storage, closed } = space.context;
  const name = keyOf(space);
  if (globalThis.location) {
    const channel = new BroadcastChannel(name);
    channel.onmessage = ({ data }) => hear(data as Message);
    closed.addEventListener("abort", () => channel.close());
    return (message) => closed.aborted || channel.postMessage(message);
  }
  const all = neighbours.get(storage) ?? new Map<Listener, string>();
  neighbours.set(storage, all.set(hear, name));
  closed.addEventListener("abort", () => all.delete(hear));
  return (message) => {
    for (const [other, itsName] of all) if (other !== hear && itsName === name) other(message);
  };
}

/** Writes entries to the storage, and tells the other tabs. */
export type Share = (entries: [string, unknown][], news: News) => Promise<void>;

export function openTabs(space: SpaceAccess, hear: (news: News) => void): Share {
  const announced = new Map<string, ReturnType<typeof setTimeout>>();
  const finish = ({ id, news }: Message) => {
    clearTimeout(announced.get(id));
    announced.delete(id);
    hear(news);
  };
  const tell = openChannel(space, (message) => {
    if (message.isWritten) finish(message);
    else announced.set(message.id, setTimeout(finish, WRITE_MS, message));
  });
  return async (entries, news) => {
    const id = localId();
    tell({ id, news, isWritten: false });
    await space.context.storage.write(entries);
    tell({ id, news, isWritten: true });
  };
}
