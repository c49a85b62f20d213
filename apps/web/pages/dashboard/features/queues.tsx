// The broker: its queues, workers, streams and schedules.

import { Empty } from "../../common/actions.js";
import { route } from "../../common/api.js";
import { NONE, ago, bytes, count, seconds } from "../../common/format.js";
import { State } from "../../common/marks.js";
import type { MessageStream, Queue, Schedule, Worker } from "../../common/openapi.js";
import { Panel } from "../../common/panel.js";
import { Table } from "../../common/table.js";
import { BrokerNotice, NoBroker, Stall, useBroker } from "./broker.js";

const QueueLink = ({ name }: { name: string }) => <a href={route`#/queues/${name}`}>{name}</a>;

export function Queues() {
  const queues = useBroker<Queue>("queues");
  if (queues.status === 404) return <NoBroker title="Queues" />;
  return (
    <>
      <h1>Queues</h1>
      <BrokerNotice />
      <Panel title="Queues" source={queues}>
        {(rows) => (
          <Table
            rows={rows}
            id={(queue) => queue.name}
            empty={<Empty type="aether queue push mail hello">No queue has had a task yet.</Empty>}
            columns={[
              ["Queue", (queue) => <QueueLink name={queue.name} />, "text"],
              ["Ready", (queue) => count(queue.ready), "number"],
              ["Leased", (queue) => count(queue.leased), "number"],
              ["Later", (queue) => count(queue.delayed + queue.waiting), "number"],
              ["Dead", (queue) => count(queue.dead), "number"],
              ["Completed", (queue) => count(queue.completed), "number"],
              ["Oldest", (queue) => seconds(queue.oldest_seconds), "number"],
              ["", (queue) => <Stall why={queue.stall} />, "text"],
            ]}
          />
        )}
      </Panel>
      <div class="halves">
        <Workers />
        <Schedules />
      </div>
      <Streams />
    </>
  );
}

const Workers = () => (
  <Panel title="Workers" source={useBroker<Worker>("workers")}>
    {(rows) => (
      <Table
        rows={rows}
        id={(worker) => worker.name}
        empty={<Empty type="aether queue work mail -- cat">No worker is connected.</Empty>}
        columns={[
          ["Worker", (worker) => worker.name, "text"],
          ["Queues", (worker) => worker.queues.join(", ") || NONE, "text"],
          ["Seen", (worker) => ago(worker.seen)],
          ["", (worker) => worker.signal !== "run" && <State of={worker.signal} />],
        ]}
      />
    )}
  </Panel>
);

const Schedules = () => (
  <Panel title="Schedules" source={useBroker<Schedule>("schedules")}>
    {(rows) => (
      <Table
        rows={rows}
        id={(schedule) => schedule.name}
        empty={
          <Empty type="aether queue schedule nightly '0 3 * * *' mail">Nothing is scheduled.</Empty>
        }
        columns={[
          ["Schedule", (schedule) => schedule.name, "text"],
          ["When", ({ cron, zone }) => <span class="mono">{`${cron} ${zone}`}</span>, "text"],
          ["Queue", (schedule) => <QueueLink name={schedule.queue} />, "text"],
          ["Next", (schedule) => ago(schedule.next)],
        ]}
      />
    )}
  </Panel>
);

const consumersOf = ({ consumers }: MessageStream) =>
  consumers.length === 0
    ? NONE
    : consumers.map(({ name, pending, stall }) => (
        <div key={name}>
          {name} <span class="soft">{count(pending)} pending</span> <Stall why={stall} />
        </div>
      ));

const Streams = () => (
  <Panel title="Streams" source={useBroker<MessageStream>("streams")}>
    {(rows) => (
      <Table
        rows={rows}
        id={(stream) => stream.name}
        empty={
          <Empty type="nats stream add ORDERS --subjects 'orders.>' --defaults">
            There is no stream. NATS clients and pipelines create them.
          </Empty>
        }
        columns={[
          ["Stream", (stream) => stream.name, "text"],
          ["Subjects", (stream) => <span class="mono">{stream.subjects.join(" ")}</span>, "text"],
          ["Messages", (stream) => count(stream.messages), "number"],
          ["Size", (stream) => bytes(stream.bytes), "number"],
          ["Consumers", consumersOf, "text"],
        ]}
      />
    )}
  </Panel>
);
