// This node's person, with their devices, keepers and spaces.

import { useState } from "preact/hooks";

import { Command, Empty } from "../../../common/actions.js";
import { route } from "../../../common/api.js";
import { RowButton } from "../../../common/confirm.js";
import { Facts, Mark, State } from "../../../common/marks.js";
import type { Person, PersonNode, PersonSpace, SpaceList } from "../../../common/openapi.js";
import { Panel } from "../../../common/panel.js";
import { type Source, useSource } from "../../../common/source.js";
import { Table } from "../../../common/table.js";
import { Named } from "../spaces/participants.js";
import { Removal } from "./removal.js";
import type { Reported } from "./report.js";

export const OwnPerson = (props: {
  source: Source<Person>;
  report: (reported: Reported) => void;
}) => (
  <Panel title="This node's person" source={props.source}>
    {({ id, name, nodes, spaces }) => (
      <>
        <Facts of={{ Name: <bdi>{name}</bdi>, Id: <code>{id}</code> }} />
        <h3>Devices and keepers</h3>
        <Nodes nodes={nodes} report={props.report} />
        <h3>Keepers' addresses</h3>
        <Addresses keepers={nodes.filter((node) => node.is_keeper && !node.is_removed)} />
        <h3>Private spaces</h3>
        <Spaces spaces={spaces} />
      </>
    )}
  </Panel>
);

function stateOf(node: PersonNode) {
  if (node.is_removed) return <Mark tone="bad">removed</Mark>;
  if (node.is_this_node) return <Mark tone="accent">this node</Mark>;
  return <State of={node.is_online ? "online" : "offline"} />;
}

function Nodes({ nodes, report }: { nodes: PersonNode[]; report: (reported: Reported) => void }) {
  const [chosen, choose] = useState<PersonNode>();
  // Repeating a removal finishes what is left to do, and shows the report again.
  const button = (node: PersonNode) =>
    !node.is_this_node && (
      <RowButton
        verb={node.is_removed ? "Remove again" : "Remove"}
        of={node.name}
        click={() => choose(node)}
      />
    );
  return (
    <>
      <Table
        rows={nodes}
        id={({ peer }) => peer}
        columns={[
          ["Name", ({ name, peer }) => <Named name={name} id={peer} />, "text"],
          ["Kind", (node) => (node.is_keeper ? "keeper" : "device")],
          ["State", stateOf],
          ["", button, "narrow"],
        ]}
      />
      {chosen && (
        <Removal key={chosen.peer} node={chosen} report={report} close={() => choose(undefined)} />
      )}
    </>
  );
}

const Addresses = ({ keepers }: { keepers: PersonNode[] }) => (
  <div class="empty">
    <p>
      {keepers.length
        ? "Write one down beside the words, to recover when all devices are lost."
        : "There is no keeper, so the words can't bring the spaces back if all devices are lost."}
    </p>
    {keepers.map(({ peer, name, addresses }) => (
      <div key={peer} class="whole">
        <bdi>{name}</bdi>: {addresses.length === 0 && "unknown while it is offline"}
        {addresses.map((address) => [<Command text={address} />, " "])}
      </div>
    ))}
  </div>
);

function Spaces({ spaces }: { spaces: PersonSpace[] }) {
  const own = useSource<SpaceList>("spaces").value;
  const state = ({ id }: PersonSpace) => {
    if (own?.closed?.some((space) => space.id === id)) return <State of="closed" />;
    const status = own?.spaces.find((space) => space.id === id)?.status;
    if (!status) return own && <Mark tone="warn">not on this node</Mark>;
    return (
      <>
        <Mark tone={status.role && !status.warnings?.length ? "good" : "warn"}>
          {status.role ?? "no role"}
        </Mark>
        {status.warnings?.map((warning) => (
          <small>{warning}</small>
        ))}
      </>
    );
  };
  return (
    <Table
      rows={spaces}
      id={({ id }) => id}
      empty={
        <Empty type="aether space create diary --access private">
          None yet. Create one in <a href="#/spaces">Spaces</a>, or type:
        </Empty>
      }
      columns={[
        ["Space", ({ id, name }) => <a href={route`#/spaces/${id}`}>{name}</a>, "text"],
        ["Owner", (space) => (space.is_owned ? "this person" : "somebody else")],
        ["State", state, "text"],
      ]}
    />
  );
}
