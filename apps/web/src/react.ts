// React hooks.

import { useCallback, useEffect, useMemo, useSyncExternalStore } from "react";

import type { Ledger, Live, Presence, SharedMap } from "./index.js";

/** Returns the current value of a map, of `online` or of any other live value. */
export function useLive<T>(source: SharedMap<T>): ReadonlyMap<string, T>;
export function useLive<T>(source: Live<T>): T;
export function useLive<T>(source: Live<T>): T {
  return useSyncExternalStore(source.subscribe, source.get, source.get);
}

/** The part of automerge-repo's `DocHandle` that `useDoc` needs. */
interface Handle<T> {
  doc(): T;
  on(event: "change", listener: () => void): unknown;
  off(event: "change", listener: () => void): unknown;
}

/** Returns the current content of a document from `openDocument`. */
export function useDoc<T>(handle: Handle<T>): T {
  const subscribe = useCallback(
    (listener: () => void) => {
      handle.on("change", listener);
      return () => void handle.off("change", listener);
    },
    [handle],
  );
  const get = () => handle.doc();
  return useSyncExternalStore(subscribe, get, get);
}

/** Shows a value to the other pages while the component is mounted, and returns theirs. */
export function usePresence<T>(presence: Presence<T>, value: T) {
  const json = JSON.stringify(value);
  useEffect(() => void presence.set(JSON.parse(json) as T), [presence, json]);
  useEffect(() => () => void presence.clear(), [presence]);
  return useLive(presence);
}

/** Returns an account's proved balance, or `undefined` until there is one. */
export function useBalance(ledger: Ledger, address: string): bigint | undefined {
  return useLive(useMemo(() => ledger.watchBalance(address), [ledger, address]));
}
