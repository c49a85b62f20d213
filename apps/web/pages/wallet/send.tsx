// A payment from the wallet itself: a form, the signing sheet, and the outcome.

import { type Bytes, fromHex } from "../../src/ledger/bytes.js";
import type { Transfer } from "../../src/ledger/calls.js";
import type { Sent } from "../../src/ledger/payments.js";
import { get, messageOf, route } from "../common/api.js";
import { count, shortHash } from "../common/format.js";
import { useLoaded } from "../common/loading.js";
import type { LedgerName } from "../common/openapi.js";
import type { Account, Wallet } from "./keys.js";
import type { Ledger } from "./ledgers.js";
import { type Back, Field, type Fields, Sheet, button, show, title } from "./parts.js";
import { showTransaction } from "./signing.js";
import { sum } from "./words.js";

/** An account on one ledger. */
export interface Purse {
  wallet: Wallet;
  account: Account;
  ledger: Ledger;
}

async function findPayee({ wallet, ledger }: Purse, text: string): Promise<string> {
  if (/^aeth1/i.test(text)) return text.toLowerCase();
  if (/^@\w/.test(text)) {
    return (await get<LedgerName>(ledger.path + route`/names/${text.slice(1)}`)).account;
  }
  const own = wallet.accounts.find(({ name }) => name === text);
  if (own) return own.address;
  throw new Error(`unknown payee ${text}: enter an address, a @name, or one of your accounts`);
}

async function readTransfer(purse: Purse, fields: Fields): Promise<Transfer> {
  const { to = "", amount = "", token, memo } = fields;
  if (!/^\d{1,20}$/.test(amount) || BigInt(amount) === 0n || BigInt(amount) >= 2n ** 64n) {
    throw new Error(`invalid amount ${amount}: enter a whole number, such as 5`);
  }
  const payee = await findPayee(purse, to.trim());
  return { to: payee, amount: BigInt(amount), token: token || undefined, memo };
}

/** Shows the form, filled in with a draft if the user comes back to it. */
export function showSend(purse: Purse, tokens: string[], back: Back, draft: Fields = {}): void {
  const { wallet, account, ledger } = purse;
  async function submit(fields: Fields) {
    const declined = new Error("declined");
    const sign = (_: Bytes, bytes: Bytes) =>
      new Promise<Bytes>((resolve, reject) => {
        const answer = (given: Bytes | string) =>
          typeof given === "string" ? reject(declined) : resolve(given);
        showTransaction({ answer }, bytes, wallet, ledger.genesis, back);
      });
    try {
      const signer = { publicKey: fromHex(account.key), sign };
      const sent = await ledger.payments.payByUser(await readTransfer(purse, fields), signer);
      show(title("Your payment"), <Progress sent={sent} />, button("Done", back));
    } catch (error) {
      const failure = error === declined ? "" : messageOf(error);
      showSend(purse, tokens, back, { ...fields, failure });
    }
  }
  const field = (name: string) => ({ name, defaultValue: draft[name], autocomplete: "off" });
  show(
    title(`Send from ${account.name}`),
    <Sheet action="Review" submit={submit} cancel={button("Back", back)}>
      <Field
        label="To"
        placeholder="An address, a @name or your account"
        autocapitalize="off"
        spellcheck={false}
        {...field("to")}
      />
      <Field label="Amount" inputMode="numeric" {...field("amount")} />
      <label class="field" hidden={tokens.length === 0}>
        Of
        <select name="token">
          <option value="">coins</option>
          {tokens.map((token) => (
            <option selected={token === draft.token}>{token}</option>
          ))}
        </select>
      </label>
      <Field
        label="Memo, which everybody can read (optional)"
        required={false}
        {...field("memo")}
      />
      {draft.failure && <p role="alert">Nothing was paid: {draft.failure}</p>}
    </Sheet>,
  );
}

const WAITING =
  "It is sent until it is final or expires, also after a reload. Don't pay again yet.";

/** Follows a signed payment. */
export function Progress({ sent }: { sent: Sent }) {
  const { value: outcome } = useLoaded(() => sent.outcome);
  const verdict = (tone: string, headline: string, more?: string) => (
    <div class={`verdict ${tone}`} role="status">
      <div>
        <b>{headline}</b>
        <div>
          {sum(sent.amount, sent.token)} to {shortHash(sent.to)}
        </div>
        <div>{more}</div>
      </div>
    </div>
  );
  if (!outcome) return verdict("", "Waiting for the ledger", WAITING);
  if (outcome.status === "final") return verdict("good", `Final in block ${count(outcome.height)}`);
  return verdict("bad", `Not paid: ${outcome.status}`, outcome.reason);
}
