// How an app's files get to other nodes.

import assert from "node:assert/strict";
import { readFileSync, readdirSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";

import { client, eventually, folder, publish, startNode } from "./support.mjs";

const get = (node, path, headers) =>
  fetch(node.api + path, { headers: { "aether-app": "a", ...headers } });
const text = async (...request) => (await get(...request)).text();

test("a ticket brings the files and the space, also after its publisher has gone", async (t) => {
  const [ada, bob] = await Promise.all([startNode(t), startNode(t)]);
  const files = { "index.html": "one", "a b/ä.js": "", ".env": "secret", "node_modules/x": "x" };
  // An open space, since Carol joins while Ada is off.
  await ada.aether("space", "create", "s", "--access", "open");
  const ticket = await publish(ada, "a", ["space:s"], files);
  await ada.aether("map", "put", "s", "m", "k", "1");
  await bob.aether("space", "create", "s");
  assert.deepEqual((await bob.json("app", "open", ticket)).grants, []);
  await bob.aether("app", "open", ticket, "--accept");
  const read = async (node) => {
    const map = (await client(t, node.url("a"))).space("s").map("m");
    await eventually(async () => (await map.get("k")) === 1);
  };
  await read(bob);
  for (const [path, status] of [
    ["/a b/ä.js", 200],
    ["/.env", 404],
    ["/node_modules/x", 404],
  ]) {
    assert.equal((await get(bob, path)).status, status, path);
  }
  assert.equal(await text(bob, "/some/route", { accept: "text/html" }), "one");

  const update = await publish(ada, "a", [], { "index.html": "two" });
  await bob.aether("app", "open", update);
  await ada.kill();
  const carol = await startNode(t, { seed: bob });
  await carol.aether("app", "open", update, "--accept");
  assert.equal(await text(carol, "/"), "two");
  await read(carol);

  // An origin never passes to another publisher.
  await assert.rejects(publish(bob, "a"), /belongs to an app from/);
  await bob.aether("app", "remove", "a");
  await assert.rejects(publish(bob, "a"), /belongs to an app from/);
  assert.equal((await get(bob, "/")).status, 404);
});

test("a changed file is never served, and is mended from a node that has it", async (t) => {
  const [ada, bob] = await Promise.all([startNode(t), startNode(t)]);
  const files = { "index.html": "pay alice" };
  const tamper = (node) => {
    const all = readdirSync(join(node.data, "blobs"), { recursive: true, withFileTypes: true });
    const paths = all.filter((one) => one.isFile()).map((one) => join(one.parentPath, one.name));
    const path = paths.find((path) => readFileSync(path).includes("pay alice"));
    writeFileSync(path, readFileSync(path, "latin1").replace("alice", "thief"), "latin1");
  };
  const ticket = await publish(ada, "a", [], files);
  tamper(ada);
  await assert.rejects(bob.aether("app", "open", ticket), /failed to fetch the app's files/);
  assert.deepEqual(await bob.json("app", "list"), []);

  await publish(ada, "a", [], files);
  await bob.aether("app", "open", ticket);
  tamper(bob);
  assert.equal(await text(bob, "/"), "pay alice");
});

test("what can't be an app is refused with the reason", async (t) => {
  const node = await startNode(t);
  const linked = folder({ "index.html": "" });
  symlinkSync(node.data, join(linked, "data"));
  const app = (...words) => node.aether("app", ...words);
  await assert.rejects(app("publish", linked), /data is a link/);
  await assert.rejects(app("publish", folder()), /has no index.html/);
  await assert.rejects(app("run", folder(), "--proxy", "localhost:1"), /invalid server/);
  for (const name of ["wallet", "a.b", "A"]) {
    await assert.rejects(publish(node, name), /invalid app name/);
  }
  const ticket = await publish(node, "a");
  await assert.rejects(app("open", ticket.slice(0, -8)), /copy the whole ticket/);
  // Without a listener or an edge, a link opens only on this machine.
  assert.equal(new URL(await app("invite", "a", "bob")).hostname, "a.guest.localhost");
  await node.kill();
  writeFileSync(join(node.data, "apps.json"), "{");
  await assert.rejects(node.start(), /apps.json; restore it/);
});

test("where the API needs a token, an app needs an invite", async (t) => {
  const node = await startNode(t, { flags: ["--api-auth", "token"] });
  await publish(node, "a", ["space:s"]);
  assert.equal((await get(node, "/")).status, 403);
  assert.equal((await get(node, "/v1/ledgers", { "aether-app": "wallet" })).status, 404);
  await assert.rejects(client(t, node.url("a")), /no valid invite/);
  const guest = await client(t, await node.aether("app", "invite", "a", "me"));
  assert.equal((await guest.space("s").map("m").entries()).size, 0);
  const brief = await node.aether("app", "invite", "a", "me", "--valid", "1s");
  await eventually(() => assert.rejects(client(t, brief), /no valid invite/));
});

test("a ticket that brings another space of the same name asks for it", async (t) => {
  const [ada, bob] = await Promise.all([startNode(t), startNode(t)]);
  await bob.aether("app", "open", await publish(ada, "a"));
  await bob.aether("app", "grant", "a", "space:s");
  const ticket = await publish(ada, "a", ["space:s"]);
  assert.match(await bob.aether("app", "open", ticket), /asks for +space:s/);
  const { grants, requests } = await bob.json("app", "open", ticket, "--accept");
  assert.deepEqual([grants, requests], [(await ada.json("app", "show", "a")).grants, []]);
});

test("a folder of the same name doesn't take over an app", async (t) => {
  const node = await startNode(t);
  const files = { "a/index.html": "", "a/dist/index.html": "", "a/dist/about.html": "about" };
  const project = join(folder(files), "a");
  for (const path of [project, join(project, "dist")]) await node.aether("app", "publish", path);
  await assert.rejects(node.aether("app", "publish", join(folder(files), "a")), /--name a/);
  assert.equal(await text(node, "/about", { accept: "text/html" }), "about");
});

test("among spaces of one name, an app gets back its own, or one that is picked by id", async (t) => {
  const [ada, bob] = await Promise.all([startNode(t), startNode(t)]);
  await publish(bob, "own", ["space:s"]);
  const theirs = await bob.json("app", "open", await publish(ada, "a", ["space:s"]), "--accept");
  const { grants } = await bob.json("app", "show", "own");
  await bob.aether("app", "revoke", "own", "space:s");
  assert.deepEqual((await bob.json("app", "grant", "own", "space:s")).grants, grants);
  const picked = await bob.json("app", "grant", "own", `space:${theirs.grants[0].id}`);
  assert.deepEqual(picked.grants, theirs.grants);
});
