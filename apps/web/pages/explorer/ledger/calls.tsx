// Descriptions of the calls in transactions.

import type { Call } from "../../../src/ledger/calls.js";
import { coins } from "../../common/format.js";
import type { LedgerCall } from "../../common/openapi.js";
import type { Column } from "../../common/table.js";
import { When } from "../../common/time.js";
import { mono } from "../parts.js";
import type { Place } from "./place.js";

/** The API writes a call's integers as text. */
type Written<T> = T extends bigint ? string : { [Key in keyof T]: Written<T[Key]> };

/** Summarizes a call in a few words. */
function gist({ party }: Place, call?: Written<Call>) {
  if (!call) return "unknown call";
  const { pay, hold, settle, name } = call;
  if (pay) {
    const sum = pay.to.reduce((all, [, paid]) => all + BigInt(paid), 0n);
    const [first, second] = pay.to;
    const payee = first && !second ? party(first[0]) : `${pay.to.length} accounts`;
    return [`pays ${coins(sum, pay.token)} to `, payee];
  }
  if (hold) return [`holds ${coins(hold.amount, hold.token)} for `, party(hold.payee)];
  if (settle) return settle.is_paid ? "releases an escrow" : "refunds an escrow";
  if (name) return `${name.named ? "registers" : "releases"} @${name.name}`;
  const [verb] = Object.keys(call);
  const supply = call.issue ?? call.mint ?? call.burn;
  return supply ? `${verb}s ${coins(supply.amount, supply.token)}` : verb;
}

export const callColumns = (place: Place): Column<LedgerCall>[] => [
  ["Transaction", ({ id }) => place.txLink(id)],
  ["From", ({ sender }) => place.party(sender)],
  ["Call", ({ call_text }) => gist(place, call_text as Written<Call> | undefined)],
];

/** Writes an integer to JSON as a number, or as text if a number would lose precision. */
function exactly(_: string, value: unknown) {
  if (typeof value !== "bigint") return value;
  return Number.isSafeInteger(Number(value)) ? Number(value) : String(value);
}

/** Returns the facts of a call: the payees of a payment, or else a summary and its JSON. */
export function callFacts({ wholeParty, href }: Place, call: Call) {
  const { pay, hold, settle } = call;
  if (pay) {
    return {
      Pays: pay.to.map(([address, paid]) => (
        <div>
          {coins(paid, pay.token)} to {wholeParty(address)}
        </div>
      )),
      Memo: pay.memo && <bdi>{pay.memo}</bdi>,
    };
  }
  const escrow = settle && <a href={href("tx", settle.escrow)}>{mono(settle.escrow)}</a>;
  return {
    ...(hold && {
      Holds: [`${coins(hold.amount, hold.token)} in escrow for `, wholeParty(hold.payee)],
      Arbiter: hold.arbiter ? wholeParty(hold.arbiter) : "none",
      "Refundable from": <When time={hold.until} />,
    }),
    [settle?.is_paid ? "Releases" : "Refunds"]: escrow,
    Call: <pre>{JSON.stringify(call, exactly, 2)}</pre>,
  };
}
