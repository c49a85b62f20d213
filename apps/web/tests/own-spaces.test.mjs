// Who gets the spaces that pages create: guests by their links, and a person on each device.

import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";

import { client, eventually, publish, startNode } from "./support.mjs";

const GRANTS = ["spaces", "invites"];
const FLAGS = ["--app", "a=127.0.0.1:0"];
const titles = (page) => page.spaces.get().map(({ name }) => name);

async function fetchSession(node) {
  return (await fetch(`${node.api}/_aether/session`, { headers: { "aether-app": "a" } })).json();
}

/** Opens links in turn as one browser would, and returns its session. */
async function sessionAfter(...links) {
  let cookie = "";
  for (const { origin, pathname, hash } of links.map((link) => new URL(link))) {
    const headers = { authorization: `Bearer ${hash.slice(1)}`, cookie };
    const answer = await fetch(origin + pathname, { method: "POST", headers });
    [cookie] = answer.headers.get("set-cookie").split(";");
  }
  const answer = await fetch(new URL("/_aether/session", links[0]), { headers: { cookie } });
  const { user, spaces } = await answer.json();
  const rights = Object.values(spaces).map(({ name, role }) => `${name} ${role}`);
  return { user, rights: rights.sort() };
}

test("a guest's name is only a label", async (t) => {
  const node = await startNode(t, { flags: FLAGS });
  await publish(node, "a", GRANTS);
  const host = await client(t, node.url("a"));
  const family = await host.createSpace("family");
  const work = await host.createSpace("work");
  const first = await family.invite({ guest: "bob" });
  const second = await work.invite({ guest: "bob", role: "reader" });
  const one = await sessionAfter(first);
  const other = await sessionAfter(second);

  await t.test("a namesake gets nothing of the first", () => {
    assert.deepEqual([one.rights, other.rights], [["family writer"], ["work reader"]]);
    assert.deepEqual([one.user.name, other.user.name], ["bob", "bob"]);
    assert.notEqual(one.user.id, other.user.id);
  });

  await t.test("one browser collects the links for one name, and for no other", async () => {
    const both = await sessionAfter(first, second, first);
    assert.deepEqual(both, { user: one.user, rights: ["family writer", "work reader"] });
    assert.deepEqual(await sessionAfter(second), other);
    const ada = await sessionAfter(first, await work.invite({ guest: "ada" }));
    assert.deepEqual([ada.user.name, ada.rights], ["ada", ["work writer"]]);
  });

  await t.test("an id means one guest", async () => {
    assert.equal(await family.invite({ guest: other.user.id, role: "reader" }), second);
    await work.expel(other.user);
    assert.deepEqual((await sessionAfter(second)).rights, ["family reader"]);
    const { guests } = await node.json("app", "uninvite", "a", one.user.id);
    assert.deepEqual(guests, ["ada", other.user.id.split("/")[1]]);
  });

  await t.test("a later guest doesn't inherit from one whose invite has ended", async () => {
    const later = await sessionAfter(await work.invite({ guest: "bob" }));
    assert.deepEqual(later.rights, ["work writer"]);
    assert.deepEqual((await node.json("app", "uninvite", "a", "bob")).guests, ["ada"]);
  });
});

test("an app's spaces follow their user, and reach no guest and no other app", async (t) => {
  const laptop = await startNode(t);
  const desktop = await startNode(t, { seed: laptop, flags: FLAGS });
  const words = join(laptop.data, "words");
  writeFileSync(words, await laptop.aether("person", "create", "ada", "--name", "laptop"));
  const code = await laptop.aether("person", "link", "--words-file", words);
  await desktop.aether("person", "join", "--name", "desktop", code);
  await desktop.aether("app", "open", "--accept", await publish(laptop, "a", GRANTS));
  await publish(desktop, "b", GRANTS);
  await (await client(t, laptop.url("a"))).createSpace("diary");

  const there = await client(t, desktop.url("a"));
  await eventually(() => assert.deepEqual(titles(there), ["diary"]));
  const guest = await client(t, await desktop.aether("app", "invite", "a", "bob"));
  assert.deepEqual([titles(guest), titles(await client(t, desktop.url("b")))], [[], []]);

  await laptop.aether("app", "remove", "a");
  await publish(laptop, "a", GRANTS);
  assert.deepEqual(titles(await client(t, laptop.url("a"))), ["diary"]);
});

test("an app's spaces and its user's id return with a recovery", async (t) => {
  const keeper = await startNode(t);
  const laptop = await startNode(t, { seed: keeper });
  await publish(laptop, "a", GRANTS);
  const { id } = (await fetchSession(laptop)).user;
  const words = join(keeper.data, "words");
  writeFileSync(words, await laptop.aether("person", "create", "ada", "--name", "laptop"));
  const code = await laptop.aether("person", "link", "--keeper", "--words-file", words);
  await keeper.aether("keeper", "add", "--name", "server", code);
  const page = await client(t, laptop.url("a"));
  const diary = await page.createSpace("diary");
  await diary.map("m").put("k", "secret");
  await page.flush();
  const hints = () => laptop.aether("map", "scan", diary.id, "aether apps");
  await eventually(async () => (await hints()).includes("is_own"));
  await laptop.aether("space", "wait", diary.id);
  await laptop.kill();

  const tablet = await startNode(t, { seed: keeper });
  await tablet.aether("person", "recover", "--words-file", words, "--name", "tablet");
  await publish(tablet, "a", GRANTS);
  const again = await client(t, tablet.url("a"));
  await eventually(() => assert.deepEqual([titles(again), again.user.get().id], [["diary"], id]));
  assert.equal(await again.space(diary.id).map("m").get("k"), "secret");
});

test("a user keeps their id when they create a person, on each device", async (t) => {
  const laptop = await startNode(t);
  const desktop = await startNode(t, { seed: laptop });
  const friend = await startNode(t, { seed: laptop });
  const ticket = await publish(laptop, "a", ["space:s"]);
  for (const node of [desktop, friend]) await node.aether("app", "open", "--accept", ticket);
  const userAt = async (node) => (await fetchSession(node)).user;
  const post = async (node, key) => {
    const page = await client(t, node.url("a"));
    await page.space("s").map("m").put(key, 1);
    await page.flush();
  };
  const { id } = await userAt(laptop);
  await post(laptop, "before");

  const words = join(laptop.data, "words");
  writeFileSync(words, await laptop.aether("person", "create", "ada", "--name", "laptop"));
  const code = await laptop.aether("person", "link", "--words-file", words);
  await desktop.aether("person", "join", "--name", "desktop", code);
  await laptop.kill();
  await laptop.start();
  assert.deepEqual(await userAt(laptop), { id, name: "ada", node: id, is_guest: false });
  await post(laptop, "after");
  await eventually(async () => (await userAt(desktop)).id === id);
  await post(desktop, "elsewhere");

  for (const node of [laptop, desktop, friend]) {
    const { context, id: space } = (await client(t, node.url("a"))).space("s");
    const body = { map: "m", keys: ["before", "after", "elsewhere"] };
    await eventually(async () => {
      const authors = await context.routes.call("POST", `/v1/spaces/${space}/authors`, body);
      const ids = Object.values(authors).map((user) => `${user.name} ${user.id}`);
      assert.deepEqual(ids, Array(3).fill(`ada ${id}`));
    });
  }
});
