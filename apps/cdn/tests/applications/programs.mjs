// Starts programs, and sees to it that none outlives the tests.

import { spawn } from "node:child_process";
import { randomInt } from "node:crypto";
import { once } from "node:events";
import { closeSync, openSync, readFileSync, readdirSync } from "node:fs";
import { connect, createServer } from "node:net";
import { join } from "node:path";
import { text } from "node:stream/consumers";

import { eventually } from "./tools.mjs";

const running = new Set();
process.on("exit", () => running.forEach(kill));
for (const signal of ["SIGINT", "SIGTERM", "SIGHUP"]) process.on(signal, () => process.exit(130));

// Each leads a process group, which holds its workers too.
function start([program, ...args], options) {
  const env = { ...process.env, ...options.env };
  const child = spawn(program, args.map(String), { ...options, env, detached: true });
  running.add(child);
  child.ended = once(child, "exit").finally(() => running.delete(child));
  return child;
}

function kill(child) {
  try {
    process.kill(-child.pid, "SIGKILL");
  } catch {
    // It has ended already.
  }
}

/** Runs a command to its end, and returns what it printed. */
export async function run(command, options) {
  const child = start(command, { ...options, stdio: ["ignore", "pipe", "pipe"] });
  const [out, errors] = await Promise.all([text(child.stdout), text(child.stderr), child.ended]);
  if (child.exitCode !== 0) throw new Error(`${command[0]}: ${errors.trim() || out.trim()}`);
  return out;
}

/** Starts a command that keeps running. */
export function launch(command, log, options) {
  const file = openSync(log, "a");
  const child = start(command, { ...options, stdio: ["ignore", file, file] });
  closeSync(file);
  return child;
}

export const isRunning = (child) => running.has(child);

export async function end(child) {
  if (isRunning(child)) kill(child);
  await child.ended;
}

export function showLogs(folder) {
  for (const name of readdirSync(folder).filter((name) => name.endsWith(".log"))) {
    const lines = readFileSync(join(folder, name), "utf8").trim().split("\n");
    console.error(`==> ${join(folder, name)}\n${lines.slice(-15).join("\n")}`);
  }
}

const given = new Set();

/** A port below those that the system hands out, so that it stays free during a restart. */
export async function freePort() {
  const port = randomInt(11_000, 32_000);
  if (given.has(port)) return freePort();
  given.add(port);
  return (await isFree(port)) ? port : freePort();
}

export async function isFree(port) {
  const probe = createServer().listen(port, "127.0.0.1");
  try {
    await once(probe, "listening");
  } catch {
    return false;
  }
  await once(probe.close(), "close");
  return true;
}

/** Waits until a program listens at an address, as `net.connect` takes it. */
export async function listens(child, address) {
  await eventually(`${child.spawnfile} to listen`, async () => {
    if (isRunning(child)) (await connected(address)).destroy();
    return true;
  });
  if (!isRunning(child)) throw new Error(`${child.spawnfile} has ended`);
}

export async function connected(address) {
  const socket = connect({ host: "127.0.0.1", ...address });
  await once(socket, "connect");
  return socket;
}
