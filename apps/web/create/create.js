#!/usr/bin/env node
// Copies a template to a new folder.

import {
  appendFileSync,
  cpSync,
  existsSync,
  readdirSync,
  readFileSync,
  writeFileSync,
} from "node:fs";
import { basename, join, resolve } from "node:path";

const words = process.argv.slice(2);
const isReact = words.includes("--react");
const [folder = "my-app", ...rest] = words.filter((word) => word !== "--react");
const template = join(import.meta.dirname, isReact ? "react" : "template");

/** @param {string} word The folder, as a shell needs it. */
function nextSteps(word) {
  if (!isReact) return `  aether app run ${word}`;
  return `  cd ${word} && npm install
  aether app run . --proxy http://127.0.0.1:5173
  npm run dev`;
}

try {
  if (folder.startsWith("-") || rest.length)
    throw new Error("usage: create-aether [FOLDER] [--react]");
  if (existsSync(folder) && readdirSync(folder).some((name) => !name.startsWith("."))) {
    throw new Error(`${folder} has files already: name a new folder`);
  }
  if (!existsSync(join(template, "vendor"))) {
    throw new Error("the template isn't built: run `npm ci && npm run build` in apps/web");
  }
  cpSync(template, folder, { recursive: true });
  // npm leaves a file of this name out of a package.
  if (isReact) appendFileSync(join(folder, ".gitignore"), "\n/dist\nnode_modules\n");
  // Apps on one node that name the same space share it.
  const script = join(folder, isReact ? "src/journal.ts" : "app.js");
  const space = basename(resolve(folder)).replace(/[^\w-]+/g, "-");
  writeFileSync(
    script,
    readFileSync(script, "utf8").replace(/SPACE = "\w+"/, `SPACE = "${space}"`),
  );
  const word = /^[\w./-]+$/.test(folder) ? folder : `'${folder.replaceAll("'", "'\\''")}'`;
  console.log(`Created ${folder}. With a node running, type:\n\n${nextSteps(word)}`);
} catch (error) {
  console.error(`error: ${/** @type {Error} */ (error).message}`);
  process.exitCode = 1;
}
