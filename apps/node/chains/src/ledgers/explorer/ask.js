// API requests to the node that serves these pages.

const TOKEN = "aether token";
// Relative, so that the pages also work below a proxy's path.
const API = new URL("../v1/", import.meta.url).href;

/** An error response from the node. */
export class Refused extends Error {
  constructor(status, detail) {
    super(detail);
    this.status = status;
  }
}

/** Sends a request, with the most recently entered token if there is one. A body is posted. */
export async function ask(path, { signal, headers = {}, body } = {}) {
  const token = sessionStorage.getItem(TOKEN);
  const shown = token ? { ...headers, authorization: `Bearer ${token}` } : headers;
  const posted = body && { method: "POST", body: JSON.stringify(body) };
  if (body) shown["content-type"] = "application/json";
  const answer = await fetch(API + path, { signal, headers: shown, ...posted });
  if (answer.ok) return answer;
  const problem = await answer.json().catch(() => ({}));
  throw new Refused(answer.status, problem.detail ?? `HTTP status ${answer.status}`);
}

export const json = async (path, options) => (await ask(path, options)).json();

export const octets = async (path, options) =>
  new Uint8Array(await (await ask(path, options)).arrayBuffer());

// Follows server-sent events while the page is shown. (An EventSource can't send a token.)
export async function follow(path, last, signal, hear) {
  while (!signal.aborted) {
    try {
      const headers = last === undefined ? {} : { "last-event-id": last };
      const { body } = await ask(path, { signal, headers });
      const reader = body.pipeThrough(new TextDecoderStream()).getReader();
      for (let text = ""; ;) {
        const { done, value } = await reader.read();
        if (done) break;
        const events = (text + value).split("\n\n");
        text = events.pop();
        for (const event of events) {
          const field = (name) =>
            event
              .split("\n")
              .find((line) => line.startsWith(`${name}:`))
              ?.slice(name.length + 1);
          last = field("id")?.trim() ?? last;
          if (field("data")) hear(JSON.parse(field("data")));
        }
      }
    } catch (error) {
      if (signal.aborted) return;
    }
    await new Promise((done) => setTimeout(done, 1000));
  }
}

/** Sets the token for all further requests, until the tab is closed. */
export const useToken = (token) => sessionStorage.setItem(TOKEN, token);
