// Which version each open page has.

import { storage, worker } from "./scope.js";

const PINS = "worker/page/";
/** How long a page may take to appear among the worker's clients. */
const LOADING_MS = 60_000;

interface Pin {
  version: string;
  /** Until then the page counts as open, even if the browser doesn't list it. */
  loadsUntil: number;
}

/** The pins of this run, which hold before they are stored, and with a full storage. */
const recent = new Map<string, Pin>();

export async function pin(client: string, version: string, state: "loading" | "open") {
  if (!client) return;
  const pinned = { version, loadsUntil: state === "loading" ? Date.now() + LOADING_MS : 0 };
  recent.set(PINS + client, pinned);
  await storage.write([[PINS + client, pinned]]);
}

export async function versionOf(client: string): Promise<string | undefined> {
  return (recent.get(PINS + client) ?? (await storage.get<Pin>(PINS + client)))?.version;
}

/** Forgets the pages that have closed, and returns the versions of the others. */
export async function versionsInUse(): Promise<string[]> {
  const pins = new Map([...(await storage.list<Pin>(PINS)), ...recent]);
  const clients = await worker.clients.matchAll({ type: "all", includeUncontrolled: true });
  const open = new Set(clients.map(({ id }) => PINS + id));
  const closed = [...pins].filter(
    ([row, pinned]) => !open.has(row) && pinned.loadsUntil < Date.now(),
  );
  for (const [row] of closed) {
    pins.delete(row);
    recent.delete(row);
  }
  if (closed.length) await storage.write(closed.map(([row]) => [row, undefined]));
  return [...pins.values(), ...recent.values()].map(({ version }) => version);
}
