// One node: its problems, its numbers, its links and what has happened to it.

import { route } from "../../common/api.js";
import { ago, bytes, percent, seconds } from "../../common/format.js";
import { Facts, Mark, Tile, Title, type Tone } from "../../common/marks.js";
import type { Overview, OverviewNode } from "../../common/openapi.js";
import { Answer, Panel } from "../../common/panel.js";
import { Table } from "../../common/table.js";
import { type Cause, causesOf } from "./causes.js";
import { NodeLink, nameOf, useMesh } from "./context.js";
import { Events } from "./events.js";
import { FaultPanel, useFaults } from "./faults.js";
import { NodeState } from "./home.js";
import { describe } from "./matrix.js";
import { Problems, Prose } from "./problems.js";

const TONES: Record<string, Tone> = {
  direct: "good",
  none: "plain",
  unknown: "plain",
  deaf: "bad",
  unheard: "bad",
};

export function OneNode({ peer }: { peer: string }) {
  const source = useMesh();
  const faults = useFaults();
  const node = source.value?.nodes?.find((one) => one.peer === peer);
  const isInvolved = (cause: Cause) =>
    [cause, ...cause.effects].some(({ nodes }) => nodes.includes(peer));
  return (
    <>
      <Title under="Mesh">{nameOf(source.value, peer)}</Title>
      {node && (
        <div class={node.stale || source.error ? "tiles faded" : "tiles"}>
          <Tile value={seconds(node.uptime_seconds)} label="up" />
          <Tile value={percent(node.cpu)} label="of one core" />
          <Tile value={bytes(node.memory_bytes)} label="memory" />
          <Tile value={bytes(node.disk_free_bytes)} label="disk free" />
        </div>
      )}
      <div class="halves top">
        <div>
          <FaultPanel faults={faults} peer={peer} />
          <Answer source={source}>
            {(mesh) => <Problems causes={causesOf(mesh, faults.source.value).filter(isInvolved)} />}
          </Answer>
          <Panel title="Node" source={source}>
            {() =>
              node ? <About node={node} /> : <p class="note">This node is not in the overview.</p>
            }
          </Panel>
        </div>
        <Panel title="Links" source={source}>
          {(mesh) => <Links mesh={mesh} peer={peer} />}
        </Panel>
      </div>
      <Panel title="Recent events" source={source}>
        {(mesh) => <Events mesh={mesh} peer={peer} />}
      </Panel>
    </>
  );
}

const About = ({ node }: { node: OverviewNode }) => (
  <Facts
    of={{
      State: (
        <span class="row">
          <NodeState node={node} />
        </span>
      ),
      Note: node.note && <Prose text={node.note} />,
      "Peer id": <span class="mono">{node.peer}</span>,
      Version: node.version,
      Leads: node.leads.join(", "),
      Answered: node.answered ? ago(node.answered) : "never",
      Charts: <a href={route`#/charts/${node.peer}`}>The last hour</a>,
    }}
  />
);

function Links({ mesh, peer }: { mesh: Overview; peer: string }) {
  const own = mesh.links.filter(({ a, b }) => a === peer || b === peer);
  const linkTo = (other: OverviewNode) => {
    const { kind, words } = describe(
      own.find(({ a, b }) => a === other.peer || b === other.peer),
      peer,
    );
    return <Mark tone={TONES[kind] ?? "warn"}>{words}</Mark>;
  };
  return (
    <Table
      rows={mesh.nodes.filter((other) => other.peer !== peer)}
      id={(other) => other.peer}
      empty="There is no other node."
      columns={[
        ["To", (other) => <NodeLink peer={other.peer} />, "text"],
        ["Link", linkTo],
      ]}
    />
  );
}
