// Services: their instances, and how the callers' load balancers see them.

import { useState } from "preact/hooks";

import { Empty } from "../../common/actions.js";
import { NONE, count, grouped, millis, sum } from "../../common/format.js";
import { Mark, State } from "../../common/marks.js";
import type { CalledService, Instance, ServiceList } from "../../common/openapi.js";
import { Panel } from "../../common/panel.js";
import { useSource } from "../../common/source.js";
import { Table } from "../../common/table.js";
import { NodeLink, NodeList, nameOf, useMesh } from "../mesh/context.js";
import { type From, MeshPanel, useGather, withText } from "../mesh/gather.js";

type Call = From<CalledService["instances"][number] & { service: string }>;

/** The services by which the node's own features talk to each other. */
const isBuiltIn = (service: string) => /^aether[.-]|^cdn\.[0-9a-f]{32}$/.test(service);

const distinct = (texts: string[]) => [...new Set(texts)].join(", ");

const total = (rows: { in_flight: number }[]) => count(sum(rows, (row) => row.in_flight));

export function Services() {
  const [showsAll, showAll] = useState(false);
  const isShown = ({ service }: { service: string }) => showsAll || !isBuiltIn(service);
  const about = (
    <label>
      <input type="checkbox" checked={showsAll} onChange={() => showAll(!showsAll)} />
      Also show those of the nodes' own features
    </label>
  );
  const callsOf = (body: CalledService[]) =>
    body.flatMap(({ service, instances }) =>
      withText(
        instances.map((one) => ({ ...one, service })),
        "service",
        "peer",
      ),
    );
  return (
    <>
      <h1>Services</h1>
      <Panel title="Instances" about={about} source={useSource<ServiceList>("services")}>
        {({ instances }) => <Instances instances={instances.filter(isShown)} />}
      </Panel>
      <MeshPanel
        title="Latency and breakers"
        about="Each caller measures each instance, and opens its breaker after repeated failures."
        source={useGather<CalledService[]>("services/calls")}
        rows={callsOf}
      >
        {(calls) => <Calls calls={calls.filter((call) => isShown(call) || call.is_breaker_open)} />}
      </MeshPanel>
    </>
  );
}

const healthOf = (instances: Instance[]) =>
  grouped(instances, (one) => one.health).map(([health, some]) => (
    <div key={health}>
      <State of={health} /> <NodeList peers={some.map((one) => one.peer)} />
    </div>
  ));

const Instances = ({ instances }: { instances: Instance[] }) => (
  <Table
    rows={grouped(instances, (one) => one.service)}
    id={([service]) => service}
    empty={
      <Empty type="aether testnet up">No program offers a service. A testnet has one to try:</Empty>
    }
    columns={[
      ["Service", ([service]) => service, "text"],
      ["Nodes", ([, all]) => healthOf(all), "text"],
      ["Endpoints", ([, all]) => distinct(all.flatMap((one) => one.endpoints)), "text"],
      ["Version", ([, all]) => distinct(all.map((one) => one.version)), "text"],
      ["In flight", ([, all]) => total(all), "number"],
    ]}
  />
);

function latencyOf(calls: Call[]) {
  const all = calls.flatMap((call) => call.latency_ms ?? []).sort((a, b) => a - b);
  return { median: all[all.length >> 1], worst: all.at(-1) };
}

function breakerOf(calls: Call[]) {
  const open = calls.filter((call) => call.is_breaker_open).map((call) => call.from);
  if (open.length === 0) return <Mark tone="good">closed</Mark>;
  return (
    <>
      <Mark tone="bad">open</Mark> on <NodeList peers={open} />
    </>
  );
}

function Calls({ calls }: { calls: Call[] }) {
  const mesh = useMesh().value;
  return (
    <Table
      rows={grouped(calls, ({ service, peer }) => `${service} ${nameOf(mesh, peer)} ${peer}`)}
      id={([id]) => id}
      empty={
        <Empty type="aether service call SERVICE ENDPOINT '{}'">
          No node has called a service.
        </Empty>
      }
      columns={[
        ["Service", ([, [call]]) => call?.service, "text"],
        ["Instance", ([, [call]]) => (call ? <NodeLink peer={call.peer} /> : NONE)],
        [
          "Callers",
          ([, all]) => <NodeList peers={all.map((call) => call.from)} most={3} />,
          "text",
        ],
        ["Median", ([, all]) => millis(latencyOf(all).median), "number"],
        ["Worst", ([, all]) => millis(latencyOf(all).worst), "number"],
        ["In flight", ([, all]) => total(all), "number"],
        ["Breaker", ([, all]) => breakerOf(all), "text"],
      ]}
    />
  );
}
