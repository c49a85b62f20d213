// `aether app new` and `npm run dev`, and "Your first DApp" line by line.
// With PICTURES=1, this writes the screenshots of that page. APP_CREATOR names another `aether`,
// whose templates are then run on today's nodes.

import assert from "node:assert/strict";
import { execFile, execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, readFileSync, readdirSync, readlinkSync, rmSync } from "node:fs";
import { symlinkSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { promisify } from "node:util";

import {
  eventually,
  folder,
  freePort,
  launch,
  open,
  picture,
  program,
  root,
  untilKept,
  untilShown,
} from "./support.mjs";
import { approve, choose, fill, press, walletOf } from "./wallet-user.mjs";

const web = join(root, "apps/web");
const PATH = `${dirname(program)}:${process.env.PATH}`;
const env = { PATH, HOME: folder(), npm_config_offline: "true", npm_config_update_notifier: "" };
const hasForm = () => Boolean(document.forms[0]?.onsubmit);
const hasEditor = () => Boolean(document.querySelector("textarea"));

function create(name, ...flags) {
  const cwd = folder();
  const creator = process.env.APP_CREATOR ?? "aether";
  const printed = execFileSync(creator, ["app", "new", name, ...flags], { cwd, env });
  assert.match(printed.toString(), new RegExp(`cd ${name}\\s+npm run dev`));
  return join(cwd, name);
}

/** Does what `npm install` would, with the packages that are installed here. */
function install(project) {
  const manifest = (at) => JSON.parse(readFileSync(join(at, "package.json"), "utf8"));
  const { dependencies, devDependencies } = manifest(project);
  const vendored = manifest(join(project, "vendor/aether-mesh")).dependencies;
  for (const [name, wanted] of Object.entries({
    ...vendored,
    ...dependencies,
    ...devDependencies,
  })) {
    const [, own] = wanted.split("file:");
    const link = join(project, "node_modules", name);
    mkdirSync(dirname(link), { recursive: true });
    symlinkSync(own ? join(project, own) : join(web, "node_modules", name), link);
  }
}

/** Returns the ids of the processes that work in a folder. */
const processesIn = (path) =>
  readdirSync("/proc").filter((id) => {
    try {
      return /^\d+$/.test(id) && readlinkSync(`/proc/${id}/cwd`) === path;
    } catch {
      return false; // The process has ended, or is another user's.
    }
  });
const untilEmpty = (path) => eventually(() => assert.deepEqual(processesIn(path), []));

/** Types a command that runs until Ctrl-C, in a terminal of its own. */
function terminal(t, cwd, command, variables = {}) {
  const options = { cwd, env: { ...env, ...variables }, detached: true };
  const child = spawn("/bin/sh", ["-c", `exec ${command}`], options);
  const state = { child, printed: "", closed: once(child, "close"), isOpen: true };
  for (const stream of [child.stdout, child.stderr]) {
    stream.on("data", (text) => (state.printed += text));
  }
  child.on("close", () => (state.isOpen = false));
  t.after(() => state.isOpen && process.kill(-child.pid, "SIGKILL"));
  state.pressCtrlC = () => process.kill(-child.pid, "SIGINT") && state.closed;
  state.untilReady = async () => {
    await eventually(() => !state.isOpen || /^stop/m.test(state.printed));
    assert(state.isOpen, state.printed);
    return state;
  };
  return state;
}

async function dev(t, project, variables) {
  const running = await terminal(t, project, "npm run dev", variables).untilReady();
  const [url, link] = running.printed.match(/http:\S+/g);
  return Object.assign(running, { url, link });
}

/** Opens the owner's page and the guest's, in browsers that share no storage. */
async function openBoth(t, { url, link }, isReady) {
  const browser = await launch(t);
  const other = await browser.createBrowserContext();
  return [await open(browser, url, isReady), await open(other, link, isReady)];
}

async function post(page, text) {
  await page.bringToFront();
  await page.type("input", `${text}\n`);
  await untilShown(page, text);
}

function edit(path, from, to) {
  writeFileSync(path, readFileSync(path, "utf8").replace(from, to));
}

/** Returns the text that a page gets for a path. */
const fetched = (page, path) => page.evaluate(async (path) => (await fetch(path)).text(), path);
const seedOf = (project) => JSON.parse(readFileSync(join(project, ".aether/dev.json"))).seed;

test("two browsers share a plain app, and Ctrl-C stops all", async (t) => {
  const project = create("board");
  const elsewhere = { AETHER_API: `http://127.0.0.1:${await freePort()}`, AETHER_DATA: folder() };
  const running = await dev(t, project, elsewhere);
  assert(running.printed.includes(`export AETHER_DATA=${project}/.aether`), running.printed);
  const [me, guest] = await openBoth(t, running, hasForm);
  await post(guest, "<b>Hello</b>");
  await untilShown(me, "Guest\n\n<b>Hello</b>");
  await untilShown(guest, "You\n\n<b>Hello</b>");

  edit(join(project, "public/index.html"), "<h1>Wall", "<h1>Edited");
  await untilShown(guest, "Edited");
  for (const path of ["/dev.js", "/package.json", "/.aether/dev.json"]) {
    assert.doesNotMatch(await fetched(guest, path), /grants|seed/, path);
  }
  await running.pressCtrlC();
  await untilEmpty(project);
  assert.doesNotMatch(running.printed, /error/);
});

test("two browsers share a React app, whose types check", async (t) => {
  const project = create("diary", "--react");
  install(project);
  await promisify(execFile)(join(web, "node_modules/.bin/tsc"), { cwd: project });
  const running = await dev(t, project);
  const [me, guest] = await openBoth(t, running, hasEditor);
  await guest.type("textarea", "Rome");
  await guest.click(".primary");
  await untilShown(me, "Rome");

  edit(join(project, "src/App.tsx"), "<h1>Journal", "<h1>Edited");
  await untilShown(guest, "Edited");
  for (const path of ["/.aether/dev.json", `/@fs${project}/.aether/dev.json?raw`]) {
    assert(!(await fetched(guest, path)).includes(seedOf(project)), path);
  }
  await running.pressCtrlC();
  await untilEmpty(project);
  assert.doesNotMatch(running.printed, /error/);
});

test("the port lasts, unless it is taken", async (t) => {
  const project = create("board");
  const runOnce = async () => {
    const running = await dev(t, project);
    // npm doesn't pass this on to the script.
    running.child.kill("SIGTERM");
    await untilEmpty(project);
    return running;
  };
  const { url, link } = await runOnce();
  const { port } = new URL(url);
  const taken = createServer().listen(port, "127.0.0.1").unref();
  await once(taken, "listening");
  const moved = await runOnce();
  assert.notEqual(moved.url, url);
  assert(moved.printed.includes(`${port} is taken`), moved.printed);
  await once(taken.close(), "close");
  const again = await runOnce();
  assert.deepEqual([again.url, new URL(again.link).origin], [url, new URL(link).origin]);
});

test("a failure is explained, and stops all", async (t) => {
  const fails = async (project, message, variables) => {
    const running = terminal(t, project, `'${process.execPath}' dev.js`, variables);
    assert.deepEqual(await running.closed, [1, null]);
    assert.match(running.printed, message);
  };
  const project = create("board");
  await fails(project, /`aether` is not on your PATH/, { PATH: folder() });

  const running = await dev(t, project);
  await fails(project, /already in use/);
  const isNode = (id) => readFileSync(`/proc/${id}/cmdline`, "utf8").includes("ledger\0dev");
  process.kill(Number(processesIn(project).find(isNode)), "SIGKILL");
  assert.deepEqual(await running.closed, [1, null]);
  assert.match(running.printed, /`aether ledger dev` has stopped with SIGKILL/);

  rmSync(join(project, "public/index.html"));
  await fails(project, /index\.html/);
  edit(join(project, "package.json"), "space:$SPACE", "everything");
  await fails(project, /everything/);
  assert.deepEqual(processesIn(project), []);

  // npm is offline, and its cache is empty.
  const react = create("diary", "--react");
  await fails(react, /`npm install` has stopped/);
  assert.deepEqual(processesIn(react), []);
});

/** Returns the blocks of the tutorial, and a terminal in which to follow the next ones. */
function reader(friendsPort) {
  const page = readFileSync(join(root, "docs/start/first-dapp.md"), "utf8");
  const found = page.matchAll(/(?:Save this as `(\S+)`:\n\n)?```(\w+)\n(.*?)```/gs);
  const blocks = [...found].map(([, file, language, text]) => {
    const typed = language === "console" ? text.match(/(?<=^\$ ).*\n/gm).join("") : text;
    return { file, text: typed.replaceAll(":7080", `:${friendsPort}`) };
  });
  const state = { cwd: folder(), data: "", blocks };
  state.type = async (text) => {
    const script = `${text}echo "$PWD"; echo "=$AETHER_DATA"`;
    const options = { cwd: state.cwd, env: { ...env, AETHER_DATA: state.data || undefined } };
    const { stdout } = await promisify(execFile)("bash", ["-ec", script], options);
    [, state.cwd, state.data] = stdout.match(/(.*)\n=(.*)\n$/);
  };
  state.next = async (count = 1) => {
    for (const { file, text } of blocks.splice(0, count)) {
      if (file) writeFileSync(join(state.cwd, file), text);
      else await state.type(text);
    }
  };
  return state;
}

const wallet = (page, label) =>
  walletOf(page, async () => {
    await page.bringToFront();
    await page.locator(`button::-p-text(${label})`).click();
  });

async function tip(me, guest) {
  const jar = await wallet(guest, "Take tips");
  await press(jar, "New account");
  await fill(jar, "name", "jar");
  for (const field of ["password", "repeated"]) await fill(jar, field, "a long password");
  await press(jar, "Create");
  await press(jar, "Later");
  await choose(jar, "jar");
  const popup = await wallet(me, "Tip Guest");
  await choose(popup, "alice");
  await untilShown(popup, "For the wall");
  await picture(popup, "first-dapp-wallet", 600);
  await approve(popup, "dev");
  await untilShown(me, "Your tip is final");
  await untilShown(guest, "You have 5 coins");
  await picture(guest, "first-dapp-wall", 600);
}

test("the tutorial", async (t) => {
  const friendsPort = await freePort();
  const guide = reader(friendsPort);
  const commands = guide.blocks.shift().text.trim().split("\n");
  assert.deepEqual(commands, ["aether app new wall", "cd wall", "npm run dev"]);
  await guide.type(`${commands[0]}\n${commands[1]}\n`);
  let running = await dev(t, guide.cwd);
  const [me, guest] = await openBoth(t, running, hasForm);
  await post(me, "Welcome to the wall");
  await post(guest, "Hello from a guest");
  await untilShown(me, "Hello from a guest");
  const script = readFileSync(join(guide.cwd, "public/app.js"), "utf8");
  for (const line of guide.blocks.shift().text.split("\n")) assert(script.includes(line), line);

  await untilKept(guest, ["/", "/app.js", "/style.css", "/_aether/client.js"]);
  await running.pressCtrlC();
  await post(guest, "Written offline");
  await eventually(() =>
    guest.evaluate(async () => (await import("/app.js")).node.unsent.get() > 0),
  );
  await guest.reload();
  await untilShown(guest, "Written offline");
  running = await dev(t, guide.cwd);
  await untilShown(me, "Written offline");

  await guide.next(3);
  for (const page of [me, guest]) await untilShown(page, "Take tips");
  await tip(me, guest);

  await terminal(t, folder(), guide.blocks.shift().text).untilReady();
  await guide.next();
  const friend = await open(me.browser(), `http://wall.localhost:${friendsPort}`, hasForm);
  await untilShown(friend, "Written offline");
  await running.pressCtrlC();
  await post(friend, "Hello from a friend");
  await dev(t, guide.cwd);
  await untilShown(me, "Hello from a friend");

  edit(join(guide.cwd, "public/index.html"), "<h1>Wall", "<h1>Edited");
  await untilShown(me, "Edited");
  await guide.type("aether app publish public --link\n");
  for (const page of [guest, friend]) await untilShown(page, "A new version");
  assert.deepEqual(guide.blocks, []);
});
