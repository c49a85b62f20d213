// The comparison with a release's declarations must pass additions, and find what breaks users.

import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { join } from "node:path";
import { test } from "node:test";

import { folder, root } from "./support.mjs";

const type = (name, members) => `export declare class ${name} {\n  #private;\n  ${members}\n}`;

// The name, the old declaration, and the new one if it differs.
const harmless = [
  ["Grown", type("Grown", "a(x: string): void;"), type("Grown", "a(x?: string): void; b(): 1;")],
  ["use", "export declare function use(grown: Grown, options: Options): void;"],
  ["Options", "export interface Options { a: 1 }", "export interface Options { a: 1; b?: 2 }"],
];
const breaking = [
  ["gone", "export declare const gone: 1;", ""],
  ["Gone", "export type Gone<T> = T[];", ""],
  ["Shrunk", type("Shrunk", "a(): void; b(): void;"), type("Shrunk", "a(): void;")],
  ["Narrow", type("Narrow", "a(x: 1 | 2): void;"), type("Narrow", "a(x: 1): void;")],
  ["State", "export type State = 1;", "export type State = 1 | 2;"],
  ["Less", "export interface Less { a: 1; b?: 2 }", "export interface Less { a: 1 }"],
  ["f", "export declare function f(x: {}): 1;", "export declare function f(x: { a: 1 }): 1;"],
];

test("only changes that break users are reported", () => {
  const packages = [1, 2].map((column) =>
    folder({
      "package.json": '{ "exports": { ".": "./index.js" } }',
      "index.d.ts": [...harmless, ...breaking].map((row) => row[column] ?? row[1]).join("\n"),
    }),
  );
  const options = { cwd: join(root, "apps/web"), encoding: "utf8" };
  const run = spawnSync("node_modules/.bin/tsx", ["compatible.ts", ...packages], options);
  const reported = new Set(run.stdout.match(/^\w+(?=:)/gm));
  assert.deepEqual(reported, new Set(breaking.map(([name]) => name)), run.stdout + run.stderr);
  assert.equal(run.status, 1);
});
