// A reverse proxy that puts a node below a path.
//
// Run alone, it also serves the dashboard from this folder, so that a change can be seen after
// `npm run build`, without building the program: node tests/dashboard-proxy.mjs http://127.0.0.1:7101

import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer, request } from "node:http";
import { join } from "node:path";
import { pipeline } from "node:stream";

const PREFIX = "/below/here";

const FILES = new Map([
  ["/", ["text/html", "pages/dashboard/index.html"]],
  ["/dashboard/dashboard.js", ["text/javascript", "built/dashboard.js"]],
  ["/dashboard/dashboard.css", ["text/css", "built/dashboard.css"]],
  ["/dashboard/shared.css", ["text/css", "built/shared.css"]],
]);

/** Answers for the dashboard's files with those in this folder. */
export function localFile(path) {
  const [type, file] = FILES.get(path) ?? [];
  return file && { type, body: readFileSync(join(import.meta.dirname, "..", file)) };
}

/** Starts the proxy. If `intercept` returns an answer for a path, the node isn't asked. */
export async function startProxy(api, intercept = () => undefined) {
  const server = createServer(async (asked, answer) => {
    if (!asked.url.startsWith(`${PREFIX}/`)) return answer.writeHead(404).end();
    const path = asked.url.slice(PREFIX.length);
    const own = await intercept(path);
    if (own) return answer.writeHead(200, { "content-type": own.type }).end(own.body);
    const { method, headers } = asked;
    const onward = request(api + path, { method, headers }, (reply) => {
      answer.writeHead(reply.statusCode, reply.headers).flushHeaders();
      pipeline(reply, answer, () => {});
    });
    asked.pipe(onward.on("error", () => answer.destroy()));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const close = () => server.close().closeAllConnections();
  return { url: `http://127.0.0.1:${server.address().port}${PREFIX}/`, close };
}

if (process.argv[1] === import.meta.filename) {
  console.log((await startProxy(process.argv[2], localFile)).url);
}
