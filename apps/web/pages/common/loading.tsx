// Values that are loaded once, and lists that are loaded page by page.

import { useEffect, useState } from "preact/hooks";

import { messageOf } from "./api.js";

/** Runs a task until the component goes, or one of the keys changes. */
export function useTask(task: (signal: AbortSignal) => unknown, keys: unknown[] = []) {
  useEffect(() => {
    const running = new AbortController();
    task(running.signal);
    return () => running.abort();
  }, keys);
}

/** Loads a value, and again when a key changes. The last outcome stays until the next is there. */
export function useLoaded<T>(load: (signal: AbortSignal) => Promise<T>, keys: unknown[] = []) {
  const [outcome, setOutcome] = useState<{ value?: T; error?: unknown }>({});
  useTask(async (signal) => {
    const next = await load(signal).then(
      (value) => ({ value }),
      (error) => ({ error }),
    );
    if (!signal.aborted) setOutcome(next);
  }, keys);
  return outcome;
}

export type Cursor = string | number;
export type LoadPage<T> = (cursor?: Cursor) => Promise<{ rows: T[]; next?: Cursor | null }>;

/** Returns the rows so far, and what to show below them: a button for more, or why there are none. */
export function usePages<T>(load: LoadPage<T>, none: string) {
  const [rows, setRows] = useState<T[]>([]);
  const [next, setNext] = useState<Cursor | null>();
  const [isBusy, setBusy] = useState(true);
  const [error, setError] = useState("");
  async function extend() {
    setBusy(true);
    setError("");
    try {
      const page = await load(next ?? undefined);
      setRows([...rows, ...page.rows]);
      setNext(page.next ?? null);
    } catch (error) {
      setError(messageOf(error));
    }
    setBusy(false);
  }
  useTask(extend);
  const label = error ? "Try again" : "Show more";
  const foot = (
    <>
      {error && <p class="note bad">{error}</p>}
      {next === null && rows.length === 0 && <p class="note">{none}</p>}
      {next !== null && (
        <button class="more" disabled={isBusy} onClick={extend}>
          {isBusy ? "Loading…" : label}
        </button>
      )}
    </>
  );
  return { rows, foot };
}
