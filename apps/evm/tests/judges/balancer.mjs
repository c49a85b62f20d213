// A load balancer that picks a random node for each request, and for each WebSocket.

import { randomInt } from "node:crypto";
import { once } from "node:events";
import { createServer, request } from "node:http";
import { connect } from "node:net";
import { pipeline } from "node:stream";

/** Starts a balancer, and returns its URL. `nodes` returns those that it may pick. */
export async function balance(nodes) {
  const pick = () => new URL(nodes()[randomInt(nodes().length)].url);
  // A broken connection closes its counterpart, which is all that a client needs to know.
  const ignore = () => {};
  const server = createServer((incoming, outgoing) => {
    const { method, headers, url: path } = incoming;
    const forwarded = request(pick(), { method, headers, path }, (answer) => {
      pipeline(answer, outgoing.writeHead(answer.statusCode, answer.headers), ignore);
    });
    forwarded.on("error", () => outgoing.destroy());
    incoming.pipe(forwarded);
  });
  server.on("upgrade", ({ url, headers }, socket, rest) => {
    const { hostname, port } = pick();
    const node = connect({ host: hostname, port, noDelay: true });
    const lines = Object.entries(headers).map(([name, value]) => `${name}: ${value}\r\n`);
    node.write(`GET ${url} HTTP/1.1\r\n${lines.join("")}\r\n`);
    node.write(rest);
    pipeline(socket, node, socket, ignore);
  });
  // Compiling blocks this process, and a timeout would then race with the next request.
  server.keepAliveTimeout = 0;
  await once(server.listen(0, "127.0.0.1").unref(), "listening");
  return `http://127.0.0.1:${server.address().port}`;
}
