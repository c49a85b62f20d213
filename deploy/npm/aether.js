#!/usr/bin/env node
// Starts the program from this platform's package, and stands in for it until it ends.
import { spawn } from "node:child_process";
import { createRequire } from "node:module";
import { constants } from "node:os";

const IS_WINDOWS = process.platform === "win32";
const CONSOLE_EVENTS = /** @type {const} */ (["SIGBREAK", "SIGHUP", "SIGINT"]);
const FORWARDED = /** @type {const} */ (["SIGHUP", "SIGINT", "SIGQUIT", "SIGTERM"]);

/**
 * @param {string} message
 * @returns {never}
 */
function fail(message) {
  console.error(`error: ${message}`);
  process.exit(1);
}

function findProgram() {
  const name = `aether-node-${process.platform}-${process.arch}`;
  try {
    return createRequire(import.meta.url).resolve(`${name}/bin/aether${IS_WINDOWS ? ".exe" : ""}`);
  } catch {
    return fail(
      `the package ${name} is not installed; install it beside aether-node. ` +
        "Such packages exist for Linux with glibc on x64 and arm64, " +
        "for macOS on arm64, and for Windows on x64.",
    );
  }
}

const program = findProgram();
// Handlers come first, so that no signal ends this process and leaves the program running.
if (IS_WINDOWS) {
  // The console tells the program too. `kill` would end it at once, before it has stopped cleanly.
  for (const event of CONSOLE_EVENTS) process.on(event, () => undefined);
} else {
  // Ctrl-C reaches the program twice, from the terminal and from here; a node takes that for one.
  for (const signal of FORWARDED) process.on(signal, () => child.kill(signal));
}
const child = spawn(program, process.argv.slice(2), { stdio: "inherit" });

child.on("error", (error) => fail(`can't run ${program}: ${error.message}`));
child.on("exit", (status, signal) => {
  if (!signal) process.exit(status);
  // Node.js ignores some signals, such as SIGPIPE. Then this status stands for it, as in a shell.
  process.exitCode = 128 + constants.signals[signal];
  process.removeAllListeners(signal);
  process.kill(process.pid, signal);
});
