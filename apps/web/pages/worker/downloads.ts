// Turns for downloading users' files. A browser has six connections to a node, and on a slow link
// pictures would take them all.

import { within } from "../../src/util.js";

const MAX_DOWNLOADS = 3;
/** After this time a download holds up no other, since its connection may be dead. */
const TURN_MS = 90_000;

const downloads = new Map<string, Promise<unknown>>();
const waiting: (() => void)[] = [];
let running = 0;

/** Returns the end of a file's download, if one is running or waiting. */
export const downloadOf = (file: string) => downloads.get(file);

/** Runs a download in its turn. */
export function inTurn(file: string, download: () => Promise<unknown>): Promise<unknown> {
  const run = async () => {
    if (running < MAX_DOWNLOADS) running++;
    else await new Promise<void>((resolve) => waiting.push(resolve));
    await within(TURN_MS, download()).catch(() => {});
    downloads.delete(file);
    const next = waiting.shift();
    if (next) next();
    else running--;
  };
  const ended = run();
  downloads.set(file, ended);
  return ended;
}
