// One app: what it asks for, what it has been allowed or denied, and its guests.

import type { ComponentChildren } from "preact";

import { put, remove, route } from "../common/api.js";
import type { App } from "../common/openapi.js";
import { Card } from "../common/panel.js";
import { type Access, consequence, fromKey, hasReadOnly, keyOf, words } from "./words.js";

interface Props {
  app: App;
  /** The id of the node that serves the page. */
  self: string;
  ownSpaces: string[];
  /** Waits for a change, and then draws the page anew. */
  act(change: Promise<unknown>): void;
}

const row = (kind: string, text: string, note: string, ...buttons: ComponentChildren[]) => (
  <div class={`grant ${kind}`} key={kind + text}>
    <div>
      {text}
      <small>{note}</small>
    </div>
    {buttons}
  </div>
);

export function AppCard({ app, self, ownSpaces, act }: Props) {
  const { denied = [], visitor_requests = [] } = app;
  const path = (list: string, key: string) => route`apps/${app.name}/${list}/${key}`;
  // After the first click of a double click, another button may be under the pointer.
  const button = (label: string, send: typeof put, path: string) => (
    <button class="small" onClick={({ detail }) => detail < 2 && act(send(path))}>
      {label}
    </button>
  );
  const choice = (kind: "asked" | "visitors" | "denied", access: Access) => {
    const grant = path("grants", keyOf(access));
    const readOnly = `${grant}?read_only=true`;
    return row(
      kind,
      words(access),
      consequence(access, app, ownSpaces),
      button("Allow", put, access.write ? grant : readOnly),
      hasReadOnly(access) && button("Read only", put, readOnly),
      kind !== "denied" && button("Deny", put, path("denials", keyOf(access))),
    );
  };
  const granted = (access: Access) =>
    row(
      "allowed",
      words(access),
      "Allowed",
      button("Take back", remove, path("grants", keyOf(access))),
    );
  const guest = (name: string) =>
    row("guest", name, "Has an invite", button("Revoke", remove, path("invites", name)));
  const updates = app.is_following
    ? row(
        "updates",
        "Follows its publisher",
        "New versions arrive by themselves, and keep what you have allowed",
        button("Stop following", remove, route`apps/${app.name}/following`),
      )
    : row("updates", "Stays at this version", "To follow its publisher, open the app's link");
  const isAsked = (access: Access) => app.requests.some((own) => keyOf(own) === keyOf(access));
  const byVisitors = visitor_requests.map(fromKey).filter((access) => !isAsked(access));
  return (
    <Card title={app.name}>
      <a class="open" href={app.url}>
        Open
      </a>
      <p class="soft">Published by {app.publisher === self ? "this node" : app.publisher}</p>
      {app.requests.map((access) => choice("asked", access))}
      {app.grants.map(granted)}
      {app.publisher !== self && updates}
      {byVisitors.length > 0 && (
        <h3>
          Visitors ask for
          <small>
            A visitor can ask for anything. Allow only what you know that the app needs.
          </small>
        </h3>
      )}
      {byVisitors.map((access) => choice("visitors", access))}
      {denied.length > 0 && <h3>Denied</h3>}
      {denied.map((key) => choice("denied", fromKey(key)))}
      {app.guests.length > 0 && <h3>Guests</h3>}
      {app.guests.map(guest)}
    </Card>
  );
}
