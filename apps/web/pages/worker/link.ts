// The worker's requests to the node. On a silent link only the first request of a page waits.

import { paced } from "../../src/backoff.js";
import { within } from "../../src/util.js";

/** How long the node may take before a stored release or file is used. */
export const SHORT_PATIENCE_MS = 300;
/** The same where what is stored is likely to be outdated. */
export const LONG_PATIENCE_MS = 3000;

/** The longest wait that was in vain since the node last answered. */
let waited = 0;

/** Returns how long to wait for the node, which is not at all if that has just been in vain. */
export const unlessSilent = (patience: number) => (waited >= patience ? 0 : patience);

export async function ask(url: string, init?: RequestInit): Promise<Response> {
  try {
    return await paced(() => fetch(url, { redirect: "manual", ...init }));
  } finally {
    waited = 0;
  }
}

/** Returns the node's answer, or `undefined` if it is late or says that the node is away. */
export async function inTime(patience: number, fresh: Promise<Response>) {
  const response = await within(patience, fresh).catch(() => null);
  if (response === undefined) waited = Math.max(waited, patience);
  return response && response.status < 500 ? response : undefined;
}
