// Automerge's format of a change. Values stay encoded: Automerge's own `decodeChange` and
// `encodeChange` fail on byte arrays, large integers and NaN, and alter the values of marks.

import { sha256 } from "@noble/hashes/sha2.js";

import { fromHex, join } from "../ledger/bytes.js";
import { toHex } from "../util.js";
import {
  append,
  booleans,
  type Codec,
  deltas,
  Input,
  list,
  numbers,
  signed,
  sized,
  strings,
  unsigned,
} from "./columns.js";

const MAGIC = [0x85, 0x6f, 0x4a, 0x83];
const CHANGE_CHUNK = 1;
/** The magic bytes and the checksum. */
const UNHASHED = 8;
const COLUMN = {
  objectActor: 0x01,
  objectCounter: 0x02,
  elementActor: 0x11,
  elementCounter: 0x13,
  key: 0x15,
  insert: 0x34,
  action: 0x42,
  valueMeta: 0x56,
  value: 0x57,
  predCount: 0x70,
  predActor: 0x71,
  predCounter: 0x73,
  expand: 0x94,
  markName: 0xa5,
};

/** The id of an operation. The root object and the head of a list have no actor. */
export interface Id {
  actor?: string;
  counter?: number;
}

export interface Operation {
  object: Id;
  element: Id;
  preds: Id[];
  key?: string;
  insert: boolean;
  action?: number;
  /** 16 times the value's length, plus its type. */
  valueMeta: number;
  value: Uint8Array;
  expand: boolean;
  markName?: string;
}

export interface Header {
  deps: string[];
  actor: string;
  seq: number;
  startOp: number;
  time: number;
  message: string;
}

export interface Change extends Header {
  hash: string;
  bytes: Uint8Array;
}

const hashes = list<string>({
  read: (input) => toHex(input.take(32)),
  write: (output, hash) => append(output, fromHex(hash)),
});

/** Parses the id of an object, or a cursor. */
export function parseId(text: string | null | undefined): Id {
  const [, counter, actor] = /^-?(\d+)@([0-9a-f]+)$/.exec(text ?? "") ?? [];
  return actor ? { actor, counter: Number(counter) } : {};
}

export function concat(pieces: Uint8Array[]): Uint8Array {
  const all = new Uint8Array(pieces.reduce((sum, piece) => sum + piece.length, 0));
  let at = 0;
  for (const piece of pieces) {
    all.set(piece, at);
    at += piece.length;
  }
  return all;
}

/** Reads the start of a chunk, and returns the length of the rest. */
function readLength(input: Input): number {
  input.take(UNHASHED + 1);
  return unsigned.read(input);
}

export function bodyOf({ bytes }: Change): Uint8Array {
  return bytes.subarray(-readLength(new Input(bytes)));
}

function readHeader(input: Input): Header {
  readLength(input);
  return {
    deps: hashes.read(input),
    actor: sized.read(input),
    seq: unsigned.read(input),
    startOp: unsigned.read(input),
    time: signed.read(input),
    message: sized.read(input),
  };
}

export function readChange(bytes: Uint8Array): Change {
  return { ...readHeader(new Input(bytes)), hash: toHex(sha256(bytes.subarray(UNHASHED))), bytes };
}

/** Reads changes that follow each other. */
export function readChanges(bytes: Uint8Array): Change[] {
  const changes = [];
  for (const input = new Input(bytes); !input.isDone;) {
    const start = input.position;
    input.take(readLength(input));
    changes.push(readChange(bytes.slice(start, input.position)));
  }
  return changes;
}

/** Returns what some changes depend on, apart from each other. */
export function foreignDeps(changes: Change[]): string[] {
  const own = new Set(changes.map(({ hash }) => hash));
  return changes.flatMap(({ deps }) => deps).filter((dep) => !own.has(dep));
}

export function readOperations({ bytes }: Change): Operation[] {
  const input = new Input(bytes);
  const actors = [readHeader(input).actor, ...list(sized).read(input)];
  const layout = Array.from({ length: unsigned.read(input) }, () => ({
    id: unsigned.read(input),
    length: unsigned.read(input),
  }));
  const columns = new Map(layout.map(({ id, length }) => [id, input.take(length)]));
  const column = (id: number) => new Input(columns.get(id));
  const ids = (actorColumn: number, counters: (number | undefined)[]) => {
    const indexes = numbers.read(column(actorColumn));
    return counters.map((counter, at): Id => ({ actor: actors[indexes[at] ?? -1], counter }));
  };
  const objects = ids(COLUMN.objectActor, numbers.read(column(COLUMN.objectCounter)));
  const elements = ids(COLUMN.elementActor, deltas.read(column(COLUMN.elementCounter)));
  const preds = ids(COLUMN.predActor, deltas.read(column(COLUMN.predCounter)));
  const predCounts = numbers.read(column(COLUMN.predCount));
  const keys = strings.read(column(COLUMN.key));
  const inserts = booleans.read(column(COLUMN.insert));
  const valueMetas = numbers.read(column(COLUMN.valueMeta));
  const values = column(COLUMN.value);
  const expands = booleans.read(column(COLUMN.expand));
  const markNames = strings.read(column(COLUMN.markName));
  let nextPred = 0;
  return numbers.read(column(COLUMN.action)).map((action, at) => ({
    object: objects[at] ?? {},
    element: elements[at] ?? {},
    preds: preds.slice(nextPred, (nextPred += predCounts[at] ?? 0)),
    key: keys[at],
    insert: inserts[at] ?? false,
    action,
    valueMeta: valueMetas[at] ?? 0,
    value: values.take(Math.floor((valueMetas[at] ?? 0) / 16)),
    expand: expands[at] ?? false,
    markName: markNames[at],
  }));
}

const compareIds = (one: Id, other: Id) =>
  (one.counter ?? 0) - (other.counter ?? 0) || ((one.actor ?? "") < (other.actor ?? "") ? -1 : 1);

function writeColumns(output: number[], operations: Operation[], actors: string[]): void {
  const columns = new Map<number, number[]>();
  const add = <T>(id: number, codec: Pick<Codec<T>, "write">, values: T) => {
    const bytes: number[] = [];
    codec.write(bytes, values);
    if (bytes.length) columns.set(id, bytes);
  };
  const all = <K extends keyof Operation>(field: K) => operations.map((one) => one[field]);
  const indexOf = ({ actor }: Id) => (actor === undefined ? actor : actors.indexOf(actor));
  const counterOf = ({ counter }: Id) => counter;
  const preds = all("preds").flatMap((ids) => ids.toSorted(compareIds));
  const predCounts = all("preds").map((ids) => ids.length);
  const values = all("value").flatMap((value) => [...value]);
  add(COLUMN.objectActor, numbers, all("object").map(indexOf));
  add(COLUMN.objectCounter, numbers, all("object").map(counterOf));
  add(COLUMN.elementActor, numbers, all("element").map(indexOf));
  add(COLUMN.elementCounter, deltas, all("element").map(counterOf));
  add(COLUMN.key, strings, all("key"));
  add(COLUMN.insert, booleans, all("insert"));
  add(COLUMN.action, numbers, all("action"));
  add(COLUMN.valueMeta, numbers, all("valueMeta"));
  add(COLUMN.value, { write: append }, values);
  add(COLUMN.predCount, numbers, predCounts);
  add(COLUMN.predActor, numbers, preds.map(indexOf));
  add(COLUMN.predCounter, deltas, preds.map(counterOf));
  if (all("expand").includes(true)) add(COLUMN.expand, booleans, all("expand"));
  add(COLUMN.markName, strings, all("markName"));
  unsigned.write(output, columns.size);
  for (const [id, bytes] of columns) {
    unsigned.write(output, id);
    unsigned.write(output, bytes.length);
  }
  for (const bytes of columns.values()) append(output, bytes);
}

/** Encodes a change to the same bytes as Automerge does. */
export function writeChange(header: Header, operations: Operation[]): Change {
  const ids = operations.flatMap(({ object, element, preds }) => [object, element, ...preds]);
  const named = new Set(ids.map((id) => id.actor ?? header.actor));
  named.delete(header.actor);
  const others = [...named].sort();
  const body: number[] = [];
  hashes.write(body, header.deps.toSorted());
  sized.write(body, header.actor);
  unsigned.write(body, header.seq);
  unsigned.write(body, header.startOp);
  signed.write(body, header.time);
  sized.write(body, header.message);
  list(sized).write(body, others);
  writeColumns(body, operations, [header.actor, ...others]);
  const start = [CHANGE_CHUNK];
  unsigned.write(start, body.length);
  const hash = sha256(join(start, body));
  return { ...header, hash: toHex(hash), bytes: join(MAGIC, hash.subarray(0, 4), start, body) };
}
