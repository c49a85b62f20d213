// Nodes, apps and browsers for the tests. All that a test starts ends with it.

import assert from "node:assert/strict";
import { execFile, execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";

import puppeteer from "puppeteer-core";
import WebSocket from "ws";

import { connect } from "../dist/index.js";

export const BROWSERS = ["chromium", "firefox"];
export const root = join(import.meta.dirname, "../../..");
export const program = join(process.env.AETHER_BUILT ?? join(root, "target/debug"), "aether");
const DEADLINE_MS = 120_000;

const scratch = mkdtempSync(join(tmpdir(), "aether-web-"));
const env = { PATH: process.env.PATH, HOME: scratch, AETHER_PASSWORD: "dev" };
process.on("exit", () => rmSync(scratch, { recursive: true, force: true, maxRetries: 3 }));

/** Reports what a test leaves out. */
export function omit(name, reason) {
  execFileSync(join(root, "testkit/checks/omit.sh"), [name, reason]);
}

/** Returns a new folder with these files. */
export function folder(files = {}) {
  const made = mkdtempSync(join(scratch, "f"));
  for (const [name, content] of Object.entries(files)) {
    mkdirSync(dirname(join(made, name)), { recursive: true });
    writeFileSync(join(made, name), content);
  }
  return made;
}

/** Repeats a check until it neither throws nor returns false, and returns its result. */
export async function eventually(check) {
  for (const end = Date.now() + DEADLINE_MS; ; await sleep(50)) {
    try {
      const result = await check();
      if (result === false) throw new Error(`never true: ${check}`);
      return result;
    } catch (error) {
      if (Date.now() > end) throw error;
    }
  }
}

const drawnPorts = new Set();

/** Returns a free port below those that the system hands out, so that it stays free. */
export const freePort = () =>
  eventually(async () => {
    const port = 11_000 + Math.floor(Math.random() * 21_000);
    if (drawnPorts.has(port)) return false;
    drawnPorts.add(port);
    const server = createServer().listen(port, "127.0.0.1");
    await once(server, "listening");
    await once(server.close(), "close");
    return port;
  });

/** Runs `aether`, and returns its output. */
export const aether = async (...words) =>
  (await promisify(execFile)(program, words, { env })).stdout.trim();

/** Starts `aether`, until the test ends. */
export function background(t, words, variables = {}) {
  const child = spawn(program, words, { env: { ...env, ...variables } });
  t.after(() => child.kill("SIGKILL"));
  return child;
}

/** Starts a node. `seed` is another one. */
export async function startNode(t, { seed, flags = [], command = ["run"], variables } = {}) {
  const node = { data: folder(), port: await freePort() };
  node.api = `http://127.0.0.1:${node.port}`;
  node.url = (app) => `http://${app}.localhost:${node.port}`;
  node.aether = (...words) => aether("--data", node.data, ...words);
  node.json = async (...words) => JSON.parse(await node.aether("-o", "json", ...words));
  node.kill = () => node.child.kill("SIGKILL") && once(node.child, "exit");
  const words = [...command, "--data", node.data, "--api", `127.0.0.1:${node.port}`, ...flags];
  words.push("--preset", "local", "--log-format", "json");
  words.push("--listen", `/ip4/127.0.0.1/tcp/${await freePort()}`);
  if (seed) words.push("--seed", (await seed.json("status")).addresses[0]);
  node.start = () =>
    new Promise((resolve, reject) => {
      let last;
      node.child = background(t, words, variables);
      node.child.on("close", () => reject(new Error(`the node has exited: ${last}`)));
      createInterface(node.child.stderr).on("line", (line) => {
        if ((last = line).includes("node is up")) resolve(node);
      });
    });
  return node.start();
}

/** A GIF, in base64. */
export const PIXEL = "R0lGODlhAQABAIAAAAAAAP///ywAAAAAAQABAAACAUwAOw==";

/** A page that sets `window.node`. */
export const PAGE = `<!doctype html><title>test</title><script type="module">
  import * as aether from "/_aether/client.js";
  window.aether = aether;
  window.node = await aether.connect();
</script>`;

/** Runs work while a node takes connections and answers nothing, as on bad Wi-Fi. */
export async function whileSilent(node, work) {
  node.child.kill("SIGSTOP");
  try {
    return await work();
  } finally {
    node.child.kill("SIGCONT");
  }
}

/** Serves an app, and returns its ticket. */
export function publish(node, name, grants = [], files = { "index.html": PAGE }) {
  const flags = grants.flatMap((grant) => ["--grant", grant]);
  return node.aether("app", "publish", folder(files), "--name", name, ...flags);
}

/** Connects from Node.js. */
export async function client(t, url, options = {}) {
  const node = await connect({ url, WebSocket, ...options });
  t.after(() => node.close());
  return node;
}

/** Starts a browser. It sends all but loopback to a proxy of the test's, which refuses it. */
export async function launch(t, name = "chromium") {
  const proxy = createServer((socket) => socket.destroy()).listen(0, "127.0.0.1");
  await once(proxy.unref(), "listening");
  const { port } = proxy.address();
  const path = execFileSync("sh", ["-c", `command -v ${name}-esr || command -v ${name}`]);
  const chromium = {
    args: ["--disable-gpu", "--disable-quic", `--proxy-server=127.0.0.1:${port}`],
  };
  if (process.getuid?.() === 0) chromium.args.push("--no-sandbox");
  const firefox = {
    browser: "firefox",
    extraPrefsFirefox: {
      "network.proxy.type": 1,
      "network.proxy.http": "127.0.0.1",
      "network.proxy.http_port": port,
      "network.proxy.ssl": "127.0.0.1",
      "network.proxy.ssl_port": port,
      "network.proxy.failover_direct": false,
      "network.proxy.allow_bypass": false,
    },
  };
  const browser = await puppeteer.launch({
    ...{ chromium, firefox }[name],
    executablePath: path.toString().trim(),
    acceptInsecureCerts: true,
    defaultViewport: { width: 390, height: 760 },
    timeout: 2 * DEADLINE_MS,
    env,
  });
  t.after(() => browser.close());
  return browser;
}

/** Opens a tab, and waits until a function holds in it. */
export async function open(browser, url, isReady = () => Boolean(window.node)) {
  const page = await browser.newPage();
  page.setDefaultTimeout(DEADLINE_MS);
  // Many tests provoke errors.
  if (process.env.PAGE_ERRORS) page.on("pageerror", (error) => console.error(url, error.message));
  await page.goto(url);
  await eventually(() => page.evaluate(isReady));
  return page;
}

/** Waits until the service worker has a copy of these files. */
export const untilKept = (page, files = ["/", "/_aether/client.js"]) =>
  eventually(() =>
    page.evaluate(async (files) => {
      const find = (file) => caches.match(file, { ignoreSearch: true, ignoreVary: true });
      // A release counts once it is whole, which the worker says by answering this.
      const { port1, port2 } = new MessageChannel();
      navigator.serviceWorker.controller.postMessage({ kind: "store" }, [port2]);
      await new Promise((resolve) => {
        port1.onmessage = resolve;
        setTimeout(resolve, 5000);
      });
      const copies = await Promise.all(
        files.map(async (file) => (await find(file)) ?? find(`${file}index.html`)),
      );
      return copies.every(Boolean) && Boolean(navigator.serviceWorker.controller);
    }, files),
  );

/** Waits until a page shows a text. */
export const untilShown = (page, text) =>
  eventually(async () => {
    const shown = await page.evaluate(() => document.documentElement.innerText);
    if (!shown.includes(text)) throw new Error(`${JSON.stringify(text)} is not in: ${shown}`);
  });

/** Checks that a page fits a phone. With PICTURES=1, writes its screenshot to the docs. */
export async function picture(page, name, height = 760) {
  assert(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), name);
  if (!process.env.PICTURES) return;
  await page.bringToFront();
  await page.setViewport({ width: 390, height });
  await page.evaluate(() => scrollTo(0, 0));
  await page.screenshot({ path: join(root, "docs/pictures", `${name}.png`) });
}
