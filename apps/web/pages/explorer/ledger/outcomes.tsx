// What became of the transactions in a block.
//
// Several blocks may hold a transaction, each more than once. At most one of them decides it: that
// block applies it, or refuses it and takes its fee. Lists show a transaction only with that block.

import { Refused } from "../../common/api.js";
import { exact } from "../../common/format.js";
import { useLoaded } from "../../common/loading.js";
import { Mark } from "../../common/marks.js";
import type {
  LedgerBlock,
  LedgerCall,
  LedgerContent,
  LedgerTransaction,
} from "../../common/openapi.js";
import type { Column } from "../../common/table.js";
import { callColumns } from "./calls.js";
import type { Place } from "./place.js";

export type DatedCall = LedgerCall & Pick<LedgerBlock, "height" | "time_ms">;

/** Loads a block with each of its transactions once: those that it decided, and the others. */
export async function loadBlock(place: Place, height: string | number) {
  const path = `blocks/${encodeURIComponent(height)}`;
  const { calls, ...block } = await place.get<LedgerContent>(path);
  const applied = new Set(calls.filter(({ done }) => done).map(({ id }) => id));
  const rest = calls.filter(({ id }) => !applied.has(id));
  const charged = new Set(rest.length > 0 ? await place.get<string[]>(`${path}/charged`) : []);
  const listed = new Set<string>();
  const distinct = calls.filter(
    ({ id, done }) => done || (!applied.has(id) && !listed.has(id) && listed.add(id)),
  );
  const isDecided = ({ id, done }: LedgerCall) => done || charged.has(id);
  const others = distinct.filter((call) => !isDecided(call));
  return { ...block, decided: distinct.filter(isDecided), others };
}

/** Returns the last transactions that a block decided, newest first. */
export async function callsOf(place: Place, height: number, most: number): Promise<DatedCall[]> {
  const { decided, time_ms } = await loadBlock(place, height);
  return decided
    .slice(-most)
    .reverse()
    .map((call) => ({ ...call, height, time_ms }));
}

/** Returns the block that refused and charged a transaction. Only the reason tells of it. */
export function chargedIn(found: LedgerTransaction): number | undefined {
  if (found.standing !== "refused") return undefined;
  const [, height] = /^the call was refused in block (\d+)/.exec(found.why) ?? [];
  return height ? Number(height) : undefined;
}

const APPLIED = <Mark tone="good">applied</Mark>;
const CHARGED = <Mark tone="bad">refused, fee paid</Mark>;
const NO_EFFECT = <Mark tone="plain">no effect so far</Mark>;

/** The outcome of a transaction that the shown block didn't decide. */
function Elsewhere({ place, id }: { place: Place; id: string }) {
  const { value, error } = useLoaded(() => place.get<LedgerTransaction>(`transactions/${id}`));
  if (error instanceof Refused && error.status === 404) return NO_EFFECT;
  if (!value) return <Mark tone="plain">{error ? "unknown" : "…"}</Mark>;
  const height = value.standing === "final" ? value.height : chargedIn(value);
  if (!height) return NO_EFFECT;
  return (
    <>
      {value.standing === "final" ? APPLIED : CHARGED} in block {place.blockLink(height)}
    </>
  );
}

export const decidedColumns = (place: Place): Column<LedgerCall>[] => [
  ...callColumns(place),
  ["Fee", ({ fee_text }) => exact(fee_text), "number"],
  ["", ({ done }) => (done ? APPLIED : CHARGED)],
];

export const otherColumns = (place: Place): Column<LedgerCall>[] => [
  ...callColumns(place),
  ["Outcome", ({ id }) => <Elsewhere place={place} id={id} />],
];
