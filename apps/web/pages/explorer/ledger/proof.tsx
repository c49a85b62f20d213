// What the node claims, and whether its proof holds.

import type { Bytes } from "../../../src/ledger/bytes.js";
import { messageOf } from "../../common/api.js";
import { useLoaded } from "../../common/loading.js";
import type { Place } from "./place.js";
import { Unproved, readGenesis, readProof, unhex } from "./verifier.js";

export type Proved = Awaited<ReturnType<typeof readProof>>;

interface Props {
  place: Place;
  claim: string;
  /** The route that has the proof below it, and the key of the row to prove. */
  path: string;
  row: Bytes;
  /** Says what the row proves. Throws if it contradicts the claim. */
  conclude(proved: Proved): string;
  /** The tone of a proof that holds. */
  tone?: "good" | "warn";
}

const signedBy = ({ signed, validators, recovered }: Proved) =>
  `Signed by ${signed} of ${validators} validators; verified in this browser against ` +
  (recovered ? `this node's word for the recovery in block ${recovered}` : "the ledger id");

export function Proof({ place, claim, path, row, conclude, tone: held = "good" }: Props) {
  const { value, error } = useLoaded(async () => {
    const genesis = readGenesis(await place.getBytes("genesis"), unhex(place.ledger.id));
    const proved = await readProof(genesis, await place.getBytes(`${path}/proof`), row);
    return { tone: held, title: conclude(proved), why: signedBy(proved) };
  });
  const failure = error instanceof Unproved ? "Verification failed" : "Not verified";
  const { tone, title, why } = error
    ? { tone: "bad", title: failure, why: messageOf(error) }
    : (value ?? { tone: "", title: claim, why: "verifying the proof in this browser" });
  return (
    <div class={`verdict ${tone}`} role="status">
      <div>
        <b>{title}</b>
        <div>{why}</div>
      </div>
    </div>
  );
}
