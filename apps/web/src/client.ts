import { openConnection, type Endpoint } from "./connection.js";
import { openBlobs, openChain, openService, openTopic } from "./handles.js";
import type { Blobs, EvmChain, PipelineResult, Service, Topic } from "./handles.js";
import { openLedger, type Ledger } from "./ledger.js";
import { live, until, type Live, type Stop } from "./live.js";
import { openMap, type SharedMap } from "./map.js";
import { openOutbox, type Outbox } from "./outbox.js";
import { keepFiles, showNotice } from "./page.js";
import { openPresence, type Presence } from "./presence.js";
import { browserStorage, memoryStorage } from "./storage.js";
import { NodeError } from "./types.js";
import type { Context, Grant, Kind, Session, Storage } from "./types.js";
import { path } from "./util.js";

/** How long a page that has a stored session waits for the node before it starts offline. */
const PATIENCE_MS = 2000;

export type Wants = { [kind in Exclude<Kind, "blobs">]?: string | string[] } & { blobs?: boolean };

export interface Options {
  /** What the app needs to read and write. The user is asked once. */
  wants?: Wants;
  /** What it only reads. */
  reads?: Wants;
  /** From `aether-mesh/tickets`. A ledger that was recovered is proved only with a new ticket. */
  trust?: Context["trust"];
  /** Told of a write that the node refuses. Default: the console, and a notice on the page. */
  onError?(error: Error): void;
  /** Outside a page: the app's URL, or the link of an invite. */
  url?: string;
  /** Before Node.js 22: the class from the package `ws`. */
  WebSocket?: unknown;
  /** Default: IndexedDB, and memory outside a page. */
  storage?: Storage;
}

export interface Space {
  readonly context: Context;
  readonly grant: Grant;
  map<T>(name: string): SharedMap<T>;
  presence<T>(name: string): Presence<T>;
}

/** A node, as one app may use it. The same name always gives the same map, presence or ledger. */
export interface Client {
  readonly online: Live<boolean>;
  /** The number of writes to maps that the node has not synced yet. */
  readonly unsent: Live<number>;
  readonly blobs: Blobs;
  space(name: string): Space;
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
  const storage = options.storage ?? (isPage ? await browserStorage() : memoryStorage());
  const wants = Object.fromEntries([...asked(options.reads, false), ...asked(options.wants, true)]);
  const lacks = ({ grants }: Session) =>
    Object.keys(wants).filter(
      (want) => !grants.some(({ kind, name }) => text(kind, name) === want),
    );
  const closing = new AbortController();
  let session = await storage.get<Session>("session");
  let version: string | null | undefined;

  const [outcomes, report] = live<Session | NodeError | undefined>(undefined);
  const routes = openConnection(at, wants, closing.signal, report);
  const granted = new Promise<void>((resolve, reject) => {
    const canStartOffline = () => session && !lacks(session).length;
    if (session) setTimeout(() => canStartOffline() && resolve(), PATIENCE_MS);
    outcomes.subscribe(() => {
      const outcome = outcomes.get() as Session | NodeError;
      if (outcome instanceof Error) {
        if (outcome.isTemporary && canStartOffline()) return resolve();
        showNotice(outcome.message);
        return void (isPage || reject(outcome));
      }
      session = outcome;
      const stored = storage.write([["session", session]]);
      if (isPage && version !== undefined && session.version && version !== session.version) {
        location.reload();
      }
      version = session.version;
      const missing = lacks(session).join(" ");
      const advice = `run \`aether app grant ${session.app} ${missing}\` at the node`;
      const question = session.consent ? `This app asks for ${missing}. Review…` : advice;
      showNotice(missing && question, session.consent);
      if (!missing) stored.then(resolve, reject);
      else if (!isPage) reject(new NodeError(403, `not granted: ${advice}`));
    });
  });
  if (isPage) keepFiles().catch(console.warn);
  await granted.catch((error) => {
    closing.abort();
    throw error;
  });
  const context = {
    routes,
    storage,
    session: () => session as Session,
    closed: closing.signal,
    trust: options.trust,
  };
  const outbox = await openOutbox(context, options.onError ?? warn);
  return { ...handles(context, outbox), blobs: openBlobs(at), close: () => closing.abort() };
}

function warn(error: Error): void {
  console.error(error);
  showNotice(error.message);
}

const text = (kind: string, name: unknown) => (kind === "blobs" ? kind : `${kind}:${name}`);

function asked(wants: Wants = {}, write: boolean): [string, boolean][] {
  return Object.entries(wants).flatMap(([kind, names]) => {
    const kinds = ["space", "topic", "blobs", "service", "ledger", "chain", "pipeline"];
    if (!kinds.includes(kind)) throw new TypeError(`can't ask for "${kind}": expected ${kinds}`);
    return [names || []].flat().map((name): [string, boolean] => [text(kind, name), write]);
  });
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
    headers["aether-app"] = address.hostname.replace(".localhost", "");
    address.hostname = "127.0.0.1";
  }
  const Socket = given as new (url: string, options: object) => WebSocket;
  return { url: address.origin, headers, open: (url) => new Socket(url, { headers }) };
}

function handles(context: Context, outbox: Outbox): Omit<Client, "blobs" | "close"> {
  const { routes } = context;
  const opened = new Map<string, unknown>();
  const once = <T>(key: string, open: () => T): T =>
    (opened.get(key) ?? opened.set(key, open()).get(key)) as T;
  const find = (kind: Kind, name: string): Grant => {
    const grant = context.session().grants.find((one) => one.kind === kind && one.name === name);
    if (grant) return grant;
    throw new NodeError(403, `${kind}:${name} is not granted: add it to \`wants\``);
  };
  const [unsent, setUnsent] = live(0);
  outbox.news.watch(() => setUnsent(outbox.writes.size));
  const openSpace = (grant: Grant): Space => ({
    context,
    grant,
    map: (map) =>
      once(`m${grant.id}${map}`, () => openMap(context, outbox, { space: grant.id, map })),
    presence: (name) => once(`p${grant.id}${name}`, () => openPresence(context, grant, name)),
  });
  return {
    online: routes.online,
    unsent,
    space: (name) => once(`space:${name}`, () => openSpace(find("space", name))),
    topic: (name) => openTopic(routes, find("topic", name)),
    service: (name) => openService(routes, find("service", name)),
    ledger: (name) => once(`ledger:${name}`, () => openLedger(context, find("ledger", name))),
    chain: async (name) => openChain(routes, find("chain", name)),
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
    flush: async () => void (await until(unsent, (count) => count === 0)),
  };
}
