// Checks answers against the schemas of ethereum/execution-apis, if EXECUTION_APIS names a clone.

import assert from "node:assert/strict";
import { readFileSync, readdirSync } from "node:fs";

import Ajv from "ajv";
import { parse } from "yaml";

const clone = process.env.EXECUTION_APIS;

function load(folder) {
  const names = readdirSync(`${clone}/src/${folder}`).filter((name) => name.endsWith(".yaml"));
  return names.map((name) => parse(readFileSync(`${clone}/src/${folder}/${name}`, "utf8")));
}

const validators = new Map();
if (clone) {
  const components = { schemas: Object.assign({}, ...load("schemas")) };
  const ajv = new Ajv({ strict: false, validateSchema: false });
  for (const { name, result } of ["eth", "debug", "txpool"].flatMap(load).flat()) {
    let compiled;
    validators.set(name, () => (compiled ??= ajv.compile({ ...result.schema, components })));
  }
}

/** The methods whose answers have been checked. */
export const checkedMethods = new Set();

export function checkSchema(method, { result, error }) {
  const validate = validators.get(method)?.();
  // An empty list fits two branches of a `oneOf`, which the schemas don't mean to refuse.
  if (!validate || error || (Array.isArray(result) && result.length === 0)) return;
  checkedMethods.add(method);
  assert(
    validate(result),
    `${method}: ${JSON.stringify(validate.errors?.slice(-3))} in ${JSON.stringify(result)}`,
  );
}
