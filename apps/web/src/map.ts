// A page's copy of a map: what the node has said, overlaid with the writes in the outbox.

import { live, viewOf, when, type Live } from "./live.js";
import { openAuthors } from "./maps/authors.js";
import { Copy } from "./maps/copy.js";
import { WRITES } from "./maps/send.js";
import { copyOf, findMangled, snapshotsOf } from "./maps/values.js";
import { isAt, type Outbox, type Place } from "./outbox.js";
import type { ClientContext } from "./session.js";
import { NodeError, type Context, type User } from "./types.js";
import { toJson, wellFormed } from "./util.js";

/**
 * A map from text to JSON, sorted by key. It is eventually consistent: of concurrent writes to a
 * key, the one that reaches a node last wins. A page sees its own writes at once. It gets
 * copies of the values, so changing one has no effect until it is passed to `put`.
 */
export interface SharedMap<T> extends Live<ReadonlyMap<string, T>> {
  /** Who wrote each value. A key is missing until its author is known. */
  readonly authors: Live<ReadonlyMap<string, User>>;
  get(this: void): ReadonlyMap<string, T>;
  /** Returns one value of `entries`. */
  get(this: void, key: string): Promise<T | undefined>;
  /** Returns the entries that the node has, or the stored copy if it doesn't answer. */
  entries(): Promise<ReadonlyMap<string, T>>;
  /** Resolves when the write is stored in the browser. It reaches the node once, also offline. */
  put(key: string, value: T): Promise<void>;
  delete(key: string): Promise<void>;
}

export function checkWritable(context: Context, space: string, name: string): void {
  if (context.session().grants.some((grant) => grant.id === space && grant.write)) return;
  throw new NodeError(403, `this page may not write to the space of "${name}"`);
}

export function openMap<T>(context: ClientContext, outbox: Outbox, place: Place): SharedMap<T> {
  const copy = new Copy(context, place, () => changed());
  const isHere = isAt(place);
  const [changes, notify] = live(null, () => copy.follow());
  let view: Map<string, T> | undefined;
  const changed = (): void => {
    view = undefined;
    notify(null);
  };
  outbox.news.subscribe(() => {
    const [kind, writes] = outbox.news.get();
    for (const { key, value, sent } of kind === "acknowledged" ? writes.filter(isHere) : []) {
      copy.expect(key, value, sent?.position ?? 0);
    }
    if (writes.some(isHere)) changed();
  });
  copy.touched.subscribe(() => {
    for (const key of copy.touched.get()) outbox.kept.see({ ...place, key }, copy.values.get(key));
  });

  const current = (): Map<string, T> => {
    if (view) return view;
    const all = new Map(copy.values);
    for (const write of outbox.writes.values()) if (isHere(write)) all.set(write.key, write.value);
    const keys = [...all.keys()].filter((key) => all.get(key) !== undefined).sort();
    return (view = new Map(keys.map((key) => [key, all.get(key) as T])));
  };
  const loaded = async () => {
    const { isConnecting, isSilent } = context.routes;
    await when([changes, isConnecting, isSilent], () => copy.isReady || copy.refusal);
    if (copy.refusal) throw copy.refusal;
    return current();
  };
  const write = async (key: string, value: unknown) => {
    checkWritable(context, place.space, place.map);
    const json: unknown = value === undefined ? value : JSON.parse(toJson(value));
    const mangled = findMangled(value);
    if (mangled) {
      const problem = `JSON can't hold ${mangled}, so "${String(key)}" in "${place.map}" was altered`;
      const advice = "use text, finite numbers, arrays and plain objects, and files for bytes";
      outbox.report(new TypeError(`${problem}: ${advice}`, { cause: { ...place, key, value } }));
    }
    await outbox.add({
      ...place,
      id: WRITES + outbox.nextId(),
      key: wellFormed(String(key)),
      value: json,
    });
  };
  const snapshot = snapshotsOf(current);
  const read = async (key: string) => copyOf((await loaded()).get(wellFormed(String(key))));
  const get = (key?: string) => (key === undefined ? snapshot() : read(key));
  return {
    ...viewOf(changes, snapshot),
    get: get as SharedMap<T>["get"],
    authors: openAuthors(context, { place, copy, outbox, changes }),
    entries: async () => new Map([...(await loaded())].map(([key, one]) => [key, copyOf(one)])),
    put: write,
    delete: (key) => write(key, undefined),
  };
}
