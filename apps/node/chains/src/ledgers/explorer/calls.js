// Descriptions of the calls in transactions.

import { party, wholeParty } from "./names.js";
import { amount, coins, date, link, make, named, row } from "./parts.js";

/** Summarizes a call in a few words. Its amounts are strings. */
function gist(place, call) {
  if (!call) return "unknown call";
  const [[name, about]] = Object.entries(call);
  switch (name) {
    case "pay": {
      const sum = about.to.reduce((all, [, paid]) => all + BigInt(paid), 0n);
      const payee =
        about.to.length === 1 ? party(place, about.to[0][0]) : `${about.to.length} accounts`;
      return [`pays ${coins(sum, about.token)} to `, payee];
    }
    case "issue":
    case "mint":
    case "burn":
      return `${name}s ${coins(about.amount, about.token)}`;
    case "hold":
      return [`holds ${coins(about.amount, about.token)} for `, party(place, about.payee)];
    case "settle":
      return about.is_paid ? "releases an escrow" : "refunds an escrow";
    case "name":
      return `${about.named ? "registers" : "releases"} @${about.name}`;
    default:
      return name;
  }
}

export const CALL_COLUMNS = ["Transaction", "From", "Call", ">Fee", ""];

/** The cells of a transaction under CALL_COLUMNS. */
export const callCells = (place, call) => [
  named(call.id, `${place.base}/tx/${call.id}`),
  party(place, call.sender),
  gist(place, call.call_text),
  make(".number", amount(call.fee_text)),
  make(call.done ? "span.mark" : "span.mark.no", call.done ? "applied" : "rejected"),
];

export const callRow = (place, call) => row(...callCells(place, call));

// JSON replacer: an integer becomes a number, or a string if a number would lose precision.
function exactly(_, value) {
  if (typeof value !== "bigint") return value;
  return Number.isSafeInteger(Number(value)) ? Number(value) : String(value);
}

/** Returns the facts of a call: the payees of a payment, or else a summary and its JSON. */
export function callFacts(place, call) {
  if (call.pay) {
    const line = ([address, paid]) =>
      make("div", `${coins(paid, call.pay.token)} to `, wholeParty(place, address));
    const memo = call.pay.memo ? [["Memo", make("bdi", call.pay.memo)]] : [];
    return [["Pays", call.pay.to.map(line)], ...memo];
  }
  const facts = [];
  if (call.hold) {
    const { amount, token, payee, arbiter, until } = call.hold;
    facts.push(
      ["Holds", [`${coins(amount, token)} in escrow for `, wholeParty(place, payee)]],
      ["Arbiter", arbiter ? wholeParty(place, arbiter) : "none"],
      ["Refundable from", date(until)],
    );
  }
  if (call.settle) {
    const { escrow, is_paid } = call.settle;
    const created = link(`${place.base}/tx/${escrow}`, make("span.mono", escrow));
    facts.push([is_paid ? "Releases" : "Refunds", created]);
  }
  return [...facts, ["Call", make("pre", JSON.stringify(call, exactly, 2))]];
}
