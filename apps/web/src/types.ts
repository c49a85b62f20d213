import type { Trust } from "./ledger/light.js";
import type { Live, Stop } from "./live.js";

/** What an app can be granted, besides outside origins and the rights `spaces` and `invites`. */
export type Kind = "space" | "topic" | "blobs" | "service" | "ledger" | "chain" | "pipeline";

/** Somebody who uses an app. */
export interface User {
  /** The id of the person, or else of the node. A guest's is `NODE/name`. */
  id: string;
  /** What the user is called. Two users may have the same name. */
  name: string;
  /** The node that vouches for the user. */
  node: string;
  is_guest: boolean;
}

export type Role = "reader" | "writer" | "admin" | "owner";

/** Who may read and write a space. */
export type Access = "open" | "readable" | "granted" | "private";

/** A space, as it is for the user of this page. */
export interface SessionSpace {
  name: string;
  access: Access;
  /** The user's role, as far as the app's grant goes. */
  role: Role | null;
  may_invite: boolean;
  may_invite_guests: boolean;
}

export interface Grant {
  kind: Kind;
  /** What the app calls it. */
  name: string;
  /** What routes call it: the id of a space, a ledger or a chain, and else the name. */
  id: string;
  write: boolean;
}

/** What the node says first on each connection. */
export interface Session {
  app: string;
  /** Changes when the node starts over with this app, which voids all positions. */
  instance: string;
  /** Changes each time the node starts. */
  run: string;
  /** The hash of the app's files, if pages are to reload when it changes. */
  version: string | null;
  grants: Grant[];
  /** The page on which the user grants more. Visitors have none. */
  consent: string | null;
  /** The wallet's origin, if this page can reach it. */
  wallet: string | null;
  /** Who uses this page. A stored session may lack this and the fields below. */
  user?: User;
  /** The granted spaces, by their ids. */
  spaces?: Record<string, SessionSpace>;
  /** The version that a new page gets now, or `null` for a draft or a development server. */
  release?: string | null;
  /** The grants that the user has denied, as `KIND:NAME`. */
  denied?: string[];
  /** The start of this user's free lanes in documents, in hex. */
  lanes?: string;
  /** The node's time when it sent this, in milliseconds since 1970. */
  now?: number;
  /** Set for those who came through the public door. An anonymous visitor has no `user`. */
  visitor?: "anonymous" | "signed_up" | null;
  may_sign_up?: boolean;
  /** The maps in which guests change only their own keys. */
  author_only?: string[];
}

/** The status of a request that was over a visitor's rate, and had no effect. */
export const TOO_FAST = 429;

/** A refusal by the node. The status is HTTP's, or 0 if there is no answer. */
export class NodeError extends Error {
  override name = "NodeError";

  constructor(
    readonly status: number,
    message: string,
  ) {
    super(message);
  }

  /** Whether the same call may succeed later. It may also have taken effect. */
  get isTemporary(): boolean {
    return this.status === 0 || this.status === TOO_FAST || this.status >= 500;
  }
}

export interface Watcher<T> {
  /** `cursor` is where the watch would resume after this event. */
  event(event: T, cursor?: string): void;
  /** Called before the first event, and after each break. `isResumed` says that none was missed. */
  opened?(isResumed: boolean): void;
  /** Called if the node refuses the watch. It is tried again on the next connection. */
  failed?(error: NodeError): void;
}

/** The routes of the node's API, as far as the app is granted them. */
export interface Routes {
  readonly online: Live<boolean>;
  /** Whether the first attempt to connect, or the first after a break, is under way. Calls wait. */
  readonly isConnecting?: Live<boolean>;
  /** Whether an answer is overdue, so that what is stored should be shown. */
  readonly isSilent?: Live<boolean>;
  /**
   * Calls a route once, and fails at once while offline. Bodies are JSON, or else a `Uint8Array`.
   */
  call<T>(method: string, path: string, body?: unknown): Promise<T>;
  /** Follows a route's events through all breaks. A function is asked for the path each time. */
  watch<T>(path: string | (() => string), watcher: Watcher<T>): Stop;
}

/** What survives a reload. All tabs of an app share it. */
export interface Storage {
  get<T>(key: string): Promise<T | undefined>;
  /** Returns the entries whose keys have a prefix, in order of the keys. */
  list<T>(prefix: string): Promise<[string, T][]>;
  /** Writes entries atomically, durably and in order of the calls. `undefined` removes one. */
  write(entries: [string, unknown][]): Promise<void>;
  /** Runs work while no other tab runs any under this name. */
  lock<T>(name: string, work: () => Promise<T>): Promise<T>;
}

/** What every handle stands on. */
export interface Context {
  trust?: Trust;
  routes: Routes;
  storage: Storage;
  /** Returns the latest session, which is a stored one while offline. */
  session(): Session;
  /** Aborted when the client is closed. */
  closed: AbortSignal;
}
