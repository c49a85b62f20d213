// An order for a map's entries. Each key's rank is in a second map, so a move never writes a value.
//
// An entry's position is its rank followed by its key, and is itself a fractional index. So there
// is room between any two entries, also if their ranks are equal or missing, and a move changes no
// other entry's rank.

import { generateKeyBetween } from "fractional-indexing";

import { toUtf8 } from "../ledger/bytes.js";
import { derive, live, stopAll, viewOf, when, type Live } from "../live.js";
import type { SharedMap } from "../map.js";
import { toHex, wellFormed } from "../util.js";
import type { MapStatus } from "./copy.js";

/** The rank of an entry that has none. It is above those that appending gives. */
const UNRANKED = "f000000";
/** Of the statuses of both maps, the order has the one that comes first here. */
const STATUSES: MapStatus[] = ["refused", "loading", "offline", "current"];

/** A place next to another entry. Without one, or if that entry is gone, the place is the end. */
export interface Placement {
  before?: string;
  after?: string;
}

/** A map's entries, in an order that users choose. Edit them with the map's `put`. */
export interface MapOrder<T> extends Live<ReadonlyMap<string, T>> {
  readonly status: Live<MapStatus>;
  /** Returns the entries that the node has, or the stored copy if it doesn't answer. */
  entries(): Promise<ReadonlyMap<string, T>>;
  /** Puts a value, and gives it a place. */
  insert(key: string, value: T, place?: Placement): Promise<void>;
  /** Gives an entry another place. Of concurrent moves of one entry, the last one wins. */
  move(key: string, place?: Placement): Promise<void>;
  /** Deletes a value with its rank. */
  delete(key: string): Promise<void>;
}

function isRank(rank: unknown): rank is string {
  try {
    return (
      typeof rank === "string" && /^[0-9a-z]+$/i.test(rank) && !!generateKeyBetween(rank, null)
    );
  } catch {
    return false;
  }
}

/** An index must not end with 0. Any writer may have stored anything as the rank. */
const positionOf = (key: string, rank: unknown) =>
  `${isRank(rank) ? rank : UNRANKED}${toHex(toUtf8(key))}001`;

/** Returns a rank that lies between two positions, whichever key follows it. */
function rankBetween(lower?: string, upper?: string): string {
  let rank = generateKeyBetween(lower, upper);
  while (upper?.startsWith(rank)) rank = generateKeyBetween(lower, rank);
  return rank;
}

interface Item {
  key: string;
  rank: unknown;
  position: string;
}

/** Returns a function that sorts keys by their positions, which it remembers until the next call. */
function sorter(): (keys: Iterable<string>, ranks: ReadonlyMap<string, unknown>) => Item[] {
  let known = new Map<string, Item>();
  return (keys, ranks) => {
    const items = Array.from(keys, (key) => {
      const rank = ranks.get(key);
      const item = known.get(key);
      return item && item.rank === rank ? item : { key, rank, position: positionOf(key, rank) };
    });
    known = new Map(items.map((item) => [item.key, item]));
    return items.sort((one, other) => (one.position < other.position ? -1 : 1));
  };
}

function rankAt(items: Item[], { before, after }: Placement): string {
  const anchor = items.findIndex(({ key }) => key === (before ?? after));
  const at = anchor < 0 ? items.length : anchor + (before === undefined ? 1 : 0);
  const lower = items[at - 1]?.position;
  // Positions are equal only if somebody has chosen the ranks for that.
  const upper = items.slice(at).find(({ position }) => position !== lower)?.position;
  return rankBetween(lower, upper);
}

export function openOrder<T>(values: SharedMap<T>, ranks: SharedMap<unknown>): MapOrder<T> {
  const sort = sorter();
  const [changes, notify] = live(null, () =>
    stopAll([values, ranks].map((map) => map.subscribe(() => notify(null)))),
  );
  const status = derive([values.status, ranks.status], () => {
    const both = [values.status.get(), ranks.status.get()];
    return STATUSES.find((one) => both.includes(one)) as MapStatus;
  });
  const inOrder = (all: ReadonlyMap<string, T>, given: ReadonlyMap<string, unknown>) =>
    new Map(sort(all.keys(), given).map(({ key }) => [key, all.get(key) as T]));
  let last: { all: unknown; given: unknown; view: Map<string, T> } | undefined;
  const get = () => {
    const [all, given] = [values.get(), ranks.get()];
    if (last?.all !== all || last.given !== given) last = { all, given, view: inOrder(all, given) };
    return last.view;
  };
  const loaded = () => when([status], () => status.get() !== "loading");
  const rank = async (key: string, place: Placement) => {
    if (key === (place.before ?? place.after)) return;
    const others = sort(values.get().keys(), ranks.get()).filter((item) => item.key !== key);
    await ranks.put(key, rankAt(others, place));
  };
  return {
    ...viewOf(changes, get),
    status,
    entries: async () => inOrder(...(await Promise.all([values.entries(), ranks.entries()]))),
    async insert(key, value, place = {}) {
      await loaded();
      // Both writes show at once, so that the next call finds them.
      await Promise.all([rank(wellFormed(String(key)), place), values.put(key, value)]);
    },
    async move(key, place = {}) {
      await loaded();
      if (values.get().has(key)) await rank(key, place);
    },
    async delete(key) {
      // This waits as `insert` does, so that it doesn't overtake one.
      await loaded();
      await Promise.all([values.delete(key), ranks.delete(key)]);
    },
  };
}
