// How an app's releases get to the nodes that follow its link.

import assert from "node:assert/strict";
import { test } from "node:test";

import { eventually, publish, startNode } from "./support.mjs";

const shown = async (node) => (await fetch(node.api, { headers: { "aether-app": "a" } })).text();
const untilServed = (node, text) => eventually(async () => (await shown(node)) === text);

test("one link brings each release, also through a follower, and no grant", async (t) => {
  const [ada, bob] = await Promise.all([startNode(t), startNode(t)]);
  const first = await publish(ada, "a", ["space:s"], { "index.html": "one" });
  const link = await ada.aether("app", "link", "a");
  assert.ok(link.length < 160, link);
  await assert.rejects(bob.aether("app", "open", link.slice(0, -2)), /truncated/);
  await bob.aether("app", "open", link, "--accept");
  const carol = await startNode(t, { seed: bob });
  await carol.aether("app", "open", link);
  await carol.kill();

  await publish(ada, "a", ["topic:news"], { "index.html": "two" });
  assert.equal(await ada.aether("app", "link", "a"), link);
  await eventually(async () => (await bob.json("app", "show", "a")).requests.length > 0);
  const { grants, requests } = await bob.json("app", "show", "a");
  assert.deepEqual(
    [grants, requests].map(([{ name }]) => name),
    ["s", "news"],
  );
  assert.equal(grants.length, 1);
  assert.deepEqual((await bob.json("app", "deny", "a", "topic:news")).requests, []);

  // The release waits for its grant, and doesn't go back when that is revoked.
  await bob.kill();
  await bob.start();
  assert.equal(await shown(bob), "one");
  await bob.aether("app", "grant", "a", "topic:news");
  await bob.aether("app", "revoke", "a", "topic:news");
  assert.equal(await shown(bob), "two");

  await ada.kill();
  await carol.start();
  await untilServed(carol, "two");

  // A ticket goes back, and stays there.
  assert.equal((await carol.json("app", "open", first)).is_following, false);
  await ada.start();
  await publish(ada, "a", [], { "index.html": "three" });
  await untilServed(bob, "three");
  assert.equal(await shown(carol), "one");
  await carol.aether("app", "open", link);
  await untilServed(carol, "three");
});

test("a link gives the app's rights, and no fresh invite after an expulsion", async (t) => {
  const [ada, bob] = await Promise.all([startNode(t), startNode(t)]);
  await publish(ada, "a", ["space:s", "space:news"]);
  await ada.aether("app", "grant", "a", "space:news", "--read-only");
  await publish(ada, "a");
  const link = await ada.aether("app", "link", "a");
  await bob.aether("app", "open", link, "--accept");
  await bob.aether("map", "put", "s", "m", "k", "1");
  const roleIn = async (space) => (await bob.json("space", "show", space)).status.role;
  assert.equal(await roleIn("news"), "reader");

  await ada.aether("space", "expel", "s", (await bob.json("status")).peer);
  await ada.aether("app", "revoke", "a", "space:s");
  await ada.aether("space", "delete", "s", "--yes");
  await publish(ada, "a");
  await publish(ada, "a", ["space:next"]);
  await bob.aether("app", "open", link, "--accept");
  assert.equal(await roleIn("next"), undefined);
});

test("a node of another mesh is told both names", async (t) => {
  const inMesh = (name) => startNode(t, { flags: ["--mesh", name] });
  const [ada, bob] = await Promise.all([inMesh("hers"), inMesh("his")]);
  await assert.rejects(bob.aether("app", "open", await publish(ada, "a")), /"hers".*"his"/);
});

test("the files of a release go once eight later ones have come", async (t) => {
  const ada = await startNode(t);
  const counts = [];
  for (let release = 0; release < 10; release++) {
    await publish(ada, "a", [], { "index.html": `${release}`, "same.txt": "same" });
    counts.push((await ada.json("blob", "list")).blobs.length);
  }
  assert.equal(counts[9], counts[7]);
  const same = await fetch(`${ada.api}/same.txt`, { headers: { "aether-app": "a" } });
  assert.equal(await same.text(), "same");
});
