// A route's newest answer, asked for again and again while somebody looks.

import { useEffect, useState } from "preact/hooks";

import { Refused, get, messageOf, sleep } from "./api.js";

const EVERY_MS = 2000;
/** How many answers are kept, so that a page that was seen can be shown while the node is gone. */
const MAX_KEPT = 32;

export interface Source<T> {
  path: string;
  /** The last answer. It is stale if there is an error. */
  value?: T;
  /** When the last answer came. */
  time?: number;
  error?: string;
  /** The error's HTTP status, if the node answered. */
  status?: number;
}

const kept = new Map<string, Source<unknown>>();

function keep(source: Source<unknown>) {
  kept.delete(source.path);
  kept.set(source.path, source);
  for (const path of [...kept.keys()].slice(0, -MAX_KEPT)) kept.delete(path);
}

const restart = new EventTarget();
document.addEventListener("visibilitychange", () => refresh());

/** Asks all routes of the page again now. */
export const refresh = () => restart.dispatchEvent(new Event("restart"));

/** Runs a task while the component is shown in a visible tab, and anew after `refresh`. */
function useWhileVisible(task: (signal: AbortSignal) => void, key: string) {
  useEffect(() => {
    let running = new AbortController();
    const start = () => {
      running.abort();
      running = new AbortController();
      if (!document.hidden) task(running.signal);
    };
    start();
    restart.addEventListener("restart", start);
    return () => {
      running.abort();
      restart.removeEventListener("restart", start);
    };
  }, [key]);
}

/** Polls a route, with one request at a time. An optional route is given up once it is refused. */
export function useSource<T>(
  path: string,
  { everyMs = EVERY_MS, isOptional = false } = {},
): Source<T> {
  const [newest, setNewest] = useState<Source<unknown>>();
  const initial = () => kept.get(path) ?? { path };
  useWhileVisible(async (signal) => {
    let source = newest?.path === path ? newest : initial();
    while (!signal.aborted) {
      try {
        source = { path, value: await get(path, signal), time: Date.now() };
      } catch (error) {
        const status = error instanceof Refused ? error.status : undefined;
        // What is gone, or may no longer be seen, is not stale.
        const last =
          status && status < 500 && status !== 429 ? { path } : (kept.get(path) ?? source);
        source = { ...last, error: messageOf(error), status };
      }
      if (signal.aborted) return;
      keep(source);
      setNewest(source);
      if (isOptional && (source.status === 403 || source.status === 404)) return;
      await sleep(everyMs, signal);
    }
  }, path);
  return (newest?.path === path ? newest : initial()) as Source<T>;
}
