// The spaces of an app, and what its user may do in them.

import { paced } from "./backoff.js";
import { accepted } from "./connection.js";
import { openFiles, type Files } from "./files.js";
import { openSpaceBlobs, type Blobs } from "./files/blobs.js";
import type { FileStore } from "./files/store.js";
import { derive, when, type Live } from "./live.js";
import { openMap, type SharedMap } from "./map.js";
import type { Outbox } from "./outbox.js";
import { openPresence, type Presence } from "./presence.js";
import type { ClientContext } from "./session.js";
import { NodeError } from "./types.js";
import type { Access, Context, Grant, Role, Session, User } from "./types.js";
import { eraseSpace } from "./users.js";
import { openOnce, path, toJson, wellFormed, within } from "./util.js";
import { checkSignedUp, findGrant } from "./wants.js";

/** How long the node may take for a request. To join a space, it must find another node. */
const REQUEST_MS = 90_000;

/** A space, and what the user of this page may do in it, as far as the node knows. */
export interface SpaceStatus {
  id: string;
  name: string;
  access?: Access;
  role: Role | null;
  mayWrite: boolean;
  /** Whether `invite` gives a link for `joinSpace`. */
  mayInvite: boolean;
  /** Whether `invite` takes a `guest`. */
  mayInviteGuests: boolean;
}

export interface InviteOptions {
  /** Default: `writer`. */
  role?: "reader" | "writer";
  /** The name of somebody without a node. The link then opens the app at this node. */
  guest?: string;
  expiresInSeconds?: number;
}

export interface ExpelOptions {
  /** Also removes the values and files that this node's guest or visitor has written. */
  erase?: boolean;
}

export interface Member {
  user: User;
  role: Role;
}

export interface Space {
  readonly context: Context;
  readonly grant: Grant;
  readonly id: string;
  readonly status: Live<SpaceStatus>;
  readonly files: Files;
  /** As `node.blobs`, but stored as the files `blobs/HASH` of this space. */
  readonly blobs: Blobs;
  map<T>(name: string): SharedMap<T>;
  presence<T>(name: string): Presence<T>;
  /** Returns a link for one `joinSpace`, or a URL for a guest. Needs the grant `invites`. */
  invite(options?: InviteOptions): Promise<string>;
  /** Returns the members that the node knows of. */
  members(): Promise<Member[]>;
  /** Takes a user's role away. Needs the grant `invites`. */
  expel(user: User | string, options?: ExpelOptions): Promise<void>;
  /** Leaves a space that the user has joined in the app. */
  leave(): Promise<void>;
  /** Renames a space that the user has created in the app. */
  rename(name: string): Promise<void>;
  /** Deletes, at this node, a space that the user has created in the app. */
  delete(): Promise<void>;
}

export interface Spaces {
  /** The spaces that the app is granted, and those that its user has created or joined. */
  readonly spaces: Live<SpaceStatus[]>;
  /** Returns a space by its name in `wants`, or by its id. */
  space(name: string): Space;
  /** Creates a space, by default a private one. Needs the grant `spaces`. */
  createSpace(name: string, options?: { access?: Access }): Promise<Space>;
  /** Joins a space by a link from `invite`. Needs the grant `spaces`. */
  joinSpace(link: string): Promise<Space>;
}

interface Stores {
  writes: Outbox;
  uploads: Outbox;
  store: FileStore;
}

export function openSpaces(context: ClientContext, stores: Stores): Spaces {
  const { session, sessions, routes } = context;
  const once = openOnce();
  const used = new Map<string, Grant>();
  const space = (name: string): Space => {
    // A handle outlives its grant, so that a page can still draw it.
    const isGranted = granted(session()).some((one) => one.name === name || one.id === name);
    const grant = (!isGranted && used.get(name)) || findGrant(session(), "space", name);
    used.set(name, grant);
    return once(grant.id, () => openSpace(context, grant, stores));
  };
  const add = async (body: object): Promise<Space> => {
    const { id } = await manage<{ id: string }>(context, "POST", "spaces", body);
    const isUsable = () => routes.online.get() && session().grants.some((one) => one.id === id);
    await within(REQUEST_MS, when([routes.online], isUsable));
    if (isUsable()) return space(id);
    throw new NodeError(0, `lost the connection: the space ${id} appears when the node is back`);
  };
  // Only an open map takes a write into its stored copy when the write leaves the outbox.
  const unsentIn = (outbox: Outbox) =>
    [...outbox.writes.values()].filter((write) =>
      granted(session()).some(({ id }) => id === write.space),
    );
  for (const write of unsentIn(stores.writes)) space(write.space).map(write.map);
  for (const write of unsentIn(stores.uploads)) void space(write.space).files;
  sessions.watch(() => reviewCopies(context, stores.store, space).catch(console.warn));
  return {
    spaces: derive([sessions], () => granted(session()).map((one) => statusOf(session(), one))),
    space,
    createSpace: (name, options) => add({ name, access: options?.access }),
    joinSpace: (link) => add({ link: link.trim() }),
  };
}

const granted = ({ grants }: Session) => grants.filter(({ kind }) => kind === "space");

/** Drops the copies of files whose grant is gone, and has the others follow deletions. */
async function reviewCopies(context: Context, store: FileStore, open: (id: string) => Space) {
  const copies = await store.list();
  const { grants } = context.session();
  const ids = new Set(grants.map(({ kind, id }) => (kind === "blobs" ? kind : id)));
  await store.drop(copies.filter(({ space }) => !ids.has(space)));
  for (const { id } of granted(context.session())) {
    if (copies.some(({ space }) => space === id)) void open(id).files;
  }
}

function statusOf({ grants, spaces }: Session, { id, name }: Grant): SpaceStatus {
  const grant = grants.find((one) => one.id === id);
  const known = spaces?.[id];
  const byGrant = grant?.write ? "writer" : "reader";
  const role = known ? known.role : grant ? byGrant : null;
  return {
    id,
    name: known?.name ?? name,
    access: known?.access,
    role,
    mayWrite: Boolean(grant?.write && role && role !== "reader"),
    mayInvite: known?.may_invite ?? false,
    mayInviteGuests: known?.may_invite_guests ?? false,
  };
}

function openSpace(context: ClientContext, grant: Grant, stores: Stores): Space {
  const { id } = grant;
  const route = path`spaces/${id}`;
  const once = openOnce();
  const files = () => once("files", () => openFiles(context, grant, stores.uploads, stores.store));
  const { online } = context.routes;
  const status = derive([context.sessions], () => statusOf(context.session(), grant));
  /** Waits for the session that shows a change, unless the node has gone away. */
  const untilShown = (test: () => unknown) => {
    const { isConnecting } = context.routes;
    const isOver = () => (online.get() ? test() : !isConnecting.get());
    return within(REQUEST_MS, when([online, isConnecting], isOver));
  };
  const giveUp = async (method: string, route: string) => {
    await manage(context, method, route);
    await untilShown(() => granted(context.session()).every((one) => one.id !== id));
    await eraseSpace(context.storage, id);
  };
  return {
    context,
    id,
    get grant() {
      return context.session().grants.find((one) => one.id === id) ?? grant;
    },
    status,
    get files() {
      return files();
    },
    get blobs() {
      return once("blobs", () => openSpaceBlobs(context, grant, files(), stores.store));
    },
    map: (map) => once(`map ${map}`, () => openMap(context, stores.writes, { space: id, map })),
    presence: (name) => once(`presence ${name}`, () => openPresence(context, grant, name)),
    async invite({ role = "writer", guest, expiresInSeconds } = {}) {
      const body = { role, guest, expires_in_seconds: expiresInSeconds };
      return (await manage<{ link: string }>(context, "POST", `${route}/invites`, body)).link;
    },
    members: () => manage(context, "GET", `${route}/members`),
    async expel(user, { erase } = {}) {
      const member = typeof user === "string" ? user : user.id;
      const query = erase ? "?erase=true" : "";
      await manage(context, "DELETE", route + path`/members/${member}` + query);
    },
    leave: () => giveUp("POST", `${route}/leave`),
    delete: () => giveUp("DELETE", route),
    async rename(name) {
      await manage(context, "PUT", `${route}/name`, { name });
      await untilShown(() => status.get().name === wellFormed(name));
    },
  };
}

/** Makes a request beside the socket, which closes if the request changes the session. */
async function manage<T>(context: ClientContext, method: string, route: string, body?: object) {
  const { at, session } = context;
  if (method !== "GET") checkSignedUp(session());
  const init = {
    method,
    headers: { ...at.headers, "content-type": "application/json" },
    body: body && toJson(body),
    signal: AbortSignal.timeout(REQUEST_MS),
  };
  const send = () => fetch(`${at.url}/_aether/${route}`, init);
  const answer = await accepted(at, paced(send));
  return JSON.parse((await answer.text()) || "null") as T;
}
