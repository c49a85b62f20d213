// The fields that later versions of an app add. If two pages each created a new list, one list would
// hide the other. So a field is created by a derived change: a function of the parent map, the key
// and the default, whose actor is a hash of the rest. Rust's migrations derive the same bytes.

import * as A from "@automerge/automerge/slim";

import { hash } from "../ledger/blake3.js";
import { toUtf8 } from "../ledger/bytes.js";
import { toHex } from "../util.js";
import { bodyOf, type Change, type Id, type Operation, parseId } from "./change.js";
import { readChange, readOperations, writeChange } from "./change.js";
import { apply, type Doc, has } from "./history.js";

const ACTION = { makeMap: 0, put: 1, makeList: 2, makeText: 4 };
const STRING_TYPE = 6;
const ACTOR_BYTES = 16;
const MAX_DEFAULTS_BYTES = 4096;
const BLANK = { element: {}, preds: [], insert: false, expand: false };
const NO_VALUE = { valueMeta: 0, value: new Uint8Array() };

type Fields = Record<string, unknown>;
type Place = Pick<Operation, "object"> & Partial<Operation>;

const isMap = (value: unknown): value is Fields =>
  Boolean(value) && Object.getPrototypeOf(value) === Object.prototype;

const encode = (content: object) =>
  A.getLastLocalChange(A.from(content as Fields)) ?? new Uint8Array();

/** Throws unless Automerge can store these defaults, and they are small. */
export function checkFields(fields: object): void {
  if (!isMap(fields)) throw new TypeError("invalid added fields: expected a plain object");
  const { length } = encode(fields);
  if (length <= MAX_DEFAULTS_BYTES) return;
  const size = `${length} bytes, the limit is ${MAX_DEFAULTS_BYTES}`;
  throw new RangeError(`added fields too large: ${size}; fill them with change()`);
}

function contentOf(value: unknown): Pick<Operation, "action" | "valueMeta" | "value"> {
  if (isMap(value)) return { ...NO_VALUE, action: ACTION.makeMap };
  if (Array.isArray(value)) return { ...NO_VALUE, action: ACTION.makeList };
  if (typeof value === "string") return { ...NO_VALUE, action: ACTION.makeText };
  if (A.isImmutableString(value)) {
    const bytes = toUtf8(value.val);
    return { action: ACTION.put, valueMeta: 16 * bytes.length + STRING_TYPE, value: bytes };
  }
  const [scalar = NO_VALUE] = readOperations(readChange(encode({ value })));
  return { action: ACTION.put, valueMeta: scalar.valueMeta, value: scalar.value };
}

function itemsOf(value: unknown): unknown[] {
  if (typeof value === "string") return [...value].map((letter) => new A.ImmutableString(letter));
  return Array.isArray(value) ? value : [];
}

/** Writes a value depth first: keys in ascending order, and a text by code point. */
function operationsOf(place: Place, value: unknown, actor: string, startOp: number): Operation[] {
  const operations: Operation[] = [];
  const write = (place: Place, value: unknown): Id => {
    const object = { actor, counter: startOp + operations.length };
    operations.push({ ...BLANK, ...place, ...contentOf(value) });
    const entries = Object.entries(isMap(value) ? value : {});
    const children = new Map(entries.map(([key, child]) => [toHex(toUtf8(key)), child]));
    for (const key of [...children.keys()].sort()) write({ object, key }, children.get(key));
    let element: Id = { counter: 0 };
    for (const item of itemsOf(value)) element = write({ object, element, insert: true }, item);
    return object;
  };
  write(place, value);
  return operations;
}

function derivedActor(change: Change): string {
  const body = bodyOf(change);
  // The number of dependencies, their hashes, and the actor's length.
  const at = 1 + 32 * change.deps.length + 1;
  const parts = [body.slice(0, at), body.slice(at + ACTOR_BYTES)];
  return toHex(hash("aether 2026-12 derived actor v1", ...parts).subarray(0, ACTOR_BYTES));
}

export const isDerived = (change: Change) =>
  change.seq === 1 && change.deps.length <= 1 && change.actor === derivedActor(change);

/** Returns the change that creates a field. It depends only on the one that created the parent. */
function derive(doc: Doc, parent: Fields, key: string, value: unknown): Change {
  const object = parseId(A.getObjectId(parent));
  const creator = (object.actor ? A.getChangesMetaSince(doc, []) : []).find(
    ({ actor, maxOp }) => actor === object.actor && maxOp >= (object.counter ?? 0),
  );
  const startOp = 1 + (creator?.maxOp ?? 0);
  const header = { deps: creator ? [creator.hash] : [], seq: 1, startOp, time: 0, message: "" };
  const place = { object, key: toHex(toUtf8(key)) };
  const write = (actor: string) =>
    writeChange({ ...header, actor }, operationsOf(place, value, actor, startOp));
  return write(derivedActor(write("ff".repeat(ACTOR_BYTES))));
}

/** Creates the fields that a document lacks. A map is created empty, and its fields one by one. */
export function addFields(doc: Doc, fields: object): { doc: Doc; changes: Change[] } {
  const changes: Change[] = [];
  const visit = (path: string[], defaults: object) => {
    for (const [key, value] of Object.entries(defaults)) {
      const parent = path.reduce((map: unknown, step) => (map as Fields)[step], doc);
      if (!isMap(parent)) return;
      const isMissing = !Object.hasOwn(parent, key);
      const change = isMissing && derive(doc, parent, key, isMap(value) ? {} : value);
      // A field that was created and deleted stays deleted.
      if (change && !has(doc, change.hash)) {
        doc = apply(doc, [change]);
        changes.push(change);
      }
      if (isMap(value)) visit([...path, key], value);
    }
  };
  visit([], fields);
  return { doc, changes };
}
