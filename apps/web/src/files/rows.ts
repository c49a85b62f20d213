// The map in which a space lists its files.

import { blake3 } from "@noble/hashes/blake3.js";

import { toUtf8 } from "../ledger/bytes.js";
import { mapPath } from "../outbox.js";
import type { Context, NodeError } from "../types.js";
import { path, toHex } from "../util.js";
import type { FileKey } from "./store.js";

export const NAMES = "aether attachments";
export const MAX_NAME_BYTES = 1024;

export interface Row {
  id: string;
  size: number;
  media_type: string;
}

/** Whether a text is a relative path. Any other would lead a URL out of its space. */
export function isName(name: string): boolean {
  return (
    toUtf8(name).length <= MAX_NAME_BYTES &&
    !/[\p{Cc}\p{Cs}\\]/u.test(name) &&
    name.split("/").every((part) => !["", ".", ".."].includes(part))
  );
}

/** Another node may have written anything. */
export function isRow(value: unknown): value is Row {
  const { id, size, media_type } = (value ?? {}) as Partial<Row>;
  return typeof id === "string" && typeof size === "number" && typeof media_type === "string";
}

/** Returns the `ETag` with which the node serves a file. */
export function tagOf({ id, media_type }: Row): string {
  return `"${toHex(blake3(toUtf8(`${id} ${media_type}`)))}"`;
}

/** Asks the node which file has a name. */
export async function lookUp({ routes }: Context, { space, name }: FileKey) {
  try {
    const row = await routes.call("GET", mapPath({ space, map: NAMES }) + path`/${name}`);
    return isRow(row) ? row : undefined;
  } catch (error) {
    if ((error as NodeError).status === 404) return undefined;
    throw error;
  }
}
