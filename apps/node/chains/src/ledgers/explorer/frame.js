// What surrounds every page: the search box, the notices, and the question for a token.

import { json, useToken } from "./ask.js";
import { make } from "./parts.js";

export function askForToken(detail, retry) {
  const input = make("input", { type: "password", ariaLabel: "Token", placeholder: "Token" });
  const form = make("form", input, {
    onsubmit: (event) => {
      event.preventDefault();
      useToken(input.value.trim());
      retry();
    },
  });
  return [make("h1", "API token required"), make("p.soft", detail), form];
}

export function notify(text) {
  const notice = document.getElementById("notice");
  notice.textContent = text;
  notice.hidden = text === "";
}

const HEALTH_PULSE_MS = 2000;

// Returns what is wrong with a ledger or chain on this node, a line for each thing.
function troubles({ state, condition, summary, concerns }) {
  const own = {
    stopped: `This node has stopped serving (${summary}). Use another node.`,
    unavailable: `This page may be out of date (${summary}).`,
  }[state];
  return [
    condition !== "working" && (own ?? `Status: ${summary}.`),
    ...concerns.map((concern) => `Warning: ${concern.summary}.`),
  ].filter(Boolean);
}

/** Shows the health of the group with this id, or of none, until the page is left. */
export async function watchHealth(id, signal) {
  const banner = document.getElementById("health");
  if (banner.dataset.of !== id) banner.hidden = true;
  banner.dataset.of = id;
  while (id && !signal.aborted) {
    // The other notice tells of a node that doesn't answer.
    const health = await json(`groups/${id}/health`, { signal }).catch(() => undefined);
    if (signal.aborted) return;
    const text = health ? troubles(health).join("\n") : "";
    if (banner.textContent !== text) banner.textContent = text;
    banner.className = health?.state ?? "";
    banner.hidden = text === "";
    await new Promise((done) => setTimeout(done, HEALTH_PULSE_MS));
  }
}

export function listenToSearch() {
  document.getElementById("search").addEventListener("submit", (event) => {
    event.preventDefault();
    const what = new FormData(event.target).get("what").trim();
    const [id] = location.hash.replace(/^#\//, "").split("/");
    if (!what || !id) return;
    location.hash = `#/${id}/search/${encodeURIComponent(what)}`;
    event.target.reset();
  });
}
