// Puts the built package into the React template, since it isn't in npm's registry.

import { cpSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";

const web = join(import.meta.dirname, "..");
const target = join(import.meta.dirname, "react/vendor/aether-mesh");
const manifest = JSON.parse(readFileSync(join(web, "package.json"), "utf8"));
// npm would install these for a package in a folder.
delete manifest.devDependencies;
delete manifest.scripts;

rmSync(target, { recursive: true, force: true });
cpSync(join(web, "dist"), join(target, "dist"), { recursive: true });
writeFileSync(join(target, "package.json"), `${JSON.stringify(manifest, null, 2)}\n`);
