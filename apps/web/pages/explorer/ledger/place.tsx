// The ledger that a page shows: requests about it, and links into it.

import { get, getBytes, route } from "../../common/api.js";
import { count } from "../../common/format.js";
import type { Ledger, LedgerName } from "../../common/openapi.js";
import type { Visit } from "../frame.js";
import { Named, mono } from "../parts.js";

/** The labels of well-known accounts. They come with the explorer, so they are requested once. */
let labels: Record<string, string> | undefined;

/** Returns the address that has a label, if any. */
export const labelled = (wanted: string) =>
  Object.entries(labels ?? {}).find(([, label]) => label === wanted)?.[0];

/** Loads the names to show beside addresses: all labels, and the first 1,000 registered names. */
async function loadNames(path: string, signal: AbortSignal) {
  labels ??= await (await fetch(new URL("labels.json", import.meta.url), { signal })).json();
  const registered = await get<LedgerName[]>(`${path}/names`, signal);
  // Anyone can point a name at any account, so show only those that the account owns.
  const own = registered.filter(({ account, owner }) => account === owner);
  // The sign keeps a registered name from passing for a label.
  const names = own.map(({ account, name }) => [account, `@${name}`] as const);
  return new Map([...names, ...Object.entries(labels ?? {})]);
}

export type Place = Awaited<ReturnType<typeof openPlace>>;

export async function openPlace(ledger: Ledger, { what, signal }: Visit) {
  const path = route`ledgers/${ledger.id}`;
  const names = await loadNames(path, signal);
  const href = (kind: string, what: string | number) => route`#/${ledger.id}/${kind}/${what}`;
  return {
    ledger,
    what,
    path,
    names,
    href,
    get: <T,>(rest: string) => get<T>(`${path}/${rest}`, signal),
    getBytes: (rest: string) => getBytes(`${path}/${rest}`, signal),
    blockLink: (height: number) => <a href={href("block", height)}>{count(height)}</a>,
    tokenLink: (token: string) => <a href={href("token", token)}>{token}</a>,
    txLink: (id: string) => <Named id={id} href={href("tx", id)} />,
    /** Links to an account by its name or its shortened address. */
    party: (address: string) => (
      <Named id={address} href={href("account", address)} label={names.get(address)} />
    ),
    /** Links to an account by its whole address, followed by its name. */
    wholeParty: (address: string) => (
      <a href={href("account", address)} data-label={names.get(address)}>
        {mono(address)}
      </a>
    ),
  };
}
