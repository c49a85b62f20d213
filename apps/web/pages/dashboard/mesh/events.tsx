import { clock } from "../format.js";
import { Mark, type Tone } from "../parts/marks.js";
import { Table } from "../parts/table.js";
import type { MeshEvent } from "./context.js";
import { Prose } from "./problems.js";

const KINDS: Record<string, [label: string, Tone]> = {
  joined: ["joined", "good"],
  failed: ["failed", "bad"],
  restarted: ["restarted", "accent"],
  leader_changed: ["leader", "accent"],
  problem_began: ["problem", "warn"],
  problem_ended: ["resolved", "good"],
};

function kindOf({ kind }: MeshEvent) {
  const [label, tone] = KINDS[kind] ?? [kind, "plain"];
  return <Mark tone={tone}>{label}</Mark>;
}

export const Events = ({ events }: { events: MeshEvent[] }) => (
  <Table
    rows={events}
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
