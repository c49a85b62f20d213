// The signing sheet. It shows only what is signed: the transaction's bytes, and the genesis whose
// hash is the ledger's id.

import { addressOf } from "../../src/ledger/address.js";
import { type Bytes, Reader } from "../../src/ledger/bytes.js";
import { readWholeCall } from "../../src/ledger/calls.js";
import type { Genesis } from "../../src/ledger/light.js";
import type { WalletAnswer } from "../../src/ledger/popup.js";
import { readUnsigned } from "../../src/ledger/transaction.js";
import { toHex } from "../../src/util.js";
import { restoreButton } from "./accounts.js";
import { type Wallet, sign } from "./keys.js";
import {
  type Back,
  PasswordField,
  Sheet,
  addressLine,
  button,
  note,
  show,
  title,
} from "./parts.js";
import { type Fact, date, describe, plain, sum } from "./words.js";

export interface Asker {
  /** The app's origin, as the browser reports it. The wallet's own payments have none. */
  origin?: string;
  answer(answer: WalletAnswer): void;
}

export const originLine = ({ origin }: Asker) =>
  origin && (
    <div class="asker">
      <span>Request from</span>
      <b>{origin}</b>
    </div>
  );

export const decline = (asker: Asker) => button("Decline", () => asker.answer("declined"));

/** Throws if the transaction can't be described. */
export function showTransaction(
  asker: Asker,
  bytes: Bytes,
  wallet: Wallet,
  genesis: Genesis,
  back: Back,
): void {
  const reader = new Reader(bytes);
  const { sender, call, fee, expires } = readUnsigned(reader, genesis.id);
  reader.end();
  const [headline, ...details] = describe(readWholeCall(call));
  const account = wallet.accounts.find(({ address }) => address === addressOf(sender));
  if (!account) return showUnknown(asker, addressOf(sender), back);
  const facts: Fact[] = [
    ...details,
    ["From", account.name],
    ["Ledger", `${toHex(genesis.id).slice(0, 16)} · ${plain(genesis.name)}`],
    ["Expires", expires === 0n ? "never" : date(expires)],
  ];
  const approve = async ({ password = "" }) =>
    asker.answer(await sign(account, password, genesis.id, bytes));
  show(
    originLine(asker),
    // The app chooses the fee, so it is as prominent as the amount.
    title(fee > 0n ? `${headline}, plus a fee of ${sum(fee)}` : headline),
    <div class="card">
      <dl>
        {facts.map(([label, value]) => [<dt>{label}</dt>, <dd>{valueOf(value, wallet)}</dd>])}
      </dl>
    </div>,
    <Sheet action="Sign" submit={approve} cancel={decline(asker)}>
      <PasswordField label={`Password for ${account.name}`} />
    </Sheet>,
  );
}

function valueOf(value: Fact[1], { accounts }: Wallet) {
  if (typeof value === "string") return value;
  const own = accounts.find(({ address }) => address === value.address);
  const about = [value.gets, own && `your account ${own.name}`].filter(Boolean).join(" · ");
  return [about, <div class="mono address">{value.address}</div>];
}

function showUnknown(asker: Asker, address: string, back: Back): void {
  show(
    originLine(asker),
    title("This account isn't here"),
    <div class="card account">{addressLine(address)}</div>,
    note("Restore it from its backup, or decline and try again to choose another."),
    <div class="actions">
      {button("Decline", () => asker.answer("unknown account"))}
      {restoreButton(back)}
    </div>,
  );
}
