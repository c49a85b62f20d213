// What takes longer than proxies tend to wait.

import { randomBytes } from "node:crypto";
import { writeFileSync } from "node:fs";

import { action, digest } from "../tools.mjs";

export { start } from "./express.mjs";

let sent;

export function prepare(shared) {
  const bytes = randomBytes(200e6);
  writeFileSync(`${shared}/upload`, bytes);
  sent = digest(bytes);
}

export const actions = [
  action("a page that takes 35 s", "200, the report", async (site) => {
    const { status, text } = await site.visitor().ask("/report");
    return [status, text];
  }),
  action("upload 200 MB at 5 MB/s", "200, intact, over 30 s", async (site) => {
    const began = Date.now();
    const upload = ["-T", `${site.shared}/upload`, "--limit-rate", 5e6];
    const { status, text } = await site.visitor().ask("/digest", ...upload);
    const seconds = (Date.now() - began) / 1000;
    return [status, text === sent ? "intact" : text, seconds > 30 ? "over 30 s" : seconds];
  }),
];
