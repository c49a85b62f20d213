#!/usr/bin/env node
// Makes the compiler from npm look like the program that forge would download.

import { readFileSync } from "node:fs";

import solc from "solc";

const isVersion = process.argv.includes("--version");
const version = `solc\nVersion: ${solc.version().replace(".Emscripten.clang", "")}`;
console.log(isVersion ? version : solc.compile(readFileSync(0, "utf8")));
