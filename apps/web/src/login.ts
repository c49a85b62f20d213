// Signing up at a public app, and logging out.

import { request } from "./connection.js";
import { derive, when, type Live } from "./live.js";
import type { ClientContext } from "./session.js";
import { NodeError } from "./types.js";
import { countUnsent } from "./users.js";
import { newSecret, toJson, within } from "./util.js";

const REQUEST_MS = 30_000;

export interface LogoutOptions {
  /** Logs out though writes are unsent, which are then lost. */
  discard?: boolean;
}

export interface Login {
  /** Whether the visitor is anonymous, and the app takes sign-ups. */
  readonly maySignUp: Live<boolean>;
  /** Makes an anonymous visitor a user. Returns the secret link with which they log in again. */
  signUp(this: void, name: string): Promise<string>;
  /** Removes the visitor's login and data from this browser. The app's tabs then reload. */
  logout(this: void, options?: LogoutOptions): Promise<void>;
}

export function openLogin(context: ClientContext): Login {
  const { at, routes, session, sessions, storage } = context;
  const post = (route: string, body?: object) =>
    // A program's former token must not be taken for a group link.
    request({ ...at, headers: withoutToken(at.headers) }, route, {
      method: "POST",
      headers: { "content-type": "application/json" },
      body: body && toJson(body),
      signal: AbortSignal.timeout(REQUEST_MS),
    });

  // A sign-up whose answer was lost gives the same user when it is repeated.
  let attempt = newSecret();
  const signUp = async (name: string) => {
    const { user, visitor } = session();
    if (user) throw new NodeError(409, `can't sign up: "${user.name}" is logged in`);
    if (!visitor) throw new NodeError(404, "this node takes no sign-ups: upgrade it");
    const answer = await post("sign-up", { name, attempt }).catch((error: NodeError) => {
      // The browser has a cookie that is newer than its socket.
      if (error.status === 409) routes.reconnect();
      throw error;
    });
    const { link } = (await answer.json()) as { link: string };
    attempt = newSecret();
    if (!context.isPage) at.headers.authorization = `Bearer ${new URL(link).hash.slice(1)}`;
    routes.reconnect();
    // The link is the only way back to this user, so it is returned even without a connection.
    await within(
      REQUEST_MS,
      when([routes.online], () => routes.online.get() && session().user),
    );
    return link;
  };

  const logout = async ({ discard }: LogoutOptions = {}) => {
    const { user, visitor } = session();
    if (visitor === "anonymous") return;
    if (!user?.is_guest) throw new NodeError(403, "only a visitor can log out");
    const unsent = discard ? 0 : await countUnsent(storage);
    if (unsent) {
      const advice = "wait until they are sent, or pass `{ discard: true }`";
      throw new NodeError(409, `can't log out with unsent writes (${unsent}): ${advice}`);
    }
    await post("logout");
    delete at.headers.authorization;
    await context.forgetUser();
  };

  return {
    maySignUp: derive([sessions], () => !session().user && Boolean(session().may_sign_up)),
    // A double click must not make two users.
    signUp: (name) => storage.lock("sign up", () => signUp(name)),
    logout,
  };
}

function withoutToken(headers: Record<string, string>): Record<string, string> {
  return Object.fromEntries(Object.entries(headers).filter(([name]) => name !== "authorization"));
}
