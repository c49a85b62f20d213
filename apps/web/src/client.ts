import type { Endpoint } from "./connection.js";
import { openBlobs, type Blobs } from "./files/blobs.js";
import { fileSender } from "./files/send.js";
import { FileStore } from "./files/store.js";
import { openChain, openService, openTopic } from "./handles.js";
import type { EvmChain, PipelineResult, Service, Topic } from "./handles.js";
import { watchLosses, type LostWrite } from "./kept/lost.js";
import { openLedger, type Ledger } from "./ledger.js";
import { derive, until, type Live, type Stop } from "./live.js";
import { openLogin, type Login } from "./login.js";
import { mapSender } from "./maps/send.js";
import { openOutbox } from "./outbox.js";
import { isAtInvite, showInvite } from "./page/invite.js";
import { showNotice } from "./page/notice.js";
import { watchUpdates, type Update } from "./page/update.js";
import { registerWorker } from "./page/worker.js";
import { openSession, type ClientContext } from "./session.js";
import { openSpaces, type Spaces } from "./spaces.js";
import { browserStorage, memoryStorage } from "./storage.js";
import type { Context, Kind, Storage, User } from "./types.js";
import { openOnce, path } from "./util.js";
import { checkSignedUp, findGrant, listWants, type Wants } from "./wants.js";

/** The room for acknowledged files, in a storage and in memory. */
const KEPT_BYTES = { stored: 256 << 20, inMemory: 16 << 20 };

export interface Options {
  /** What the app needs to read and write. The user is asked once. */
  wants?: Wants;
  /** What it only reads. */
  reads?: Wants;
  /** From `aether-mesh/tickets`. A ledger that was recovered is proved only with a new ticket. */
  trust?: Context["trust"];
  /** Told of writes that are refused, lost or not JSON. Default: the console, and a bar. */
  onError?(error: Error): void;
  /** Outside a page: the app's URL, or the link of an invite. */
  url?: string;
  /** Before Node.js 22: the class from the package `ws`. */
  WebSocket?: unknown;
  /** Default: IndexedDB, and memory outside a page. */
  storage?: Storage;
}

/** A node, as one app may use it. The same name always gives the same map, presence or ledger. */
export interface Client extends Spaces, Login {
  readonly online: Live<boolean>;
  /** Who uses this page. An anonymous visitor is nobody. */
  readonly user: Live<User | undefined>;
  readonly update: Update;
  /** The number of writes to maps and files that the node has not synced yet. */
  readonly unsent: Live<number>;
  /** The writes that a restore has lost and that weren't safe to repeat, or whose space is gone. */
  readonly lost: Live<LostWrite[]>;
  readonly blobs: Blobs;
  topic(name: string): Topic;
  service(name: string): Service;
  ledger(name: string): Ledger;
  chain(name: string): Promise<EvmChain>;
  /**
   * Follows a pipeline's results through all breaks, each once. It starts with the newest, or
   * `after` a sequence number.
   */
  follow(pipeline: string, listener: (result: PipelineResult) => void, after?: number): Stop;
  /** Waits until `unsent` is 0. */
  flush(): Promise<void>;
  close(): void;
}

/**
 * Connects to the node that serves this page, and waits until the user has granted what the app
 * needs. After the first time, this also works while the node is away.
 */
export async function connect(options: Options = {}): Promise<Client> {
  const isPage = !options.url;
  const at = endpoint(options);
  if (isPage && isAtInvite()) await showInvite(at);
  const storage = options.storage ?? (isPage ? await browserStorage() : memoryStorage());
  const wants = listWants(options.reads, options.wants);
  const closing = new AbortController();
  if (isPage) registerWorker().catch(console.warn);
  const close = () => closing.abort();
  const { trust, onError = warn } = options;
  const report = (error: Error) => queueMicrotask(() => onError(error));
  const settings = { at, storage, isPage, closed: closing.signal, close, trust, warn: report };
  try {
    const context = await openSession(settings, wants);
    return { ...(await openClient(context, options)), close };
  } catch (error) {
    close();
    throw error;
  }
}

async function openClient(context: ClientContext, options: Options) {
  const { onError = warn } = options;
  const hasStorage = context.isPage || options.storage;
  const keptBytes = hasStorage ? KEPT_BYTES.stored : KEPT_BYTES.inMemory;
  // Copies of files would only fill the memory of a program that has no storage.
  const store = new FileStore(context.storage, hasStorage ? undefined : 0);
  const files = fileSender(context, store, keptBytes, onError);
  const uploads = await openOutbox(context, files, onError);
  const writes = await openOutbox(context, mapSender(context, onError), onError, uploads);
  const unsent = derive(
    [writes.news, uploads.news],
    () => writes.writes.size + uploads.writes.size,
  );
  return {
    ...handles(context),
    ...openLogin(context),
    ...openSpaces(context, { writes, uploads, store }),
    online: context.routes.online,
    user: derive([context.sessions], () => context.session().user),
    update: watchUpdates(context),
    blobs: openBlobs(context, store),
    unsent,
    lost: watchLosses(context, [uploads, writes], onError, context.isPage && !options.onError),
    flush: async () => void (await until(unsent, (count) => count === 0)),
  };
}

function warn(error: Error): void {
  console.error(error);
  showNotice("error", { text: error.message, actions: { Close: () => showNotice("error") } });
}

function endpoint({ url, WebSocket: given = globalThis.WebSocket }: Options): Endpoint {
  if (!given || !(url || globalThis.location)) {
    throw new TypeError("outside a page, pass `url`, and `WebSocket` from ws");
  }
  if (!url) return { url: location.origin, headers: {}, open: (url) => new WebSocket(url) };
  const address = new URL(url);
  const headers: Record<string, string> = {};
  if (address.hash) headers.authorization = `Bearer ${address.hash.slice(1)}`;
  // Few resolvers outside browsers know these names.
  if (address.hostname.endsWith(".localhost")) {
    headers["aether-app"] = address.hostname.replace(/\.localhost$/, "");
    address.hostname = "127.0.0.1";
  }
  const Socket = given as new (url: string, options: object) => WebSocket;
  return { url: address.origin, headers, open: (url) => new Socket(url, { headers }) };
}

function handles(
  context: Context,
): Pick<Client, "topic" | "service" | "ledger" | "chain" | "follow"> {
  const { routes } = context;
  const once = openOnce();
  const find = (kind: Kind, name: string) => findGrant(context.session(), kind, name);
  return {
    topic(name) {
      const topic = openTopic(routes, find("topic", name));
      const publish = async (text: string) => {
        checkSignedUp(context.session());
        return topic.publish(text);
      };
      return { ...topic, publish };
    },
    service: (name) => openService(routes, find("service", name)),
    ledger: (name) => once(name, () => openLedger(context, find("ledger", name))),
    chain: async (name) => openChain(context, find("chain", name)),
    follow(name, listener, after = -1) {
      find("pipeline", name);
      return routes.watch<PipelineResult>(
        () => path`/v1/pipelines/${name}/results?after=` + after,
        {
          event(result) {
            after = result.sequence;
            listener(result);
          },
        },
      );
    },
  };
}
