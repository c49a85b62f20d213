// The first page: what is wrong beside the map, then the nodes, what has happened, and the links.

import {
  NONE,
  bytes,
  clock,
  count,
  millis,
  percent,
  plural,
  seconds,
} from "../../common/format.js";
import { State, Tile } from "../../common/marks.js";
import type { Overview, OverviewNode } from "../../common/openapi.js";
import { Answer, Panel } from "../../common/panel.js";
import { Table } from "../../common/table.js";
import { causesOf } from "./causes.js";
import { NodeLink, useMesh } from "./context.js";
import { Events } from "./events.js";
import { FaultButtons, type Faults, Heal, Inflicted, useFaults } from "./faults.js";
import { FEW_NODES, MANY_NODES, MeshMap } from "./map.js";
import { Matrix } from "./matrix.js";
import { Problems } from "./problems.js";

export function Home() {
  const source = useMesh();
  const faults = useFaults();
  const total = source.value?.nodes?.length ?? 0;
  const isMany = total > FEW_NODES;
  return (
    <div class={faults.source.value ? "home testnet" : "home"}>
      <h1>{source.value ? `Mesh ${source.value.mesh}` : "Mesh"}</h1>
      <div class={isMany ? "halves situation many" : "halves situation"}>
        <div class={source.error ? "findings faded" : "findings"}>
          <Answer source={source}>
            {(mesh) => (
              <>
                <Counts mesh={mesh} />
                <Verdict mesh={mesh} isStale={Boolean(source.error)} />
                <Problems causes={causesOf(mesh, faults.source.value)} />
              </>
            )}
          </Answer>
        </div>
        <Panel title="Map" source={source}>
          {(mesh) => <MeshMap mesh={mesh} />}
        </Panel>
      </div>
      <Panel title="Nodes" source={source}>
        {(mesh) => <Nodes mesh={mesh} faults={faults} />}
      </Panel>
      <div class={isMany ? "halves wide" : "halves top"}>
        <Panel title="Recent events" source={source}>
          {(mesh) => <Events mesh={mesh} />}
        </Panel>
        {total <= MANY_NODES && (
          <Panel title="Links" source={source}>
            {(mesh) => <Matrix mesh={mesh} />}
          </Panel>
        )}
      </div>
    </div>
  );
}

function Verdict({ mesh, isStale }: { mesh: Overview; isStale: boolean }) {
  if (mesh.problems.some(({ severity }) => severity !== "notice")) return null;
  const answering = mesh.nodes.filter(({ answer, stale }) => answer === "ok" && !stale).length;
  const isAsking = mesh.nodes.some(({ answer }) => answer === "pending");
  const now = isAsking ? "Asking the nodes" : "All is well";
  return (
    <div class={isStale || isAsking ? "verdict" : "verdict good"}>
      <div>
        <b>{isStale ? `No problem was known at ${clock(mesh.time)}` : now}</b>
        <div>{plural(answering, "node")} answered, and found nothing wrong.</div>
      </div>
    </div>
  );
}

function Counts({ mesh: { nodes, links } }: { mesh: Overview }) {
  const inState = (wanted: string) => nodes.filter(({ state }) => state === wanted).length;
  const up = links.filter(({ path, deaf }) => path !== "none" && !deaf);
  const trips = up.flatMap((link) => link.round_trip_ms ?? []).sort((a, b) => a - b);
  const relayed = up.filter(({ path }) => path === "relayed").length;
  return (
    <div class="tiles">
      <Tile value={inState("live")} label="live" />
      <Tile value={inState("suspect")} label="suspect" tone={inState("suspect") > 0 && "warn"} />
      <Tile value={inState("dead")} label="dead" tone={inState("dead") > 0 && "bad"} />
      <Tile value={count(up.length)} label={relayed ? `links, ${relayed} relayed` : "links"} />
      <Tile value={millis(trips[trips.length >> 1])} label="round trip" />
    </div>
  );
}

/** A node's state, and why its numbers may be old or missing. */
export const NodeState = ({ node }: { node: OverviewNode }) => (
  <>
    <State of={node.state} />
    {node.state === "live" && node.answer !== "ok" && <State of={node.answer} />}
    {node.stale && <State of="stale" />}
  </>
);

function Nodes({ mesh, faults }: { mesh: Overview; faults: Faults }) {
  const isTestnet = faults.source.value !== undefined;
  const name = ({ peer, is_self, leads }: OverviewNode) => (
    <>
      <NodeLink peer={peer} /> {is_self && <span class="soft">(this node)</span>}
      {leads.length > 0 && <small>leads {leads.join(", ")}</small>}
    </>
  );
  const state = (node: OverviewNode) => (
    <span class="row">
      <NodeState node={node} /> <Inflicted faults={faults} peer={node.peer} />
    </span>
  );
  return (
    <>
      {isTestnet && (
        <div class="tools">
          <span class="soft">This is a testnet: try a fault, and watch the mesh recover.</span>
          <Heal faults={faults} /> {faults.outcome}
        </div>
      )}
      <Table
        rows={mesh.nodes}
        id={(node) => node.peer}
        columns={[
          ["Node", name, "text"],
          ["State", state],
          !isTestnet && ["Version", (node) => node.version ?? NONE, "text"],
          ["Up", (node) => seconds(node.uptime_seconds), "number"],
          ["CPU", (node) => percent(node.cpu), "number"],
          ["Memory", (node) => bytes(node.memory_bytes), "number"],
          ["Disk free", (node) => bytes(node.disk_free_bytes), "number"],
          isTestnet && ["", ({ peer }) => <FaultButtons faults={faults} peer={peer} />, "narrow"],
        ]}
      />
      {mesh.omitted > 0 && <p class="foot">{plural(mesh.omitted, "more member")} not shown.</p>}
    </>
  );
}
