import { request } from "../connection.js";
import type { ClientContext } from "../session.js";
import { findGrant } from "../wants.js";
import { fileAddress } from "./read.js";
import type { FileKey } from "./store.js";

export const RECEIPT = "aether-receipt";
/** The status of a request whose `aether-user` isn't the cookie's, which any tab may change. */
export const OTHER_USER = 412;

/** Puts a file, or deletes it if there is no content. Returns the node's answer and its receipt. */
export async function transfer<T>(
  context: ClientContext,
  file: FileKey,
  content?: Blob,
  headers?: Record<string, string>,
) {
  const { route } = fileAddress(findGrant(context.session(), "space", file.space), file.name);
  const { user } = context.session();
  if (user?.is_guest) headers = { ...headers, "aether-user": encodeURIComponent(user.id) };
  const { online, isConnecting } = context.routes;
  // An upload may take any time, so it is the socket that notices a dead link.
  const ending = new AbortController();
  const stop = isConnecting.subscribe(() =>
    queueMicrotask(() => online.get() || isConnecting.get() || ending.abort()),
  );
  try {
    const init = { method: content ? "PUT" : "DELETE", body: content, signal: ending.signal };
    const answer = await request(context.at, route, { ...init, headers, cache: "no-store" });
    const body = answer.status === 204 ? undefined : ((await answer.json()) as T);
    return { body, receipt: answer.headers.get(RECEIPT) };
  } finally {
    stop();
  }
}
