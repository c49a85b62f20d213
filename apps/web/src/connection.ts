// The one WebSocket of a page. It connects again after each break, and resumes all watches.

import { Backoff } from "./backoff.js";
import { live, when, type Stop } from "./live.js";
import { MAX_PATIENCE_MS, detectSilence, type Silence } from "./silence.js";
import { NodeError, TOO_FAST, type Routes, type Session, type Watcher } from "./types.js";
import { fromBase64, toBase64, toJson, within } from "./util.js";

/** The node's heartbeat comes every ten seconds. */
const SILENCE_MS = 35_000;
/** A connection that ends sooner is a short one. */
const SHORT_MS = 500;
/** How many short connections in a row are followed by the next without a pause. */
const MAX_PROMPT_RETRIES = 10;
/** The node closes the socket for a larger message. */
const MESSAGE_LIMITS = {
  member: { bytes: 6 << 20, text: "4 MiB" },
  signed_up: { bytes: 1 << 20, text: "1 MiB" },
  anonymous: { bytes: 64 << 10, text: "64 KiB" },
};
/** A public socket has room for 32 calls and watches. Further calls wait for their turn. */
const MAX_PUBLIC_CALLS = 8;

/** How to reach an app's origin. */
export interface Endpoint {
  url: string;
  headers: Record<string, string>;
  open(url: string): WebSocket;
}

interface Message {
  session?: Session;
  id?: number;
  status?: number;
  body?: { detail?: string };
  bytes?: string;
  open?: true;
  event?: unknown;
  cursor?: string | null;
}

export interface Connection
  extends Required<Routes>, Pick<Silence, "expectAnswer">, Pick<Owner, "patience"> {
  /** Replaces the socket, which stays with the user who has opened it. */
  reconnect(this: void): void;
}

/** What a connection needs from its owner. */
export interface Owner {
  wants: Record<string, boolean>;
  closed: AbortSignal;
  /** Returns after how many milliseconds without an answer the link counts as silent. */
  patience(this: void): number;
  /** Told of each new session first. Returns whether the session may be used. */
  prepare(session: Session): Promise<boolean>;
  /** Told of each session that is used, and how many milliseconds its socket took to open. */
  connected(session: Session, handshake?: number): void;
  /** Told of each break, and of each attempt that fails. */
  failed(this: void, error: NodeError): void;
}

/** Makes an HTTP request below `/_aether/`. */
export function request(at: Endpoint, path: string, init?: RequestInit): Promise<Response> {
  const headers = { ...at.headers, ...init?.headers };
  return accepted(at, fetch(`${at.url}/_aether/${path}`, { ...init, headers }));
}

/** Returns a successful response, and turns any other outcome into a `NodeError`. */
export async function accepted(at: Endpoint, response: Promise<Response>): Promise<Response> {
  const answer = await response.catch(() => {
    throw new NodeError(
      0,
      `no node answers at ${at.url}: try again later, or start it with \`aether run\` if it is yours`,
    );
  });
  if (answer.ok) return answer;
  throw failure({ status: answer.status, body: await answer.json().catch(() => ({})) });
}

const failure = ({ status = 0, body }: Message) =>
  new NodeError(status, body?.detail ?? "no connection to the node");

/** Keeps a socket open until its owner is closed. */
export function openConnection(at: Endpoint, owner: Owner): Connection {
  const { wants, closed } = owner;
  const [online, setOnline] = live(false);
  const [isConnecting, setConnecting] = live(true);
  const silence = detectSilence(owner.patience);
  const running = new Map<number | undefined, (message: Message) => void>();
  let socket: WebSocket | undefined;
  let session: Session | undefined;
  let lastId = 0;
  let current = new AbortController();
  closed.addEventListener("abort", () => current.abort());
  const backoff = new Backoff();
  const inTurn = limitTo(MAX_PUBLIC_CALLS);

  /** Sends a call. Its last message has a status, which is 0 if the socket breaks. */
  const start: Start = (call, hear) => {
    const id = ++lastId;
    const text = toJson({ call: { id, ...call } });
    const limit = MESSAGE_LIMITS[session?.visitor ?? "member"];
    if (new Blob([text]).size > limit.bytes) {
      throw new NodeError(413, `the request is too large: the limit is ${limit.text}`);
    }
    if (!socket) throw failure({});
    running.set(id, hear);
    socket.send(text);
    return () => running.delete(id) && socket?.send(JSON.stringify({ cancel: id }));
  };

  const receive: Receive = (from, message, age) => {
    silence.heard();
    const hear = running.get(message.id);
    if (message.status !== undefined) running.delete(message.id);
    hear?.(message);
    if (message.session) void begin(from, message.session, age);
  };

  const begin = async (from: WebSocket, next: Session, age?: number) => {
    // The socket may have ended meanwhile.
    if (!(await owner.prepare(next)) || !from.onmessage) return;
    socket = from;
    session = next;
    socket.send(toJson({ wants }));
    owner.connected(next, age);
    setOnline(true);
    setConnecting(false);
  };

  /** Repeats a call that was over the rate, but on no later socket, which may be another user's. */
  const callPaced = async <T>(method: string, path: string, body: unknown): Promise<T> => {
    const first = socket;
    const attempt = async () => {
      if (socket !== first) throw failure({});
      return call<T>(start, method, path, body);
    };
    for (const pauses = new Backoff(); ; await pauses.pause()) {
      try {
        return await (session?.visitor ? inTurn(attempt) : attempt());
      } catch (error) {
        if ((error as NodeError).status !== TOO_FAST) throw error;
      }
    }
  };

  // A page that is kept for the back button would go on looking present.
  globalThis.addEventListener?.("pagehide", () => socket?.close());

  void repeat(closed, backoff, setConnecting, async () => {
    const { signal } = (current = new AbortController());
    const ended = listen(at, signal, silence, receive).catch((error: NodeError) => {
      if (!signal.aborted) owner.failed(error);
    });
    await within(MAX_PATIENCE_MS, ended);
    if (isConnecting.get()) setConnecting(false);
    await ended;
    const wasOnline = online.get();
    socket = undefined;
    silence.heard();
    if (wasOnline) {
      setConnecting(!closed.aborted);
      setOnline(false);
    }
    for (const [id, hear] of running) if (running.delete(id)) hear({ status: 0 });
    return wasOnline || signal.aborted;
  });

  const startWatch: Start = (call, hear) => {
    silence.expectAnswer();
    return start(call, hear);
  };
  return {
    online,
    isConnecting,
    isSilent: silence.isSilent,
    patience: owner.patience,
    expectAnswer: silence.expectAnswer,
    async call(method, path, body) {
      if (!socket) await when([isConnecting], () => !isConnecting.get());
      return callPaced(method, path, body);
    },
    reconnect() {
      current.abort();
      backoff.reset();
    },
    watch(path, watcher) {
      const follower = follow(startWatch, path, watcher);
      const stop = online.watch((isOnline) =>
        isOnline ? follower.open(session?.run) : follower.close(),
      );
      return () => {
        stop();
        follower.close();
      };
    },
  };
}

type Start = (call: object, hear: (message: Message) => void) => Stop;
type Receive = (from: WebSocket, message: Message, socketAge?: number) => void;

/**
 * Repeats an attempt, which returns whether it had connected. The next one then follows at once,
 * since the node closes the socket whenever the session changes.
 */
async function repeat(
  closed: AbortSignal,
  backoff: Backoff,
  setConnecting: (isConnecting: boolean) => void,
  attempt: () => Promise<boolean>,
): Promise<void> {
  closed.addEventListener("abort", () => backoff.reset());
  let shortOnes = 0;
  while (!closed.aborted) {
    const began = performance.now();
    const hadConnected = await attempt();
    shortOnes = hadConnected && performance.now() - began < SHORT_MS ? shortOnes + 1 : 0;
    if (closed.aborted || (hadConnected && shortOnes <= MAX_PROMPT_RETRIES)) {
      backoff.reset();
    } else {
      // Calls fail rather than wait through a pause.
      if (hadConnected) setConnecting(false);
      await backoff.pause();
    }
  }
  setConnecting(false);
}

/** Opens a socket, and passes on its messages until it breaks. */
async function listen(
  at: Endpoint,
  closed: AbortSignal,
  link: Silence,
  receive: Receive,
): Promise<void> {
  link.expectAnswer();
  // A failed WebSocket gives no reason, and Firefox delays the next one by up to a minute.
  const admitted = checkAdmission(at, link);
  // Downloads may have all of the browser's connections, but a socket gets its own.
  const isAdmitted = await within(
    MAX_PATIENCE_MS,
    admitted.then(() => true),
  );
  if (closed.aborted) return;
  let wasOpen = false;
  const hear: Receive = (from, message, age) => {
    wasOpen = true;
    // The age of a socket that waited through a silence says nothing of the link.
    receive(from, message, isAdmitted ? age : undefined);
  };
  await openSocket(at, closed, hear).finally(() => wasOpen || closed.aborted || admitted);
}

async function checkAdmission(at: Endpoint, link: Silence): Promise<void> {
  const answer = await request(at, "session", {
    signal: AbortSignal.timeout(SILENCE_MS),
    cache: "no-store",
  });
  link.heard();
  await answer.json().catch(() => {
    throw new NodeError(404, `no node serves ${at.url}: open the URL from \`aether app run\``);
  });
}

function openSocket(at: Endpoint, closed: AbortSignal, receive: Receive): Promise<void> {
  const began = performance.now();
  const socket = at.open(`${at.url.replace("http", "ws")}/_aether/socket`);
  return new Promise((_, reject) => {
    const end = () => {
      if (!socket.onmessage) return;
      clearTimeout(silence);
      closed.removeEventListener("abort", end);
      globalThis.removeEventListener?.("offline", probe);
      socket.onmessage = null;
      socket.close();
      reject(failure({}));
    };
    // A socket outlasts its network. But a node on this machine needs none, so it is asked.
    const probe = () => {
      const signal = AbortSignal.timeout(MAX_PATIENCE_MS);
      request(at, "session", { signal, cache: "no-store" }).catch(end);
    };
    globalThis.addEventListener?.("offline", probe);
    let silence = setTimeout(end, SILENCE_MS);
    closed.addEventListener("abort", end);
    socket.onclose = socket.onerror = end;
    socket.onmessage = ({ data }) => {
      clearTimeout(silence);
      silence = setTimeout(end, SILENCE_MS);
      receive(socket, JSON.parse(data as string) as Message, performance.now() - began);
    };
  });
}

function call<T>(start: Start, method: string, path: string, body: unknown): Promise<T> {
  const content = body instanceof Uint8Array ? { bytes: toBase64(body) } : { body };
  return new Promise((resolve, reject) =>
    start({ method, path, ...content }, (message) => {
      if (!message.status || message.status >= 300) reject(failure(message));
      else resolve((message.bytes ? fromBase64(message.bytes) : message.body) as T);
    }),
  );
}

/** Returns a function that runs work, but at most `max` pieces at a time. */
function limitTo(max: number): <T>(work: () => Promise<T>) => Promise<T> {
  const waiting: (() => void)[] = [];
  let running = 0;
  return async (work) => {
    if (running < max) running++;
    else await new Promise<void>((resolve) => waiting.push(resolve));
    return work().finally(() => {
      const next = waiting.shift();
      if (next) next();
      else running--;
    });
  };
}

/** Returns a watch that remembers its cursor. A cursor is valid for one run of the node. */
function follow<T>(start: Start, path: string | (() => string), watcher: Watcher<T>) {
  let cursor: string | undefined;
  let cursorRun: string | undefined;
  let cancel: Stop | undefined;
  const backoff = new Backoff();
  const close = (): void => {
    cancel?.();
    cancel = undefined;
    backoff.reset();
  };
  const begin = (): void => {
    cancel = start({ method: "GET", path: typeof path === "string" ? path : path(), cursor }, hear);
  };
  const retry = async (): Promise<void> => {
    const failed = cancel;
    await backoff.pause();
    if (cancel && cancel === failed) begin();
  };
  const hear = (message: Message): void => {
    cursor = message.cursor ?? cursor;
    if (message.open) watcher.opened?.(cursor !== undefined);
    if (message.event) watcher.event(message.event as T, cursor);
    if (!message.status) return;
    const error = failure(message);
    if (message.status >= 400 && !error.isTemporary) watcher.failed?.(error);
    else void retry();
  };
  const open = (run: string | undefined): void => {
    close();
    if (run !== cursorRun) cursor = undefined;
    cursorRun = run;
    begin();
  };
  return { open, close };
}
