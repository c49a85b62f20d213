// The screens on which the user answers an app. Of what the app sends, they show only what is
// signed: the transaction's bytes, and the genesis whose hash is the ledger's id.

import { addressOf } from "../../src/ledger/address.js";
import { type Bytes, Reader, fromHex } from "../../src/ledger/bytes.js";
import { readCall } from "../../src/ledger/calls.js";
import { type Genesis, readGenesis } from "../../src/ledger/light.js";
import type { WalletAnswer } from "../../src/ledger/popup.js";
import { readUnsigned } from "../../src/ledger/transaction.js";
import { toHex } from "../../src/util.js";
import {
  type Back,
  addressLine,
  moreAccounts,
  restoreButton,
  showCreate,
  summary,
} from "./accounts.js";
import { type Wallet, sign } from "./keys.js";
import { box, button, form, make, note, passwordField, show, title } from "./parts.js";
import { type Fact, date, describe, plain, sum } from "./words.js";

/** More than the largest genesis or transaction. */
const MAX_BYTES = 40_000;

export interface Request {
  /** The app's origin, as the browser reports it. */
  origin: string;
  /** A `WalletRequest`, if the app is well-behaved. */
  data: Record<string, unknown> | null;
  answer(answer: WalletAnswer): void;
}

/** Copies bytes, which in shared memory could change between being shown and being signed. */
function copyOf(value: unknown): Bytes {
  if (value instanceof Uint8Array && value.length <= MAX_BYTES) return new Uint8Array(value);
  throw new Error("the app sent a malformed request");
}

export const asker = ({ origin }: Request) =>
  box("asker", make("span", {}, "Request from"), make("b", {}, origin));

export const decline = (request: Request) => button("Decline", () => request.answer("declined"));

export function showRequest(request: Request, wallet: Wallet, back: Back): void {
  const { data } = request;
  const genesis = readGenesis(copyOf(data?.genesis), copyOf(data?.ledger));
  if (data?.transaction === undefined) showChoice(request, wallet, genesis, back);
  else showTransaction(request, wallet, genesis, back);
}

function showChoice(request: Request, wallet: Wallet, genesis: Genesis, back: Back): void {
  const [first] = wallet.accounts;
  if (!first) {
    return show(
      asker(request),
      title("You need an account"),
      note("An account lets you pay and be paid. It takes only a password."),
      form([], decline(request), "New account", () => showCreate(wallet, back)),
      box("links", restoreButton(back)),
    );
  }
  let chosen = first;
  const rows = wallet.accounts.map((account) => {
    const radio = make("input", { type: "radio", name: "account", value: account.name });
    radio.checked = account === chosen;
    radio.onchange = () => (chosen = account);
    const content = summary(account, wallet.isOwner ? [genesis] : []);
    return make("label", { className: "account" }, radio, content);
  });
  const group = { className: "card choices", role: "radiogroup", ariaLabel: "Account" };
  const share = () => request.answer(fromHex(chosen.key));
  show(
    asker(request),
    title("Choose an account"),
    note("The app will see its address, balance and payments. It can't spend without asking you."),
    form([make("div", group, ...rows)], decline(request), "Continue", share),
    moreAccounts(wallet, back),
  );
}

function showTransaction(request: Request, wallet: Wallet, genesis: Genesis, back: Back): void {
  const bytes = copyOf(request.data?.transaction);
  const reader = new Reader(bytes);
  const { sender, call, fee, expires } = readUnsigned(reader, genesis.id);
  reader.end();
  const [headline, ...details] = describe(readCall(call));
  const account = wallet.accounts.find(({ address }) => address === addressOf(sender));
  if (!account) return showUnknown(request, addressOf(sender), back);
  const facts: Fact[] = [
    ...details,
    ["From", account.name],
    ["Ledger", `${toHex(genesis.id).slice(0, 16)} · ${plain(genesis.name)}`],
    ["Expires", expires === 0n ? "never" : date(expires)],
  ];
  const password = passwordField(`Password for ${account.name}`);
  const approve = async () =>
    request.answer(await sign(account, password.input.value, genesis.id, bytes));
  show(
    asker(request),
    // The app chooses the fee, so it is as prominent as the amount.
    title(fee > 0n ? `${headline}, plus a fee of ${sum(fee)}` : headline),
    box("card", make("dl", {}, ...facts.flatMap((fact) => factLine(fact, wallet)))),
    form([password.label], decline(request), "Sign", approve),
  );
}

function factLine([label, value]: Fact, { accounts }: Wallet): HTMLElement[] {
  const term = make("dt", {}, label);
  if (typeof value === "string") return [term, make("dd", {}, value)];
  const own = accounts.find(({ address }) => address === value.address);
  const about = [value.gets, own && `your account ${own.name}`].filter(Boolean).join(" · ");
  return [term, make("dd", {}, about, box("mono address", value.address))];
}

function showUnknown(request: Request, address: string, back: Back): void {
  const cancel = button("Decline", () => request.answer("unknown account"));
  show(
    asker(request),
    title("This account isn't here"),
    box("card account", addressLine(address)),
    note("Restore it from its backup, or decline and try again to choose another."),
    box("actions", cancel, restoreButton(back)),
  );
}
