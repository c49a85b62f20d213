// `npm run dev`: runs this app on a node of its own, until Ctrl-C.
//
// The node has a development ledger, and keeps its data and its `config.toml` in `.aether`. The app
// gets the grants that package.json lists. A project with Vite is served from Vite, and any other
// from `public`.

import { spawn } from "node:child_process";
import { randomInt, randomUUID } from "node:crypto";
import { once } from "node:events";
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { connect, createServer } from "node:net";
import { basename, dirname, join } from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";

/** What `$SPACE` stands for in the grants of package.json. The app's code has the same name. */
const SPACE = "wall";

const HOST = "127.0.0.1";
const STOP_TIMEOUT_MS = 10_000;
/** Notes of `aether` that the lines of this script replace. */
const REPLACED_NOTES = /^(stop|visitors) {2}|link opens only on this machine/;

const project = dirname(fileURLToPath(import.meta.url));
const data = join(project, ".aether");
// The terminal's variables may point at another node.
const env = Object.fromEntries(
  Object.entries(process.env).filter(([name]) => !name.startsWith("AETHER_")),
);

/** @type {Set<import("node:child_process").ChildProcess>} */
const children = new Set();
let isStopping = false;

/**
 * Stops all programs, and exits once they have.
 * @param {string} [error]
 */
async function stop(error) {
  if (isStopping) return;
  isStopping = true;
  if (error) console.error(`error: ${error}`);
  setTimeout(() => children.forEach((child) => child.kill("SIGKILL")), STOP_TIMEOUT_MS);
  children.forEach((child) => child.kill());
  while (children.size > 0) await sleep(20);
  process.exit(error ? 1 : 0);
}

/**
 * Starts a program. All stops if it fails, or if it is a server and ends.
 * @param {string} label
 * @param {string[]} command
 * @param {{ isServer?: boolean, shell?: boolean }} options
 */
function start(label, [program = "", ...words], { isServer = false, shell = false }) {
  if (isStopping) throw new Error("stopping");
  const child = spawn(program, words, { cwd: project, env, shell });
  children.add(child);
  createInterface(child.stderr).on("line", (line) => {
    if (!isStopping && !REPLACED_NOTES.test(line)) console.error(line);
  });
  child.on("error", (/** @type {NodeJS.ErrnoException} */ error) => {
    children.delete(child);
    const isMissing = error.code === "ENOENT";
    stop(isMissing ? `\`${program}\` is not on your PATH: install it` : `${label}: ${error}`);
  });
  child.on("exit", () => children.delete(child));
  child.on("close", async (code, signal) => {
    if (code === 0 && !isServer) return;
    // Ctrl-C reaches all programs, and this one may hear of it last.
    await sleep(100);
    stop(`${label} has stopped with ${signal ?? `status ${code}`}`);
  });
  return child;
}

/**
 * Waits until a program has succeeded.
 * @param {import("node:child_process").ChildProcess} child
 * @returns {Promise<void>}
 */
const success = (child) => new Promise((done) => child.on("close", (code) => code === 0 && done()));

/**
 * Starts `aether` for this project's node, and returns its answer.
 * @param {string[]} words
 * @param {{ isServer?: boolean }} options
 */
async function aether(words, options = {}) {
  const flags = ["--data", data, "--config", join(data, "config.toml"), "--output", "json"];
  const label = `\`aether ${words[0]} ${words[1]}\``;
  const child = start(label, ["aether", ...words, ...flags], options);
  const [line] = await once(createInterface(child.stdout), "line");
  return JSON.parse(line);
}

/** @param {string} path */
function readJson(path) {
  try {
    return JSON.parse(readFileSync(path, "utf8"));
  } catch (error) {
    throw new Error(`cannot read ${path}: ${/** @type {Error} */ (error).message}`);
  }
}

/**
 * Returns the seed of the node's keys and its port, which are drawn once. Browsers store by origin,
 * so the port must last, and a project whose `.aether` was deleted starts afresh.
 * @returns {{ seed: string, port: number }}
 */
function identity() {
  const path = join(data, "dev.json");
  mkdirSync(data, { recursive: true, mode: 0o700 });
  writeFileSync(join(data, "config.toml"), "", { flag: "a" });
  if (!existsSync(path)) {
    writeFileSync(path, JSON.stringify({ seed: randomUUID(), port: randomInt(20_000, 30_000) }));
  }
  return readJson(path);
}

/** @param {number} first */
async function freePort(first) {
  for (let port = first; port < first + 100; port++) {
    const server = createServer().listen(port, HOST);
    const isFree = await once(server, "listening").then(Boolean, () => false);
    if (!isFree) continue;
    await once(server.close(), "close");
    return port;
  }
  throw new Error(`cannot listen on any of the ports ${first} to ${first + 99} of ${HOST}`);
}

/** @param {string[]} packages */
async function install(packages) {
  const has = (/** @type {string} */ name) => existsSync(join(project, "node_modules", name));
  if (packages.every(has)) return;
  console.log("Installing packages…");
  const command = [
    "npm",
    "install",
    "--include=dev",
    "--no-audit",
    "--no-fund",
    "--loglevel=error",
  ];
  const child = start("`npm install`", command, { shell: process.platform === "win32" });
  child.stdout.resume();
  await success(child);
}

/**
 * Starts Vite, and returns its URL once it listens.
 * @param {number} port
 */
async function startVite(port) {
  const vite = [process.execPath, join(project, "node_modules/vite/bin/vite.js")];
  const flags = `--host ${HOST} --port ${port} --strictPort --logLevel warn --clearScreen false`;
  start("Vite", [...vite, ...flags.split(" ")], { isServer: true }).stdout.pipe(process.stdout);
  for (; ; await sleep(100)) {
    const socket = connect(port, HOST);
    const isUp = await once(socket, "connect").then(Boolean, () => false);
    socket.destroy();
    if (isUp) return `http://${HOST}:${port}`;
  }
}

/** @param {{ aether?: { grants?: unknown } }} manifest */
function grantFlags(manifest) {
  const grants = manifest.aether?.grants ?? [];
  if (!Array.isArray(grants) || grants.some((grant) => typeof grant !== "string")) {
    throw new Error('invalid aether.grants in package.json: expected a list such as ["blobs"]');
  }
  return grants.flatMap((grant) => ["--grant", grant.replace("$SPACE", SPACE)]);
}

async function main() {
  const manifest = readJson(join(project, "package.json"));
  const grants = grantFlags(manifest);
  const packages = Object.keys({ ...manifest.dependencies, ...manifest.devDependencies });
  const words = basename(project)
    .toLowerCase()
    .match(/[a-z0-9]+/g);
  // An app's name has at most 40 letters, and "wallet" is the node's.
  const label = words?.join("-").slice(0, 40).replace(/-$/, "") ?? "app";
  const name = label === "wallet" ? "wallet-app" : label;

  const { seed, port } = identity();
  const apiPort = await freePort(port);
  // Other nodes find this one again at the address in the app's link.
  env.AETHER_NETWORK__LISTEN = `/ip4/${HOST}/tcp/${await freePort(port + 100)}`;
  const node = ["ledger", "dev", "--seed", seed, "--api", `${HOST}:${apiPort}`];
  await aether(node, { isServer: true });
  await install(packages);

  const hasVite = packages.includes("vite");
  const source = hasVite
    ? [".", "--proxy", await startVite(await freePort(port + 200))]
    : ["public"];
  const serve = ["app", "run", ...source, "--name", name, ...grants];
  const app = await aether(serve, { isServer: !hasVite });
  const { link } = await aether(["app", "invite", name, "Guest"]);

  const word = /^[\w./-]+$/.test(data) ? data : `'${data.replaceAll("'", "'\\''")}'`;
  const variable =
    process.platform === "win32" ? `$env:AETHER_DATA = "${data}"` : `export AETHER_DATA=${word}`;
  console.log(`you        ${app.url}`);
  console.log(`a guest    ${link}`);
  if (app.release) console.log("           sees the last release, until you publish again");
  if (apiPort !== port) console.log(`port       ${port} is taken, so this run uses ${apiPort}`);
  console.log(`commands   ${variable}    # points \`aether\` at this node`);
  console.log("stop       Ctrl-C");
}

for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"]) process.on(signal, () => stop());
process.on("uncaughtException", (error) => stop(error.message));
// npm passes a signal only to the shell in which it runs this script.
const parent = process.ppid;
if (env.npm_lifecycle_event) setInterval(() => process.ppid !== parent && stop(), 500);

main().catch((error) => stop(error.message));
