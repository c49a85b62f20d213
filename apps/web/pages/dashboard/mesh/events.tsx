import { clock } from "../../common/format.js";
import { Mark, type Tone } from "../../common/marks.js";
import type { Overview } from "../../common/openapi.js";
import { Table } from "../../common/table.js";
import { type Entry, logOf } from "./log.js";
import { Prose } from "./problems.js";

const KINDS: Record<string, [label: string, Tone]> = {
  joined: ["joined", "good"],
  failed: ["failed", "bad"],
  restarted: ["restarted", "accent"],
  leader_changed: ["leader", "accent"],
  problem_began: ["problem", "warn"],
  problem_ended: ["resolved", "good"],
};

function kindOf({ kind }: Entry) {
  const [label, tone] = KINDS[kind] ?? [kind, "plain"];
  return <Mark tone={tone}>{label}</Mark>;
}

export const Events = ({ mesh, peer }: { mesh: Overview; peer?: string }) => (
  <Table
    rows={logOf(mesh).filter((event) => !peer || event.peer === peer)}
    first={8}
    id={(event) => event.number}
    empty="Nothing has happened since this node started."
    columns={[
      ["", (event) => clock(event.time), "narrow"],
      ["", kindOf, "narrow"],
      ["", (event) => <Prose text={event.says} />, "text"],
    ]}
  />
);
