// Who uses a page, what they may do, and who wrote what.

import assert from "node:assert/strict";
import { test } from "node:test";

import { memoryStorage } from "../dist/index.js";
import { explain, missingIn } from "../dist/wants.js";
import { client, eventually, publish, startNode, whileSilent } from "./support.mjs";

const GRANTS = ["space:s", "spaces", "invites"];

/** Waits until the watchers of a live value are told one whose `part` is as expected. */
async function untilTold(source, part, expected) {
  let told;
  const stop = source.watch((value) => (told = value));
  await eventually(() => assert.deepEqual(part(told), expected)).finally(stop);
}

const names = (authors) => Object.fromEntries([...authors].map(([key, { name }]) => [key, name]));
const rights = ({ role, mayWrite }) => [role, mayWrite];

test("visitors", async (t) => {
  const node = await startNode(t, { flags: ["--app", "a=127.0.0.1:0"] });
  await publish(node, "a", GRANTS);
  const invite = (...words) => node.aether("app", "invite", "a", ...words);
  const [adaLink, storage] = [await invite("ada"), memoryStorage()];
  const ada = await client(t, adaLink, { storage, wants: { spaces: true, invites: true } });
  const bob = await client(t, await invite("bob"));
  const host = await client(t, node.url("a"));
  const posts = (page) => page.space("s").map("posts");

  await t.test("each is the author of their own writes, whatever they claim", async () => {
    assert.deepEqual(
      [ada, bob, host].map(({ user }) => user.get().is_guest),
      [true, true, false],
    );
    const stop = posts(ada).authors.subscribe(() => {});
    await posts(ada).put("one", { b: 1, a: 2 });
    await posts(bob).put("two", { user: ada.user.get() });
    await untilTold(posts(ada).authors, names, { one: "ada", two: "bob" });
    await untilTold(posts(host).authors, (all) => all.get("two"), bob.user.get());
    const { context, id } = bob.space("s");
    const byline = `/v1/spaces/${id}/maps/aether%20bylines/two`;
    await assert.rejects(context.routes.call("PUT", byline, "ada"), /reserved/);
    await posts(bob).put("one", { b: 1, a: 2 });
    await untilTold(posts(ada).authors, names, { one: "bob", two: "bob" });
    stop();
  });

  await t.test("presence names them", async () => {
    bob.space("s").presence("p").set({ user: ada.user.get() });
    await untilTold(ada.space("s").presence("p"), (all) => all[0].user, bob.user.get());
    bob.space("s").presence("p").clear();
  });

  await t.test("authors show offline, but never for a later value", async (t) => {
    await posts(host).put("two", "changed");
    await untilTold(posts(ada), (all) => all.get("two"), "changed");
    await whileSilent(node, async () => {
      const again = await client(t, adaLink, { storage });
      await posts(again).put("three", 3);
      assert.equal(await posts(again).get("two"), "changed");
      await untilTold(posts(again).authors, names, { one: "bob", three: "ada" });
    });
  });

  await t.test("a space is its creator's until they invite", async () => {
    const diary = await ada.createSpace("diary");
    assert.equal(diary.status.get().access, "private");
    await diary.map("m").put("k", "secret");
    await diary.files.put("f", "secret");
    await ada.flush();
    const listed = (all) => all.map(({ name }) => name).sort();
    await untilTold(ada.spaces, listed, ["diary", "s"]);
    await untilTold(bob.spaces, listed, ["s"]);
    const { routes, at } = bob.space("s").context;
    const read = () => routes.call("GET", `/v1/spaces/${diary.id}/maps/m`);
    await assert.rejects(read(), { status: 403 });
    assert.equal((await fetch(diary.files.url("f"), { headers: at.headers })).status, 403);

    const joined = await bob.joinSpace(await diary.invite({ role: "reader" }));
    assert.equal(await joined.map("m").get("k"), "secret");
    assert.equal(await (await joined.files.get("f")).text(), "secret");
    assert.deepEqual(rights(joined.status.get()), ["reader", false]);
    await assert.rejects(joined.invite(), { status: 403 });
    await diary.expel((await diary.members()).find(({ user }) => user.name === "bob").user);
    await untilTold(joined.status, rights, [null, false]);
    await assert.rejects(read(), { status: 403 });
  });

  await t.test("their rights are live", async () => {
    await invite("bob", "--read-only");
    await untilTold(bob.space("s").status, rights, ["reader", false]);
    await invite("bob");
    await untilTold(bob.space("s").status, rights, ["writer", true]);
  });

  await t.test("what is missing or denied is explained to each in their terms", async () => {
    const notice = (page) => {
      const session = page.space("s").context.session();
      return explain(session, missingIn(session, { "topic:t": true })).text;
    };
    assert.match(
      notice(bob),
      /^This app needs topic:t.* Ask the person who invited you to allow it.$/,
    );
    await fetch(`${node.api}/v1/apps/a/denials/topic:t`, { method: "PUT" });
    await eventually(() => assert.match(notice(host), /topic:t, which you denied/));
    await eventually(() => assert.match(notice(bob), /its host denied/));
  });

  await t.test("an open page loses its role with its invite", async () => {
    await host.space("s").expel(bob.user.get());
    await untilTold(bob.space("s").status, rights, [null, false]);
  });
});

test("two nodes", async (t) => {
  const first = await startNode(t);
  const second = await startNode(t, { seed: first });
  await first.aether("space", "create", "s", "--access", "granted");
  await second.aether("app", "open", await publish(first, "a", GRANTS), "--accept");
  const [ada, bob] = [await client(t, first.url("a")), await client(t, second.url("a"))];

  await t.test("a node without a role is told so, until it has one", async () => {
    const { context, status } = bob.space("s");
    assert.match(explain(context.session(), []).text, /no role in the space “s”/);
    await bob.joinSpace(await ada.space("s").invite());
    await untilTold(status, rights, ["writer", true]);
    assert.equal(explain(context.session(), []), undefined);
  });

  await t.test("a page invites to a private space, and expels", async () => {
    const trip = await ada.createSpace("trip");
    const joined = await bob.joinSpace(await trip.invite());
    await untilTold(joined.status, rights, ["writer", true]);
    await joined.map("m").put("k", 1);
    await untilTold(trip.map("m").authors, (all) => all.get("k"), bob.user.get());
    await trip.expel(bob.user.get());
    await untilTold(joined.status, rights, [null, false]);
    assert.deepEqual(await trip.members(), [{ user: ada.user.get(), role: "owner" }]);
  });

  await t.test("a member sees another node's guests, and which invites it can make", async (t) => {
    const ben = await client(t, await first.aether("app", "invite", "a", "ben"));
    const trip = await ben.createSpace("ben's");
    const joined = await bob.joinSpace(await trip.invite());
    const guests = async () => (await joined.members()).filter(({ user }) => user.is_guest);
    await eventually(async () =>
      assert.deepEqual(await guests(), [{ user: ben.user.get(), role: "admin" }]),
    );
    const invites = ({ role, mayInvite, mayInviteGuests }) => [role, mayInvite, mayInviteGuests];
    await untilTold(trip.status, invites, ["owner", true, false]);
    await untilTold(joined.status, invites, ["writer", false, true]);
    await assert.rejects(joined.invite(), /can't invite/);
    await joined.invite({ guest: "dan" });
    const isDan = ({ user }) => user.name === "dan";
    const dan = await eventually(async () => (await trip.members()).find(isDan).user);
    await assert.rejects(trip.expel(dan), /guest of another node/);
    await first.aether("app", "uninvite", "a", "ben");
    await eventually(async () => (await guests()).every(isDan));
  });
});
