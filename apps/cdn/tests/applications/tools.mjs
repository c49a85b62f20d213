// What the files in actions/ are written with.

import { createHash } from "node:crypto";
import { setTimeout } from "node:timers/promises";
import { fileURLToPath } from "node:url";

/**
 * `run(site)` returns a value or a list, which must read as `expected` in each way. Options:
 *
 * - `proxied` and `because`: what is expected behind edges instead, and why any proxy differs so
 * - `ways`: the only ways in which it means anything
 * - `inTurn`: one way after the other, rather than all at once
 * - `seconds`: how long it may take
 */
export function action(name, expected, run, options) {
  return { name, expected, run, seconds: 180, ...options };
}

export const sleep = (seconds, options) => setTimeout(seconds * 1000, undefined, options);

export const digest = (bytes) => createHash("sha256").update(bytes).digest("hex");

export const intact = (got, sent) => (got.equals(sent) ? "intact" : `${got.length} other bytes`);

export const server = (file) => fileURLToPath(new URL(`servers/${file}`, import.meta.url));

/** Repeats `attempt` until it returns something, for up to two minutes. */
export async function eventually(what, attempt) {
  let why = "";
  for (const end = Date.now() + 120_000; Date.now() < end; await sleep(0.2)) {
    const result = await attempt().catch((error) => void (why = `: ${error.message}`));
    if (result) return result;
  }
  throw new Error(`waited in vain for ${what}${why}`);
}

/** Waits until a page shows a text, and returns that. */
export async function reads(page, text) {
  await page.getByText(text).filter({ visible: true }).first().waitFor();
  return text;
}

/** Fills in a form's fields by name, and sends it. */
export async function submit(page, fields) {
  let field;
  for (const [name, value] of Object.entries(fields)) {
    field = page.locator(`[name="${name}"]`).first();
    await field.fill(value);
  }
  await Promise.all([page.waitForEvent("load"), field.press("Enter")]);
}
