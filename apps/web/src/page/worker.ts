// The page's side of the service worker in pages/worker.ts. Pages without HTTPS have none.
//
// If an app's own worker stores pages, those keep their old content security policy after a grant
// of an origin changes, until that worker fetches them again.

import { within } from "../util.js";

const SCRIPT = "/_aether/worker.js";
/** How long an answer may take. A worker that the browser has kept may give none. */
const GREETING_MS = 3000;
const RELOAD_MS = 500;
const STORING_MS = 30_000;
/** The key of the draft for which this tab was last reloaded. */
const RELOADED_FOR = "aether-reloaded-for";

/** What a page tells the worker. A list has the URLs that were loaded without the worker. */
export type WorkerMessage =
  string[] | { kind: "greet"; version?: string; latest?: string } | { kind: "store" };

/** Has a service worker keep the app's files, unless the app has a worker of its own. */
export async function registerWorker(): Promise<void> {
  const workers = navigator.serviceWorker;
  if (!workers || workers.controller) return;
  if (!(await workers.getRegistration())) await workers.register(SCRIPT, { scope: "/" });
  const { active } = await workers.ready;
  // Once the worker controls this page, it must know which version's files to give it.
  await greetWorker(loadedVersion());
  new PerformanceObserver((loaded) => {
    const entries = loaded.getEntries() as PerformanceResourceTiming[];
    const missed = entries.filter((entry) => !entry.workerStart).map((entry) => entry.name);
    if (missed.length) active?.postMessage(missed);
  }).observe({ type: "resource", buffered: true });
}

function serverTiming(name: string): PerformanceServerTiming | undefined {
  const [page] = performance.getEntriesByType("navigation") as PerformanceNavigationTiming[];
  return page?.serverTiming?.find((entry) => entry.name === name);
}

/** Returns the version that this page was served from, if the browser tells. */
export const loadedVersion = () => serverTiming("aether")?.description;

/**
 * Whether the node has another draft than the one that this page was served from. It says so once
 * for each draft, since an app's own worker may answer each reload with the same old page.
 */
export function isOutdatedDraft(draft?: string | null): boolean {
  const loaded = loadedVersion();
  if (!draft || !loaded || draft === loaded) return false;
  const isNews = sessionStorage.getItem(RELOADED_FOR) !== draft;
  sessionStorage.setItem(RELOADED_FOR, draft);
  return isNews;
}

/** Whether the worker has served this page because the node didn't answer. */
export const isStoredPage = () => Boolean(serverTiming("stored"));

/** Tells the worker this page's version and the node's. Returns the page's, as the worker has it. */
export function greetWorker(version?: string, latest?: string): Promise<string | undefined> {
  return within(GREETING_MS, ask({ kind: "greet", version, latest }));
}

/** Reloads the page. The worker hears of the version first, so that it waits for a slow node. */
export async function reloadInto(version?: string | null): Promise<void> {
  await within(RELOAD_MS, greetWorker(undefined, version ?? undefined));
  location.reload();
}

/** Waits a while for the worker to store what the node serves now. */
export async function storeRelease(): Promise<void> {
  await within(STORING_MS, ask({ kind: "store" }));
}

async function ask(message: WorkerMessage): Promise<string | undefined> {
  const registration = await navigator.serviceWorker?.getRegistration().catch(() => undefined);
  const worker = registration?.active;
  if (!worker?.scriptURL.endsWith(SCRIPT)) return undefined;
  const { port1, port2 } = new MessageChannel();
  worker.postMessage(message, [port2]);
  const answer = await new Promise<MessageEvent>((resolve) => (port1.onmessage = resolve));
  port1.close();
  return (answer.data as string | null) ?? undefined;
}
