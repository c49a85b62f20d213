// Jobs by phase, and pipelines by part.

import { Command, Empty, useAction } from "../../common/actions.js";
import { post, route } from "../../common/api.js";
import { ago, bytes, clock, count, millis, quoted } from "../../common/format.js";
import { Bar, Facts, State, Title } from "../../common/marks.js";
import type { Job, Pipeline } from "../../common/openapi.js";
import { Panel } from "../../common/panel.js";
import { useSource } from "../../common/source.js";
import { Table } from "../../common/table.js";
import { NodeLink } from "../mesh/context.js";
import { BrokerNotice, NoBroker, Stall, useBroker } from "./broker.js";

const took = (job: Job) => millis((job.ended ?? Date.now()) - job.submitted);

const Phases = ({ job }: { job: Job }) => (
  <div class="phases">
    {job.phases.map(({ phase, done, total }) => (
      <Bar key={phase} part={done} whole={total}>
        {phase} {count(done)}/{count(total)}
      </Bar>
    ))}
  </div>
);

export function Jobs() {
  const source = useBroker<Job>("jobs");
  if (source.status === 404) return <NoBroker title="Jobs and pipelines" />;
  return (
    <>
      <h1>Jobs and pipelines</h1>
      <BrokerNotice />
      <Panel title="Jobs" source={source}>
        {(jobs) => (
          <Table
            rows={jobs.toSorted((a, b) => b.submitted - a.submitted)}
            id={(job) => job.id}
            empty={
              <Empty type="aether job run README.md --words --fold count">No job has run.</Empty>
            }
            columns={[
              ["Job", (job) => <a href={route`#/jobs/${job.id}`}>{job.name || job.id}</a>, "text"],
              [
                "State",
                (job) => (job.stall ? <Stall why={job.stall} /> : <State of={job.state} />),
                "text",
              ],
              ["Phases", (job) => <Phases job={job} />],
              ["Started", (job) => ago(job.submitted)],
              ["Time", took, "number"],
            ]}
          />
        )}
      </Panel>
      <Pipelines />
    </>
  );
}

const stepsOf = ({ name, from, to, steps }: Pipeline) => (
  <>
    {name} <span class="mono soft">{`${from} → ${to}`}</span>
    <small>{steps.join(" · ")}</small>
  </>
);

const partsOf = ({ parts }: Pipeline) =>
  parts.map(({ state, node, reason }) => (
    <div>
      <State of={state} /> {node && <NodeLink peer={node} />} <small>{reason}</small>
    </div>
  ));

const Pipelines = () => (
  <Panel title="Pipelines" source={useBroker<Pipeline>("pipelines")}>
    {(pipelines) => (
      <Table
        rows={pipelines}
        id={(pipeline) => pipeline.name}
        empty={
          <Empty type="aether pipeline create hot --from 'sensors.>' --where 'celsius>30'">
            No pipeline is running.
          </Empty>
        }
        columns={[
          ["Pipeline", stepsOf, "text"],
          ["Parts", partsOf],
          ["Lag", ({ lag }) => count(lag), "number"],
          ["Read", ({ counts }) => count(counts.read), "number"],
          ["Rejected", ({ counts }) => count(counts.rejected), "number"],
          ["Results", ({ counts }) => count(counts.results), "number"],
        ]}
      />
    )}
  </Panel>
);

export function OneJob({ id }: { id: string }) {
  const source = useSource<Job>(route`jobs/${id}`);
  return (
    <>
      <Title under="Jobs">{id}</Title>
      <div class="columns">
        <Panel title="Progress" source={source}>
          {(job) => <Progress job={job} />}
        </Panel>
        <Panel title="Counters" source={source}>
          {({ counters }) => (
            <Facts
              of={Object.fromEntries(
                Object.entries(counters).map(([name, value]) => [name, count(value)]),
              )}
            />
          )}
        </Panel>
      </div>
      <Panel title="Log" source={source}>
        {({ log }) => (
          <Table
            rows={log}
            id={(entry) => log.indexOf(entry)}
            empty="Nothing went wrong."
            columns={[
              ["Time", ({ time }) => clock(time)],
              ["Node", ({ node }) => node && <NodeLink peer={node} />],
              ["Task", ({ task }) => task],
              ["", ({ details }) => [details.message, <pre>{details.stderr}</pre>], "text"],
            ]}
          />
        )}
      </Panel>
    </>
  );
}

function Progress({ job }: { job: Job }) {
  const { run, outcome } = useAction();
  const cancel = () => run(() => post(route`jobs/${job.id}/cancel`).then(() => "Cancelled."));
  return (
    <Facts
      of={{
        Name: job.name,
        State: (
          <span class="row">
            <State of={job.state} /> <Stall why={job.stall} />
            {job.state === "running" && (
              <button class="small" onClick={cancel}>
                Cancel
              </button>
            )}
            {outcome}
          </span>
        ),
        Failure: job.failure?.details.message,
        Phases: <Phases job={job} />,
        Started: `${ago(job.submitted)}, ${job.ended ? "took" : "running for"} ${took(job)}`,
        Coordinator: job.coordinator && <NodeLink peer={job.coordinator} />,
        Result: job.result && [
          `${bytes(job.result.bytes)} `,
          <Command text={`aether job result ${quoted(job.id)}`} />,
        ],
      }}
    />
  );
}
