// The files of a space, from Node.js.

import assert from "node:assert/strict";
import { test } from "node:test";

import { harmless, present } from "../dist/files/present.js";
import { FileStore } from "../dist/files/store.js";
import { memoryStorage } from "../dist/index.js";
import { client, eventually, publish, startNode } from "./support.mjs";

const text = async (content) => (await content)?.text();

test("a space's blob outlasts its uploader, and the node's blobs stay readable", async (t) => {
  const first = await startNode(t);
  const second = await startNode(t, { seed: first });
  await second.aether("app", "open", await publish(first, "a", ["space:s", "blobs"]), "--accept");
  const ada = await client(t, first.url("a"));
  const { blobs } = ada.space("s");
  const earlier = await ada.blobs.add("earlier");
  assert.equal(await text(blobs.get(earlier)), "earlier");
  assert.equal(await blobs.add("earlier"), earlier);
  const id = await blobs.add("picture");
  await first.aether("space", "wait", "s");
  await first.kill();
  const theirs = (await client(t, second.url("a"))).space("s");
  assert.equal(await text(theirs.blobs.get(id)), "picture");
  await theirs.files.put(`blobs/${id}`, "other");
  await assert.rejects(theirs.blobs.get(id), /has replaced the content/);
});

test("files", async (t) => {
  const node = await startNode(t, { variables: { AETHER_ATTACHMENTS__QUOTA: "1MiB" } });
  await publish(node, "a", ["space:s"]);
  const atNode = (name, init) =>
    fetch(`${node.api}/v1/spaces/s/attachments/${encodeURIComponent(name)}`, init);
  const connect = async (t, options) => {
    const page = await client(t, node.url("a"), options);
    return { ...page, files: page.space("s").files };
  };

  await t.test("are added and read offline, and sent by the next page", async (t) => {
    const storage = memoryStorage();
    const page = await connect(t, { storage });
    const odd = "ä b/?#%2F.txt";
    await page.files.put("own", "1");
    await page.files.put("gone", "2");
    await node.kill();
    await page.files.put(odd, "first");
    await page.files.put(odd, "second");
    await page.files.delete("gone");
    assert.deepEqual([...(await page.files.entries()).keys()], ["own", odd]);
    const contents = ["own", odd, "gone"].map((name) => text(page.files.get(name)));
    assert.deepEqual(await Promise.all(contents), ["1", "second", undefined]);
    assert.equal(page.unsent.get(), 3);
    page.close();
    await node.start();
    await atNode("own", { method: "DELETE" });
    await (await connect(t, { storage })).flush();
    assert.equal(await text(atNode(odd)), "second");
    assert.equal((await atNode("gone")).status, 404);
    await eventually(async () => (await storage.list("content/")).length === 1);
    const [{ tag }] = await new FileStore(storage).list();
    assert.equal(tag, (await atNode(odd)).headers.get("etag"));
  });

  await t.test("and values keep their order if the clock is set back", async (t) => {
    const storage = memoryStorage();
    const write = async (text) => {
      const page = await connect(t, { storage });
      await page.files.put("clock", text);
      await page.space("s").map("m").put("clock", text);
      return page;
    };
    (await connect(t, { storage })).close();
    await node.kill();
    (await write("one")).close();
    // These are the rows of a page whose clock was ahead.
    const ahead = (id) => `${id.slice(0, -28)}1${id.slice(-27)}`;
    for (const [row, value] of await storage.list("")) {
      if (!/^(content\/)?(upload|write)\//.test(row)) continue;
      if (value.id) value.id = ahead(row);
      await storage.write([[row], [ahead(row), value]]);
    }
    const page = await write("two");
    await node.start();
    await page.flush();
    assert.equal(await text(atNode("clock")), "two");
    assert.equal(await node.json("map", "get", "s", "m", "clock"), "two");
  });

  await t.test("can be put without waiting for the upload", async (t) => {
    const page = await connect(t);
    await page.files.put("soon", "1", { wait: false });
    assert.equal(page.unsent.get(), 1);
    await page.flush();
    assert.equal(await text(atNode("soon")), "1");
  });

  await t.test("whose answer is lost don't replace a later one", async (t) => {
    const page = await connect(t);
    const send = fetch;
    const lossy = t.mock.method(globalThis, "fetch", async (url, init) => {
      const answer = await send(url, init);
      if (init.method !== "PUT") return answer;
      lossy.mock.restore();
      await atNode("lost", { method: "PUT", body: "later" });
      throw new TypeError("the link broke");
    });
    await page.files.put("lost", "earlier");
    await page.flush();
    assert.equal(await text(page.files.get("lost")), "later");
  });

  for (const when of ["in one run", "after a restart", "after a compaction"]) {
    const isHidden = when === "after a compaction";
    await t.test(`whose answer is lost don't undo a deletion ${when}`, async (t) => {
      const page = await connect(t, { onError() {} });
      const send = fetch;
      const lossy = t.mock.method(globalThis, "fetch", async (url, init) => {
        const answer = await send(url, init);
        if (init.method !== "PUT") return answer;
        lossy.mock.restore();
        await atNode("deleted", { method: "DELETE" });
        if (when === "after a restart") await node.kill().then(node.start);
        if (isHidden) await node.aether("space", "compact", "s");
        throw new TypeError("the link broke");
      });
      await page.files.put("deleted", "text").then(page.flush);
      assert.equal((await atNode("deleted")).status, 404);
      await eventually(() => page.lost.get().length === Number(isHidden));
      await page.lost.get()[0]?.restore().then(page.flush);
      assert.equal((await atNode("deleted")).ok, isHidden);
      await atNode("deleted", { method: "DELETE" });
    });
  }

  await t.test("whose request is lost in a restart are sent again", async (t) => {
    const page = await connect(t);
    const send = fetch;
    const lossy = t.mock.method(globalThis, "fetch", async (url, init) => {
      if (init.method !== "PUT") return send(url, init);
      lossy.mock.restore();
      await node.aether("map", "put", "s", "posts", "its post", "1");
      await node.kill().then(node.start);
      throw new TypeError("the link broke");
    });
    await page.files.put("again", "text").then(page.flush);
    assert.equal(await (await atNode("again")).text(), "text");
    await atNode("again", { method: "DELETE" });
  });

  await t.test("that are refused are reported, and hold up no other", async (t) => {
    const errors = [];
    const page = await connect(t, { onError: (error) => errors.push(error) });
    for (const name of ["", "../x", "a//b", "a\n", "\ud83d", "x".repeat(1025)]) {
      await assert.rejects(page.files.put(name, ""), /invalid file name/);
    }
    await assert.rejects(page.files.put("none", undefined), /invalid content/);
    await page.files.put("odd", "kept for the app", { type: "no type" });
    assert.equal(await errors[0].cause.content.text(), "kept for the app");
    await page.files.put("large", new Uint8Array((1 << 20) + 1));
    await page.files.put("small", "");
    await eventually(() => /"large" waits in this browser.*quota/.test(errors[1].message));
    await eventually(async () => (await atNode("small")).ok && page.unsent.get() === 1);
    await page.files.delete("large");
    await page.flush();
  });

  await t.test("are presented by the browser as by the node", async () => {
    const active = `text/html text/xml text/css text/javascript application/xhtml+xml
      application/wasm image/other+xml image/svg+xml multipart/x-mixed-replace unknown/unknown`;
    const passive = `image/png;,text/html text/plain;charset=utf-8 video/mp4 audio/wav font/woff2
      text/csv application/pdf application/json`;
    const compared = /^(content-(type|disposition|security-policy|range)|x-content-type-options)$/;
    const summary = async (answer) =>
      answer.ok
        ? [[...answer.headers].filter(([name]) => compared.test(name)), await answer.text()]
        : answer.status;
    const ranges = ["bytes=0-", "bytes=2-3", "bytes=-2", "bytes=4-99", "bytes=6-", "lines=1"];
    for (const type of `${active} ${passive}`.split(/\s+/)) {
      const body = new Blob(["abcdef"], { type });
      await atNode("typed", { method: "PUT", body });
      for (const range of ranges) {
        const expected = await summary(await atNode("typed", { headers: { range } }));
        assert.deepEqual(await summary(present(body, range)), expected, `${type} ${range}`);
      }
    }
    for (const type of [...active.split(/\s+/), "", "image/", "image/png,text/html"]) {
      assert.equal(harmless(new Blob([], { type })).type, "application/octet-stream");
    }
  });
});

test("copies are bounded, and the least recently used go first", async (t) => {
  t.mock.timers.enable({ apis: ["Date"] });
  const store = new FileStore(memoryStorage(), 16);
  for (const name of "abcdef") {
    t.mock.timers.tick(100_000);
    await store.copy({ space: "s", name: "a" });
    await store.keep({ space: "s", name }, "", new Blob([name === "f" ? "too large" : "four"]));
  }
  assert.deepEqual(
    (await store.list()).map(({ name }) => name),
    [..."acde"],
  );
});

test("only an SVG is served as one, with any prolog", async (t) => {
  const node = await startNode(t);
  await publish(node, "a", ["blobs"]);
  const { blobs } = await client(t, node.url("a"));
  const isPicture = async (text) => {
    const id = await blobs.add(text);
    assert.equal((await blobs.get(id)).type, "application/octet-stream");
    const address = `${node.api}/_aether/blobs/${id}`;
    const { headers } = await fetch(address, { headers: { "aether-app": "a" } });
    assert.match(headers.get("content-security-policy"), /sandbox/);
    return headers.get("content-type") === "image/svg+xml";
  };
  for (const prolog of [
    "",
    '\ufeff<?xml version="1.0"?>\r\n<!-- a > b -->\n',
    '<!DOCTYPE svg PUBLIC "a" "b" [\n<!ENTITY one "1">\n<!ENTITY two "2">\n]>\n',
  ]) {
    assert.ok(await isPicture(`${prolog}<svg/>`), prolog);
  }
  for (const other of ["<!", "<!doctype html><html><svg/>", "about <svg>"]) {
    assert.ok(!(await isPicture(other)), other);
  }
});
