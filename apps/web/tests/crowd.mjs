// Many visitors of a public app, each at an address of their own.

import { once } from "node:events";
import { request } from "node:http";

import WebSocket from "ws";

/** The node believes this header from its own machine, as it would a proxy's. */
function headersOf(origin, number, token) {
  const address = `10.0.${number >> 8}.${number & 255}`;
  const headers = { host: new URL(origin).host, "x-forwarded-for": address };
  return token ? { ...headers, authorization: `Bearer ${token}` } : headers;
}

/** Returns the status of a sign-up, and the visitor's token. */
export async function signUp(origin, number, name) {
  const { port } = new URL(origin);
  const options = { host: "127.0.0.1", port, method: "POST", path: "/_aether/sign-up" };
  const sent = request({ ...options, headers: headersOf(origin, number), agent: false });
  const [answer] = await once(sent.end(JSON.stringify({ name })), "response");
  const { link } = JSON.parse(Buffer.concat(await answer.toArray()));
  return { status: answer.statusCode, token: link?.split("#")[1] };
}

/** Connects as a page does. `call` repeats nothing, and `events` has those of all its watches. */
export async function visit(t, origin, number, token) {
  const url = `ws://127.0.0.1:${new URL(origin).port}/_aether/socket`;
  const socket = new WebSocket(url, { headers: headersOf(origin, number, token) });
  t.after(() => socket.terminate());
  const { session } = JSON.parse((await once(socket, "message"))[0]);
  const waiting = new Map();
  const events = [];
  socket.on("message", (data) => {
    const message = JSON.parse(data);
    if (message.event) events.push(message.event);
    else waiting.get(message.id)?.(message);
  });
  const space = session.grants.find(({ kind }) => kind === "space").id;
  const call = (method, route, body) =>
    new Promise((resolve) => {
      const id = waiting.size + 1;
      waiting.set(id, resolve);
      const path = `/v1/spaces/${space}/${route}`;
      socket.send(JSON.stringify({ call: { id, method, path, body } }));
    });
  return { socket, session, events, call };
}

/** Connects readers, who each watch the map `posts` and read its last page. */
export async function readers(t, origin, count) {
  const all = [];
  const connect = async (number) => {
    const reader = await visit(t, origin, 1000 + number);
    await reader.call("GET", "events/posts");
    const page = await reader.call("GET", "maps/posts?reverse=true&limit=20");
    if (page.status !== 200) throw new Error(JSON.stringify(page));
    return reader;
  };
  while (all.length < count) {
    const length = Math.min(20, count - all.length);
    const some = Array.from({ length }, (_, index) => connect(all.length + index));
    all.push(...(await Promise.all(some)));
  }
  return all;
}
