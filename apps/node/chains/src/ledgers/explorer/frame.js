// What surrounds every page: the search box, the notice, and the question for a token.

import { useToken } from "./ask.js";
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
