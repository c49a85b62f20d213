// Requests to the node that serves the page. URLs are relative, to work below a proxy's path.

/** Each script is at most one folder below the root. */
const API = new URL("../v1/", import.meta.url).href;
/** One token serves all pages in a tab. */
const TOKEN = "aether token";
/** Longer than the node itself waits for a majority, so that its own error is shown. */
const PATIENCE_MS = 12_000;
const ACTION_PATIENCE_MS = 60_000;
const SYNC_PATIENCE_MS = 3_600_000;
const RETRY_MS = 1000;

/** An error response from the node. */
export class Refused extends Error {
  constructor(
    readonly status: number,
    detail: string,
  ) {
    super(detail);
  }
}

/** Builds a path below `v1/`, with the inserted values encoded. */
export const route = (texts: TemplateStringsArray, ...values: (string | number)[]) =>
  String.raw(texts, ...values.map(encodeURIComponent));

/** Sets the token for all further requests, until the tab is closed. */
export const setToken = (token: string) => sessionStorage.setItem(TOKEN, token);

export const messageOf = (error: unknown) => (error instanceof Error ? error.message : `${error}`);

/** Requests a path below `v1/`. Throws unless the answer is a success. */
export async function ask(path: string, init: RequestInit & { headers?: Record<string, string> }) {
  const token = sessionStorage.getItem(TOKEN);
  const headers = { ...init.headers, ...(token && { authorization: `Bearer ${token}` }) };
  const answer = await fetch(API + path, { ...init, headers }).catch(() => {
    throw new Error("The node doesn't answer.");
  });
  if (answer.ok) return answer;
  const problem = await answer.json().catch(() => null);
  throw new Refused(answer.status, `${problem?.detail ?? `HTTP status ${answer.status}`}`);
}

function read(path: string, signal?: AbortSignal) {
  const patience = AbortSignal.timeout(PATIENCE_MS);
  return ask(path, { signal: signal ? AbortSignal.any([signal, patience]) : patience });
}

export const get = async <T>(path: string, signal?: AbortSignal): Promise<T> =>
  (await read(path, signal)).json();

export const getBytes = async (path: string, signal?: AbortSignal) =>
  new Uint8Array(await (await read(path, signal)).arrayBuffer());

interface Options {
  /** Recovery words. They go in a header, since URLs end up in logs. */
  words?: string;
  /** Whether the node syncs spaces before it answers. */
  isSlow?: boolean;
}

function wordsHeader(words: string) {
  // `fetch` fails on other characters as if the node were gone.
  if (/[^\s -~]/.test(words)) throw new Error("Recovery words have only the letters a to z.");
  return words.trim().replace(/\s+/g, " ");
}

async function send<T>(method: string, path: string, value?: string | object, options?: Options) {
  const headers: Record<string, string> = {};
  if (typeof value === "object") headers["content-type"] = "application/json";
  if (options?.words) headers["aether-words"] = wordsHeader(options.words);
  const body = typeof value === "object" ? JSON.stringify(value) : value;
  const signal = AbortSignal.timeout(options?.isSlow ? SYNC_PATIENCE_MS : ACTION_PATIENCE_MS);
  const text = await (await ask(path, { method, signal, headers, body })).text();
  return (text ? JSON.parse(text) : undefined) as T;
}

/** Posts a text, an object as JSON, or nothing. Returns the answer, if it has a body. */
export const post = <T>(path: string, value?: string | object, options?: Options) =>
  send<T>("POST", path, value, options);

export const put = <T>(path: string) => send<T>("PUT", path);

/** Deletes what a path names. Returns the answer, if it has a body. */
export const remove = <T>(path: string, options?: Options) =>
  send<T>("DELETE", path, undefined, options);

/** Resolves after a time, or as soon as the signal aborts. */
export const sleep = (ms: number, signal: AbortSignal) =>
  new Promise<void>((resolve) => {
    const done = () => {
      clearTimeout(timer);
      signal.removeEventListener("abort", done);
      resolve();
    };
    const timer = setTimeout(done, ms);
    signal.addEventListener("abort", done);
  });

/**
 * Follows server-sent events until the signal aborts, and reconnects. `tell` gets the error that
 * ended the stream, or nothing when it is open. With `lastId`, it starts after that event, and
 * misses none in a break. (An EventSource can't send a token.)
 */
export async function follow<T>(
  path: string,
  signal: AbortSignal,
  hear: (event: T) => void,
  tell: (error?: string) => void = () => {},
  lastId?: string,
) {
  while (!signal.aborted) {
    try {
      const headers = lastId === undefined ? undefined : { "last-event-id": lastId };
      const { body } = await ask(path, { signal, headers });
      const reader = body?.pipeThrough(new TextDecoderStream()).getReader();
      tell();
      for (let rest = "", chunk; (chunk = (await reader?.read())?.value) !== undefined;) {
        const events = (rest + chunk).split("\n\n");
        rest = events.pop() ?? "";
        for (const line of events.flatMap((event) => event.split("\n"))) {
          if (line.startsWith("id:") && lastId !== undefined) lastId = line.slice(3).trim();
          if (line.startsWith("data:")) hear(JSON.parse(line.slice(5)));
        }
      }
    } catch (error) {
      if (!signal.aborted) tell(messageOf(error));
    }
    await sleep(RETRY_MS, signal);
  }
}
