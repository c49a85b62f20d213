#!/usr/bin/env node
// Copies the template to a new folder.

import { cpSync, existsSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { basename, join, resolve } from "node:path";

const [folder = "my-app", ...rest] = process.argv.slice(2);
const template = join(import.meta.dirname, "template");

try {
  if (folder.startsWith("-") || rest.length) throw new Error("usage: create-aether [FOLDER]");
  if (existsSync(folder) && readdirSync(folder).some((name) => !name.startsWith("."))) {
    throw new Error(`${folder} has files already: name a new folder`);
  }
  if (!existsSync(join(template, "vendor"))) {
    throw new Error("the template isn't built: run `npm ci && npm run build` in apps/web");
  }
  cpSync(template, folder, { recursive: true });
  // Apps on one node that name the same space share it.
  const script = join(folder, "app.js");
  const space = basename(resolve(folder)).replace(/[^\w-]+/g, "-");
  writeFileSync(
    script,
    readFileSync(script, "utf8").replace('SPACE = "pad"', `SPACE = "${space}"`),
  );
  const word = /^[\w./-]+$/.test(folder) ? folder : `'${folder.replaceAll("'", "'\\''")}'`;
  console.log(`Created ${folder}. With a node running, type:\n\n  aether app run ${word}`);
} catch (error) {
  console.error(`error: ${/** @type {Error} */ (error).message}`);
  process.exitCode = 1;
}
