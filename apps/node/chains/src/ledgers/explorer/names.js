// Names for accounts: those registered on the ledger, and labels of well-known accounts.

import { json } from "./ask.js";
import { link, make, named } from "./parts.js";

// Labels come with the explorer, so they are requested once.
let labels;

/** Loads the names to show beside addresses: all labels, and the first 1,000 registered names. */
export async function loadNames(ledger, signal) {
  labels ??= await (await fetch(new URL("labels.json", import.meta.url), { signal })).json();
  const registered = await json(`ledgers/${ledger.id}/names`, { signal });
  // Anyone can point a name at any account, so show only those that the account owns.
  const own = registered.filter(({ account, owner }) => account === owner);
  // The sign keeps a registered name from passing for a label.
  const names = own.map(({ account, name }) => [account, `@${name}`]);
  return new Map([...names, ...Object.entries(labels)]);
}

/** Returns the address that has a label, if any. */
export const labelled = (label) => Object.keys(labels).find((at) => labels[at] === label);

/** A link to an account, by its name or its shortened address. */
export function party({ base, names }, address) {
  return named(address, `${base}/account/${address}`, names.get(address));
}

/** A link to an account by its whole address, followed by its name. */
export function wholeParty({ base, names }, address) {
  const element = link(`${base}/account/${address}`, make("span.mono", address));
  if (names.has(address)) element.dataset.label = names.get(address);
  return element;
}
