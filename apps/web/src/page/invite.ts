// An app's own service worker may answer every navigation with the app, also that of an invite's
// link. The app then gives way to the node's page, which only a navigation fails to reach.

import { request, type Endpoint } from "../connection.js";
import { showNotice } from "./notice.js";

const PAGE = "/_aether/invite";
/** Where the hash of the last accepted token is. The app can read that, so it isn't the token. */
export const ACCEPTED = "aether invite";

export const isAtInvite = () => location.pathname === PAGE;

/** Shows the invite's page in place of the app. That page then opens the app anew. */
export async function showInvite(at: Endpoint): Promise<never> {
  try {
    const html = await (await request(at, "invite", { cache: "no-store" })).text();
    const page = new DOMParser().parseFromString(html, "text/html");
    document.documentElement.replaceWith(page.documentElement);
    // The scripts of a parsed page don't run.
    const script = document.createElement("script");
    document.head.append(Object.assign(script, { type: "module", src: `${PAGE}.js` }));
  } catch {
    showNotice("access", { text: "The app's node doesn't answer. Open the link again later." });
  }
  return new Promise(() => {});
}
