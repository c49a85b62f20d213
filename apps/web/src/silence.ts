// Tells a link that has gone silent from one that answers, long before the socket gives up.

import { live, type Live } from "./live.js";

/** The limits of how long the node may take to answer before stored data is used. */
export const MIN_PATIENCE_MS = 400;
export const MAX_PATIENCE_MS = 2000;
/** After a page was busy, its timers may run before the messages that came meanwhile. */
const SECOND_LOOK_MS = 20;

export interface Silence {
  readonly isSilent: Live<boolean>;
  /** Notes a request that a node answers soon. Returns whether no other is waited for. */
  expectAnswer(this: void, milliseconds?: number): boolean;
  heard(): void;
}

export function detectSilence(patience: () => number): Silence {
  const [isSilent, setSilent] = live(false);
  let timer: ReturnType<typeof setTimeout> | undefined;
  const lookAgain = () => (timer = setTimeout(() => setSilent(true), SECOND_LOOK_MS));
  return {
    isSilent,
    expectAnswer(milliseconds = patience()) {
      if (timer) return false;
      timer = setTimeout(lookAgain, milliseconds);
      return true;
    },
    heard() {
      clearTimeout(timer);
      timer = undefined;
      if (isSilent.get()) setSilent(false);
    },
  };
}
