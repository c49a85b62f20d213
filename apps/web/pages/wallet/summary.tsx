// An account in a list.

import type { Genesis } from "../../src/ledger/light.js";
import { useLoaded } from "../common/loading.js";
import type { Account } from "./keys.js";
import { coinsOf } from "./ledgers.js";
import { addressLine } from "./parts.js";
import { plain, sum } from "./words.js";

/** A balance appears once it is proved. It is proved anew when `version` changes. */
export function Balance(props: { genesis: Genesis; address: string; version?: string }) {
  const { genesis, address, version } = props;
  const { value, error } = useLoaded((signal) => coinsOf(genesis, address, signal), [version]);
  if (value !== undefined) return <>{sum(value)}</>;
  return <>{error ? "balance unknown" : "…"}</>;
}

export const summary = ({ name, address }: Account, ledgers: Genesis[]) => (
  <div>
    <b>{name}</b>
    <div class="balances soft">
      {ledgers.map((genesis) => (
        <div>
          <Balance genesis={genesis} address={address} />
          {ledgers.length > 1 && ` on ${plain(genesis.name)}`}
        </div>
      ))}
    </div>
    {addressLine(address)}
  </div>
);
