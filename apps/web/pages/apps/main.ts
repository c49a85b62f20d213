// The node's page on which the user grants apps what they ask for, and takes it back.

import type { Kind } from "../../src/types.js";
import { path } from "../../src/util.js";

interface Access {
  kind: Kind;
  name: string;
  write: boolean;
  is_offered?: boolean;
}

interface App {
  name: string;
  url: string;
  publisher: string;
  grants: Access[];
  requests: Access[];
  guests: string[];
}

/** What reading and writing mean for each kind. */
const WORDS: Record<Kind, [read: string, write: string]> = {
  space: ["Read the space", "Read and edit the space"],
  topic: ["Read messages on", "Read and send messages on"],
  blobs: ["Fetch files", "Fetch and add files"],
  service: ["Not call the service", "Call the service"],
  ledger: ["Read the ledger", "Send payments that you sign to the ledger"],
  chain: ["Read the chain", "Send transactions that you sign to the chain"],
  pipeline: ["Read the results of the pipeline", "Read the results of the pipeline"],
};

const find = <T extends HTMLElement>(selector: string) => document.querySelector(selector) as T;

function element(tag: string, properties: object, ...children: (Node | string)[]): HTMLElement {
  const made = Object.assign(document.createElement(tag), properties);
  made.append(...children);
  return made;
}

async function call<T>(method: string, route: string): Promise<T> {
  const token = find<HTMLInputElement>("input").value.trim();
  const headers: HeadersInit = token ? { authorization: `Bearer ${token}` } : {};
  const answer = await fetch(route, { method, headers }).catch(() => {
    throw new Error("The node doesn't answer. Start it, and try again.");
  });
  find("form").hidden = answer.status !== 401 && answer.status !== 403;
  if (!answer.ok) throw new Error(((await answer.json()) as { detail: string }).detail);
  return (await answer.json()) as T;
}

const button = (label: string, method: string, route: string) =>
  element("button", { onclick: () => show(call(method, route)) }, label);

const row = (className: string, text: string, note: string, ...buttons: Node[]) =>
  element("div", { className }, element("div", {}, text, element("small", {}, note)), ...buttons);

const words = ({ kind, name, write }: Access) =>
  `${WORDS[kind][write ? 1 : 0]} ${name && `“${name}”`}`;

function card(app: App, ownSpaces: string[]): HTMLElement {
  const route = ({ kind, name }: Access) =>
    path`/v1/apps/${app.name}/grants/${name ? `${kind}:${name}` : kind}`;
  const whose = ({ kind, name, is_offered }: Access) => {
    if (app.grants.some((grant) => grant.kind === kind && grant.name === name)) {
      return "The ticket brings another one than the app uses now. Nothing is copied to it";
    }
    if (is_offered) return "Shared with all who have the app's ticket";
    if (kind !== "space") return "";
    return ownSpaces.includes(name) ? "Your existing space, with all in it" : "A new, empty space";
  };
  const request = (asked: Access) => {
    const readOnly = `${route(asked)}?read_only=true`;
    const buttons = [button("Allow", "PUT", asked.write ? route(asked) : readOnly)];
    if (asked.write && asked.kind !== "service") buttons.push(button("Read only", "PUT", readOnly));
    return row("row asked", words(asked), whose(asked), ...buttons);
  };
  const grant = (granted: Access) =>
    row("row", words(granted), "Allowed", button("Take back", "DELETE", route(granted)));
  const guest = (name: string) => {
    const invite = path`/v1/apps/${app.name}/invites/${name}`;
    return row("row", name, "Has an invite", button("Revoke", "DELETE", invite));
  };
  return element(
    "section",
    { className: "card" },
    element("h2", {}, element("a", { href: app.url }, app.name)),
    element("p", { className: "soft whole" }, `Published by ${app.publisher}`),
    ...app.requests.map(request),
    ...app.grants.map(grant),
    ...app.guests.map(guest),
  );
}

/** Draws the page after an action. It never changes by itself, under a finger that clicks. */
async function show(action?: Promise<unknown>): Promise<void> {
  const notice = find("#notice");
  try {
    await action;
    const apps = await call<App[]>("GET", "/v1/apps");
    const { spaces } = await call<{ spaces: { id: string; name: string }[] }>("GET", "/v1/spaces");
    const ownSpaces = spaces.flatMap(({ id, name }) => [id, name]);
    const named = apps.filter((app) => `#${app.name}` === location.hash);
    const cards = (named.length ? named : apps).map((app) => card(app, ownSpaces));
    const none = "No apps yet. Serve a folder with “aether app run FOLDER”.";
    find("#apps").replaceChildren(...(cards.length ? cards : [none]));
    notice.hidden = true;
  } catch (error) {
    Object.assign(notice, { hidden: false, textContent: (error as Error).message });
  }
}

find("form").onsubmit = (event) => {
  event.preventDefault();
  void show();
};
addEventListener("hashchange", () => show());
await show();
