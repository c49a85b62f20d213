// Trades the token in an invite's link for a cookie, and opens the app.

import type { Problem } from "../shared/openapi.js";

const say = (text: string) => document.querySelector("p")?.replaceChildren(text);

addEventListener("hashchange", () => location.reload());
try {
  const headers = { authorization: `Bearer ${location.hash.slice(1)}` };
  const answer = await fetch(location.pathname, { method: "POST", headers });
  if (answer.ok) location.replace("/");
  else say(((await answer.json()) as Problem).detail);
} catch {
  say("The app's node doesn't answer. Open the link again later.");
}
