// The wallet when it is opened directly: the accounts, and what can be done with one.

import { messageOf } from "../common/api.js";
import { coins } from "../common/format.js";
import type { LedgerAccount } from "../common/openapi.js";
import { useSource } from "../common/source.js";
import { download, moreAccounts } from "./accounts.js";
import { History } from "./history.js";
import type { Account, Wallet } from "./keys.js";
import { type Ledger, loadLedgers } from "./ledgers.js";
import { type Back, button, note, show, title } from "./parts.js";
import { showReceive } from "./receive.js";
import { type Purse, showSend } from "./send.js";
import { Balance, summary } from "./summary.js";
import { plain } from "./words.js";

export async function showAccounts(wallet: Wallet, back: Back): Promise<void> {
  let ledgers: Ledger[] = [];
  let failure = "";
  try {
    if (wallet.isOwner) ledgers = await loadLedgers();
  } catch (error) {
    failure = messageOf(error);
  }
  const geneses = ledgers.map(({ genesis }) => genesis);
  const rows = wallet.accounts.map((account) => (
    <button
      class="account"
      value={account.name}
      onClick={() => showAccount(wallet, account, ledgers, back)}
    >
      {summary(account, geneses)}
    </button>
  ));
  show(
    title("Your accounts"),
    note("Apps ask here before they see an address or make a payment. They never see a key."),
    failure && <p role="alert">The ledgers can't be read: {failure}</p>,
    rows.length > 0 ? <div class="card">{rows}</div> : note("You have no account yet."),
    moreAccounts(wallet, back),
  );
}

function showAccount(wallet: Wallet, account: Account, ledgers: Ledger[], back: Back): void {
  const { name, stored } = account;
  const here = () => showAccount(wallet, account, ledgers, back);
  const why = wallet.isOwner
    ? "This node has no ledger to send on."
    : "As a visitor, you pay and see your balance in the app that you were invited to.";
  show(
    <div class="links">
      {button("All accounts", back)}
      {stored && button("Save a backup", () => download(stored))}
    </div>,
    title(name),
    ledgers.map((ledger) => <OnLedger purse={{ wallet, account, ledger }} back={here} />),
    ledgers.length === 0 && [note(why), button("Receive", () => showReceive(account, here))],
  );
}

function OnLedger({ purse, back }: { purse: Purse; back: Back }) {
  const { account, ledger } = purse;
  const path = `${ledger.path}/accounts/${account.address}?local=true`;
  const { value, error } = useSource<LedgerAccount>(path);
  const tokens = value?.tokens_text ?? {};
  const version = JSON.stringify([value?.nonce, value?.coins_text, tokens]);
  return (
    <>
      <div class="tile">
        <span>on {plain(ledger.genesis.name)}</span>
        <b>
          <Balance genesis={ledger.genesis} address={account.address} version={version} />
        </b>
        {Object.entries(tokens).map(([token, amount]) => (
          <div>{coins(amount, token)}</div>
        ))}
      </div>
      <p role="alert">{error}</p>
      <div class="actions">
        {button("Receive", () => showReceive(account, back))}
        <button
          class="primary"
          disabled={!value}
          onClick={() => showSend(purse, Object.keys(tokens), back)}
        >
          Send
        </button>
      </div>
      {value && <History key={version} purse={purse} />}
    </>
  );
}
