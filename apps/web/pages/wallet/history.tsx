// What an account has paid and received, as the node lists it, below the payments still under way.

import { fromHex } from "../../src/ledger/bytes.js";
import { readPayment } from "../../src/ledger/calls.js";
import { readSigned } from "../../src/ledger/transaction.js";
import { sleep } from "../../src/util.js";
import { get, getBytes } from "../common/api.js";
import { coins, shortHash } from "../common/format.js";
import { useLoaded, usePages } from "../common/loading.js";
import type { LedgerChange, LedgerKind, LedgerStatement } from "../common/openapi.js";
import { Card } from "../common/panel.js";
import { When } from "../common/time.js";
import { Progress, type Purse } from "./send.js";
import { plain } from "./words.js";

const KINDS: Record<Exclude<LedgerKind, "payment">, string> = {
  fee: "Fee",
  escrow: "Escrow",
  stake: "Stake",
  issue: "Issued",
  burn: "Destroyed",
};

/** Returns this browser's payments that have no outcome yet, and its last one if that failed. */
async function loadUnpaid({ account, ledger }: Purse) {
  const own = (await ledger.payments.sent()).filter(({ from }) => from === account.address);
  // A stored outcome is there at once.
  const outcomes = await Promise.all(
    own.map(({ outcome }) => Promise.race([outcome, sleep(0).then(() => undefined)])),
  );
  return own.filter((sent, index) => {
    const status = outcomes[index]?.status;
    return !status || (status !== "final" && sent === own.at(-1));
  });
}

/** A statement has no memos, so each is read from its transaction. */
async function loadMemo({ ledger }: Purse, { kind, id }: LedgerChange, signal: AbortSignal) {
  if (kind !== "payment") return undefined;
  const bytes = await getBytes(`${ledger.path}/transactions/${id}/signed`, signal);
  const { call } = await readSigned(bytes, ledger.genesis.id, fromHex(id));
  return readPayment(call)?.memo;
}

function Change({ change, purse }: { change: LedgerChange; purse: Purse }) {
  const { kind, from, to, amount_text, token, time_ms } = change;
  const isOut = kind !== "issue" && from === purse.account.address;
  const other = isOut ? to : from;
  const name = purse.wallet.accounts.find(({ address }) => address === other)?.name;
  const party = `${isOut ? "To" : "From"} ${name ?? shortHash(other)}`;
  const isToSelf = from === to && kind !== "issue" && kind !== "burn";
  const memo = useLoaded((signal) => loadMemo(purse, change, signal), [change.id]).value;
  return (
    <div class="account change">
      <div title={other}>
        {kind === "payment" ? party : KINDS[kind]}
        {memo && (
          <small class="memo">
            <bdi>{plain(memo)}</bdi>
          </small>
        )}
        <small>
          <When time={time_ms} />
        </small>
      </div>
      <b class={isOut ? "out" : "in"}>
        {!isToSelf && (isOut ? "−" : "+")}
        {coins(amount_text, token)}
      </b>
    </div>
  );
}

export function History({ purse }: { purse: Purse }) {
  const path = `${purse.ledger.path}/accounts/${purse.account.address}/statement`;
  const unpaid = useLoaded(() => loadUnpaid(purse)).value;
  const { rows, foot } = usePages(async (before) => {
    const { changes, next } = await get<LedgerStatement>(
      before ? `${path}?before=${before}` : path,
    );
    return { rows: changes, next };
  }, "This node knows of no payments.");
  return (
    <>
      {unpaid?.map((sent) => (
        <Progress key={sent.id} sent={sent} />
      ))}
      <Card title="History">
        {rows.map((change) => (
          <Change change={change} purse={purse} />
        ))}
        {foot}
      </Card>
    </>
  );
}
