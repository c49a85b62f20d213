// What an app asks for, and what its user is told while something is missing.

import type { Notice } from "./page/notice.js";
import { NodeError, type Grant, type Kind, type Session } from "./types.js";

const NAMED = ["space", "topic", "service", "ledger", "chain", "pipeline", "origin"];
const UNNAMED = ["blobs", "spaces", "invites"];
const ORIGIN =
  /^((https|wss):\/\/(\*\.)?[a-z\d.-]+|(http|ws):\/\/(localhost|127\.0\.0\.1))(:\d+)?$/;
const DEFAULT_PORT = /^((https|wss):.*:443|(http|ws):.*:80)$/;

export type Wants = { [kind in Exclude<Kind, "blobs">]?: string | string[] } & {
  blobs?: boolean;
  /** To create and join spaces. */
  spaces?: boolean;
  /** To invite people to the app's spaces, and to expel them. */
  invites?: boolean;
  /** Outside servers, such as `https://api.example.com`, for requests, pictures and frames. */
  origin?: string | string[];
};

const text = (kind: string, name: unknown) => (UNNAMED.includes(kind) ? kind : `${kind}:${name}`);

/** Returns each want as `KIND:NAME`, and whether it is for writing. */
export function listWants(reads: Wants = {}, writes: Wants = {}): Record<string, boolean> {
  return Object.fromEntries([...asked(reads, false), ...asked(writes, true)]);
}

function asked(wants: Wants, write: boolean): [string, boolean][] {
  return Object.entries(wants).flatMap(([kind, names]) => {
    const kinds = [...NAMED, ...UNNAMED];
    if (!kinds.includes(kind)) throw new TypeError(`can't ask for "${kind}": expected ${kinds}`);
    if (kind === "spaces" && names && names !== true) {
      throw new TypeError(`can't ask for "spaces" by name: use "space"`);
    }
    const all = [names || []].flat();
    const invalid =
      kind === "origin" &&
      all.find((name) => !ORIGIN.test(`${name}`) || DEFAULT_PORT.test(`${name}`));
    if (invalid) {
      const expected = `expected one like "https://api.example.com", in lower case, without a path or the default port`;
      throw new TypeError(`invalid origin "${invalid}": ${expected}`);
    }
    return all.map((name): [string, boolean] => [text(kind, name), write]);
  });
}

/** Returns the outside origins that a session's pages may use, as one text. */
export function originsOf({ grants }: Session): string {
  const origins = grants.filter(({ kind }) => (kind as string) === "origin");
  return String(origins.map(({ name }) => name).sort());
}

/** Returns the wants that the app must wait for. The public starts with whatever it has. */
export function missingIn(session: Session, wants: Record<string, boolean>): string[] {
  if (session.visitor) return [];
  const settled = session.grants.map(({ kind, name }) => text(kind, name));
  return Object.keys(wants).filter((want) => !settled.includes(want));
}

export function findGrant({ grants, visitor }: Session, kind: Kind, name: string): Grant {
  const ofKind = grants.filter((one) => one.kind === kind);
  const grant = ofKind.find((one) => one.name === name) ?? ofKind.find((one) => one.id === name);
  if (grant) return grant;
  if (visitor) throw new NodeError(403, `${kind}:${name} is not open to the public`);
  throw new NodeError(403, `${kind}:${name} is not granted: add it to \`wants\``);
}

/** Whether the present user may write, which a sign-up changes while the page is open. */
export const mayWrite = ({ grants }: Session, id: string) =>
  grants.some((grant) => grant.id === id && grant.write);

export function checkSignedUp({ visitor, may_sign_up }: Session): void {
  if (visitor !== "anonymous") return;
  const advice = may_sign_up
    ? "sign up first"
    : "ask the host for an invite, or to let you sign up";
  throw new NodeError(403, `anonymous visitors can only read: ${advice}`);
}

/** Returns why a program can't start. */
export function notGranted({ app, consent, denied }: Session, missing: string[]): NodeError {
  const state = missing.some((want) => denied?.includes(want)) ? "denied" : "not granted";
  const command = `run \`aether app grant ${app} ${missing.join(" ")}\` at the node`;
  return new NodeError(403, `${state}: ${consent ? "" : "ask the host to "}${command}`);
}

/** Returns why a page can't start, or why it stays empty. */
export function explain(session: Session, missing: string[]): Notice | undefined {
  if (!missing.length) return explainRoles(session);
  const link = session.consent;
  const all = missing.join(", ");
  const denied = missing.filter((want) => session.denied?.includes(want)).join(", ");
  if (link && denied) return { text: `This app needs ${denied}, which you denied. Review…`, link };
  if (link) return { text: `This app asks for ${all}. Review…`, link };
  const state = denied ? `${denied}, which its host denied` : `${all}, which isn't allowed yet`;
  return { text: `This app needs ${state}. Ask the person who invited you to allow it.` };
}

function explainRoles({ grants, spaces, user }: Session): Notice | undefined {
  // The spaces that a user has joined in the app are named by their ids, and the app lists them.
  const needed = grants
    .filter(({ name, id }) => name !== id)
    .flatMap(({ id }) => spaces?.[id] ?? []);
  const shut = needed.find(({ role, access }) => !role && ["granted", "private"].includes(access));
  if (!shut || !user) return undefined;
  const advice = user.is_guest
    ? "Ask the person who invited you."
    : `Ask its owner for an invite, or for a role for your node, ${user.node}.`;
  return {
    text: `You have no role in the space “${shut.name}”, so you can't see its content. ${advice}`,
  };
}
