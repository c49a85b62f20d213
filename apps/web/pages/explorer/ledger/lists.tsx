// The pages that list transactions, accounts, names, tokens and escrows.

import { route } from "../../common/api.js";
import { coins, exact } from "../../common/format.js";
import { type Cursor, type LoadPage, usePages } from "../../common/loading.js";
import type {
  LedgerAccounts,
  LedgerBlocks,
  LedgerEscrow,
  LedgerName,
  LedgerToken,
} from "../../common/openapi.js";
import { type Column, Table } from "../../common/table.js";
import { When } from "../../common/time.js";
import { Named, byPosition } from "../parts.js";
import { type DatedCall, callsOf, decidedColumns } from "./outcomes.js";
import type { Place } from "./place.js";

/** A page of transactions ends with the block that reaches this number. */
const TRANSACTIONS = 50;
/** The most rows that are shown of one block, and the size of the API's pages of lists. */
const PAGE = 1000;

function List<T>(props: { title: string; none: string; load: LoadPage<T>; columns: Column<T>[] }) {
  const { rows, foot } = usePages(props.load, props.none);
  return (
    <>
      <h1>{props.title}</h1>
      <section class="card">
        <Table rows={rows} id={byPosition} columns={props.columns} first={Infinity} />
        {foot}
      </section>
    </>
  );
}

const after = (cursor?: Cursor) => (cursor === undefined ? "" : route`?after=${cursor}`);

/** Loads a list whose cursor is a field of its last row. */
function pagesOf<T>(place: Place, path: string, cursorOf: (row: T) => Cursor): LoadPage<T> {
  return async (cursor) => {
    const rows = await place.get<T[]>(path + after(cursor));
    const last = rows[PAGE - 1];
    return { rows, next: last ? cursorOf(last) : null };
  };
}

async function loadCalls(place: Place, cursor?: Cursor) {
  const before = cursor === undefined ? "" : `&before=${cursor}`;
  const { blocks, next } = await place.get<LedgerBlocks>(`blocks?limit=200${before}`);
  const rows: DatedCall[] = [];
  for (const { height } of blocks.filter((block) => block.transactions > 0)) {
    rows.push(...(await callsOf(place, height, PAGE)));
    if (rows.length >= TRANSACTIONS) return { rows, next: height };
  }
  return { rows, next };
}

const transactions = (place: Place) => (
  <List<DatedCall>
    title="Transactions"
    none="None yet."
    load={(cursor) => loadCalls(place, cursor)}
    columns={[
      ["Block", ({ height }) => place.blockLink(height)],
      ["Time", ({ time_ms }) => <When time={time_ms} />],
      ...decidedColumns(place),
    ]}
  />
);

const accounts = (place: Place) => (
  <List
    title="Accounts"
    none="No account has coins."
    load={async (cursor?: Cursor) => {
      const { accounts, next } = await place.get<LedgerAccounts>(`accounts${after(cursor)}`);
      return { rows: accounts, next };
    }}
    columns={[
      ["Account", ({ address }) => place.party(address)],
      ["Coins", ({ coins_text }) => exact(coins_text), "number"],
    ]}
  />
);

const names = (place: Place) => (
  <List
    title="Names"
    none="No name is registered."
    load={pagesOf<LedgerName>(place, "names", ({ name }) => name)}
    columns={[
      ["Name", ({ name }) => `@${name}`],
      ["Account", ({ account }) => <Named id={account} href={place.href("account", account)} />],
      ["Owner", ({ owner }) => place.party(owner)],
    ]}
  />
);

const tokens = (place: Place) => (
  <List
    title="Tokens"
    none="No token has been issued."
    load={pagesOf<LedgerToken>(place, "tokens", ({ token }) => token)}
    columns={[
      ["Token", ({ token }) => place.tokenLink(token)],
      ["Issuer", ({ issuer }) => place.party(issuer)],
      ["Supply", ({ amount_text }) => exact(amount_text), "number"],
    ]}
  />
);

const escrows = (place: Place) => (
  <List
    title="Escrows"
    none="No escrow is open."
    load={pagesOf<LedgerEscrow>(place, "escrows", ({ id }) => id)}
    columns={[
      ["Escrow", ({ id }) => place.txLink(id)],
      ["Payer", ({ payer }) => place.party(payer)],
      ["Payee", ({ payee }) => place.party(payee)],
      ["Amount", ({ amount_text, token }) => coins(amount_text, token), "number"],
      ["Refundable from", ({ until_ms }) => <When time={until_ms} />],
    ]}
  />
);

export const LISTS = { transactions, accounts, names, tokens, escrows };
