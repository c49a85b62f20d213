// The path of one message: a tree made of what each node says about where it got the message.

import { Empty } from "../../common/actions.js";
import { route } from "../../common/api.js";
import { NONE, millis, quoted } from "../../common/format.js";
import { Bar, Mark } from "../../common/marks.js";
import type { TopicArrival, TopicArrivals, TopicEventMessage } from "../../common/openapi.js";
import { Table } from "../../common/table.js";
import { NodeLink, NodeList } from "../mesh/context.js";
import { type From, MeshPanel, useGather } from "../mesh/gather.js";

export type MessageId = Pick<TopicEventMessage, "author" | "number"> & { life?: number };

interface Hop {
  peer: string;
  arrival: TopicArrival;
  /** Unknown if a node on the way hasn't answered. */
  depth?: number;
}

const ENVELOPES = 64;

/** Lists the nodes so that each follows the one that it got the message from. */
function walk(reports: From<{ arrival?: TopicArrival }>[]) {
  const left = new Map(
    reports.flatMap(({ from, arrival }) => (arrival ? [[from, arrival] as const] : [])),
  );
  const hops: Hop[] = [];
  const visit = (peer: string, arrival: TopicArrival, depth?: number) => {
    left.delete(peer);
    hops.push({ peer, arrival, depth });
    for (const [next, its] of left) {
      if (its.from === peer) visit(next, its, depth === undefined ? depth : depth + 1);
    }
  };
  for (const [peer, arrival] of left) if (peer === arrival.author) visit(peer, arrival, 0);
  for (const [peer, arrival] of left) visit(peer, arrival);
  return hops;
}

const delayOf = ({ arrival }: Hop) => arrival.arrived_ms - arrival.signed_ms;

const nodeOf = ({ peer, depth = 0 }: Hop) => (
  <span
    class={depth ? "hop" : ""}
    style={{ marginLeft: `${Math.min(Math.max(depth - 1, 0), 8) * 18}px` }}
  >
    <NodeLink peer={peer} />
  </span>
);

const sourceOf = ({ arrival: { from, via } }: Hop) =>
  from ? (
    <>
      <NodeLink peer={from} /> {via === "repair" && <Mark tone="warn">repair</Mark>}
    </>
  ) : (
    <Mark tone="accent">published</Mark>
  );

export function Path({ topic, message }: { topic: string; message?: MessageId }) {
  // Asking is what makes the nodes record, so it starts before there is a message.
  const source = useGather<TopicArrivals>(route`topics/${topic}/arrivals?limit=${ENVELOPES}`);
  const holds = ({ author, life, first, last }: TopicArrival) =>
    author === message?.author &&
    life === message.life &&
    first <= message.number &&
    message.number <= last;
  const rows = ({ is_joined, envelopes }: TopicArrivals) => {
    const arrival = envelopes.find(holds);
    return is_joined || arrival ? [{ arrival }] : [];
  };
  const about =
    "Which neighbour each node got it from. Delays include the difference between clocks.";
  return (
    <MeshPanel title="Path of the message" about={about} source={source} rows={rows}>
      {(reports) => {
        const hops = walk(reports);
        const longest = Math.max(...hops.map(delayOf));
        const without = reports.filter(({ arrival }) => !arrival).map(({ from }) => from);
        return (
          <>
            <Table
              rows={hops}
              id={(hop) => hop.peer}
              columns={[
                ["Node", nodeOf],
                ["Hop", (hop) => hop.depth ?? NONE, "number"],
                ["From", sourceOf],
                [
                  "After",
                  (hop) => (
                    <Bar part={delayOf(hop)} whole={longest}>
                      {millis(delayOf(hop))}
                    </Bar>
                  ),
                ],
              ]}
            />
            {without.length > 0 && (
              <p class={hops.length > 0 ? "foot" : "note"}>
                {message ? "No record of it on " : "Waiting for a message on "}
                <NodeList peers={without} />.
              </p>
            )}
            {reports.length < 2 && (
              <Empty type={`aether topic subscribe ${quoted(topic)}`}>
                A message travels only among the nodes that subscribe. Type this on some others:
              </Empty>
            )}
          </>
        );
      }}
    </MeshPanel>
  );
}
