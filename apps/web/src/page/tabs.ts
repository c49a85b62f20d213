// Keeps a browser's tabs on one user. They share a cookie and a storage, but each has a socket that
// stays its first user's, and that user's data in memory.

import { NodeError, type Storage } from "../types.js";

/** `logout` ends the author's visit, and `login` makes them the browser's user. */
export type UserNews = [kind: "login" | "logout", author?: string];

/** Listens to the other tabs until `closed`, and returns the function that tells them. */
export function openUserChannel(closed: AbortSignal, hear: (news: UserNews) => void) {
  const channel = new BroadcastChannel("aether user");
  channel.onmessage = ({ data }) => closed.aborted || hear(data as UserNews);
  return (news: UserNews) => channel.postMessage(news);
}

/** Returns a storage that takes no more writes once the page's user has left. */
export function untilRetired(storage: Storage, isRetired: () => boolean): Storage {
  const refuse = () => Promise.reject(new NodeError(403, "this browser has another user now"));
  return {
    get: (key) => storage.get(key),
    list: (prefix) => storage.list(prefix),
    lock: (name, work) => storage.lock(name, work),
    write: (entries) => (isRetired() ? refuse() : storage.write(entries)),
  };
}
