#!/usr/bin/env node
// Copies a template to a new folder.

import {
  appendFileSync,
  cpSync,
  existsSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { basename, join, resolve } from "node:path";

const words = process.argv.slice(2);
const isReact = words.includes("--react");
const [folder = "my-app", ...rest] = words.filter((word) => word !== "--react");
const template = join(import.meta.dirname, isReact ? "react" : "template");

/** @param {string} word The folder, as a shell needs it. */
function nextSteps(word) {
  if (!isReact) return `With a node running, type:\n\n  aether app run ${word}`;
  return `Type:\n\n  cd ${word}\n  npm run dev`;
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
  if (isReact) {
    cpSync(join(import.meta.dirname, "dev.js"), join(folder, "dev.js"));
    // npm leaves a `.gitignore` out of a package.
    const ignored = join(folder, "gitignore");
    appendFileSync(join(folder, ".gitignore"), `\n${readFileSync(ignored, "utf8")}`);
    rmSync(ignored);
  }
  // Apps on one node that name the same space share it.
  const space = basename(resolve(folder)).replace(/[^\w-]+/g, "-");
  for (const name of isReact ? ["src/journal.ts", "dev.js"] : ["app.js"]) {
    const script = readFileSync(join(folder, name), "utf8");
    writeFileSync(join(folder, name), script.replace(/SPACE = "\w+"/, `SPACE = "${space}"`));
  }
  const word = /^[\w./-]+$/.test(folder) ? folder : `'${folder.replaceAll("'", "'\\''")}'`;
  console.log(`Created ${folder}. ${nextSteps(word)}`);
} catch (error) {
  console.error(`error: ${/** @type {Error} */ (error).message}`);
  process.exitCode = 1;
}
