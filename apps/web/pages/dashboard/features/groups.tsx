// Groups, ledgers and chains: who leads, and how far each node has come.

import { Empty } from "../../common/actions.js";
import { route } from "../../common/api.js";
import { NONE, count, grouped } from "../../common/format.js";
import { State } from "../../common/marks.js";
import type { Group, GroupList, GroupStatus, ReplicaHealth } from "../../common/openapi.js";
import { useSource } from "../../common/source.js";
import { Table } from "../../common/table.js";
import { NodeLink, NodeList } from "../mesh/context.js";
import { MeshPanel, useGather, withText } from "../mesh/gather.js";
import { Summary } from "./stores.js";

const EXPLORERS: Record<string, string> = { ledger: "explorer", chain: "explorer/evm" };

export function Groups({ chosen }: { chosen?: string }) {
  const source = useGather<GroupList>("groups");
  const own = useSource<GroupList>("groups").value?.groups;
  const states = useSource<ReplicaHealth[]>("replication/health").value;
  const stateOf = ({ id }: Group) => states?.find((one) => one.id === id);
  const kindOf = (group: Group) => {
    const kind = group.is_ledger ? "ledger" : (stateOf(group)?.kind ?? "group");
    const page = EXPLORERS[kind];
    const explorer = page && page + route`#/${group.id}`;
    return explorer && stateOf(group) ? (
      <>
        {kind} · <a href={explorer}>explore</a>
      </>
    ) : (
      kind
    );
  };
  const summaryOf = (group: Group) => {
    const state = stateOf(group);
    return state ? <Summary of={state} /> : NONE;
  };
  const shown = chosen ?? own?.[0]?.id;
  return (
    <>
      <h1>Groups, ledgers and chains</h1>
      <MeshPanel
        title="Groups of all nodes"
        source={source}
        rows={({ groups }) => withText(groups, "id", "name")}
      >
        {(all) => (
          <Table
            rows={grouped(all, ({ name, id }) => `${name} ${id}`).flatMap(([, copies]) =>
              copies[0] ? [{ ...copies[0], peers: copies.map(({ from }) => from) }] : [],
            )}
            id={({ id, name }) => `${name} ${id}`}
            empty={<Empty type="aether group create sales">No node is in a group.</Empty>}
            columns={[
              ["Group", ({ id, name }) => <a href={route`#/groups/${id}`}>{name}</a>, "text"],
              ["Kind", kindOf],
              ["Nodes", ({ peers }) => <NodeList peers={peers} most={4} />, "text"],
              ["State", summaryOf, "text"],
            ]}
          />
        )}
      </MeshPanel>
      {shown && (
        <Members id={shown} name={own?.find(({ id }) => id === shown)?.name ?? "the group"} />
      )}
    </>
  );
}

function Members({ id, name }: { id: string; name: string }) {
  const source = useGather<GroupStatus>(route`groups/${id}`);
  const healths = useGather<ReplicaHealth>(route`groups/${id}/health`).value;
  const conditionOf = ({ from }: { from: string }) => {
    const health = healths?.find((one) => one.peer === from && !one.stale)?.body;
    if (typeof health?.condition !== "string") return NONE;
    // A concern about another member says nothing about this one.
    const state = health.condition === "working" ? "healthy" : health.state;
    return <State of={state} cause={health.condition} />;
  };
  const rows = ({ agreed }: GroupStatus) =>
    agreed ? withText([{ ...agreed, liars: withText(agreed.liars, "peer") }], "leader") : [];
  return (
    <MeshPanel
      title={`Members of ${name}`}
      about="The lead passes on with each view."
      source={source}
      rows={rows}
    >
      {(members) => {
        const top = Math.max(...members.map(({ height }) => height));
        return (
          <Table
            rows={members}
            id={({ from }) => from}
            empty="The group hasn't begun on any node."
            columns={[
              [
                "Node",
                ({ from, isStale }) => (
                  <>
                    <NodeLink peer={from} /> {isStale && <State of="stale" />}
                  </>
                ),
              ],
              ["Role", ({ is_validator }) => (is_validator ? "validator" : "follower")],
              ["Condition", conditionOf],
              ["Its leader", ({ leader }) => <NodeLink peer={leader} />],
              ["View", ({ view }) => count(view), "number"],
              ["Height", ({ height }) => count(height), "number"],
              ["Blocks behind", ({ height }) => count(top - height), "number"],
              ["Waiting", ({ waiting }) => count(waiting), "number"],
              members.some(({ liars }) => liars.length > 0) && [
                "Has evidence against",
                ({ liars }) => <NodeList peers={liars.map(({ peer }) => peer)} />,
                "text",
              ],
            ]}
          />
        );
      }}
    </MeshPanel>
  );
}
