// The service worker that lets an app open, with its users' files, while its node is away.

import type { WorkerMessage } from "../src/page/worker.js";
import { noteLatest, notePage, serveFrom, servePage, servePart } from "./worker/app.js";
import { dropUserFile, isUserFile, serveUserFile, wouldRun } from "./worker/files.js";
import { ask } from "./worker/link.js";
import { CLIENT, isNodeFile, serveLoose } from "./worker/loose.js";
import { pin, versionOf } from "./worker/pins.js";
import { VERSION, synchronize } from "./worker/releases.js";
import { finish, worker, type FetchEvent, type WorkerEvent } from "./worker/scope.js";

interface PageEvent extends WorkerEvent {
  data: WorkerMessage;
  source: { id: string };
  ports: MessagePort[];
}

const isAppFile = ({ pathname }: URL) => !/^\/(_aether\/|health$)/.test(pathname);

/** Returns the answer to a request, or nothing if the browser is to make the request itself. */
function route(event: FetchEvent): Promise<Response> | Response | undefined {
  const { request } = event;
  const url = new URL(request.url);
  const isNavigation = request.mode === "navigate";
  if (url.origin !== location.origin) return;
  // A frame may be another origin's, which the node can't tell once the worker asks for it.
  if (isNavigation && request.destination !== "document") return;
  if (isUserFile(url)) {
    if (wouldRun(request)) return Response.error();
    // The package reads and writes this way, and sees to the copies itself.
    if (request.cache === "no-store" && !request.destination) return;
    if (["PUT", "DELETE"].includes(request.method)) finish(event, dropUserFile(request));
    if (request.method !== "GET" || url.searchParams.has("id")) return;
    return serveUserFile(event, request);
  }
  if (request.method !== "GET") return;
  if (isNodeFile(url.href)) return serveLoose(event, request);
  if (isAppFile(url)) return isNavigation ? servePage(event) : servePart(event);
}

let firstStoring: Promise<void> | undefined;

async function storeFirst(event: PageEvent): Promise<void> {
  const page = await ask("/");
  // A page with an earlier package doesn't say its version, but has only just loaded.
  const version = (await versionOf(event.source.id)) ?? page.headers.get(VERSION);
  if (version) finish(event, pin(event.source.id, version, "open"));
  await notePage("/", page);
}

/** Stores what a page has loaded before the worker could see it. */
async function catchUp(event: PageEvent, addresses: string[]): Promise<void> {
  await (firstStoring ??= storeFirst(event)).catch(() => {});
  const version = await versionOf(event.source.id);
  const load = async (url: URL) => {
    if (url.origin !== location.origin || url.searchParams.has("id")) return;
    if (isUserFile(url)) return serveUserFile(event, new Request(url));
    if (url.pathname === CLIENT) return serveLoose(event, new Request(url));
    if (isAppFile(url)) return serveFrom(event, new Request(url), version);
  };
  await Promise.allSettled(
    addresses.map(async (url) => (await load(new URL(url)))?.body?.cancel()),
  );
}

async function hear(event: PageEvent): Promise<unknown> {
  const { data, source } = event;
  if (Array.isArray(data)) return catchUp(event, data);
  if (data.kind === "store") return synchronize();
  noteLatest(data.latest);
  const version = (await versionOf(source.id)) ?? data.version;
  if (version) finish(event, pin(source.id, version, "open"));
  // A hard reload starts a page without its worker.
  await worker.clients.claim().catch(() => {});
  return version;
}

worker.addEventListener("install", (event) => event.waitUntil(worker.skipWaiting()));
worker.addEventListener("activate", (event) => {
  event.waitUntil(worker.clients.claim());
  // Pages wait for the activation, so that must not wait for a download.
  synchronize().catch(() => {});
});
worker.addEventListener("message", (event: PageEvent) => {
  const answer = (result?: unknown) => event.ports[0]?.postMessage(result);
  event.waitUntil(hear(event).then(answer, () => answer()));
});
worker.addEventListener("fetch", (event: FetchEvent) => {
  const response = route(event);
  if (response) event.respondWith(response);
});
