// The boundary between a page's objects and a map's JSON. No object is shared across it.

type Fields = Record<string, unknown>;

const isObject = (value: unknown): value is Fields => typeof value === "object" && value !== null;

/** Returns a deep copy of JSON. Unlike `structuredClone`, it shares the strings. */
export function copyOf<T>(json: T): T {
  if (!isObject(json)) return json;
  if (Array.isArray(json)) return json.map(copyOf) as T;
  return Object.fromEntries(Object.entries(json).map(([key, part]) => [key, copyOf(part)])) as T;
}

function isEqual(json: unknown, other: unknown): boolean {
  if (!isObject(json) || !isObject(other)) return json === other;
  if (Object.getPrototypeOf(json) !== Object.getPrototypeOf(other)) return false;
  const keys = Object.keys(json);
  if (keys.length !== Object.keys(other).length) return false;
  return keys.every((key) => isEqual(json[key], other[key]));
}

/**
 * Returns a function that gives a page its own copy of `current()`. The copy is the same object
 * until `current()` is another. So is each value in it, unless the map or the page has changed that.
 */
export function snapshotsOf<T>(current: () => ReadonlyMap<string, T>): () => Map<string, T> {
  let source: ReadonlyMap<string, T> | undefined;
  let snapshot = new Map<string, T>();
  return () => {
    if (source === current()) return snapshot;
    source = current();
    const before = snapshot;
    snapshot = new Map();
    for (const [key, value] of source) {
      const given = before.get(key) as T;
      snapshot.set(key, isEqual(value, given) ? given : copyOf(value));
    }
    return snapshot;
  };
}

/** Returns the path and kind of the first part of a value that JSON loses, if there is one. */
export function findMangled(value: unknown): string | undefined {
  const paths = new Map<unknown, string>();
  let found: string | undefined;
  JSON.stringify(value, function (this: Fields, key: string, json: unknown) {
    const parent = paths.get(this);
    const path = parent ? parent + stepTo(key, this) : "value";
    const kind = mangledKind(this[key], json, Array.isArray(this));
    if (kind) found ??= `${path} (${kind})`;
    if (isObject(json)) paths.set(json, path);
    return found ? undefined : json;
  });
  return found;
}

function stepTo(key: string, parent: object): string {
  if (Array.isArray(parent)) return `[${key}]`;
  return /^[a-z_$][\w$]*$/i.test(key) ? `.${key}` : `[${JSON.stringify(key)}]`;
}

const kindOf = (value: unknown) => Object.prototype.toString.call(value).slice(8, -1);
const JSON_KINDS = ["Object", "Array", "String", "Number", "Boolean", "Null"];

/** `json` is what the part's `toJSON` has returned, or else the part itself. */
function mangledKind(part: unknown, json: unknown, isInArray: boolean): string | undefined {
  // A field that is left out still reads as `undefined`, but an array gets `null`.
  if (json === undefined) return isInArray ? "undefined" : undefined;
  if (typeof json === "number" && !Number.isFinite(json)) return `${json}`;
  if (part instanceof Date && json === null) return "Invalid Date";
  // The `toJSON` of Node.js's `Buffer` doesn't give bytes either.
  const kind = kindOf(ArrayBuffer.isView(part) ? part : json);
  return JSON_KINDS.includes(kind) ? undefined : kind;
}
