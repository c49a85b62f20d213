// The pages of one block, transaction or token.

import { route } from "../../common/api.js";
import { coins, count, exact } from "../../common/format.js";
import type { LedgerContent, LedgerToken, LedgerTransaction } from "../../common/openapi.js";
import { Card } from "../../common/panel.js";
import { Table } from "../../common/table.js";
import { Age, When } from "../../common/time.js";
import { NodeName } from "../health.js";
import { FactCard, byPosition, mono } from "../parts.js";
import { callColumns, callFacts } from "./calls.js";
import type { Place } from "./place.js";
import { Proof, type Proved } from "./proof.js";
import {
  Unproved,
  addressOf,
  readReceipt,
  readTransaction,
  receiptRow,
  unhex,
} from "./verifier.js";

const moment = (time: number) => [<When time={time} />, " · ", <Age time={time} />];

export async function block(place: Place) {
  const { id, height, time_ms, proposer, missed, calls } = await place.get<LedgerContent>(
    route`blocks/${place.what}`,
  );
  const step = (by: number, text: string) => <a href={place.href("block", height + by)}>{text}</a>;
  return (
    <>
      <h1>Block {count(height)}</h1>
      <FactCard
        of={{
          Time: moment(time_ms),
          "Proposed by": [<NodeName peer={proposer} />, <small class="mono">{proposer}</small>],
          Id: mono(id),
          "Go to": [height > 1 && [step(-1, "previous"), " · "], step(1, "next")],
          "Missed turns":
            missed.length > 0 && missed.map((peer) => [<NodeName peer={peer} />, " "]),
        }}
      />
      <Card title="Transactions">
        <Table
          rows={calls}
          id={byPosition}
          columns={callColumns(place)}
          empty="No transactions. This block commits to the state after earlier blocks."
        />
      </Card>
    </>
  );
}

export async function transaction(place: Place) {
  const path = route`transactions/${place.what}`;
  const found = await place.get<LedgerTransaction>(path);
  if (found.standing !== "final") {
    const why = found.standing === "refused" ? found.why : "waiting for consensus";
    return (
      <>
        <h1>Transaction</h1>
        <FactCard of={{ Id: mono(place.what), Status: found.standing, Reason: why }} />
      </>
    );
  }
  const id = unhex(place.what);
  const bytes = await place.getBytes(`${path}/signed`);
  const signed = await readTransaction(bytes, unhex(place.ledger.id), id);
  const conclude = ({ value }: Proved) => {
    if (!value) throw new Unproved("the proof shows no receipt for this transaction");
    const { height, time } = readReceipt(value);
    if (Number(height) !== found.height || Number(time) !== found.time_ms) {
      throw new Unproved("the reported block or time does not match the proof");
    }
    return `Final in block ${exact(height)}`;
  };
  const claim = "The node reports this transaction as final";
  return (
    <>
      <h1>Transaction</h1>
      <Proof place={place} claim={claim} path={path} row={receiptRow(id)} conclude={conclude} />
      <FactCard
        of={{
          Id: mono(place.what),
          From: place.wholeParty(addressOf(signed.sender)),
          "Signed by": `${signed.needed} of ${signed.keys.length}`,
          Block: place.blockLink(found.height),
          Time: moment(found.time_ms),
          Fee: coins(signed.fee),
          Nonce: exact(signed.nonce),
          ...callFacts(place, signed.call),
        }}
      />
    </>
  );
}

/** Returns the token with a symbol, if it has been issued. */
export async function findToken(place: Place, symbol: string) {
  for (let after = ""; ;) {
    const page = await place.get<LedgerToken[]>(`tokens${after}`);
    const last = page.at(-1)?.token;
    if (!last || last >= symbol) return page.find(({ token }) => token === symbol);
    after = route`?after=${last}`;
  }
}

export async function token(place: Place) {
  const found = await findToken(place, place.what);
  if (!found) throw new Error(`No token ${place.what} has been issued.`);
  return (
    <>
      <h1>Token {found.token}</h1>
      <FactCard of={{ Supply: exact(found.amount_text), Issuer: place.wholeParty(found.issuer) }} />
    </>
  );
}
