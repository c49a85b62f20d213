// A page's view of a map: what the node has said, overlaid with the writes in the outbox.

import { derive, viewOf, when, type Live } from "./live.js";
import { openAuthors } from "./maps/authors.js";
import type { Copy, MapStatus } from "./maps/copy.js";
import { queryOf } from "./maps/keys.js";
import { openOrder, type MapOrder } from "./maps/order.js";
import { RangeCopy, type RangeOptions } from "./maps/range.js";
import { WRITES } from "./maps/send.js";
import { copyOf, findMangled, snapshotsOf } from "./maps/values.js";
import { WholeCopy } from "./maps/whole.js";
import { isAt, mapPath, type Outbox, type Place } from "./outbox.js";
import type { ClientContext } from "./session.js";
import { NodeError, type Context, type User } from "./types.js";
import { openOnce, toJson, wellFormed } from "./util.js";
import { checkSignedUp } from "./wants.js";

/** The entries of a map, or of a range of it. */
export interface MapView<T> extends Live<ReadonlyMap<string, T>> {
  /** Who wrote each value. A key is missing until its author is known. */
  readonly authors: Live<ReadonlyMap<string, User>>;
  /** Whether the entries are the node's. Watching this loads them. */
  readonly status: Live<MapStatus>;
  /** Returns the entries that the node has, or the stored copy if it doesn't answer. */
  entries(): Promise<ReadonlyMap<string, T>>;
}

/** The first entries of a range of keys. Only these are loaded. */
export interface MapRange<T> extends MapView<T> {
  /** Whether more entries follow those that are shown. */
  readonly hasMore: Live<boolean>;
  /** Shows `limit` more entries. Resolves when `status` is no longer `loading`. */
  more(this: void): Promise<void>;
}

/**
 * A map from text to JSON, sorted by key. It is eventually consistent: of concurrent writes to a
 * key, the one that reaches a node last wins. A page sees its own writes at once. It gets
 * copies of the values, so changing one has no effect until it is passed to `put`.
 */
export interface SharedMap<T> extends MapView<T> {
  /** The same entries, in an order that users choose. */
  readonly order: MapOrder<T>;
  get(this: void): ReadonlyMap<string, T>;
  /** Returns one value of `entries`. */
  get(this: void, key: string): Promise<T | undefined>;
  /** Returns a view that loads only what it shows. The same options give the same view. */
  range(options: RangeOptions): MapRange<T>;
  /** Resolves when the write is stored in the browser. It reaches the node once, also offline. */
  put(key: string, value: T): Promise<void>;
  delete(key: string): Promise<void>;
}

export function checkWritable(context: Context, space: string, name: string): void {
  if (context.session().grants.some((grant) => grant.id === space && grant.write)) return;
  checkSignedUp(context.session());
  throw new NodeError(403, `this page may not write to the space of "${name}"`);
}

/** A page may also open the map of an order's ranks by its name, and must get the same copy. */
const opened = new WeakMap<Outbox, ReturnType<typeof openOnce>>();

export function openMap<T>(context: ClientContext, outbox: Outbox, place: Place): SharedMap<T> {
  const once = opened.get(outbox) ?? openOnce();
  opened.set(outbox, once);
  return once(mapPath(place), () => createMap(context, outbox, place));
}

function createMap<T>(context: ClientContext, outbox: Outbox, place: Place): SharedMap<T> {
  const once = openOnce();
  const unsent = unsentAt(outbox, place);
  const copy = new WholeCopy(context, place);
  const { view, loaded } = openView<T>(copy, outbox, unsent, `authors${mapPath(place)}/`);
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
  const read = async (key: string) => copyOf((await loaded()).get(wellFormed(String(key))));
  const get = (key?: string) => (key === undefined ? view.get() : read(key));
  const map: SharedMap<T> = {
    ...view,
    get: get as SharedMap<T>["get"],
    get order() {
      const ranks = { ...place, map: `${place.map}.ranks` };
      return once("order", () => openOrder(map, openMap(context, outbox, ranks)));
    },
    range(given) {
      const options = checked(given);
      const open = () => new RangeCopy(context, place, options, unsent);
      return once(queryOf(options, options.limit), () => openRange<T>(open(), outbox, unsent));
    },
    put: write,
    delete: (key) => write(key, undefined),
  };
  // Each map of ranks has an order too, so code that walks the fields would never end.
  return Object.defineProperty(map, "order", { enumerable: false });
}

function checked({ prefix, after, before, reverse, limit }: RangeOptions): RangeOptions {
  if (!Number.isSafeInteger(limit) || limit < 1) {
    throw new RangeError(`invalid limit ${limit}: expected a whole number of at least 1`);
  }
  const text = (key?: string | null) => (key == null ? undefined : wellFormed(String(key)));
  return {
    prefix: text(prefix),
    after: text(after),
    before: text(before),
    reverse: !!reverse,
    limit,
  };
}

type Unsent = () => ReadonlyMap<string, unknown>;

/** Returns a function that gives the last unsent value of each key of a map. */
function unsentAt(outbox: Outbox, place: Place): Unsent {
  let news: unknown;
  let unsent = new Map<string, unknown>();
  return () => {
    if (news === outbox.news.get()) return unsent;
    news = outbox.news.get();
    const writes = [...outbox.writes.values()].filter(isAt(place));
    return (unsent = new Map(writes.map(({ key, value }) => [key, value])));
  };
}

function openRange<T>(copy: RangeCopy, outbox: Outbox, unsent: Unsent): MapRange<T> {
  const { view, settled } = openView<T>(copy, outbox, unsent, `${copy.prefix}authors/`);
  return {
    ...view,
    hasMore: derive([copy.changes], () => copy.hasMore()),
    async more() {
      // This keeps the copy following between the steps.
      const stop = copy.changes.subscribe(() => {});
      if (!copy.hasMore()) await settled();
      copy.grow();
      await settled();
      stop();
    },
  };
}

/** `authorRows` is what the rows of the stored authors start with. */
function openView<T>(copy: Copy, outbox: Outbox, unsent: Unsent, authorRows: string) {
  const { context, place, changes } = copy;
  outbox.news.subscribe(() => {
    const [kind, all] = outbox.news.get();
    const writes = all.filter(isAt(place));
    for (const { key, value, sent } of kind === "acknowledged" ? writes : []) {
      copy.expect(key, value, sent?.position ?? 0);
    }
    if (writes.length) copy.unsentChanged();
  });
  copy.touched.subscribe(() => {
    for (const key of copy.touched.get()) outbox.kept.see({ ...place, key }, copy.values.get(key));
  });

  let version: number | undefined;
  let shown = new Map<string, T>();
  const current = (): Map<string, T> => {
    if (version !== copy.version) shown = copy.show(unsent()) as Map<string, T>;
    version = copy.version;
    return shown;
  };
  const sources = [changes, context.routes.isConnecting, context.routes.isSilent];
  const settled = () => when(sources, () => copy.status() !== "loading");
  const loaded = async () => {
    await settled();
    if (copy.refusal) throw copy.refusal;
    return current();
  };
  const view: MapView<T> = {
    ...viewOf(changes, snapshotsOf(current)),
    authors: openAuthors({ copy, outbox, unsent, current, prefix: authorRows }),
    status: derive(sources, () => copy.status()),
    entries: async () => new Map([...(await loaded())].map(([key, one]) => [key, copyOf(one)])),
  };
  return { view, settled, loaded };
}
