// Decodes CBOR (RFC 8949) the way the ledger does: with `ciborium`, into serde-derived types.
//
// `ciborium` accepts non-canonical and even some malformed CBOR, and the meaning of the bytes
// depends on the expected type. For some calls, a generic decoder would show different payees than
// the ledger paid. Each type here is therefore a function that reads its value from a `Reader`.
// Input that the ledger accepts is decoded identically; some input that it rejects is accepted
// here.

import { toHex } from "../util.js";
import { type Bytes, type Reader, check, fromInteger, fromUtf8, join, toInteger } from "./bytes.js";

/** An item's major type. */
export const enum Kind {
  Positive = 0,
  Negative = 1,
  Bytes = 2,
  Text = 3,
  Array = 4,
  Map = 5,
  Tag = 6,
  Simple = 7,
}

const FALSE = 20n;
const TRUE = 21n;
const NULL = 22n;
const UNDEFINED = 23n;
const BIGNUM = 2n;
/** The length of an item that a break ends. */
const INDEFINITE = -1n;
const BREAK = 0xff;
const MAX_DEPTH = 256;

/** Reads a value of a type. */
export type Type<T> = ((reader: Reader) => T) & { isOptional?: boolean };

type Fields = Record<string, Type<unknown>>;
type Values<F extends Fields> = { [Name in keyof F]: ReturnType<F[Name]> };

interface Head {
  kind: Kind;
  value: bigint;
  isFloat?: boolean;
}

const expect = (condition: unknown) => check(condition, "unexpected CBOR value in call");

/** Encodes an item's head in its shortest form. */
export function writeHead(kind: Kind, value: bigint | number): Bytes {
  if (value < 24) return join([(kind << 5) + Number(value)]);
  const width = [2 ** 8, 2 ** 16, 2 ** 32].filter((limit) => value >= limit).length;
  return join([(kind << 5) + 24 + width], fromInteger(value, 2 ** width));
}

// Reads an item's head: its major type, and its value or length.
function head(reader: Reader): Head {
  const first = reader.number(1);
  const kind = first >> 5;
  const info = first & 31;
  if (info === 31 && kind >= Kind.Bytes && kind <= Kind.Map) return { kind, value: INDEFINITE };
  expect(info < 28);
  const value = info < 24 ? BigInt(info) : toInteger(reader.array(2 ** (info - 24)));
  return { kind, value, isFloat: kind === Kind.Simple && info > 24 };
}

// Reads a head, skipping tags. If `kinds` are given, the head must be of one of them.
function untagged(reader: Reader, ...kinds: Kind[]): Head {
  let found = head(reader);
  while (found.kind === Kind.Tag) found = head(reader);
  expect(kinds.length === 0 || kinds.includes(found.kind));
  return found;
}

function takeBreak(reader: Reader): boolean {
  const isBreak = reader.bytes[reader.at] === BREAK;
  if (isBreak) reader.array(1);
  return isBreak;
}

// Calls `read` for each item of an array or entry of a map, and returns the results.
function each<T>(reader: Reader, length: bigint, read: Type<T>): T[] {
  const all = [];
  while (length === INDEFINITE ? !takeBreak(reader) : all.length < length) all.push(read(reader));
  return all;
}

// Reads a string's content. It may be split into chunks, which may be nested.
function content(reader: Reader, { kind, value }: Head): Bytes {
  if (value !== INDEFINITE) return reader.array(Number(value));
  let all = new Uint8Array();
  for (let open = 1; open > 0;) {
    if (takeBreak(reader)) {
      open--;
      continue;
    }
    const chunk = head(reader);
    expect(chunk.kind === kind);
    if (chunk.value === INDEFINITE) open++;
    else all = join(all, content(reader, chunk));
  }
  return all;
}

// The name of a field or of a variant.
const name = (reader: Reader) => fromUtf8(content(reader, untagged(reader, Kind.Text, Kind.Bytes)));

export const bytes = (reader: Reader) => content(reader, untagged(reader, Kind.Bytes));
export const text = (reader: Reader) => fromUtf8(content(reader, untagged(reader, Kind.Text)));

export function boolean(reader: Reader): boolean {
  const { value } = untagged(reader, Kind.Simple);
  expect(value === FALSE || value === TRUE);
  return value === TRUE;
}

/** An integer, as a BigInt. This is the only place where the bignum tag is interpreted. */
export function unsigned(reader: Reader): bigint {
  for (;;) {
    const { kind, value } = head(reader);
    if (kind === Kind.Positive) return value;
    expect(kind === Kind.Tag);
    if (value === BIGNUM) return toInteger(bytes(reader));
  }
}

/** A value, or null. */
export const optional = <T>(type: Type<T>): Type<T | null> =>
  Object.assign(
    (reader: Reader) => {
      const from = reader.at;
      const { kind, value } = head(reader);
      if (kind === Kind.Simple && (value === NULL || value === UNDEFINED)) return null;
      reader.at = from;
      return type(reader);
    },
    { isOptional: true },
  );

/** A list of non-numeric items. An empty byte string is accepted as an empty list. */
export const list =
  <T>(type: Type<T>): Type<T[]> =>
  (reader: Reader) => {
    const found = untagged(reader, Kind.Array, Kind.Bytes);
    if (found.kind === Kind.Array) return each(reader, found.value, type);
    expect(content(reader, found).length === 0);
    return [];
  };

/** The first items of an array. Further items, and a break, are left for the next read. */
export const tuple =
  <T extends unknown[]>(...types: { [Index in keyof T]: Type<T[Index]> }): Type<T> =>
  (reader: Reader) => {
    const { value } = untagged(reader, Kind.Array);
    expect(value === INDEFINITE || value >= types.length);
    return types.map((type) => type(reader)) as T;
  };

const readField = (reader: Reader, fields: Fields, key: string) =>
  Object.hasOwn(fields, key) ? fields[key]?.(reader) : any(reader);

/**
 * A struct: from a map, or from an array in field order. Of the keys that the ledger ignores, only
 * `extra` is kept, if its value is a string.
 */
export function record<F extends Fields, Extra extends string = never>(fields: F, extra?: Extra) {
  return (reader: Reader) => {
    const names = Object.keys(fields);
    const { kind, value } = untagged(reader, Kind.Map, Kind.Array);
    expect(kind === Kind.Map || value === INDEFINITE || value >= names.length);
    const entry = (key: string) => [key, readField(reader, fields, key)] as const;
    const found = new Map(
      kind === Kind.Map ? each(reader, value, () => entry(name(reader))) : names.map(entry),
    );
    expect(names.every((key) => found.has(key) || fields[key]?.isOptional));
    if (extra && typeof found.get(extra) === "string") names.push(extra);
    const values = Object.fromEntries(names.map((key) => [key, found.get(key) ?? null]));
    return values as Values<F> & { [Name in Extra]?: string };
  };
}

/** An enum variant, possibly unknown: a name and then a value, optionally wrapped in a map. */
export function oneOf<F extends Fields>(variants: F) {
  return (reader: Reader) => {
    const found = untagged(reader, Kind.Map, Kind.Text);
    expect(found.kind === Kind.Text || found.value === 1n);
    const key = found.kind === Kind.Text ? fromUtf8(content(reader, found)) : name(reader);
    return { [key]: readField(reader, variants, key) } as Partial<Values<F>>;
  };
}

// Reads a value of unknown type, to skip or display it. Bytes and floats are returned in
// hexadecimal, and maps as lists of pairs.
function any(reader: Reader, depth = 0): unknown {
  check(depth <= MAX_DEPTH, "CBOR is nested too deeply");
  const found = untagged(reader);
  const inner = () => any(reader, depth + 1);
  switch (found.kind) {
    case Kind.Positive:
      return found.value;
    case Kind.Negative:
      return -1n - found.value;
    case Kind.Bytes:
      return toHex(content(reader, found));
    case Kind.Text:
      return fromUtf8(content(reader, found));
    case Kind.Array:
      return each(reader, found.value, inner);
    case Kind.Map:
      return each(reader, found.value, () => [inner(), inner()]);
    default:
      if (found.isFloat) return `float ${found.value.toString(16)}`;
      expect(found.value >= FALSE && found.value <= UNDEFINED);
      return found.value <= TRUE ? found.value === TRUE : null;
  }
}
