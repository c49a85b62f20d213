// The service worker that lets an app open while its node is away. The node is always asked first,
// so a page is never older than what the node serves.

/** How long the node may take before the copy is used. */
const PATIENCE_MS = 3000;

// The types of workers can't be loaded beside those of pages.
interface WorkerEvent extends MessageEvent<string[]> {
  request: Request;
  respondWith(response: Promise<Response>): void;
  waitUntil(work: Promise<unknown>): void;
}
const worker = self as unknown as {
  addEventListener(type: string, listener: (event: WorkerEvent) => void): void;
  clients: { claim(): Promise<void> };
  skipWaiting(): Promise<void>;
};

function isKept(address: string): boolean {
  const { origin, pathname } = new URL(address);
  return origin === location.origin && !/^\/_aether\/(?!client\.js)/.test(pathname);
}

/** Fetches a file, and keeps a copy. A refusal, as of a revoked invite, removes the copy. */
async function refresh(url: string, headers?: Headers): Promise<Response> {
  const response = await fetch(url, { headers, redirect: "manual" });
  const copies = await caches.open("aether");
  const key = withoutQuery(url);
  if (response.status === 200) await copies.put(key, response.clone()).catch(console.warn);
  if (response.status === 403 || response.status === 404) await copies.delete(key);
  return response;
}

const withoutQuery = (url: string) => new URL(new URL(url, location.href).pathname, location.href);

async function answer({ url, mode }: Request, fresh: Promise<Response>): Promise<Response> {
  const late = new Promise<undefined>((resolve) => setTimeout(resolve, PATIENCE_MS));
  const response = await Promise.race([fresh.catch(() => undefined), late]);
  if (response && response.status < 500) return response;
  const find = (url: string) => caches.match(withoutQuery(url), { ignoreVary: true });
  return (await find(url)) ?? (mode === "navigate" ? await find("/") : undefined) ?? fresh;
}

worker.addEventListener("install", (event) => {
  event.waitUntil(refresh("/").then(() => worker.skipWaiting()));
});
worker.addEventListener("activate", (event) => event.waitUntil(worker.clients.claim()));
worker.addEventListener("message", (event) => {
  event.waitUntil(Promise.allSettled(event.data.filter(isKept).map((url) => refresh(url))));
});
worker.addEventListener("fetch", (event) => {
  const { method, url, headers, mode, destination } = event.request;
  // A frame may be another origin's, which the node can't tell once the worker asks for it.
  if (mode === "navigate" && destination !== "document") return;
  if (method !== "GET" || headers.has("range") || !isKept(url)) return;
  const fresh = refresh(url, headers);
  event.waitUntil(Promise.allSettled([fresh]));
  event.respondWith(answer(event.request, fresh));
});
