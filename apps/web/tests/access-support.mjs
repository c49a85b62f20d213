// Somebody at an app's origin, who sends requests and calls exactly as they are spelled.

import { once } from "node:events";
import { request } from "node:http";

import WebSocket from "ws";

import { eventually } from "./support.mjs";

const TOO_FAST = 429;

/** Repeats a question while it is over the rate, or its socket closes. */
const answerTo = (ask) =>
  eventually(async () => {
    const answer = await ask();
    return answer.status !== TOO_FAST && answer;
  });

export class Caller {
  #socket;
  #lastId = 0;

  /** `login` has the headers that say who this is. */
  constructor(origin, login = {}) {
    const { host, port } = new URL(origin);
    this.port = port;
    this.headers = { host, ...login };
  }

  /** Returns `{ status, text, headers }`. A body that isn't text is sent as JSON. */
  request(method, path, body, headers = {}) {
    const options = { host: "127.0.0.1", port: this.port, method, path, agent: false };
    const content = typeof body === "object" ? JSON.stringify(body) : body;
    options.headers = { ...this.headers, ...headers };
    if (content) options.headers["content-length"] = Buffer.byteLength(content);
    return answerTo(async () => {
      const [answer] = await once(request(options).end(content), "response");
      const text = Buffer.concat(await answer.toArray()).toString();
      return { status: answer.statusCode, text, headers: answer.headers };
    });
  }

  /** Returns `{ status, text }`. A watch gives 200 once it is open. */
  call(method, path, body) {
    return answerTo(async () => {
      const socket = await this.#connect();
      if (socket.status) return socket;
      const id = ++this.#lastId;
      let text = "";
      return new Promise((resolve) => {
        const end = (status) => {
          socket.off("message", hear).off("close", closed);
          resolve({ status, text });
        };
        const closed = () => end(TOO_FAST);
        const hear = (data) => {
          const message = JSON.parse(data);
          if (message.id !== id) return;
          text += message.bytes ? atob(message.bytes) : data;
          if (message.status) return end(message.status);
          socket.send(JSON.stringify({ cancel: id }));
          end(200);
        };
        socket.on("message", hear).on("close", closed);
        socket.send(JSON.stringify({ call: { id, method, path, body } }));
      });
    });
  }

  close() {
    this.#socket?.terminate();
    this.#socket = undefined;
  }

  /** Returns the socket, or its refusal. It lasts through changes, unless the node closes it. */
  async #connect() {
    if (this.#socket?.readyState === WebSocket.OPEN) return this.#socket;
    const url = `ws://127.0.0.1:${this.port}/_aether/socket`;
    const socket = (this.#socket = new WebSocket(url, { headers: this.headers }));
    return new Promise((resolve) => {
      socket.on("error", () => {}).once("message", () => resolve(socket));
      socket.once("close", () => resolve({ status: TOO_FAST }));
      socket.once("unexpected-response", (_, { statusCode }) => {
        resolve({ status: statusCode, text: "" });
        socket.terminate();
      });
    });
  }
}
