// The start of a client: it waits for the grants, and keeps the session stored for offline use.

import { openConnection, type Connection, type Endpoint } from "./connection.js";
import { FileStore } from "./files/store.js";
import { setNodeTime } from "./ids.js";
import { live, when, type Live } from "./live.js";
import { ACCEPTED } from "./page/invite.js";
import { showNotice } from "./page/notice.js";
import { openUserChannel, untilRetired, type UserNews } from "./page/tabs.js";
import { isOutdatedDraft, isStoredPage, reloadInto, storeRelease } from "./page/worker.js";
import { MAX_PATIENCE_MS, MIN_PATIENCE_MS } from "./silence.js";
import { NodeError, TOO_FAST, type Context, type Session } from "./types.js";
import { authorOf, eraseUser, handOver, isOtherUser } from "./users.js";
import { within } from "./util.js";
import { explain, missingIn, notGranted, originsOf } from "./wants.js";

/** How long a program waits for the session that follows its logout. */
const LOGOUT_MS = 30_000;

/** What the handles of the main entry point stand on. */
export interface ClientContext extends Context {
  at: Endpoint;
  isPage: boolean;
  routes: Connection;
  /** Changes with `session()`. */
  sessions: Live<unknown>;
  /** Returns what this page has asked for and isn't granted, as `KIND:NAME`. */
  missing(): string[];
  /** Erases the user's data after a logout, in all tabs. */
  forgetUser(): Promise<void>;
}

interface Settings extends Pick<ClientContext, "at" | "storage" | "isPage" | "closed" | "trust"> {
  close(this: void): void;
  warn(this: void, error: Error): void;
}

/**
 * Returns once all is granted: by the node, or in the stored session if the node doesn't answer.
 */
export async function openSession(
  settings: Settings,
  wants: Record<string, boolean>,
): Promise<ClientContext> {
  const { at, isPage, closed, close, warn } = settings;
  let isRetired = false;
  const storage = isPage ? untilRetired(settings.storage, () => isRetired) : settings.storage;
  let stored = await storage.get<Session>("session");
  // A link that is always slow must not be taken for a silent one.
  let handshake = (await storage.get<number>("handshake")) ?? 0;
  const [sessions, setSession] = live(stored);
  const [obstacle, setObstacle] = live<NodeError | undefined>(undefined);
  const isGranted = (session = sessions.get()) => session && !missingIn(session, wants).length;
  let saving: Promise<void> | undefined;
  let hasStarted = false;
  const session = () => sessions.get() as Session;

  /** Ends a page whose memory has a former user's data, and loads it anew after the last work. */
  const retire = async (last?: () => Promise<unknown>) => {
    isRetired = true;
    close();
    await last?.().catch(console.warn);
    location.reload();
  };
  const erase = () => eraseUser(settings.storage, session());
  const hear = ([kind, author]: UserNews): void => {
    const isOwn = author === authorOf(sessions.get());
    if (kind === "logout" && isOwn) void retire(erase);
    if (kind !== "login" || isOwn) return;
    if (hasStarted && session().user) void retire();
    else routes.reconnect();
  };
  const tell = isPage ? openUserChannel(closed, hear) : undefined;

  const takeStorage = async (next: Session): Promise<void> => {
    if (await handOver(settings.storage, next)) tell?.(["login", authorOf(next)]);
  };
  const prepare = async (next: Session): Promise<boolean> => {
    // Public visitors write no documents, whose unsent edits are in memory.
    const mustRestart = () =>
      hasStarted && isOtherUser(session(), next) && (!next.visitor || (isPage && session().user));
    if (!mustRestart()) await takeStorage(next).catch(console.warn);
    if (!mustRestart()) return true;
    if (isPage) await retire(() => takeStorage(next));
    else warn(new NodeError(403, "closed, since this link is another user's: connect again"));
    close();
    return false;
  };
  const forgetUser = async (): Promise<void> => {
    if (isPage) {
      tell?.(["logout", authorOf(session())]);
      return retire(() => erase().then(() => localStorage.removeItem(ACCEPTED)));
    }
    await erase();
    routes.reconnect();
    const hasEnded = () => obstacle.get() || !session().user;
    await within(LOGOUT_MS, when([obstacle, routes.online], hasEnded));
    // The app isn't public, or the node has gone away.
    if (session().user) close();
  };

  const routes = openConnection(at, {
    wants,
    closed,
    prepare,
    patience: () => (isPage ? patienceOf(handshake, sessions.get() === stored) : MAX_PATIENCE_MS),
    connected(session, milliseconds) {
      setNodeTime(session.now);
      const before = sessions.get();
      const isFirst = before === stored;
      const isStale = isFirst
        ? (isPage && isOutdatedDraft(session.version)) || (hasStarted && isRebound(session, before))
        : isNewDraft(session, before);
      // A page keeps the content security policy with which it was loaded.
      const hasNewPolicy = before && originsOf(session) !== originsOf(before);
      handshake = milliseconds ?? handshake;
      saving = storage.write(Object.entries({ session, handshake }));
      // A browser whose storage is full still works online.
      saving = saving.then(() => {
        if (isPage && hasNewPolicy) return reloadForPolicy();
        if (isPage && isStale) void reloadInto(session.version);
      }, console.warn);
      const missing = missingIn(session, wants);
      showNotice("error");
      showNotice("access", explain(session, missing));
      setSession(session);
      setObstacle(missing.length ? notGranted(session, missing) : undefined);
    },
    failed(error) {
      const isPassing = error.status === TOO_FAST || (error.isTemporary && isGranted());
      if (isPassing) return setObstacle(undefined);
      if (error.message === obstacle.get()?.message) return;
      if (error.status === 403) {
        const ended = withoutRoles(sessions.get());
        if (sessions.get() === stored) stored = ended;
        setSession(ended);
        endVisit(settings, ended).catch(console.warn);
      }
      showNotice("error");
      showNotice("access", { text: error.message });
      setObstacle(error);
    },
  });

  const { isConnecting, isSilent } = routes;
  await when([obstacle, isConnecting, isSilent], () =>
    obstacle.get() ? !isPage : isGranted() && (!isConnecting.get() || isSilent.get()),
  );
  if (obstacle.get()) throw obstacle.get();
  await saving;
  hasStarted = true;
  const missing = () => missingIn(session(), wants);
  return { ...settings, storage, routes, sessions, session, missing, forgetUser };
}

/** Never returns, so that no app starts under the former policy. */
async function reloadForPolicy(): Promise<void> {
  await storeRelease();
  location.reload();
  await new Promise(() => {});
}

function patienceOf(handshake: number, isFirstAttempt: boolean): number {
  // The worker has done most of the waiting for such a page.
  const least = isFirstAttempt && isStoredPage() ? MIN_PATIENCE_MS / 4 : MIN_PATIENCE_MS;
  return Math.min(Math.max(handshake, least), MAX_PATIENCE_MS);
}

function isNewDraft({ version }: Session, before?: Session): boolean {
  return Boolean(version) && version !== before?.version;
}

/**
 * Whether a name stands for another space or ledger than in the session that the app began with.
 */
function isRebound({ grants }: Session, before?: Session): boolean {
  return grants.some(({ kind, name, id }) =>
    before?.grants.some((old) => old.kind === kind && old.name === name && old.id !== id),
  );
}

/** Returns what is left of a session whose invite has ended. */
function withoutRoles(session?: Session): Session | undefined {
  if (!session?.spaces) return session;
  const none = { role: null, may_invite: false, may_invite_guests: false };
  const spaces = Object.entries(session.spaces).map(([id, space]) => [id, { ...space, ...none }]);
  return { ...session, spaces: Object.fromEntries(spaces) };
}

/** Removes the copies of files after an invite has ended. The user's writes wait for a new one. */
async function endVisit({ storage, isPage }: Settings, session?: Session): Promise<void> {
  // After a logout, none is stored.
  if (await storage.get("session")) await storage.write([["session", session]]).catch(console.warn);
  await new FileStore(storage).clear();
  if (isPage) await storeRelease();
}
