// The wallet page. Opened by an app, it answers that app's requests: see src/ledger/popup.ts.
// Opened directly, it lists the user's accounts.

import { messageOf } from "../common/api.js";
import { showAccounts } from "./home.js";
import { loadWallet } from "./keys.js";
import { button, note, show, title } from "./parts.js";
import { type Request, showRequest } from "./requests.js";
import { decline, originLine } from "./signing.js";

const app: Window | null = window.opener;
let current: Request | undefined;

async function render(): Promise<void> {
  const request = current;
  if (app && !request) return show(note("Waiting for the app…"));
  try {
    if (!isSecureContext) throw new Error("the wallet needs HTTPS, or an address on localhost");
    const wallet = await loadWallet();
    if (request !== current) return;
    if (request) showRequest(request, wallet, render);
    else await showAccounts(wallet, render);
  } catch (error) {
    show(
      request && originLine(request),
      title(request ? "Nothing was signed" : "The wallet can't open"),
      <p role="alert">{messageOf(error)}</p>,
      <div class="actions">
        {request && decline(request)}
        {button("Try again", render)}
      </div>,
    );
  }
}

addEventListener("message", ({ source, origin, data }) => {
  // A request stays until the user answers it: an app can't swap what the user is reading.
  if (!app || source !== app || origin === "null" || current) return;
  if (data === "hello") return app.postMessage("ready", origin);
  const request: Request = {
    origin,
    data,
    answer(answer) {
      if (current !== request) return;
      current = undefined;
      // If the app's window has gone to another origin, the browser drops the answer.
      app.postMessage(answer, origin);
      show(title("Back to the app"), note("The app has your answer. You can close this window."));
    },
  };
  current = request;
  void render();
});

app?.postMessage("ready", "*");
void render();
