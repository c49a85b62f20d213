// One queue's tasks by state, to retry or cancel many at once.

import { useState } from "preact/hooks";

import { useAction } from "../../common/actions.js";
import { post, route } from "../../common/api.js";
import { NONE, ago, count, plural } from "../../common/format.js";
import { Title } from "../../common/marks.js";
import type { Queue, Task, TaskBatchOutcome } from "../../common/openapi.js";
import { Answer, Panel } from "../../common/panel.js";
import { useSource } from "../../common/source.js";
import { PAGE_ROWS, Table } from "../../common/table.js";
import { BrokerNotice, useBroker } from "./broker.js";

const STATES = ["ready", "leased", "delayed", "waiting", "dead", "completed"] as const;
const RETRIED = ["dead", "delayed"];
const CANCELLED = ["ready", "leased", "delayed", "waiting"];
const MAX_PAYLOAD = 120;

export function Tasks({ queue, state = "ready" }: { queue: string; state?: string }) {
  const queues = useBroker<Queue>("queues");
  // No more than the table shows at once, so that "all" selects nothing unseen.
  const tasks = useSource<Task[]>(
    route`queues/${queue}/tasks?state=${state}&limit=${PAGE_ROWS}&stale=true`,
  );
  return (
    <>
      <Title under="Queues">{queue}</Title>
      <BrokerNotice />
      <Answer source={queues}>
        {(all) => <Summary queue={all.find(({ name }) => name === queue)} state={state} />}
      </Answer>
      <Panel title={`Tasks that are ${state}`} source={tasks}>
        {(rows) => <List key={state} tasks={rows} state={state} />}
      </Panel>
    </>
  );
}

function Summary({ queue, state }: { queue?: Queue; state: string }) {
  if (!queue) return null;
  return (
    <>
      {queue.stall && (
        <div class="verdict warn">
          <b>Stalled: {queue.stall}</b>
        </div>
      )}
      <nav class="tiles" aria-label="States">
        {STATES.map((one) => (
          <a class="tile" href={route`#/queues/${queue.name}/${one}`} aria-current={one === state}>
            <b>{count(queue[one])}</b>
            <span>{one}</span>
          </a>
        ))}
      </nav>
    </>
  );
}

async function applyToAll(action: string, verb: string, tasks: number[]) {
  const { done, refused } = await post<TaskBatchOutcome>(`tasks/${action}`, { tasks });
  const rest = refused[0] ? ` ${count(refused.length)} refused: ${refused[0].error}` : "";
  return `${verb} ${plural(done.length, "task")}.${rest}`;
}

function payloadOf({ payload: { text } }: Task) {
  if (typeof text !== "string") return <span class="soft">binary</span>;
  return (
    <span class="mono">{text.length > MAX_PAYLOAD ? `${text.slice(0, MAX_PAYLOAD)}…` : text}</span>
  );
}

function List({ tasks, state }: { tasks: Task[]; state: string }) {
  const [ticked, setTicked] = useState<number[]>([]);
  const { run, outcome } = useAction();
  const all = tasks.map(({ task }) => task);
  const selected = all.filter((task) => ticked.includes(task));
  const toggle = (task: number) =>
    setTicked(
      selected.includes(task) ? selected.filter((one) => one !== task) : [...selected, task],
    );
  const button = (label: string, action: string, done: string) => (
    <button
      class="small"
      disabled={selected.length === 0}
      onClick={() => run(() => applyToAll(action, done, selected))}
    >
      {label}
    </button>
  );
  const isAll = all.length > 0 && selected.length === all.length;
  const canAct = RETRIED.includes(state) || CANCELLED.includes(state);
  const tick = ({ task }: Task) => (
    <label>
      {canAct && (
        <input type="checkbox" checked={selected.includes(task)} onChange={() => toggle(task)} />
      )}
      {task}
    </label>
  );
  return (
    <>
      {canAct && (
        <div class="tools">
          <label>
            <input type="checkbox" checked={isAll} onChange={() => setTicked(isAll ? [] : all)} />
            Select all shown
          </label>
          {RETRIED.includes(state) && button("Retry", "redrive", "Retried")}
          {CANCELLED.includes(state) && button("Cancel", "cancel", "Cancelled")}
          {outcome}
        </div>
      )}
      <Table
        rows={tasks}
        id={({ task }) => task}
        empty={`No task is ${state}.`}
        columns={[
          ["Task", tick],
          tasks.some(({ kind }) => kind) && ["Kind", ({ kind }) => kind || NONE, "text"],
          ["Payload", payloadOf, "text"],
          ["Attempts", ({ attempts }) => count(attempts), "number"],
          ["Since", ({ since }) => ago(since)],
          state === "leased" && ["Worker", ({ worker }) => worker, "text"],
          tasks.some(({ error }) => error) && ["Last error", ({ error }) => error || NONE, "text"],
        ]}
      />
    </>
  );
}
