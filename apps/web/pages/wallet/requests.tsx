// What an app asks for: an account, or a signature.

import { type Bytes, fromHex } from "../../src/ledger/bytes.js";
import { type Genesis, readGenesis } from "../../src/ledger/light.js";
import { moreAccounts, restoreButton, showCreate } from "./accounts.js";
import type { Wallet } from "./keys.js";
import { type Back, Sheet, note, show, title } from "./parts.js";
import { type Asker, decline, originLine, showTransaction } from "./signing.js";
import { summary } from "./summary.js";

/** More than the largest genesis or transaction. */
const MAX_BYTES = 40_000;

export interface Request extends Asker {
  origin: string;
  /** A `WalletRequest`, if the app is well-behaved. */
  data: Record<string, unknown> | null;
}

/** Copies bytes, which in shared memory could change between being shown and being signed. */
function copyOf(value: unknown): Bytes {
  if (value instanceof Uint8Array && value.length <= MAX_BYTES) return new Uint8Array(value);
  throw new Error("the app sent a malformed request");
}

export function showRequest(request: Request, wallet: Wallet, back: Back): void {
  const { data } = request;
  const genesis = readGenesis(copyOf(data?.genesis), copyOf(data?.ledger));
  if (data?.transaction === undefined) showChoice(request, wallet, genesis, back);
  else showTransaction(request, copyOf(data.transaction), wallet, genesis, back);
}

function showChoice(request: Request, wallet: Wallet, genesis: Genesis, back: Back): void {
  const [first] = wallet.accounts;
  if (!first) {
    return show(
      originLine(request),
      title("You need an account"),
      note("An account lets you pay and be paid. It takes only a password."),
      <Sheet
        action="New account"
        submit={() => showCreate(wallet, back)}
        cancel={decline(request)}
      />,
      <div class="links">{restoreButton(back)}</div>,
    );
  }
  let chosen = first;
  const share = () => request.answer(fromHex(chosen.key));
  show(
    originLine(request),
    title("Choose an account"),
    note("The app will see its address, balance and payments. It can't spend without asking you."),
    <Sheet action="Continue" submit={share} cancel={decline(request)}>
      <div class="card choices" role="radiogroup" aria-label="Account">
        {wallet.accounts.map((account) => (
          <label class="account">
            <input
              type="radio"
              name="account"
              value={account.name}
              defaultChecked={account === first}
              onChange={() => (chosen = account)}
            />
            {summary(account, wallet.isOwner ? [genesis] : [])}
          </label>
        ))}
      </div>
    </Sheet>,
    moreAccounts(wallet, back),
  );
}
