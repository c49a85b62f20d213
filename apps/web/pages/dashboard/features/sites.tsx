// Sites: each edge's hit ratio, and which edges have applied each purge.

import { Empty } from "../../common/actions.js";
import {
  NONE,
  ago,
  bytes,
  count,
  grouped,
  percent,
  plural,
  shortId,
  sum,
} from "../../common/format.js";
import { Bar, Mark, State, Tile } from "../../common/marks.js";
import type { SiteSummary } from "../../common/openapi.js";
import { Table } from "../../common/table.js";
import { NodeLink, NodeList } from "../mesh/context.js";
import { type From, MeshPanel, useGather, withText } from "../mesh/gather.js";

type Edge = From<SiteSummary>;

/** An edge lists only this many purges, the newest. */
const LISTED_PURGES = 20;

export function Sites() {
  const rows = (sites: SiteSummary[]) =>
    withText(sites, "id").map((site) => ({
      ...site,
      hosts: [...site.hosts],
      figures: { ...site.figures, statuses: { ...site.figures.statuses } },
      roster: withText(site.roster, "peer"),
      purges: withText(site.purges, "id"),
    }));
  return (
    <>
      <h1>Sites</h1>
      <MeshPanel
        title="Sites of all edges"
        source={useGather<SiteSummary[]>("cdn/sites")}
        rows={rows}
      >
        {(edges) =>
          edges.length === 0 ? (
            <Empty type="aether cdn run --origin http://localhost:3000">
              No node serves a site.
            </Empty>
          ) : (
            grouped(edges, ({ id }) => id).map(([id, some]) => (
              <OneSite key={id} id={id} edges={some} />
            ))
          )
        }
      </MeshPanel>
    </>
  );
}

const requestsOf = ({ figures }: Edge) => figures.hits + figures.misses;

const errorsOf = ({ figures }: Edge) =>
  sum(Object.entries(figures.statuses), ([status, number]) =>
    status.startsWith("5") ? number : 0,
  );

const ratioOf = (edge: Edge) => (
  <Bar part={edge.figures.hits} whole={requestsOf(edge)}>
    {percent(edge.figures.hits / requestsOf(edge))}
  </Bar>
);

function OneSite({ id, edges }: { id: string; edges: Edge[] }) {
  const hosts = [...new Set(edges.flatMap((edge) => edge.hosts))].join(", ");
  const requests = sum(edges, requestsOf);
  return (
    <>
      <h3>
        {hosts || `Site ${shortId(id)}`}{" "}
        {edges.some((edge) => edge.in_maintenance) && <Mark tone="warn">in maintenance</Mark>}
      </h3>
      <div class="tiles">
        <Tile
          value={percent(sum(edges, (edge) => edge.figures.hits) / requests)}
          label="hit ratio"
        />
        <Tile value={count(requests)} label="requests" />
        <Tile
          value={count(sum(edges, (edge) => edge.figures.origin_requests))}
          label="asked of the origin"
        />
        <Tile value={bytes(sum(edges, (edge) => edge.figures.bytes_sent))} label="sent" />
      </div>
      <Table
        rows={edges}
        id={({ from }) => from}
        columns={[
          ["Edge", ({ from }) => <NodeLink peer={from} />],
          [
            "State",
            ({ roster, isStale }) => <State of={isStale ? "stale" : (roster[0]?.state ?? NONE)} />,
          ],
          ["Hit ratio", ratioOf],
          ["Requests", (edge) => count(requestsOf(edge)), "number"],
          ["Errors", (edge) => count(errorsOf(edge)), "number"],
          ["Sent", ({ figures }) => bytes(figures.bytes_sent), "number"],
        ]}
      />
      <h3>Purges</h3>
      <Purges edges={edges} />
    </>
  );
}

/** Lists the newest purges, each with the edges that are not known to have applied it. */
function coverage(edges: Edge[]) {
  const peers = [
    ...new Set(edges.flatMap(({ from, roster }) => [from, ...roster.map(({ peer }) => peer)])),
  ];
  const newest = grouped(
    edges.flatMap(({ purges }) => purges),
    ({ id }) => id,
  )
    .map(([id, copies]) => ({ id, at_ms: Math.max(...copies.map(({ at_ms }) => at_ms)) }))
    .sort((a, b) => b.at_ms - a.at_ms);
  // An edge that has applied one of these still lists it.
  return newest.slice(0, LISTED_PURGES).map((purge) => {
    const done = edges.filter(({ purges }) =>
      purges.some(({ id, at_ms }) => id === purge.id && at_ms >= purge.at_ms),
    );
    const missing = peers.filter((peer) => !done.some(({ from }) => from === peer));
    return { ...purge, missing, total: peers.length };
  });
}

const Purges = ({ edges }: { edges: Edge[] }) => (
  <Table
    rows={coverage(edges)}
    first={5}
    id={({ id }) => id}
    empty={<Empty type="aether cdn purge /index.html">Nothing has been purged.</Empty>}
    columns={[
      ["Purge", ({ id }) => <span class="mono">{id}</span>, "text"],
      ["When", ({ at_ms }) => ago(at_ms)],
      [
        "Applied by",
        ({ missing, total }) => (
          <Bar part={total - missing.length} whole={total}>
            {total - missing.length} of {plural(total, "edge")}
          </Bar>
        ),
      ],
      [
        "Not confirmed by",
        ({ missing }) => (missing.length > 0 ? <NodeList peers={missing} /> : NONE),
        "text",
      ],
    ]}
  />
);
