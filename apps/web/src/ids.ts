// The ids that apps use as keys. Users see each other's in order, so they go by the node's clock.

import { idAt } from "./util.js";

/** A smaller difference may be the delay of the link. */
const MAX_IGNORED_MS = 10_000;

let offset = 0;
let lastTime = 0;

/** Takes the time that the node has just stated, if it is new enough to state one. */
export function setNodeTime(now = Date.now()): void {
  const difference = now - Date.now();
  if (Math.abs(difference - offset) <= MAX_IGNORED_MS) return;
  offset = difference;
  lastTime = 0;
}

/** Returns a unique id of 28 hexadecimal digits. Later ones sort after earlier ones. */
export function newId(): string {
  lastTime = Math.max(lastTime + 1, Date.now() + offset);
  return idAt(lastTime);
}
