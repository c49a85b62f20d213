import { Backoff } from "../backoff.js";
import { type Live, live } from "../live.js";
import type { Context } from "../types.js";
import { sleep } from "../util.js";
import { Unproved } from "./bytes.js";

/** The least time between two proofs of a watch. */
const PAUSE_MS = 200;

/**
 * Proves a value again after each block with transactions. An account's own events wouldn't do:
 * fees, stakes and minting change a balance without any.
 */
export function watchProved<T>(
  { routes, closed }: Context,
  base: string,
  prove: () => Promise<T>,
): Live<T | undefined> {
  let isStale = false;
  let isProving = false;
  let isWatched = false;
  const backoff = new Backoff();

  async function refresh(): Promise<void> {
    isStale = true;
    if (isProving) return;
    isProving = true;
    while (isStale && isWatched && !closed.aborted) {
      isStale = false;
      try {
        update(await prove());
        await sleep(PAUSE_MS);
      } catch (error) {
        if (error instanceof Unproved) update(undefined);
        isStale = true;
        await backoff.pause();
      }
    }
    isProving = false;
  }

  const update = (next: T | undefined) => next !== value.get() && set(next);
  const [value, set] = live<T | undefined>(undefined, () => {
    isWatched = true;
    let height: number | undefined;
    const stop = routes.watch<{ height: number; transactions: number }>(`${base}/events`, {
      opened() {
        backoff.reset();
        void refresh();
      },
      event(block) {
        // A node that catches up from a snapshot skips blocks, which may have had transactions.
        if (block.transactions > 0 || block.height - 1 !== height) void refresh();
        height = block.height;
      },
    });
    return () => {
      isWatched = false;
      backoff.reset();
      stop();
    };
  });
  return value;
}
