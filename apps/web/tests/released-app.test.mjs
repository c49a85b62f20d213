// An app that was built with a released package, and the data that it has left in a browser.

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { join } from "node:path";
import { test } from "node:test";

import { build } from "esbuild";

import { eventually, launch, omit, open, publish, root, startNode } from "./support.mjs";

const RELEASE = "1820453e";
const released = spawnSync("git", ["show", `${RELEASE}:apps/web/built/client.js`], { cwd: root });
const skip = released.status !== 0 && `this clone lacks the commit ${RELEASE}`;
if (skip) omit("web/released-app", skip);

const entryPoints = [join(import.meta.dirname, "../src/index.ts")];
const pageWith = (script) => `<!doctype html><title>test</title><script type="module">
  import { connect } from "${script}";
  window.node = await connect({ wants: { space: "s" } });
  window.space = node.space("s");
  space.map("m").authors.subscribe(() => {});
</script>`;

test("an app with the released package runs, and its unsent writes arrive", { skip }, async (t) => {
  const [browser, node] = await Promise.all([launch(t), startNode(t)]);
  const bundle = await build({ entryPoints, bundle: true, format: "esm", write: false });
  await publish(node, "a", ["space:s"], {
    "index.html": pageWith("/released.js"),
    "released.js": released.stdout,
    "new.html": pageWith("/new.js"),
    "new.js": bundle.outputFiles[0].text,
  });
  const link = await node.aether("app", "invite", "a", "ada");
  const { origin } = new URL(link);
  const write = (page, key) =>
    page.evaluate(async (key) => {
      await window.space.map("m").put(key, key);
      await window.space.files.put(key, key);
    }, key);
  const assertArrived = async (page, keys) => {
    await page.evaluate("node.flush()");
    for (const key of keys) {
      assert.equal(await node.json("map", "get", "s", "m", key), key);
      assert.equal(await (await fetch(`${node.api}/v1/spaces/s/attachments/${key}`)).text(), key);
    }
    const authors = '[...space.map("m").authors.get()].map(([key, user]) => key + user.name)';
    const expected = keys.map((key) => `${key}ada`);
    await eventually(async () => assert.deepEqual((await page.evaluate(authors)).sort(), expected));
  };
  /** Closes a page with unsent writes, and opens another. */
  const leaveUnsent = async (page, key, next) => {
    await node.kill();
    await write(page, key);
    assert.equal(await page.evaluate("node.unsent.get()"), 2);
    await page.close();
    await node.start();
    return open(browser, origin + next);
  };

  let page = await open(browser, link);
  await write(page, "k1");
  await assertArrived(page, ["k1"]);
  page = await leaveUnsent(page, "k2", "/");
  await assertArrived(page, ["k1", "k2"]);
  page = await leaveUnsent(page, "k3", "/new.html");
  await assertArrived(page, ["k1", "k2", "k3"]);
  page = await leaveUnsent(page, "k4", "/");
  await assertArrived(page, ["k1", "k2", "k3", "k4"]);
});
