// gRPC is HTTP/2 in each way, with TLS or without.

import { once } from "node:events";

import grpc from "@grpc/grpc-js";

import { service } from "../servers/grpc.mjs";
import { action, server } from "../tools.mjs";

export const start = (site) => site.serve(["node", server("grpc.mjs"), "serve"]);

const Client = grpc.makeGenericClientConstructor(service, "Words");

/** Makes a call on a new connection. Returns what was heard, the status, and any trailer. */
async function call(site, method, word, speak) {
  const { createSsl, createInsecure } = grpc.credentials;
  // The name is for TLS alone, which names no server by its address.
  const tls = [createSsl(site.tls.pem), { "grpc.ssl_target_name_override": "localhost" }];
  const how = site.way === "https" ? tls : [createInsecure()];
  const client = new Client(new URL(site.url).host, ...how);
  const heard = [];
  const hear = (text) => text && heard.push(text.length > 100 ? `${text.length} letters` : text);
  const { requestStream, responseStream } = service[method];
  const stream = client[method](
    ...(requestStream ? [] : [word]),
    { deadline: Date.now() + 30_000 },
    ...(responseStream ? [] : [(_, text) => hear(text)]),
  );
  stream.on("data", hear).on("error", () => {});
  const ended = new Promise((resolve) => stream.on("status", resolve));
  try {
    await speak?.(stream);
    const { code, details, metadata } = await ended;
    return [...heard, code ? `${grpc.status[code]}: ${details}` : "OK", ...metadata.get("cost")];
  } finally {
    client.close();
  }
}

export const actions = [
  action("a call with a trailer", "HELLO, OK, 7", (site) => call(site, "shout", "hello")),
  action("a call of 3 MB", "3000000 letters, OK, 7", (site) =>
    call(site, "shout", "a".repeat(3e6)),
  ),
  action("a call that is refused", "INVALID_ARGUMENT: no word", (site) => call(site, "shout", "?")),
  action("a stream that ends in an error", "a, b, c, OUT_OF_RANGE: no more", (site) =>
    call(site, "spell", "abc"),
  ),
  action("a stream to the server", "a+b+c, OK", (site) =>
    call(site, "join", null, (stream) => {
      for (const word of "abc") stream.write(word);
      stream.end();
    }),
  ),
  action("both streams, each word after the last one's answer", "a!, b!, c!, OK", (site) =>
    call(site, "talk", null, async (stream) => {
      for (const word of "abc") {
        stream.write(word);
        await once(stream, "data");
      }
      stream.end();
    }),
  ),
];
