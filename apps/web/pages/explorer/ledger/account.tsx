// The page of an account, which follows its payments.

import { useState } from "preact/hooks";

import { follow } from "../../common/api.js";
import { NONE, coins, count, exact } from "../../common/format.js";
import { useLoaded, useTask } from "../../common/loading.js";
import { Mark, Tile } from "../../common/marks.js";
import type {
  LedgerAccount,
  LedgerBlocks,
  LedgerPayment,
  LedgerPayments,
} from "../../common/openapi.js";
import { Card } from "../../common/panel.js";
import { Table } from "../../common/table.js";
import { When } from "../../common/time.js";
import type { Place } from "./place.js";
import { Proof, type Proved } from "./proof.js";
import { accountRow, readAccount, readAddress } from "./verifier.js";

const MAX_PAYMENTS = 1000;

/** A transaction may pay an account twice, so rows are numbered: new ones above zero. */
type Row = LedgerPayment & { number: number };

const loadAccount = (place: Place) => place.get<LedgerAccount>(`accounts/${place.what}?local=true`);

export async function account(place: Place) {
  readAddress(place.what);
  // In this order, no payment falls between the list and the events after the account's height.
  const found = await loadAccount(place);
  const { payments } = await place.get<LedgerPayments>(`accounts/${place.what}/payments`);
  return <Account place={place} found={found} earlier={payments} />;
}

const conclude = ({ value, height }: Proved) =>
  `Balance: ${coins(readAccount(value).coins)} after block ${exact(height)}`;

/** After a break within a block, the stream begins again with that block's first payment. */
function skipRepeats() {
  let block = 0;
  let known = 0;
  let position = 0;
  return {
    restart: () => void (position = 0),
    isNew({ height }: LedgerPayment) {
      if (height !== block) [block, known, position] = [height, 0, 0];
      if (++position <= known) return false;
      known = position;
      return true;
    },
  };
}

function Account(props: { place: Place; found: LedgerAccount; earlier: LedgerPayment[] }) {
  const { place, found, earlier } = props;
  const address = place.what;
  const path = `accounts/${address}`;
  const [now, setNow] = useState(found);
  const [rows, setRows] = useState(
    earlier.map((payment, index) => ({ ...payment, number: -index })),
  );
  useTask((signal) => {
    let heard = 0;
    const { isNew, restart } = skipRepeats();
    const hear = (payment: LedgerPayment) => {
      if (!isNew(payment)) return;
      const update = (next: LedgerAccount) =>
        setNow((last) => (next.height < last.height ? last : next));
      // The frame tells of a node that doesn't answer.
      loadAccount(place).then(update, () => {});
      if (earlier.some(({ id, height }) => id === payment.id && height === payment.height)) return;
      const row = { ...payment, number: ++heard };
      setRows((rows) => [row, ...rows].slice(0, MAX_PAYMENTS));
    };
    return follow(`${place.path}/${path}/events`, signal, hear, restart, `${found.height}`);
  });
  return (
    <>
      <h1>Account {place.names.get(address)}</h1>
      <p class="mono whole">{address}</p>
      <Proof
        place={place}
        claim={`The node reports a balance of ${coins(found.coins_text)}`}
        path={path}
        row={accountRow(readAddress(address))}
        conclude={conclude}
      />
      <div class="tiles">
        <Tile value={exact(now.coins_text)} label="coins" />
        <Tile value={count(now.nonce)} label="transactions" />
        {Object.entries(now.tokens_text ?? {}).map(([token, amount]) => (
          <Tile value={exact(amount)} label={place.tokenLink(token)} />
        ))}
      </div>
      <Payments place={place} rows={rows} />
    </>
  );
}

function BlockTime({ place, height }: { place: Place; height: number }) {
  const { value } = useLoaded(() => place.get<LedgerBlocks>(`blocks?limit=1&before=${height + 1}`));
  // A node that joined late lacks early blocks.
  return value?.blocks[0] ? <When time={value.blocks[0].time_ms} /> : <>{NONE}</>;
}

function Payments({ place, rows }: { place: Place; rows: Row[] }) {
  const isOut = ({ from }: Row) => from === place.what;
  return (
    <Card title="Payments, newest first">
      <Table
        rows={rows}
        id={({ number }) => number}
        isFresh={({ number }) => number > 0}
        empty="None yet."
        columns={[
          ["Block", ({ height }) => place.blockLink(height)],
          ["Time", ({ height }) => <BlockTime place={place} height={height} />],
          [
            "",
            (row) => (isOut(row) ? <Mark tone="accent">out</Mark> : <Mark tone="good">in</Mark>),
          ],
          ["Amount", ({ amount_text, token }) => coins(amount_text, token), "number"],
          ["Party", (row) => place.party(isOut(row) ? row.to : row.from)],
          ["Transaction", ({ id }) => place.txLink(id)],
        ]}
      />
    </Card>
  );
}
