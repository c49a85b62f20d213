// Trades the token in an invite's link for a cookie, and opens the app. While the node is away, the
// service worker serves this page, and the link that the browser has used opens the stored app.
// A group link first asks for the new guest's name.

import { ACCEPTED } from "../../src/page/invite.js";
import { newSecret, toHex, toJson } from "../../src/util.js";
import type { Problem } from "../common/openapi.js";

/** How long the node may take if the stored app would do. */
const PATIENCE_MS = 1500;
/** The status for a group link by which this browser hasn't joined yet. */
const NEEDS_NAME = 428;
const AWAY = "The app's node doesn't answer. Open the link again later.";

const say = (text: string) => document.querySelector("p")?.replaceChildren(text);
const openApp = () => location.replace("/");
const token = location.hash.slice(1);
const headers = { authorization: `Bearer ${token}`, "content-type": "application/json" };

async function hashToken(): Promise<string> {
  const hash = await crypto.subtle.digest("SHA-256", new TextEncoder().encode(token));
  return toHex(new Uint8Array(hash));
}

/** Another's link must not open the app as the browser's present user. */
async function opensStoredApp(): Promise<boolean> {
  if (!navigator.serviceWorker.controller) return false;
  const find = (file: string) => caches.match(file, { ignoreSearch: true, ignoreVary: true });
  const page = (await find("/index.html")) ?? (await find("/"));
  return Boolean(page) && [null, await hashToken()].includes(localStorage.getItem(ACCEPTED));
}

async function accept(): Promise<void> {
  // Pages without HTTPS have no worker and no hashes.
  const isStored = await opensStoredApp().catch(() => false);
  // A browser that hasn't stored this link waits for the answer.
  const isKnown = isStored && localStorage.getItem(ACCEPTED);
  const timer = isKnown ? setTimeout(openApp, PATIENCE_MS) : undefined;
  const init = { method: "POST", headers, keepalive: true };
  const answer = await fetch(location.pathname, init).catch(() => undefined);
  clearTimeout(timer);
  if (!answer || answer.status >= 500) return isStored ? openApp() : say(AWAY);
  return answer.status === NEEDS_NAME ? askForName() : enter(answer);
}

function askForName(): void {
  const form = document.querySelector("form");
  const input = form?.querySelector("input");
  const button = form?.querySelector("button");
  if (!form || !input || !button) return;
  say("Choose the name that the others in this app will see.");
  form.hidden = false;
  input.focus();
  // A repeated request uses up none of the link's places.
  const attempt = newSecret();
  form.onsubmit = async (event) => {
    event.preventDefault();
    button.disabled = true;
    const body = toJson({ name: input.value.trim(), attempt });
    const answer = await fetch("/_aether/sign-up", { method: "POST", headers, body }).catch(
      () => {},
    );
    if (answer) await enter(answer).catch(() => say(AWAY));
    else say(AWAY);
    button.disabled = Boolean(answer?.ok);
  };
}

/** Opens the app, or says why the node has refused. */
async function enter(answer: Response): Promise<void> {
  if (!answer.ok) return say(((await answer.json()) as Problem).detail);
  await hashToken()
    .then((hash) => localStorage.setItem(ACCEPTED, hash))
    .catch(() => {});
  openApp();
}

addEventListener("hashchange", () => location.reload());
await accept().catch(() => say(AWAY));
