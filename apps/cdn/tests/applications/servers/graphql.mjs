// A GraphQL server: queries and mutations by HTTP, subscriptions by WebSocket.

import { EventEmitter, on } from "node:events";
import { createServer } from "node:http";

import { buildSchema } from "graphql";
import { createHandler } from "graphql-http/lib/use/http";
import { useServer } from "graphql-ws/use/ws";
import { WebSocketServer } from "ws";

const schema = buildSchema(`
  type Query { total: Int }
  type Mutation { add(amount: Int): Int }
  type Subscription { total: Int }
`);
const changes = new EventEmitter();
let total = 0;

function add({ amount }) {
  changes.emit("total", (total += amount));
  return total;
}

async function* totals() {
  const later = on(changes, "total");
  yield { total };
  for await (const [total] of later) yield { total };
}

const server = createServer(createHandler({ schema, rootValue: { total: () => total, add } }));
useServer({ schema, roots: { subscription: { total: totals } } }, new WebSocketServer({ server }));
server.listen(process.env.PORT, "127.0.0.1");
