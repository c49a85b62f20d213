// The public door in a browser: tabs that follow a login, group links, and outside origins.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { join } from "node:path";
import { test } from "node:test";

import { build } from "esbuild";

import { visit } from "./dashboard-support.mjs";
import {
  BROWSERS,
  eventually,
  launch,
  open,
  publish,
  startNode,
  untilKept,
  untilShown,
} from "./support.mjs";

const entryPoints = [join(import.meta.dirname, "../src/index.ts")];
const bundle = await build({ entryPoints, bundle: true, format: "esm", write: false });

/** Returns the files of an app that brings the package with it. */
const appWith = (options, start = "") => ({
  "aether.js": bundle.outputFiles[0].text,
  "index.html": `<!doctype html><title>test</title><script type="module">
    import { connect } from "/aether.js";
    ${start}
    window.node = await connect(${JSON.stringify(options)});
  </script>`,
});

/** Answers every navigation with the app, as vite-plugin-pwa's worker does by default. */
const GREEDY_WORKER = `
  oninstall = () => skipWaiting();
  onactivate = (event) => event.waitUntil(clients.claim());
  onfetch = (event) => {
    if (event.request.mode === "navigate") event.respondWith(caches.match("/"));
    if (event.request.url.endsWith("/aether.js")) event.respondWith(
      caches.match("/aether.js").then((copy) => copy ?? fetch(event.request)),
    );
  };`;
const REGISTER = `
  if (!navigator.serviceWorker.controller) {
    await (await caches.open("own")).addAll(["/", "/aether.js"]);
    await navigator.serviceWorker.register("/own.js");
  }`;

const untilUser = (page, name) =>
  eventually(async () =>
    assert.equal(await page.evaluate(() => window.node.user.get()?.name), name),
  );

const storedText = (page) =>
  page.evaluate(async () => JSON.stringify(await window.node.space("s").context.storage.list("")));

async function joinAs(page, name) {
  await page.bringToFront();
  await (await page.waitForSelector("input", { visible: true })).type(name);
  await page.keyboard.press("Enter");
}

async function startOutside(t) {
  const server = createServer((_, answer) =>
    answer.writeHead(200, { "access-control-allow-origin": "*" }).end("42"),
  );
  t.after(() => server.close().closeAllConnections());
  await once(server.listen(0, "127.0.0.1"), "listening");
  return `http://127.0.0.1:${server.address().port}`;
}

for (const name of BROWSERS) {
  test(name, async (t) => {
    const [browser, node] = await Promise.all([launch(t, name), startNode(t)]);
    const invite = (...words) => node.aether("app", "invite", ...words);

    await t.test("tabs follow a sign-up, another's link and a logout", async () => {
      await publish(node, "a", ["space:s", "space:staff"], appWith({ wants: { space: "staff" } }));
      await node.aether("app", "door", "a", "space:s", "--sign-up");
      const gus = await invite("a", "gus");
      const { origin } = new URL(gus);
      const tabs = [await open(browser, origin), await open(browser, origin)];
      for (const tab of tabs) await tab.evaluate("window.isFirstLoad = true");
      const ada = await tabs[0].evaluate('node.signUp("ada")');
      for (const tab of tabs) await untilUser(tab, "ada");
      for (const tab of tabs) assert(await tab.evaluate("window.isFirstLoad"));

      tabs.push(await open(browser, gus));
      for (const tab of tabs) await untilUser(tab, "gus");
      await tabs[0].evaluate('node.space("staff").map("m").put("k", "secret").then(node.flush)');
      await tabs[0].evaluate('node.space("s").files.put("f", "gus").then(node.flush)');
      assert.match(await storedText(tabs[0]), /secret/);
      await tabs[1].evaluate("void node.logout()");
      for (const tab of tabs) await untilUser(tab, undefined);
      assert.doesNotMatch(await storedText(tabs[0]), /secret|gus/);

      await tabs[2].goto(ada);
      for (const tab of tabs) await untilUser(tab, "ada");
      await node.aether("app", "uninvite", "a", "ada");
      for (const tab of tabs) await untilUser(tab, undefined);
      for (const tab of tabs) await tab.close();
    });

    await t.test("a group link asks for a name once, also on a phone", async () => {
      await publish(node, "b", ["space:s"], appWith({}));
      const link = await invite("b", "choir", "--uses", "1");
      const page = await open(browser, link, () => !document.querySelector("form").hidden);
      assert(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth));
      if (process.env.GALLERY)
        await page.screenshot({ path: join(process.env.GALLERY, "join.png") });
      await joinAs(page, "x".repeat(300));
      await untilShown(page, "bytes");
      await page.$eval("input", (input) => (input.value = ""));
      await joinAs(page, "Bea");
      await untilUser(page, "Bea");
      await untilUser(await open(browser, link), "Bea");
    });

    await t.test("a link works though the app's own worker answers for it", async () => {
      await publish(node, "c", ["space:s"], { ...appWith({}, REGISTER), "own.js": GREEDY_WORKER });
      const page = await open(browser, await invite("c", "cy"));
      await eventually(() => page.evaluate(() => Boolean(navigator.serviceWorker.controller)));
      await node.aether("app", "uninvite", "c", "cy");
      await untilShown(page, "no valid invite");
      await page.goto(await invite("c", "cy"));
      await untilUser(page, "cy");
      assert.equal(await page.evaluate("location.pathname + location.hash"), "/");
      await page.goto(await invite("c", "band", "--uses", "2"));
      await joinAs(page, "Di");
      await untilUser(page, "Di");
    });

    await t.test("a page reaches an outside server while that is granted", async (t) => {
      const outside = await startOutside(t);
      await publish(node, "d", [], appWith({}));
      const page = await open(browser, node.url("d"));
      await untilKept(page, ["/"]);
      const ask = () => page.evaluate(`node && fetch("${outside}").then(() => true, () => false)`);
      assert.equal(await ask(), false);
      await node.aether("app", "grant", "d", `origin:${outside}`);
      await eventually(ask);
      await node.kill();
      await page.reload();
      await eventually(ask);
      await node.start();
      await node.aether("app", "revoke", "d", `origin:${outside}`);
      await eventually(async () => !(await ask()));
    });

    if (name !== "chromium") return;
    await t.test(
      "the consent page says what an origin gets, and the app then starts",
      async (t) => {
        const outside = await startOutside(t);
        const files = appWith({ wants: { origin: outside } });
        files["index.html"] = files["index.html"].replace(
          "</script>",
          `document.body.append("rate " + (await (await fetch("${outside}")).text()));</script>`,
        );
        await publish(node, "e", [], files);
        const page = await open(browser, node.url("e"), () => true);
        await eventually(async () => (await node.json("app", "show", "e")).requests.length === 1);
        const consent = await visit(browser, `${node.api}/apps#e`);
        await consent.shows(".asked", outside, "can send all that it reads");
        await consent.isSound("origin");
        await consent.click("Allow");
        await untilShown(page, "rate 42");
      },
    );
  });
}
