// What a public door holds one visitor to, and what the others get meanwhile.

import assert from "node:assert/strict";
import { once } from "node:events";
import { connect } from "node:net";
import { test } from "node:test";

import { signUp, visit } from "./crowd.mjs";
import { client, eventually, freePort, publish, startNode } from "./support.mjs";

const times = (length, make) => Promise.all(Array.from({ length }, (_, index) => make(index)));
const count = (answers, status) => answers.filter((one) => one.status === status).length;

test("a public door", async (t) => {
  const address = `127.0.0.1:${await freePort()}`;
  const origin = `http://${address}`;
  const node = await startNode(t, { flags: ["--app", `a=${address}`] });
  await publish(node, "a", ["space:s"]);
  const open = (...flags) => node.aether("app", "door", "a", "space:s", "--sign-up", ...flags);
  const join = async (t, name) => {
    const { token } = await signUp(origin, 1, name);
    return { ...(await visit(t, origin, 1, token)), token };
  };
  const usedBy = async (name) =>
    (await node.json("app", "visitors", "a")).find((one) => one.name === name).used_bytes;

  await t.test("refuses one address's flood, and serves another", async (t) => {
    await open();
    const flood = await visit(t, origin, 2);
    const burst = async (send) => count(await times(20, send), 429) > 0;
    await eventually(() => burst(() => flood.call("GET", "maps/posts")));
    const other = await visit(t, origin, 3);
    assert.equal(count(await times(20, () => other.call("GET", "maps/posts")), 200), 20);
    await eventually(() => burst(() => signUp(origin, 4, "bot")));
    assert.equal((await signUp(origin, 5, "bot")).status, 200);
    await assert.rejects(node.aether("app", "uninvite", "a", "bot"), /visitors are called/);
  });

  await t.test("gives a key to one of those who race for it", async (t) => {
    const racers = await times(8, (index) => join(t, `racer ${index}`));
    const put = (index) => racers[index].call("PUT", "maps/posts/first", index);
    const answers = await times(8, (index) =>
      eventually(() => put(index).then((answer) => answer.status !== 503 && answer)),
    );
    assert.deepEqual([count(answers, 204), count(answers, 409)], [1, 7]);
    const winner = answers.findIndex(({ status }) => status === 204);
    assert.equal(await node.aether("map", "get", "s", "posts", "first"), `${winner}`);
  });

  await t.test("counts what a visitor has, also at once and after a crash", async (t) => {
    await open("--quota", "10kB");
    let ada = await join(t, "ada");
    const value = "x".repeat(2000);
    const answers = await times(20, (index) => ada.call("PUT", `maps/m/${index}`, value));
    assert.deepEqual([count(answers, 204), count(answers, 413)], [4, 16]);
    const key = answers.findIndex(({ status }) => status === 204);
    const used = await usedBy("ada");
    await node.kill();
    await node.start();
    ada = await visit(t, origin, 1, ada.token);
    assert.equal((await ada.call("PUT", `maps/m/${key}`, value)).status, 204);
    // This removal is skipped, since the key has changed.
    await ada.call("POST", "maps/m?unless_changed_after=0", { remove: [`${key}`] });
    assert.equal(await usedBy("ada"), used);
    await ada.call("POST", "maps/m", { remove: answers.map((_, index) => `${index}`) });
    assert.equal(await usedBy("ada"), 0);
  });

  await t.test("gives the room back when an upload breaks off", async (t) => {
    const { token } = await join(t, "bob");
    const socket = connect(new URL(origin).port, "127.0.0.1");
    const headers = `host: ${address}\r\nauthorization: Bearer ${token}\r\ncontent-length: 5000`;
    socket.write(`PUT /_aether/attachments/s/cut HTTP/1.1\r\n${headers}\r\n\r\nthe start`);
    await eventually(async () => (await usedBy("bob")) > 0);
    socket.resetAndDestroy();
    await eventually(async () => (await usedBy("bob")) === 0);
  });

  await t.test("gives the room back when the node crashes during an upload", async (t) => {
    const { token, call } = await join(t, "di");
    const socket = connect(new URL(origin).port, "127.0.0.1").on("error", () => {});
    t.after(() => socket.destroy());
    await call("PUT", "maps/m/di", 1);
    const used = await usedBy("di");
    const headers = `host: ${address}\r\nauthorization: Bearer ${token}\r\ncontent-length: 5000`;
    socket.write(`PUT /_aether/attachments/s/crash HTTP/1.1\r\n${headers}\r\n\r\nthe start`);
    await eventually(async () => (await usedBy("di")) > used);
    // This syncs the charge.
    await node.aether("map", "put", "s", "m", "owner", "1");
    await node.kill();
    await node.start();
    assert.equal(await usedBy("di"), used);
  });

  await t.test("gives the room back when a page closes during its writes", async (t) => {
    const cy = await join(t, "cy");
    await cy.call("PUT", "maps/m/cy", 1);
    const used = await usedBy("cy");
    for (let round = 0; round < 20; round++) {
      const page = await visit(t, origin, 1, cy.token);
      // The node skips this key, since it has changed.
      page.call("POST", "maps/m?unless_changed_after=0", { put: { cy: "x".repeat(100) } });
      page.socket.close();
      await once(page.socket, "close");
    }
    await eventually(async () => (await usedBy("cy")) === used);
  });

  await t.test("removes a visitor with what they wrote, and nothing else", async (t) => {
    const eve = await join(t, "eve");
    await eve.call("POST", "maps/spam", { put: { a: 1, b: 1 } });
    const page = await client(t, `${origin}/#${eve.token}`);
    await page.space("s").files.put("picture", "eve's");
    await page.flush();
    await node.aether("map", "put", "s", "spam", "b", "2");
    const closed = once(eve.socket, "close");
    await node.aether("app", "uninvite", "a", eve.session.user.id, "--erase");
    await closed;
    const after = await visit(t, origin, 1, eve.token);
    assert.equal(after.session.visitor, "anonymous");
    assert.deepEqual((await after.call("GET", "maps/spam")).body.entries, [{ key: "b", value: 2 }]);
    assert.deepEqual((await after.call("GET", "maps/aether%20attachments")).body.entries, []);
  });

  await t.test("takes no more visitors than its limit", async () => {
    const { length } = await node.json("app", "visitors", "a");
    await open("--max-visitors", `${length + 2}`);
    assert.equal(count(await times(6, () => signUp(origin, 6, "late")), 200), 2);
  });
});
