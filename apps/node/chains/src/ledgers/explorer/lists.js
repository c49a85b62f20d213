// The pages that list transactions, accounts, names, tokens and escrows.

import { json } from "./ask.js";
import { CALL_COLUMNS, callCells } from "./calls.js";
import { party } from "./names.js";
import { amount, coins, count, date, link, make, named, row, table } from "./parts.js";

// A page of transactions ends with the block that reaches this number.
const TRANSACTIONS = 50;

// The most rows that are shown of one block, and the size of the API's pages of lists.
const PAGE = 1000;

// A page with a table and a button for more. `load(cursor)` returns rows and the next cursor.
async function paged(title, columns, none, load) {
  const [list, body] = table(columns, []);
  const more = make("button", "Show more");
  const empty = make("p.soft", none);
  let cursor;
  const extend = async () => {
    const { rows, next } = await load(cursor);
    cursor = next;
    body.append(...rows);
    more.hidden = next === undefined || next === null;
    list.hidden = body.children.length === 0;
    empty.hidden = !list.hidden || !more.hidden;
  };
  more.onclick = async () => {
    more.disabled = true;
    // The button stays, and the page says so if the node doesn't answer.
    await extend().catch(() => {});
    more.disabled = false;
  };
  await extend();
  return [make("h1", title), make("section.card.list", list, empty, more)];
}

const after = (cursor) => (cursor === undefined ? "" : `?after=${encodeURIComponent(cursor)}`);

// A page for a list whose cursor is the field `key` of its last item.
const listed = (title, columns, none, key, cells) => (place, options) =>
  paged(title, columns, none, async (cursor) => {
    const path = `ledgers/${place.ledger.id}/${title.toLowerCase()}${after(cursor)}`;
    const items = await json(path, options);
    const next = items.length === PAGE ? items.at(-1)[key] : undefined;
    return { rows: items.map((item) => row(...cells(place, item))), next };
  });

/** Returns the transactions of a block, newest first, each with the block's height and time. */
export async function callsOf(ledger, { height, time_ms }, options) {
  const { calls } = await json(`ledgers/${ledger.id}/blocks/${height}`, options);
  const newest = calls.slice(-PAGE).reverse();
  return newest.map((call) => ({ ...call, height, time_ms }));
}

export const transactions = (place, options) =>
  paged("Transactions", ["Block", "Time", ...CALL_COLUMNS], "None yet.", async (cursor) => {
    const { ledger, base } = place;
    const before = cursor === undefined ? "" : `&before=${cursor}`;
    const { blocks, next } = await json(`ledgers/${ledger.id}/blocks?limit=200${before}`, options);
    const rows = [];
    for (const block of blocks.filter((block) => block.transactions > 0)) {
      for (const call of await callsOf(ledger, block, options)) {
        const height = link(`${base}/block/${block.height}`, count(block.height));
        rows.push(row(height, date(block.time_ms), ...callCells(place, call)));
      }
      if (rows.length >= TRANSACTIONS) return { rows, next: block.height };
    }
    return { rows, next };
  });

export const accounts = (place, options) =>
  paged("Accounts", ["Account", ">Coins"], "No account has coins.", async (cursor) => {
    const page = await json(`ledgers/${place.ledger.id}/accounts${after(cursor)}`, options);
    const rows = page.accounts.map(({ address, coins_text }) =>
      row(party(place, address), make(".number", amount(coins_text))),
    );
    return { rows, next: page.next };
  });

export const names = listed(
  "Names",
  ["Name", "Account", "Owner"],
  "No name is registered.",
  "name",
  (place, { name, account, owner }) => [
    `@${name}`,
    named(account, `${place.base}/account/${account}`),
    party(place, owner),
  ],
);

export const tokens = listed(
  "Tokens",
  ["Token", "Issuer", ">Supply"],
  "No token has been issued.",
  "token",
  (place, { token, issuer, amount_text }) => [
    link(`${place.base}/token/${token}`, token),
    party(place, issuer),
    make(".number", amount(amount_text)),
  ],
);

export const escrows = listed(
  "Escrows",
  ["Escrow", "Payer", "Payee", ">Amount", "Refundable from"],
  "No escrow is open.",
  "id",
  (place, escrow) => [
    named(escrow.id, `${place.base}/tx/${escrow.id}`),
    party(place, escrow.payer),
    party(place, escrow.payee),
    make(".number", coins(escrow.amount_text, escrow.token)),
    date(escrow.until_ms),
  ],
);
