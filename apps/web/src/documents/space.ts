import type { Context, Grant } from "../types.js";
import { path } from "../util.js";
import type { Address } from "./address.js";

/** What `node.space(name)` returns. */
export interface SpaceAccess {
  readonly context: Context;
  readonly grant: Grant;
}

/** Returns a storage key, which is also the prefix of the keys below it. */
export const keyOf = ({ grant }: SpaceAccess, ...parts: string[]) =>
  ["documents", grant.id, ...parts, ""].join("/");

export const routeOf = ({ grant }: SpaceAccess, { name, template }: Address, end: string) =>
  path`/v1/spaces/${grant.id}/documents/${name}/${end}?template=${template}`;

export const mayWrite = ({ context, grant }: SpaceAccess) =>
  !context.session().visitor &&
  context.session().grants.some(({ id, write }) => id === grant.id && write);
