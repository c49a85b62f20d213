// A browser's tab on the dashboard, and a testnet with something on each of its pages.

import assert from "node:assert/strict";
import { once } from "node:events";
import { connect } from "node:http2";
import { join } from "node:path";

import { aether, eventually, folder, root } from "./support.mjs";

export const MARKUP = "<img src=x id=injected>";
export const WIDE = { width: 1200, height: 800 };
export const PHONE = { width: 390, height: 760 };

/** Opens a tab. `faults` collects its errors and policy violations, and `asked` its requests. */
export async function visit(browser, url) {
  const page = await browser.newPage();
  const tab = { page, faults: [], asked: [] };
  page.setDefaultTimeout(120_000);
  page.on("pageerror", (error) => tab.faults.push(error.message));
  page.on("console", (line) => {
    if (line.type() === "error") tab.faults.push(`${line.text()} ${line.location().url}`);
  });
  page.on("request", (request) => tab.asked.push(request.url()));
  await page.setViewport(WIDE);
  await page.goto(url);

  tab.go = (address) => page.evaluate((address) => (location.hash = `#/${address}`), address);
  tab.click = (name) => page.locator(`::-p-aria([name="${name}"])`).click();
  /** Waits until some element has all these texts or patterns. */
  tab.shows = (selector, ...wanted) =>
    eventually(async () => {
      const texts = await page.$$eval(selector, (all) => all.map((one) => one.innerText));
      const has = (text) => wanted.every((part) => part.test?.(text) ?? text.includes(part));
      assert(texts.some(has), `no ${selector} has ${wanted.join(" and ")}:\n${texts.join("\n")}`);
    });
  tab.isSound = async (name) => {
    await eventually(() => page.$eval("main", (main) => !main.innerText.includes("Loading…")));
    assert.equal(await page.$("#injected"), null, `${name} has markup from a name`);
    assert.deepEqual(await page.$$eval(".note.bad", (all) => all.map((one) => one.innerText)), []);
    for (const size of [PHONE, WIDE]) {
      await page.setViewport(size);
      const excess = await page.evaluate(() => document.documentElement.scrollWidth - innerWidth);
      assert(excess <= 0, `${name} scrolls sideways at ${size.width} px`);
      if (process.env.GALLERY) await exhibit(page, `${name}-${size.width}`);
    }
  };
  tab.picture = async (name, height, scheme = "light") => {
    if (!process.env.PICTURES) return;
    await page.emulateMediaFeatures([{ name: "prefers-color-scheme", value: scheme }]);
    await page.setViewport({ ...WIDE, height });
    await page.evaluate(() => scrollTo(0, 0));
    await page.screenshot({ path: join(root, "docs/pictures", `${name}.png`) });
  };
  return tab;
}

/** Writes the whole page in both themes to the folder that GALLERY names. */
async function exhibit(page, name) {
  for (const scheme of ["dark", "light"]) {
    await page.emulateMediaFeatures([{ name: "prefers-color-scheme", value: scheme }]);
    const path = join(process.env.GALLERY, `${name}-${scheme}.png`);
    await page.screenshot({ path, fullPage: true });
  }
}

/** Takes a lock as etcd's clients do: with a lease, and a key named after it. */
async function lock(etcd, name) {
  const session = connect(etcd);
  const call = async (method, message) => {
    const headers = { "content-type": "application/grpc", te: "trailers" };
    const stream = session.request({ ":method": "POST", ":path": method, ...headers });
    const [trailers] = await once(
      stream.end(Buffer.from([0, 0, 0, 0, message.length, ...message])).resume(),
      "trailers",
    );
    assert.equal(trailers["grpc-status"], "0");
  };
  const key = Buffer.from(`${name}/7`);
  // In protobuf: {TTL: 3600, ID: 7}, and {key, lease: 7}.
  await call("/etcdserverpb.Lease/LeaseGrant", [0x08, 0x90, 0x1c, 0x10, 7]);
  await call("/etcdserverpb.KV/Put", [0x0a, key.length, ...key, 0x18, 7]);
  session.close();
}

/** Starts a testnet, and uses its features. `on(number, ...words)` runs a command on a node. */
export async function startTestnet(t, count) {
  const dir = folder();
  t.after(() => aether("testnet", "--dir", dir, "reset"));
  const up = ["up", "--detach", "--port", "0", "-n", `${count}`, "-o", "json"];
  const { nodes } = JSON.parse(await aether("testnet", "--dir", dir, ...up));
  const on = (number, ...words) => aether("--data", join(dir, `node${number}`), ...words);
  await Promise.all([
    lock(nodes[0].etcd, MARKUP),
    on(1, "map", "put", "notes", MARKUP, MARKUP, "1"),
    on(2, "service", "call", "math", "add", "[1, 2]"),
    on(1, "job", "run", "--on", "logs", "--words", "--fold", "count"),
    on(1, "pipeline", "create", "hot", "--from", "sensors.>", "--where", "celsius>30"),
    on(1, "cdn", "purge", "/old"),
  ]);
  for (let time = 0; time < 4; time++) await (await fetch(nodes[0].site)).text();
  return { nodes, on };
}
