// Says in words what a grant allows.

import type { App, AppRequest, AppResource } from "../common/openapi.js";

export type Access = Pick<AppRequest, "kind" | "name" | "write">;

/** What each kind allows, and what is left of it if it is read only. */
const WORDS: Record<AppResource, [full: string, readOnly?: string]> = {
  space: ["Read and edit the space", "Read the space"],
  spaces: ["Create new spaces on this node, and join others by a link"],
  invites: ["Invite people to the app's spaces, and expel them"],
  topic: ["Read and send messages on", "Read messages on"],
  blobs: ["Fetch and add files", "Fetch files"],
  service: ["Call the service"],
  ledger: ["Send payments that you sign to the ledger", "Read the ledger"],
  chain: ["Send transactions that you sign to the chain", "Read the chain"],
  pipeline: ["Read the results of the pipeline", "Read the results of the pipeline"],
  origin: ["Exchange data with the outside server", "Exchange data with the outside server"],
};

/** Writes a grant as routes and commands name it. */
export const keyOf = ({ kind, name }: Access) => (name ? `${kind}:${name}` : kind);

export function fromKey(key: string): Access {
  const [kind, ...name] = key.split(":");
  return { kind: kind as AppResource, name: name.join(":"), write: true };
}

export function words({ kind, name, write }: Access): string {
  const [full, readOnly = `Not ${full.toLowerCase()}`] = WORDS[kind];
  return `${write ? full : readOnly} ${name && `“${name}”`}`;
}

export function hasReadOnly({ kind, write }: Access): boolean {
  const [full, readOnly = full] = WORDS[kind];
  return write && readOnly !== full;
}

/** Says what the user would give away. `ownSpaces` has the names and ids of the node's spaces. */
export function consequence(access: Access & Partial<AppRequest>, app: App, ownSpaces: string[]) {
  const { kind, name, is_offered } = access;
  if (is_offered && app.grants.some((grant) => keyOf(grant) === keyOf(access))) {
    return "The ticket brings another one than the app uses now. Nothing is copied to it";
  }
  if (kind === "origin") {
    const where = name.includes("*") ? "any server under that name" : "this server";
    return `The app can send all that it reads, and all that you type, to ${where}, also from its visitors' browsers. It can show pictures, styles and frames from there, but loads no scripts`;
  }
  if (kind === "spaces") return "They are stored here. The app sees none of your other spaces";
  if (kind === "invites") {
    return "Whoever gets a link can read or edit. A guest also gets the app's other grants";
  }
  if (is_offered) return "Shared with all who have the app's ticket";
  if (kind !== "space") return "";
  const own = ownSpaces.includes(name)
    ? "Your existing space, with all in it"
    : "A new, empty space";
  // Only the app's own requests say whether its ticket offers the space.
  return is_offered === false ? own : `${own}, unless the app's ticket brings a shared one`;
}
