import { createClient } from "graphql-ws";
import WebSocket from "ws";

import { action, server } from "../tools.mjs";

export const start = (site) => site.serve(["node", server("graphql.mjs")]);

const add = (site, amount) =>
  site.visitor().json("POST", "/", { query: `mutation { add(amount: ${amount}) }` });

export const actions = [
  action("a query by GET, before and after a mutation", "0, 2", async (site) => {
    const total = async () => (await site.visitor().ask("/?query=%7Btotal%7D")).find(/\d+/);
    const before = await total();
    await add(site, 2);
    return [before, await total()];
  }),
  action("a subscription by WebSocket", "2, 5", async (site) => {
    class Trusting extends WebSocket {
      constructor(url, protocol) {
        super(url, protocol, { ca: site.tls.pem });
      }
    }
    const url = site.url.replace("http", "ws");
    const client = createClient({ url, webSocketImpl: Trusting, retryAttempts: 0 });
    const totals = [];
    for await (const { data } of client.iterate({ query: "subscription { total }" })) {
      if (totals.push(data.total) === 2) return totals;
      await add(site, 3);
    }
  }),
  action(
    "a refusal and its reason, by WebSocket",
    "4406 Subprotocol not acceptable",
    async (site) => {
      const page = await site.page("/?query=%7Btotal%7D");
      return page.evaluate(async () => {
        const socket = new WebSocket(location.origin.replace("http", "ws"));
        const { code, reason } = await new Promise((closed) => (socket.onclose = closed));
        return `${code} ${reason}`;
      });
    },
  ),
];
