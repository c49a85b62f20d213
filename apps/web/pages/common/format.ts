// Numbers, times and ids as people read them. A missing value is a dash.

export type Maybe<T> = T | null | undefined;

export const NONE = "–";

const format = (write: (value: number) => string) => (value: Maybe<number>) =>
  typeof value === "number" && Number.isFinite(value) ? write(value) : NONE;

const rounded = (value: number) =>
  value.toLocaleString(
    "en",
    Math.abs(value) < 100 ? { maximumSignificantDigits: 2 } : { maximumFractionDigits: 0 },
  );

export const count = format((value) => value.toLocaleString("en"));

export const compact = format((value) =>
  value.toLocaleString("en", { notation: "compact", maximumSignificantDigits: 3 }),
);

export const percent = format((share) => `${Math.round(share * 100)} %`);

export const bytes = format((value) => {
  const power = Math.min(Math.floor(Math.log2(Math.max(value, 1)) / 10), 4);
  const scaled = (value / 1024 ** power).toLocaleString("en", { maximumSignificantDigits: 3 });
  return `${scaled} ${["B", "KiB", "MiB", "GiB", "TiB"][power]}`;
});

export const seconds = format((value) => {
  if (Math.abs(value) < 1) return `${rounded(value * 1000)} ms`;
  if (value < 100) return `${rounded(value)} s`;
  if (value < 6000) return `${Math.round(value / 60)} min`;
  return value < 172_800 ? `${Math.round(value / 3600)} h` : `${Math.round(value / 86_400)} d`;
});

export const millis = format((value) => seconds(value / 1000));

/** Formats a time in milliseconds since 1970 by its distance from now. */
export const ago = format((time) => {
  const passed = Math.round((Date.now() - time) / 1000);
  if (passed === 0) return "now";
  return passed > 0 ? `${seconds(passed)} ago` : `in ${seconds(-passed)}`;
});

export const clock = format((time) => new Date(time).toLocaleTimeString("en-GB"));

export const plural = (number: number, noun: string) =>
  `${count(number)} ${noun}${number === 1 ? "" : "s"}`;

/** Amounts are texts or BigInts, because numbers would round large ones. */
export type Amount = string | bigint | undefined;

export const exact = (amount: Amount) =>
  amount === undefined ? NONE : BigInt(amount).toLocaleString("en");

export const coins = (amount: Amount, token?: Maybe<string>) =>
  `${exact(amount)} ${token ?? (exact(amount) === "1" ? "coin" : "coins")}`;

/** Shortens an address or a hash, and keeps both of its ends. */
export const shortHash = (text: string) =>
  text.length > 20 ? `${text.slice(0, 10)}…${text.slice(-6)}` : text;

export const shortId = (id: string) => (id.length > 16 ? `…${id.slice(-8)}` : id);

export const sum = <T>(items: T[], of: (item: T) => Maybe<number>) =>
  items.reduce((total, item) => total + (Number(of(item)) || 0), 0);

/** Orders names so that node2 comes before node10. */
export const byName = new Intl.Collator("en", { numeric: true }).compare;

/** Groups items by a key, in the order of the keys. */
export function grouped<T>(items: T[], keyOf: (item: T) => string): [string, T[]][] {
  const groups = new Map<string, T[]>();
  for (const item of items) {
    const group = groups.get(keyOf(item));
    if (group) group.push(item);
    else groups.set(keyOf(item), [item]);
  }
  return [...groups].sort(([a], [b]) => byName(a, b));
}

/** Quotes a word for a shell, so that a name in a command to copy can't run anything. */
export const quoted = (word: string) =>
  /^\w[\w./:@-]*$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`;

/** Replaces the peer ids in a text by their nodes' names. */
export const withNames = (text: string, nodes: { peer: string; name: string }[] = []) =>
  nodes.reduce((text, { peer, name }) => text.replaceAll(peer, () => name), text);
