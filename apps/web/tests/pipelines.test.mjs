// Following a pipeline's results.

import assert from "node:assert/strict";
import { connect } from "node:net";
import { join } from "node:path";
import { test } from "node:test";

import { aether, client, eventually, folder, freePort, publish, startNode } from "./support.mjs";

/** Publishes a line through the NATS listener, and repeats it until the stream has it. */
const send = (node, port, sequence, line) =>
  eventually(async () => {
    const headers = `NATS/1.0\r\nNats-Msg-Id: ${sequence}\r\n\r\n`;
    const sizes = `${headers.length} ${headers.length + line.length}`;
    const socket = connect(port, "127.0.0.1").on("error", () => {});
    socket.write(`CONNECT {"headers":true}\r\nHPUB logs ${sizes}\r\n${headers}${line}\r\n`);
    const shown = node.json("queue", "stream", "show", "EVENTS_logs");
    return (await shown.finally(() => socket.destroy())).last === sequence;
  });

test("an app gets each result of a granted pipeline once, through a restart", async (t) => {
  const keyFile = ["--job-key", join(folder(), "job.key")];
  const key = await aether("job", "key", ...keyFile);
  const port = await freePort();
  const flags = ["--allow-jobs", key, "--nats", `127.0.0.1:${port}`];
  const node = await startNode(t, { flags, variables: { AETHER_JOBS__LEASE: "1s" } });
  await node.aether("queue", "create", "--members", "1");
  await node.aether("pipeline", "create", "errors", "--from", "logs", "--grep", "err", ...keyFile);
  await publish(node, "a", ["pipeline:errors"]);
  const app = await client(t, node.url("a"), { reads: { pipeline: "errors" } });
  assert.throws(() => app.follow("other", () => {}), /not granted/);

  const heard = [];
  app.follow("errors", ({ text }) => heard.push(text));
  await send(node, port, 1, "fine\nerr 1");
  await eventually(() => heard.length === 1);
  await node.kill();
  await node.start();
  await send(node, port, 2, "err 2\nerr 3");
  await eventually(() => heard.length >= 3);
  assert.deepEqual(heard, ["err 1", "err 2", "err 3"]);
});
