// Copies of single files, for which the node is asked first: those of drafts and of development
// servers, and the node's own files.

import { LONG_PATIENCE_MS, SHORT_PATIENCE_MS, ask, inTime, unlessSilent } from "./link.js";
import { finish, type WorkerEvent } from "./scope.js";

export const CLIENT = "/_aether/client.js";
/** The page that a visitor's link leads to, which many keep as their way to the app. */
const INVITE = ["/_aether/invite", "/_aether/invite.js"];
const OWN = "aether client";
/** Earlier workers kept all files here. */
const LOOSE = "aether";

const pathOf = (url: string) => new URL(url, location.href).pathname;
const keyOf = (url: string) => location.origin + pathOf(url);
export const isNodeFile = (url: string) => [CLIENT, ...INVITE].includes(pathOf(url));
const cacheOf = (url: string) => (isNodeFile(url) ? OWN : LOOSE);

export async function findLoose(url: string): Promise<Response | undefined> {
  const find = (cacheName: string) => caches.match(keyOf(url), { cacheName, ignoreVary: true });
  return (await find(cacheOf(url))) ?? find(LOOSE);
}

/** Keeps a copy of a file. A refusal, as of a revoked invite, removes the copy. */
export async function keepLoose(url: string, response: Response): Promise<void> {
  const copies = await caches.open(cacheOf(url));
  if (response.status === 200) await copies.put(keyOf(url), response);
  if ([403, 404].includes(response.status)) await copies.delete(keyOf(url), { ignoreVary: true });
}

export const refreshLoose = async (url: string) => keepLoose(url, await ask(url));

export async function keepInvitePage(): Promise<void> {
  for (const file of INVITE) if (!(await findLoose(file))) await refreshLoose(file);
}

export const dropLoose = () => caches.delete(LOOSE);

/** Answers from the node, or else with the copy, or else with what `otherwise` finds. */
export async function serveLoose(
  event: WorkerEvent,
  { url, headers }: Request,
  otherwise?: () => Promise<Response | undefined>,
): Promise<Response> {
  const fresh = ask(url, { headers });
  const keep = async (response: Response) =>
    response.status === 206 || keepLoose(url, response.clone());
  finish(event, fresh.then(keep));
  const copy = (await findLoose(url)) ?? (await otherwise?.());
  if (!copy) return fresh;
  const patience = isNodeFile(url) ? SHORT_PATIENCE_MS : LONG_PATIENCE_MS;
  return (await inTime(unlessSilent(patience), fresh)) ?? copy;
}
