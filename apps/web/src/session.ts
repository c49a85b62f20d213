// The start of a client: it waits for the grants, and keeps the session stored for offline use.

import { openConnection, type Connection, type Endpoint } from "./connection.js";
import { FileStore } from "./files/store.js";
import { live, when, type Live } from "./live.js";
import { showNotice } from "./page/notice.js";
import { isStoredPage, reloadInto, storeRelease } from "./page/worker.js";
import { MAX_PATIENCE_MS, MIN_PATIENCE_MS } from "./silence.js";
import type { Context, NodeError, Session } from "./types.js";
import { explain, missingIn, notGranted } from "./wants.js";

/** What the handles of the main entry point stand on. */
export interface ClientContext extends Context {
  at: Endpoint;
  isPage: boolean;
  routes: Connection;
  /** Changes with `session()`. */
  sessions: Live<unknown>;
  /** Returns what this page has asked for and isn't granted, as `KIND:NAME`. */
  missing(): string[];
}

type Settings = Omit<ClientContext, "routes" | "session" | "sessions" | "missing">;

/**
 * Returns once all is granted: by the node, or in the stored session if the node doesn't answer.
 */
export async function openSession(
  settings: Settings,
  wants: Record<string, boolean>,
): Promise<ClientContext> {
  const { at, storage, isPage, closed } = settings;
  let stored = await storage.get<Session>("session");
  // A link that is always slow must not be taken for a silent one.
  let handshake = (await storage.get<number>("handshake")) ?? 0;
  const [sessions, setSession] = live(stored);
  const [obstacle, setObstacle] = live<NodeError | undefined>(undefined);
  const isGranted = (session = sessions.get()) => session && !missingIn(session, wants).length;
  let saving: Promise<void> | undefined;
  let hasStarted = false;

  const routes = openConnection(at, {
    wants,
    closed,
    patience: () => (isPage ? patienceOf(handshake, sessions.get() === stored) : MAX_PATIENCE_MS),
    connected(session, milliseconds) {
      const before = sessions.get();
      const isStale =
        before === stored ? hasStarted && isRebound(session, before) : isNewDraft(session, before);
      handshake = milliseconds ?? handshake;
      saving = storage.write(Object.entries({ session, handshake }));
      // A browser whose storage is full still works online.
      saving = saving.then(
        () => void (isPage && isStale && reloadInto(session.version)),
        console.warn,
      );
      const missing = missingIn(session, wants);
      showNotice("error");
      showNotice("access", explain(session, missing));
      setSession(session);
      setObstacle(missing.length ? notGranted(session, missing) : undefined);
    },
    failed(error) {
      if (closed.aborted || (error.isTemporary && isGranted())) return setObstacle(undefined);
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
  const session = () => sessions.get() as Session;
  return { ...settings, routes, sessions, session, missing: () => missingIn(session(), wants) };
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
  await storage.write([["session", session]]).catch(console.warn);
  await new FileStore(storage).clear();
  if (isPage) await storeRelease();
}
