// What all parts of the service worker share. The browser ends an idle worker, so whatever must
// last is in the storage.

import { browserStorage } from "../../src/storage.js";
import type { Storage } from "../../src/types.js";

// The types of workers can't be loaded beside those of pages.
export interface WorkerEvent {
  waitUntil(work: Promise<unknown>): void;
}

export interface FetchEvent extends WorkerEvent {
  request: Request;
  clientId: string;
  /** The page or the web worker that this request starts. */
  resultingClientId: string;
  respondWith(response: Promise<Response> | Response): void;
}

export const worker = self as unknown as {
  addEventListener<T extends WorkerEvent>(type: string, listener: (event: T) => void): void;
  clients: { claim(): Promise<void>; matchAll(options: object): Promise<{ id: string }[]> };
  skipWaiting(): Promise<void>;
};

let opened: Promise<Storage> | undefined;
const open = () => (opened ??= browserStorage(() => (opened = undefined)));

/** The storage of the app's pages. If it can't be read, all comes from the node. */
export const storage: Storage = {
  get: <T>(key: string) =>
    open()
      .then((all) => all.get<T>(key))
      .catch(() => undefined),
  list: <T>(prefix: string) =>
    open()
      .then((all) => all.list<T>(prefix))
      .catch(() => []),
  write: async (entries) => (await open()).write(entries),
  lock: async (name, work) => (await open()).lock(name, work),
};

/** Keeps the worker alive for work that may fail, as without a link or with a full storage. */
export function finish(event: WorkerEvent, work: Promise<unknown>): void {
  event.waitUntil(work.catch(() => {}));
}

export function decode(path: string): string {
  try {
    return decodeURIComponent(path);
  } catch {
    return path;
  }
}
