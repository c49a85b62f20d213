// The explorer of ledgers.
//
// A URL identifies a ledger by its id, which is the hash of its genesis. Proofs are therefore
// verified against the id in the link, without trusting this node.
//
// Test accounts such as `alice` appear by name, an account that has registered the name `shop` for
// itself as `@shop`, and validators under their names in the dashboard. A call appears as the
// ledger read it, without any bytes that follow its CBOR. While the ledger is halted, every page
// says so. Proofs work over plain HTTP too, because the page bundles `@noble/curves`.

import { type ComponentChildren, render } from "preact";

import { Empty } from "../../common/actions.js";
import { Refused, get, route } from "../../common/api.js";
import { count, shortHash } from "../../common/format.js";
import type {
  Ledger,
  LedgerBlock,
  LedgerBlocks,
  LedgerList,
  LedgerName,
} from "../../common/openapi.js";
import { Table } from "../../common/table.js";
import { Explorer, type Visit, redirect, watchNode } from "../frame.js";
import { Message, byPosition, mono } from "../parts.js";
import { account } from "./account.js";
import { block, findToken, token, transaction } from "./details.js";
import { LISTS } from "./lists.js";
import { overview } from "./overview.js";
import { type Place, labelled, openPlace } from "./place.js";

const HASH = /^[0-9a-f]{64}$/;
const RESET = "The ledger was reset, or this node has lost its blocks. The page was reloaded.";

/** Goes to the page of whatever was typed into the search box. */
async function search(place: Place) {
  const { what } = place;
  const go = (kind: string, what: string) => redirect(place.href(kind, what));
  const text = what.toLowerCase();
  if (/^\d[\d,]{0,23}$/.test(text)) return go("block", text.replaceAll(",", ""));
  if (HASH.test(text)) return go("tx", text);
  if (text.startsWith("aeth1")) return go("account", text);
  const symbol = what.toUpperCase();
  const issued = await findToken(place, symbol);
  if (issued && what === symbol) return go("token", symbol);
  const address = labelled(text) ?? (await registered(place, text.replace(/^@/, "")));
  if (address) return go("account", address);
  if (issued) return go("token", symbol);
  return (
    <Message title="Nothing found">
      No block, transaction, account, name or token matches “{what}”.
    </Message>
  );
}

async function registered(place: Place, name: string) {
  if (!/^[a-z0-9][a-z0-9.-]*$/.test(name)) return undefined;
  try {
    return (await place.get<LedgerName>(`names/${name}?local=true`)).account;
  } catch (error) {
    if (error instanceof Refused && error.status === 404) return undefined;
    throw error;
  }
}

const PAGES = new Map<string, (place: Place) => ComponentChildren | Promise<ComponentChildren>>(
  Object.entries({ block, tx: transaction, account, token, search, ...LISTS }),
);

async function home({ signal }: Visit) {
  const { ledgers } = await get<LedgerList>("ledgers", signal);
  if (ledgers.length === 1) return redirect(`#/${ledgers[0]?.id}`);
  return (
    <>
      <h1>Ledgers</h1>
      <section class="card">
        <Table
          rows={ledgers}
          id={byPosition}
          empty={<Empty type="aether ledger dev">This node has no ledgers yet.</Empty>}
          columns={[
            ["Name", ({ id, name }) => <a href={`#/${id}`}>{name}</a>],
            ["Id", ({ id }) => mono(shortHash(id))],
            ["Newest block", ({ height }) => count(height)],
          ]}
        />
      </section>
    </>
  );
}

/** A development ledger that is reset keeps its id, so only its blocks tell. */
function watchForReset(visit: Visit) {
  const path = `ledgers/${visit.id}/blocks?limit=1`;
  const newest = async (query = "") =>
    (await get<LedgerBlocks>(path + query, visit.signal)).blocks[0];
  let known: LedgerBlock | undefined;
  return watchNode(visit, async () => {
    const again = known && (await newest(`&before=${known.height + 1}`));
    const latest = await newest();
    if (again?.id === known?.id) known = latest;
    else visit.reload(RESET);
  });
}

async function load(visit: Visit) {
  const { id, kind, signal } = visit;
  if (!id) return home(visit);
  const ledger = await get<Ledger>(route`ledgers/${id}`, signal);
  if (!HASH.test(id)) return redirect(location.hash.replace(/^#\/?[^/]*/, route`#/${ledger.id}`));
  // All proofs are verified against this id, so it must come from the URL and not from the node.
  if (ledger.id !== id) {
    throw new Error("The node returned a different ledger than requested: do not trust it");
  }
  const item = (list: string): [string, string] => [
    list.charAt(0).toUpperCase() + list.slice(1),
    `#/${id}/${list}`,
  ];
  visit.setMenu([[ledger.name, `#/${id}`], ...Object.keys(LISTS).map(item)]);
  void watchForReset(visit);
  return (PAGES.get(kind) ?? overview)(await openPlace(ledger, visit));
}

const HINT = "Block, transaction, address, name or token";
render(<Explorer hint={HINT} dashboard="./" load={load} />, document.body);
