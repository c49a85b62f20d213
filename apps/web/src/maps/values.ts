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
