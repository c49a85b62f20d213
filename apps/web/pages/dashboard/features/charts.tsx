// Charts of the last hour, from a node's own memory.

import { route } from "../../common/api.js";
import { type Maybe, NONE, bytes, compact, percent, seconds } from "../../common/format.js";
import type { MetricsHistory } from "../../common/openapi.js";
import { Panel } from "../../common/panel.js";
import { useSource } from "../../common/source.js";
import { Chart } from "../chart.js";
import { nameOf, useMesh } from "../mesh/context.js";
import { MeshPanel, useGather, withText } from "../mesh/gather.js";

const PATH = "metrics/history";
/** Nodes take a sample this often. */
const SAMPLED = { everyMs: 10_000 };
const POWERS_OF_TWO = Array.from({ length: 54 }, (_, power) => 2 ** (power - 2));

const perSecond = (format: typeof bytes) => (value: Maybe<number>) =>
  format(value) === NONE ? NONE : `${format(value)}/s`;

const UNITS = new Map([
  ["bytes", bytes],
  ["bytes/s", perSecond(bytes)],
  ["/s", perSecond(compact)],
  ["seconds", seconds],
  ["ratio", percent],
]);

function Grid({
  history: { times, series },
  page,
}: {
  history: Pick<MetricsHistory, "times" | "series">;
  page?: string;
}) {
  if (times.length < 2)
    return <p class="note">The node has just started. Its charts begin in a moment.</p>;
  return (
    <div class="charts">
      {series
        .filter((one) => !page || one.page === page)
        .map(({ name, title, unit, values }) => (
          <Chart
            key={name}
            title={title}
            times={times}
            values={values}
            format={UNITS.get(unit) ?? compact}
            steps={unit.startsWith("bytes") ? POWERS_OF_TWO : undefined}
          />
        ))}
    </div>
  );
}

/** This node's charts: all, or those that belong on a feature's page. */
export const OwnCharts = ({ page }: { page?: string }) => (
  <Panel title="The last hour on this node" source={useSource<MetricsHistory>(PATH, SAMPLED)}>
    {(history) => <Grid history={history} page={page} />}
  </Panel>
);

function OthersCharts({ peer, name }: { peer: string; name: string }) {
  const source = useGather<MetricsHistory>(PATH, peer);
  const rows = ({ times, series }: MetricsHistory) => [
    {
      times: times.map(Number),
      series: withText(series, "name", "unit").map((one) => ({ ...one, values: [...one.values] })),
    },
  ];
  return (
    <MeshPanel title={`The last hour on ${name}`} source={source} rows={rows}>
      {([history]) => history && <Grid history={history} />}
    </MeshPanel>
  );
}

export function Charts({ peer }: { peer?: string }) {
  const mesh = useMesh().value;
  const shown = peer ?? mesh?.peer;
  return (
    <>
      <h1>Charts</h1>
      <nav class="chips" aria-label="Nodes">
        {mesh?.nodes?.map((node) => (
          <a key={node.peer} href={route`#/charts/${node.peer}`} aria-current={node.peer === shown}>
            {node.name}
          </a>
        ))}
      </nav>
      {!peer || peer === mesh?.peer ? (
        <OwnCharts />
      ) : (
        <OthersCharts peer={peer} name={nameOf(mesh, peer)} />
      )}
    </>
  );
}
