// Visitors without a node, over HTTPS: at a friend's node, and through an edge.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { join } from "node:path";
import { test } from "node:test";

import {
  client,
  eventually,
  folder,
  freePort,
  launch,
  open,
  publish,
  startNode,
  untilShown,
} from "./support.mjs";

function certificate(section) {
  const [chain, key] = [join(folder(), "chain.pem"), join(folder(), "key.pem")];
  const request =
    "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=localhost";
  const files = ["-addext", "subjectAltName=DNS:localhost", "-out", chain, "-keyout", key];
  execFileSync("openssl", [...request.split(" "), ...files], { stdio: "pipe" });
  return { [`AETHER_${section}__CERTIFICATE`]: chain, [`AETHER_${section}__KEY`]: key };
}

async function visit(t, node) {
  await publish(node, "a", ["space:s", "blobs"]);
  const link = await node.aether("app", "invite", "a", "bob");
  assert.match(link, /^https:/);
  const browser = await launch(t);
  const page = await open(browser, link);
  const blob = await page.evaluate(async () => {
    await window.node
      .space("s")
      .map("m")
      .put("k", document.cookie + location.hash);
    await window.node.flush();
    const id = await window.node.blobs.add("private");
    await window.node.blobs.get(id);
    return window.node.blobs.url(id);
  });
  assert.equal(await node.json("map", "get", "s", "m", "k"), "");
  const stranger = await (await browser.createBrowserContext()).newPage();
  for (const url of [page.url(), blob]) assert.equal((await stranger.goto(url)).status(), 403);

  await node.aether("app", "uninvite", "a", "bob");
  await untilShown(page, "no valid invite");
  assert.equal(await page.evaluate(() => window.node.online.get()), false);
}

test("a friend's node serves a visitor until the invite is revoked", async (t) => {
  const flags = ["--app", "a=127.0.0.1:0"];
  await visit(t, await startNode(t, { flags, variables: certificate("APPS") }));
});

test("an edge does the same, and keeps nothing for strangers", async (t) => {
  const [inner, outer] = [await freePort(), await freePort()];
  const node = await startNode(t, {
    flags: ["--app", `a=127.0.0.1:${inner}`],
    variables: { AETHER_APPS__URLS: `a=https://localhost:${outer}` },
  });
  await startNode(t, {
    command: ["cdn", "run", "--origin", `http://127.0.0.1:${inner}`],
    flags: ["--http", `127.0.0.1:${outer}`],
    variables: certificate("CDN"),
  });
  await visit(t, node);
});

test("an invite is for one app, and may be for reading", async (t) => {
  const node = await startNode(t, { flags: ["--app", "a=127.0.0.1:0", "--app", "b=127.0.0.1:0"] });
  const links = [];
  for (const app of ["a", "b"]) {
    await publish(node, app, ["space:s"]);
    links.push(new URL(await node.aether("app", "invite", app, "bob")));
  }
  const [a, b] = links;
  await assert.rejects(client(t, b.origin + a.hash), /no valid invite/);
  const headers = { authorization: `Bearer ${a.hash.slice(1)}`, "aether-app": "wallet" };
  for (const path of ["/v1/status", "/keys"]) {
    assert.equal((await fetch(a.origin + path, { headers })).status, 404);
  }
  const { context, grant } = (await client(t, a.href)).space("s");
  assert.equal(await node.aether("app", "invite", "a", "bob", "--read-only"), a.href);
  const write = () => context.routes.call("PUT", `/v1/spaces/${grant.id}/maps/m/k`, 1);
  await eventually(() => assert.rejects(write(), /may only read/));
});
