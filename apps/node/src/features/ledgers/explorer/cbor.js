// Decodes CBOR (RFC 8949) the way the ledger does: with `ciborium`, into serde-derived types.
//
// `ciborium` accepts non-canonical and even some malformed CBOR, and the meaning of the bytes
// depends on the expected type. For some calls, a generic decoder would show different payees than
// the ledger paid. Each type here is therefore a function that reads its value from a `Reader`.
// Input that the ledger accepts is decoded identically; some input that it rejects is accepted
// here.

import { join } from "./blake3.js";
import { check, hex } from "./light.js";

const [POSITIVE, NEGATIVE, BYTES, TEXT, ARRAY, MAP, TAG, SIMPLE] = [0, 1, 2, 3, 4, 5, 6, 7];
const [FALSE, TRUE, NULL, UNDEFINED] = [20n, 21n, 22n, 23n];
const BIGNUM = 2n;
const INDEFINITE = 31;
const BREAK = 0xff;
const MAX_DEPTH = 256;

const expect = (is) => check(is, "unexpected CBOR value in call");
const bigEndian = (bytes) => bytes.reduce((value, byte) => value * 256n + BigInt(byte), 0n);
// Keep a byte order mark: a name that starts with one is a different name.
const utf8 = (bytes) => new TextDecoder("utf-8", { ignoreBOM: true }).decode(bytes);

// Reads an item's head: its major type, and its value or length (null for indefinite length).
function head(reader) {
  const first = reader.number(1);
  const [kind, info] = [first >> 5, first & 31];
  if (info === INDEFINITE && kind >= BYTES && kind <= MAP) return { kind, value: null };
  expect(info < 28);
  const value = info < 24 ? BigInt(info) : bigEndian(reader.array(2 ** (info - 24)));
  return { kind, value, isFloat: kind === SIMPLE && info > 24 };
}

// Reads a head, skipping tags. If `kinds` are given, the head must be of one of them.
function untagged(reader, ...kinds) {
  let found = head(reader);
  while (found.kind === TAG) found = head(reader);
  expect(kinds.length === 0 || kinds.includes(found.kind));
  return found;
}

function takeBreak(reader) {
  const isBreak = reader.bytes[reader.at] === BREAK;
  if (isBreak) reader.array(1);
  return isBreak;
}

// Calls `read` for each item of an array or entry of a map, and returns the results.
function each(reader, length, read) {
  const all = [];
  while (length === null ? !takeBreak(reader) : all.length < length) all.push(read(reader));
  return all;
}

// Reads a string's content. It may be split into chunks, which may be nested.
function content(reader, { kind, value }) {
  if (value !== null) return reader.array(Number(value));
  let all = new Uint8Array();
  for (let open = 1; open > 0; ) {
    if (takeBreak(reader)) {
      open--;
      continue;
    }
    const chunk = head(reader);
    expect(chunk.kind === kind);
    if (chunk.value === null) open++;
    else all = join(all, content(reader, chunk));
  }
  return all;
}

// The name of a field or of a variant.
const name = (reader) => utf8(content(reader, untagged(reader, TEXT, BYTES)));

export const bytes = (reader) => content(reader, untagged(reader, BYTES));
export const text = (reader) => utf8(content(reader, untagged(reader, TEXT)));

export function boolean(reader) {
  const { value } = untagged(reader, SIMPLE);
  expect(value === FALSE || value === TRUE);
  return value === TRUE;
}

/** An integer, as a BigInt. This is the only place where the bignum tag is interpreted. */
export function unsigned(reader) {
  for (;;) {
    const { kind, value } = head(reader);
    if (kind === POSITIVE) return value;
    expect(kind === TAG);
    if (value === BIGNUM) return bigEndian(bytes(reader));
  }
}

/** A value, or null. */
export const optional = (type) =>
  Object.assign(
    (reader) => {
      const from = reader.at;
      const { kind, value } = head(reader);
      if (kind === SIMPLE && (value === NULL || value === UNDEFINED)) return null;
      reader.at = from;
      return type(reader);
    },
    { isOptional: true },
  );

/** A list of non-numeric items. An empty byte string is accepted as an empty list. */
export const list = (type) => (reader) => {
  const found = untagged(reader, ARRAY, BYTES);
  if (found.kind === ARRAY) return each(reader, found.value, type);
  expect(content(reader, found).length === 0);
  return [];
};

/** The first items of an array. Further items, and a break, are left for the next read. */
export const tuple = (types) => (reader) => {
  const { value } = untagged(reader, ARRAY);
  expect(value === null || value >= types.length);
  return types.map((type) => type(reader));
};

/** A struct: from a map, ignoring unknown keys, or from an array in field order. */
export const record = (fields) => (reader) => {
  const [from, names] = [reader.at, Object.keys(fields)];
  const { kind, value } = untagged(reader, MAP, ARRAY);
  if (kind === ARRAY) {
    reader.at = from;
    const values = tuple(Object.values(fields))(reader);
    return Object.fromEntries(names.map((key, at) => [key, values[at]]));
  }
  const entry = () => {
    const key = name(reader);
    return [key, names.includes(key) ? fields[key](reader) : any(reader)];
  };
  const found = new Map(each(reader, value, entry));
  expect(names.every((key) => found.has(key) || fields[key].isOptional));
  return Object.fromEntries(names.map((key) => [key, found.get(key) ?? null]));
};

/** An enum variant, possibly unknown: a name and then a value, optionally wrapped in a map. */
export const oneOf = (variants) => (reader) => {
  const found = untagged(reader, MAP, TEXT);
  expect(found.kind === TEXT || found.value === 1n);
  const key = found.kind === TEXT ? utf8(content(reader, found)) : name(reader);
  return { [key]: Object.keys(variants).includes(key) ? variants[key](reader) : any(reader) };
};

// Reads a value of unknown type, to skip or display it. Bytes and floats are returned in
// hexadecimal, and maps as lists of pairs.
function any(reader, depth = 0) {
  check(depth <= MAX_DEPTH, "CBOR is nested too deeply");
  const found = untagged(reader);
  const inner = () => any(reader, depth + 1);
  switch (found.kind) {
    case POSITIVE:
      return found.value;
    case NEGATIVE:
      return -1n - found.value;
    case BYTES:
      return hex(content(reader, found));
    case TEXT:
      return utf8(content(reader, found));
    case ARRAY:
      return each(reader, found.value, inner);
    case MAP:
      return each(reader, found.value, () => [inner(), inner()]);
    default:
      if (found.isFloat) return `float ${found.value.toString(16)}`;
      expect(found.value >= FALSE && found.value <= UNDEFINED);
      return found.value <= TRUE ? found.value === TRUE : null;
  }
}
