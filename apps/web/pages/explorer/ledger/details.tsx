// The pages of one block, transaction or token.

import { Refused, route } from "../../common/api.js";
import { coins, count, exact } from "../../common/format.js";
import type { LedgerToken, LedgerTransaction } from "../../common/openapi.js";
import { Card } from "../../common/panel.js";
import { Table } from "../../common/table.js";
import { Age, When } from "../../common/time.js";
import { NodeName } from "../health.js";
import { FactCard, mono } from "../parts.js";
import { callFacts } from "./calls.js";
import { chargedIn, decidedColumns, loadBlock, otherColumns } from "./outcomes.js";
import type { Place } from "./place.js";
import { Proof, type Proved } from "./proof.js";
import {
  Unproved,
  addressOf,
  readReceipt,
  readTransaction,
  hex,
  receiptRow,
  refusalRow,
  unhex,
} from "./verifier.js";

const moment = (time: number) => [<When time={time} />, " · ", <Age time={time} />];

export async function block(place: Place) {
  const found = await loadBlock(place, place.what);
  const { id, height, time_ms, proposer, missed, decided, others } = found;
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
          rows={decided}
          id={({ id }) => id}
          columns={decidedColumns(place)}
          empty="No transactions. This block commits to the state after earlier blocks."
        />
      </Card>
      {others.length > 0 && (
        <Card
          title="Without effect in this block"
          about="These came too early or too late, or weren't valid. They paid no fee here."
        >
          <Table rows={others} id={({ id }) => id} columns={otherColumns(place)} />
        </Card>
      )}
    </>
  );
}

const NOT_FOUND = "This node knows of no effect of this transaction so far. Check the id.";

export async function transaction(place: Place) {
  const found = await place
    .get<LedgerTransaction>(route`transactions/${place.what}`)
    .catch((error) => {
      throw error instanceof Refused && error.status === 404 ? new Error(NOT_FOUND) : error;
    });
  return (
    <>
      <h1>Transaction</h1>
      {found.standing === "final" ? await applied(place, found) : unapplied(place, found)}
    </>
  );
}

async function applied(place: Place, found: { height: number; time_ms: number }) {
  const path = route`transactions/${place.what}`;
  const id = unhex(place.what);
  const bytes = await place.getBytes(`${path}/signed`).catch((error) => {
    // A node that joined late has the receipt, but not the block.
    if (error instanceof Refused && error.status === 404) return undefined;
    throw error;
  });
  const signed = bytes && (await readTransaction(bytes, unhex(place.ledger.id), id));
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
      <Proof place={place} claim={claim} path={path} row={receiptRow(id)} conclude={conclude} />
      <FactCard
        of={{
          Id: mono(place.what),
          From: signed && place.wholeParty(addressOf(signed.sender)),
          "Signed by": signed && `${signed.needed} of ${signed.keys.length}`,
          Block: place.blockLink(found.height),
          Time: moment(found.time_ms),
          Fee: signed && coins(signed.fee),
          Nonce: signed && exact(signed.nonce),
          ...(signed ? callFacts(place, signed.call) : { Call: "This node lacks the block." }),
        }}
      />
    </>
  );
}

function unapplied(place: Place, found: LedgerTransaction) {
  const Id = mono(place.what);
  if (found.standing !== "refused")
    return <FactCard of={{ Id, Status: "waiting for consensus" }} />;
  const height = chargedIn(found);
  // Another node may still have it.
  if (!height)
    return <FactCard of={{ Id, Status: "no effect so far", "Refused by this node": found.why }} />;
  const row = refusalRow(unhex(place.what));
  const conclude = ({ value }: Proved) => {
    if (!value || Number(readReceipt(value).height) !== height) {
      throw new Unproved("the proof shows no refusal in the reported block");
    }
    return `Refused in block ${count(height)}, and paid its fee`;
  };
  const claim = "The node reports this transaction as refused";
  return (
    <>
      <Proof
        place={place}
        claim={claim}
        path={`rows/${hex(row)}`}
        row={row}
        conclude={conclude}
        tone="warn"
      />
      <FactCard of={{ Id, Block: place.blockLink(height), Reason: found.why }} />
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
