import js from "@eslint/js";
import globals from "globals";
import typescript from "typescript-eslint";

export default [
  { ignores: ["**/built", "**/dist", "**/vendor"] },
  js.configs.recommended,
  ...typescript.configs.strict,
  {
    rules: { "@typescript-eslint/no-invalid-void-type": ["error", { allowAsThisParameter: true }] },
  },
  { languageOptions: { globals: { ...globals.browser, ...globals.node } } },
];
