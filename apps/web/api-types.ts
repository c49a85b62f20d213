// Writes pages/common/openapi.d.ts: the types of the node's API, for `npm run check` and editors.

import { readFileSync, writeFileSync } from "node:fs";

import generate, { astToString } from "openapi-typescript";

// The OpenAPI document as the node's tests keep it, a line for each schema, and the schemas that
// only a testnet's nodes add to it.
const lines = readFileSync("../node/tests/golden/openapi.txt", "utf8");
const schemas = JSON.parse(readFileSync("pages/common/testnet.json", "utf8"));
for (const [, name = "", schema = ""] of lines.matchAll(/^schemas (\S+) (.*)$/gm)) {
  schemas[name] = JSON.parse(schema);
}

const types = await generate(
  { openapi: "3.1.0", info: { title: "Aether", version: "1" }, components: { schemas } },
  { rootTypes: true, rootTypesNoSchemaPrefix: true, emptyObjectsUnknown: true },
);
writeFileSync("pages/common/openapi.d.ts", astToString(types));
