import type { Storage } from "./types.js";

/** Returns locks that hold within this page or process. */
function localLocks(): Storage["lock"] {
  const tails = new Map<string, Promise<unknown>>();
  return (name, work) => {
    const done = (tails.get(name) ?? Promise.resolve()).then(work, work);
    tails.set(name, done);
    return done;
  };
}

/** Returns a storage that ends with the process. */
export function memoryStorage(): Storage {
  const all = new Map<string, unknown>();
  const copy = <T>(key: string) => structuredClone(all.get(key)) as T;
  return {
    get: async (key) => copy(key),
    async list(prefix) {
      const keys = [...all.keys()].filter((key) => key.startsWith(prefix));
      return keys.sort().map((key) => [key, copy(key)]);
    },
    async write(entries) {
      for (const [key, value] of structuredClone(entries)) {
        if (value === undefined) all.delete(key);
        else all.set(key, value);
      }
    },
    lock: localLocks(),
  };
}

function result<T>(request: IDBRequest<T>): Promise<T> {
  return new Promise((resolve, reject) => {
    request.onsuccess = () => resolve(request.result);
    request.onerror = () => reject(request.error);
  });
}

/** Browsers may give these errors no message. Callers go by their names. */
function explained(error: DOMException | null): DOMException {
  const { name = "AbortError", message } = error ?? {};
  const isFull = name === "QuotaExceededError";
  const reason = isFull ? "its storage is full; free some space and try again" : message || name;
  return new DOMException(`the browser failed to store this: ${reason}`, name);
}

/** Opens the storage of this origin, in IndexedDB. It ends if the user clears the site's data. */
export async function browserStorage(cleared = () => location.reload()): Promise<Storage> {
  const opening = indexedDB.open("aether", 1);
  opening.onupgradeneeded = () => opening.result.createObjectStore("entries");
  const database = await result(opening);
  database.onclose = cleared;
  const open = (mode?: IDBTransactionMode) =>
    database.transaction("entries", mode, { durability: "strict" }).objectStore("entries");
  return {
    get: (key) => result(open().get(key)),
    async list(prefix) {
      const store = open();
      const range = IDBKeyRange.bound(prefix, `${prefix}\uffff`);
      const found = [result(store.getAllKeys(range)), result(store.getAll(range))] as const;
      const [keys, values] = await Promise.all(found);
      return keys.map((key, at) => [key as string, values[at]]);
    },
    write: (entries) =>
      new Promise((resolve, reject) => {
        const store = open("readwrite");
        for (const [key, value] of entries) {
          if (value === undefined) store.delete(key);
          else store.put(value, key);
        }
        store.transaction.oncomplete = () => resolve();
        store.transaction.onabort = () => reject(explained(store.transaction.error));
        // Otherwise the commit waits for this page, which may be closing.
        store.transaction.commit();
      }),
    // Pages without HTTPS have no locks between tabs.
    lock: navigator.locks
      ? async (name, work) => navigator.locks.request(name, work)
      : localLocks(),
  };
}
