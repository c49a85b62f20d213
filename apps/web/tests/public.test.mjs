// The public door from Node.js: anonymous readers, sign-up, logout, limits, and a change of user.

import assert from "node:assert/strict";
import { test } from "node:test";

import "@automerge/automerge";
import WebSocket from "ws";

import { openDocument } from "../dist/documents.js";
import { memoryStorage } from "../dist/index.js";
import { startLedger } from "./dev-ledger.mjs";
import { client, eventually, publish, startNode, whileSilent } from "./support.mjs";

const GRANTS = ["space:s", "space:staff", "topic:t", "spaces", "invites"];

async function startApp(t) {
  const node = await startNode(t, { flags: ["--app", "a=127.0.0.1:0"] });
  await publish(node, "a", GRANTS);
  node.invite = (...words) => node.aether("app", "invite", "a", ...words);
  node.door = (...flags) => node.aether("app", "door", "a", "space:s", "topic:t", ...flags);
  node.origin = new URL(await node.invite("first")).origin;
  node.visit = async (url = node.origin, { storage = memoryStorage(), ...options } = {}) => {
    const errors = [];
    const onError = (error) => errors.push(error);
    const page = await client(t, url, { storage, onError, ...options });
    const space = page.space("s");
    return { ...page, errors, storage, files: space.files, map: (name = "m") => space.map(name) };
  };
  node.signUp = async (name, options) => {
    const page = await node.visit(node.origin, options);
    return { ...page, link: await page.signUp(name) };
  };
  return node;
}

const entriesOf = async (map) => Object.fromEntries(await map.entries());
const statuses = ({ errors }) => errors.map(({ status }) => status);
const mentions = async (storage, text) => JSON.stringify(await storage.list("")).includes(text);

/** Leaves a value and a file unsent in each of a guest's spaces. */
async function leaveUnsent(node, link, storage, spaces) {
  const page = await node.visit(link, { storage });
  await whileSilent(node, async () => {
    page.close();
    for (const name of spaces) {
      await page.space(name).map("m").put("left", `left in ${name}`);
      await page.space(name).files.put("left", "left", { wait: false });
    }
  });
  return page;
}

test("a public app", async (t) => {
  const node = await startApp(t);
  const host = await node.visit(node.url("a"));
  await host.map().put("rules", "host");
  await host.files.put("logo", "host");
  await host.flush();
  await assert.rejects(node.visit(), { status: 403 });
  await node.door();

  await t.test("anybody reads, though the app wants more, and is told to sign up", async () => {
    const page = await node.visit(node.origin, { wants: { space: ["s", "staff"], spaces: true } });
    assert.deepEqual([page.user.get(), page.maySignUp.get()], [undefined, false]);
    assert.equal(await page.map().get("rules"), "host");
    assert.equal(await (await page.files.get("logo")).text(), "host");
    const stop = page.map().authors.subscribe(() => {});
    await eventually(() =>
      assert.deepEqual(page.map().authors.get().get("rules"), host.user.get()),
    );
    stop();
    assert.throws(() => page.space("staff"), /not open to the public/);
    await assert.rejects(page.signUp("ada"), { status: 403 });
    await node.door("--sign-up");
    await eventually(() => page.maySignUp.get());
    await assert.rejects(page.map().put("k", 1), /sign up first/);
    await assert.rejects(page.files.put("f", "1"), /sign up first/);
    await assert.rejects(page.topic("t").publish("hello"), /sign up first/);
    assert.equal(page.unsent.get(), 0);
  });

  await t.test("a visitor signs up once, and logs in elsewhere by the link", async () => {
    const page = await node.visit();
    await assert.rejects(page.signUp(""), { status: 422 });
    const [first, second] = await Promise.allSettled([page.signUp("ada"), page.signUp("ada")]);
    assert.equal(second.reason.status, 409);
    assert.deepEqual([page.user.get().name, page.maySignUp.get()], ["ada", false]);
    await page.map().put("ada", 1);
    await page.flush();
    assert.deepEqual((await node.visit(first.value)).user.get(), page.user.get());
  });

  await t.test("another's keys and files are refused, and the other writes arrive", async () => {
    const page = await node.signUp("bob");
    const map = page.map();
    await Promise.all(["b1", "rules", "b2", "ada", "b3"].map((key) => map.put(key, "bob")));
    await page.files.put("logo", "bob");
    await page.files.put("bob", "bob");
    await page.flush();
    const expected = { ada: 1, b1: "bob", b2: "bob", b3: "bob", rules: "host" };
    for (const one of [page, host]) {
      await eventually(async () => assert.deepEqual(await entriesOf(one.map()), expected));
      assert.equal(await (await one.files.get("logo")).text(), "host");
      assert.equal(await (await one.files.get("bob")).text(), "bob");
    }
    assert.deepEqual(statuses(page), [409, 409, 409]);
  });

  await t.test("a guest is refused in a protected map, but waits for a closed space", async () => {
    await node.aether("app", "protect", "a", "m");
    const page = await node.visit(await node.invite("gus"));
    await page.map().delete("rules");
    await page.flush();
    assert.deepEqual([statuses(page), await page.map().get("rules")], [[409], "host"]);
    await node.aether("space", "close", "s");
    await page.map().put("gus", 1);
    await eventually(() => page.errors.length > 1);
    await node.aether("space", "open", "s");
    await page.flush();
    assert.equal(await node.json("map", "get", "s", "m", "gus"), 1);
  });

  await t.test("logging out erases the user's data, but no unsent write unasked", async () => {
    const page = await node.signUp("cy");
    await page.map("own").put("cy", "cy's words");
    await page.flush();
    await whileSilent(node, async () => {
      await page.map("own").put("cy", "cy's draft");
      await assert.rejects(page.logout(), /unsent writes \(1\)/);
    });
    await page.flush();
    await page.logout();
    assert.deepEqual([page.user.get(), page.maySignUp.get()], [undefined, true]);
    assert(!(await mentions(page.storage, "cy's")));
    await page.signUp("di");
    assert.equal(page.user.get().name, "di");
    await assert.rejects(host.logout(), /only a visitor/);
  });

  await t.test("a removed visitor becomes anonymous, and their writes go too", async () => {
    const page = await node.signUp("spam");
    await page.map().put("spam", 1);
    await page.files.put("spam", "1");
    await page.flush();
    await host.space("s").expel(page.user.get(), { erase: true });
    await eventually(() => !page.user.get());
    await eventually(async () => (await page.map().get("spam")) === undefined);
    assert.equal(await host.files.get("spam"), undefined);
    await page.signUp("again");
  });

  await t.test("a former user's writes wait for them, and their spaces are erased", async () => {
    const [link, storage] = [await node.invite("eve"), memoryStorage()];
    const eve = await node.visit(link, { storage });
    const staff = eve.space("staff");
    await staff.map("m").put("k", "secret");
    await staff.files.put("f", "secret");
    await eve.flush();
    await eventually(() =>
      staff
        .map("m")
        .entries()
        .then(() => mentions(storage, "secret")),
    );
    eve.close();
    await leaveUnsent(node, link, storage, ["s", "staff"]);

    const next = await node.signUp("fay", { storage });
    await next.map().put("fay", 1);
    await next.flush();
    assert.equal(await next.map().get("left"), undefined);
    assert.equal(await next.files.get("left"), undefined);
    assert(!(await mentions(storage, "secret")));
    await next.logout();
    next.close();

    const again = await node.visit(link, { storage });
    await again.flush();
    assert.equal(await (await host.files.get("left")).text(), "left");
    assert.equal(await (await host.space("staff").files.get("left")).text(), "left");
    host.map().authors.subscribe(() => {});
    await eventually(() => host.map().authors.get().get("left").name === "eve");
  });

  await t.test("a file isn't sent with a login that another tab has made", async () => {
    const page = await node.signUp("jo");
    const { headers } = page.space("s").context.at;
    const own = headers.authorization;
    headers.authorization = `Bearer ${new URL(await node.invite("kim")).hash.slice(1)}`;
    await page.files.put("jo", "jo");
    assert.deepEqual([statuses(page), await host.files.get("jo")], [[412], undefined]);
    headers.authorization = own;
    await page.flush();
    assert.equal(await (await host.files.get("jo")).text(), "jo");
  });

  await t.test("the public reads documents, and can't edit them", async () => {
    await fetch(`${node.api}/v1/spaces/s/documents/notes/text`, { method: "PUT", body: "hello" });
    for (const page of [await node.visit(), await node.signUp("lu")]) {
      const notes = await openDocument(page.space("s"), "notes", { text: "" });
      await eventually(() => notes.doc().text === "hello");
      assert.throws(() => notes.change((doc) => (doc.more = 1)), /can't edit documents/);
    }
  });

  await t.test("a quota refuses what doesn't fit, and nothing else", async () => {
    await node.door("--sign-up", "--quota", "10000");
    const page = await node.signUp("hal");
    const values = { h1: "small", h2: "x".repeat(20_000), h3: "x".repeat(2 << 20), h4: "small" };
    await Promise.all(Object.entries(values).map(([key, one]) => page.map("q").put(key, one)));
    await page.files.put("large", new Uint8Array(8 << 20));
    await page.files.put("small", "small");
    await page.flush();
    assert.deepEqual(await entriesOf(page.map("q")), { h1: "small", h4: "small" });
    assert.equal(await page.files.get("large"), undefined);
    assert.equal(await (await host.files.get("small")).text(), "small");
    assert.deepEqual(statuses(page), [413, 413, 413]);
  });

  await t.test("writes over the rate arrive later, and so do many calls at once", async () => {
    await node.door("--sign-up", "--rate", "150");
    const page = await node.signUp("ivy");
    const keys = Array.from({ length: 160 }, (_, at) => `k${at}`);
    await Promise.all(keys.map((key) => page.map("fast").put(key, 1)));
    await Promise.all(["i1", "i2"].map((name) => page.files.put(name, name)));
    await page.flush();
    const { context, id } = page.space("s");
    const read = (key) => context.routes.call("GET", `/v1/spaces/${id}/maps/fast/${key}`);
    assert((await Promise.all(keys.map(read))).every((value) => value === 1));
    assert.equal(await (await host.files.get("i2")).text(), "i2");
    assert.deepEqual(page.errors, []);
  });

  await t.test("a call or a watch that is over the rate is repeated", async () => {
    const refused = new Set();
    class Limited extends WebSocket {
      send(text) {
        const { id, path } = JSON.parse(text).call ?? {};
        if (!path || refused.has(path)) return super.send(text);
        refused.add(path);
        setImmediate(() => this.emit("message", JSON.stringify({ id, status: 429 }), false));
      }
    }
    const page = await node.visit(node.origin, { WebSocket: Limited });
    assert.equal(await page.map().get("rules"), "host");
    assert(refused.size > 1);
  });
});

test("a guest logs out of an app that isn't public, and discards what is unsent", async (t) => {
  const node = await startApp(t);
  const page = await node.visit(await node.invite("ada"));
  await node.aether("space", "close", "s");
  await page.map().put("k", 1);
  await assert.rejects(page.logout(), { status: 409 });
  await page.logout({ discard: true });
  assert.deepEqual([page.online.get(), await page.storage.list("")], [false, []]);
});

test("a page renames, leaves and deletes a space", async (t) => {
  const node = await startApp(t);
  const ada = await node.visit(await node.invite("ada"));
  const bob = await node.visit(await node.invite("bob"));
  const listed = (page) => page.spaces.get().map(({ name }) => name);
  const trip = await ada.createSpace("Rome");
  await trip.map("m").put("k", 1);
  await ada.flush();
  const joined = await bob.joinSpace(await trip.invite());
  await trip.rename("Milan");
  assert.equal(trip.status.get().name, "Milan");
  await eventually(() => joined.status.get().name === "Milan");
  await assert.rejects(joined.rename("Mine"), { status: 403 });
  await assert.rejects(joined.delete(), { status: 403 });
  await assert.rejects(ada.space("s").delete());

  await joined.map("m").put("bob", 1);
  await bob.flush();
  await joined.leave();
  assert(!listed(bob).includes("Milan"));
  assert(!(await mentions(bob.storage, joined.id)));
  assert.equal((await trip.members()).length, 1);
  await trip.delete();
  assert(!listed(ada).includes("Milan"));
  assert(!(await node.aether("space", "list")).includes("Rome"));
});

test("an origin is asked for as the node names it", async (t) => {
  const node = await startApp(t);
  const visit = (origin) => node.visit(node.url("a"), { wants: { origin } });
  const origins = ["https://api.example.com", "wss://*.example.com:8443", "http://127.0.0.1:1"];
  await assert.rejects(visit("https://api.example.com/v1"), TypeError);
  await assert.rejects(visit(origins), /not granted/);
  await node.aether("app", "grant", "a", ...origins.map((origin) => `origin:${origin}`));
  await visit(origins);
});

test("a sign-up whose answer is lost makes one visitor", async (t) => {
  const node = await startApp(t);
  await node.door("--sign-up");
  const page = await node.visit();
  const send = fetch;
  const lossy = t.mock.method(globalThis, "fetch", async (url, init) => {
    lossy.mock.restore();
    await send(url, init);
    throw new TypeError("the link broke");
  });
  await assert.rejects(page.signUp("ada"), { status: 0 });
  await page.signUp("ada");
  const ids = (await node.json("app", "visitors", "a")).map(({ id }) => id);
  assert.deepEqual(ids, [page.user.get().id]);
});

test("a ledger that was opened before the sign-up pays after it", async (t) => {
  const node = await startLedger(t);
  const { alice, bob } = node;
  await publish(node, "a", ["ledger:dev"]);
  const door = await node.aether("-o", "json", "app", "door", "a", "ledger:dev", "--sign-up");
  const page = await client(t, JSON.parse(door).visitors_url);
  const coins = page.ledger("dev");
  const pay = () => coins.pay({ to: bob.address, amount: 1n }, alice);
  await assert.rejects(pay(), /sign up first/);
  await page.signUp("ben");
  assert.equal((await (await pay()).outcome).status, "final");
});
