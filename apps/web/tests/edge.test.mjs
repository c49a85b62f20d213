// Visitors whom an edge passes on to a node that has no listener for them.

import assert from "node:assert/strict";
import { test } from "node:test";

import { readers, signUp, visit } from "./crowd.mjs";
import { eventually, freePort, launch, open, publish, startNode, untilShown } from "./support.mjs";

/** Starts an edge, behind its cache, and a node that it allows. */
async function startBoth(t) {
  const [outer, inner] = [await freePort(), await freePort()];
  const variables = {};
  const home = await startNode(t, { variables });
  const edge = await startNode(t, {
    command: ["cdn", "run"],
    flags: [
      ...["--http", `127.0.0.1:${outer}`, "--origin", `http://127.0.0.1:${inner}`],
      ...["--app-edge-listen", `127.0.0.1:${inner}`],
      ...["--app-edge-for", `${(await home.json("status")).peer}=http://*.ada.localhost:${outer}`],
    ],
  });
  variables.AETHER_APPS__EDGE = (await edge.json("status")).addresses[0];
  await home.kill();
  await home.start();
  return { edge, home, variables };
}

test("an edge passes invited visitors on, under an origin for each app", async (t) => {
  const { edge, home, variables } = await startBoth(t);
  await publish(home, "a", ["space:s"]);
  await publish(home, "b");
  const link = await eventually(() => home.aether("app", "invite", "a", "Ben"));
  const browser = await launch(t);
  const page = await open(browser, link);
  const write = async (key) => {
    await page.evaluate((key) => window.node.space("s").map("m").put(key, 1), key);
    await eventually(() => home.aether("map", "get", "s", "m", key));
  };
  await write("first");
  const size = await page.evaluate(async () => {
    const url = "/_aether/attachments/s/large";
    await fetch(url, { method: "PUT", body: new Uint8Array(3_000_000) });
    return (await (await fetch(url)).blob()).size;
  });
  assert.equal(size, 3_000_000);

  const { origin } = new URL(link);
  const stranger = await open(await browser.createBrowserContext(), origin, () => true);
  await untilShown(stranger, "valid invite");
  await untilShown(await open(browser, origin.replace("//a.", "//b."), () => true), "valid invite");

  await home.kill();
  await stranger.reload();
  await untilShown(stranger, "is away");
  await home.start();
  await write("after the home's restart");
  await edge.kill();
  await edge.start();
  await write("after the edge's restart");

  const other = await startNode(t, { variables });
  await publish(other, "a");
  await eventually(() =>
    assert.rejects(other.aether("app", "invite", "a", "Eve"), /doesn't allow/),
  );
  await assert.rejects(other.aether("doctor"));
});

test("an edge passes on more readers than a connection has streams, and sign-ups", async (t) => {
  const { home } = await startBoth(t);
  await publish(home, "a", ["space:s"]);
  await home.aether("app", "door", "a", "space:s", "--sign-up");
  const origin = await eventually(async () => {
    return (await home.json("app", "show", "a")).visitors_url ?? false;
  });
  // All have one address here, since the cache doesn't believe their headers.
  const all = await readers(t, origin, 120);
  const { token } = await eventually(async () => {
    const answer = await signUp(origin, 1, "Ada");
    return answer.status === 200 && answer;
  });
  const ada = await visit(t, origin, 1, token);
  assert.equal((await ada.call("PUT", "maps/posts/first", "hello")).status, 204);
  await eventually(() => all.every(({ events }) => events.at(-1).value === "hello"));
});
