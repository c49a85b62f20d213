// The pauses between attempts that fail.

import { TOO_FAST } from "./types.js";

const FIRST_MS = 500;
const MAX_MS = 5000;
/** These pauses take about a minute, in which a visitor's rate has room again. */
const MAX_PACED_PAUSES = 18;
/** After these events, an attempt may succeed, or the user waits for it. */
const EVENTS = ["online", "visibilitychange"];

/**
 * Pauses that double up to a limit. Each is up to half shorter at random, so that pages don't retry
 * in step. They begin anew if attempts have not failed for as long as the limit.
 */
export class Backoff {
  readonly #max: number;
  #next = FIRST_MS;
  #endedAt = 0;
  #end?: () => void;

  constructor(max = MAX_MS) {
    this.#max = max;
  }

  /** Waits for the next attempt, or until the browser comes online or the tab becomes visible. */
  pause(): Promise<void> {
    this.#end?.();
    if (performance.now() - this.#endedAt > this.#max) this.#next = FIRST_MS;
    const milliseconds = this.#next * (1 - Math.random() / 2);
    this.#next = Math.min(2 * this.#next, this.#max);
    return new Promise((resolve) => {
      const timer = setTimeout(() => this.#end?.(), milliseconds);
      const wake = ({ type }: Event) => (type === "online" || !document.hidden) && this.reset();
      for (const type of EVENTS) globalThis.addEventListener?.(type, wake);
      this.#end = () => {
        clearTimeout(timer);
        for (const type of EVENTS) globalThis.removeEventListener?.(type, wake);
        this.#end = undefined;
        this.#endedAt = performance.now();
        resolve();
      };
    });
  }

  /** Ends the current pause, and makes the next one short. */
  reset(): void {
    this.#next = FIRST_MS;
    this.#end?.();
  }
}

/** Repeats a request for a while, as long as the node says that it is over the visitor's rate. */
export async function paced(send: () => Promise<Response>): Promise<Response> {
  const backoff = new Backoff();
  for (let pauses = 0; ; pauses++) {
    const response = await send();
    if (response.status !== TOO_FAST || pauses === MAX_PACED_PAUSES) return response;
    void response.body?.cancel();
    await backoff.pause();
  }
}
