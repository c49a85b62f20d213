// Spans of a map's keys, and reading them from the node.

import { mapPath, type Place } from "../outbox.js";
import { path } from "../util.js";
import type { Get } from "./copy.js";

const MAX_PAGE = 1000;

export interface Span {
  /** Only keys that start with this. */
  prefix?: string;
  /** Only keys above this one, in either direction. */
  after?: string;
  /** Only keys below this one, in either direction. */
  before?: string;
  /** Begins with the greatest key. */
  reverse?: boolean;
}

export type Entry = [key: string, value: unknown];

/** Compares by code points, as the node does. JavaScript's `<` differs for emoji. */
function compare(one: string, other: string): number {
  let at = 0;
  while (at < one.length && one[at] === other[at]) at++;
  return (one.codePointAt(at) ?? -1) - (other.codePointAt(at) ?? -1);
}

export const compareIn = ({ reverse }: Span, one: string, other: string) =>
  reverse ? compare(other, one) : compare(one, other);

export function isIn({ prefix = "", after, before }: Span, key: string): boolean {
  if (after !== undefined && compare(key, after) <= 0) return false;
  return key.startsWith(prefix) && (before === undefined || compare(key, before) < 0);
}

/** Returns the rest of a span that follows a key. */
export const beyond = (span: Span, key: string): Span =>
  span.reverse ? { ...span, before: key } : { ...span, after: key };

export function queryOf({ prefix, after, before, reverse }: Span, limit: number): string {
  const all = { limit, prefix: prefix || undefined, after, before, reverse: reverse || undefined };
  const given = Object.entries(all).filter(([, value]) => value !== undefined);
  return `?${given.map(([name, value]) => path`${name}=${String(value)}`).join("&")}`;
}

/** Returns the first entries of a span. They are fewer than `count` only if it has no more. */
export async function readSpan(
  get: Get,
  place: Place,
  span: Span,
  count = Infinity,
): Promise<Entry[]> {
  type Page = { entries: { key: string; value: unknown }[]; next: string | null };
  const found: Entry[] = [];
  while (found.length < count) {
    const limit = Math.min(count - found.length, MAX_PAGE);
    const { entries, next } = await get<Page>(mapPath(place) + queryOf(span, limit));
    for (const { key, value } of entries) found.push([key, value]);
    if (next === null) break;
    span = beyond(span, next);
  }
  return found;
}
