// Topics: who has joined them, and one topic's messages as they come.

import { useEffect, useState } from "preact/hooks";

import { Empty, Form, useAction } from "../../common/actions.js";
import { follow, post, route } from "../../common/api.js";
import { clock, count, grouped, plural, quoted, sum } from "../../common/format.js";
import { Title } from "../../common/marks.js";
import type {
  Published,
  TopicEvent,
  TopicEventMessage,
  TopicStatus,
} from "../../common/openapi.js";
import { Panel } from "../../common/panel.js";
import { Table } from "../../common/table.js";
import { NodeLink, NodeList } from "../mesh/context.js";
import { MeshPanel, useGather, withText } from "../mesh/gather.js";
import { type MessageId, Path } from "./path.js";

/** One that isn't text, or couldn't be fetched, has an error instead of a value. */
type Message = MessageId &
  Partial<Pick<TopicEventMessage, "value" | "time_ms">> & { error?: string };

const MAX_MESSAGES = 50;
const MAX_TEXT = 500;

export function Topics() {
  const open = ({ name = "" }) => location.assign(route`#/topics/${name}`);
  const total =
    (field: Exclude<keyof TopicStatus, "name" | "neighbours">) =>
    ([, rows]: [string, TopicStatus[]]) =>
      count(sum(rows, (row) => row[field]));
  return (
    <>
      <h1>Topics</h1>
      <MeshPanel
        title="Joined topics"
        source={useGather<TopicStatus[]>("topics/status")}
        rows={(body) => withText(body, "name")}
      >
        {(rows) => (
          <Table
            rows={grouped(rows, (row) => row.name)}
            id={([name]) => name}
            empty={<Empty type="aether topic subscribe news">No node has joined a topic.</Empty>}
            columns={[
              ["Topic", ([name]) => <a href={route`#/topics/${name}`}>{name}</a>, "text"],
              ["Nodes", ([, rows]) => <NodeList peers={rows.map((row) => row.from)} />, "text"],
              ["Published", total("published"), "number"],
              ["Received", total("received"), "number"],
              ["Waiting", total("waiting"), "number"],
              ["Missed", total("missed"), "number"],
            ]}
          />
        )}
      </MeshPanel>
      <section class="card">
        <h2>Read and publish</h2>
        <Form submit={open}>
          <input name="name" aria-label="Topic" placeholder="Any topic's name" required />
          <button class="small">Open</button>
        </Form>
      </section>
    </>
  );
}

/** Subscribes while the component is shown. Messages are listed newest first. */
function useMessages(path: string) {
  const [messages, setMessages] = useState<Message[]>([]);
  const [missed, setMissed] = useState(0);
  const [failure, setFailure] = useState<{ error: string; time: number }>();
  useEffect(() => {
    const running = new AbortController();
    const hear = (event: TopicEvent) => {
      if (event.event === "missed") return setMissed((before) => before + event.count);
      const message =
        event.event === "message" ? { ...event, value: event.value.slice(0, MAX_TEXT) } : event;
      setMessages((before) => [message, ...before.slice(0, MAX_MESSAGES - 1)]);
    };
    follow(path, running.signal, hear, (error) =>
      setFailure((first) => (error ? { error, time: first?.time ?? Date.now() } : undefined)),
    );
    return () => running.abort();
  }, [path]);
  return { messages, missed, failure };
}

export function OneTopic({ name }: { name: string }) {
  const path = route`topics/${name}/messages`;
  const { messages, missed, failure } = useMessages(path);
  // While a message is chosen the list stands still, or a busy topic would carry it away.
  const [held, hold] = useState<{ list: Message[]; chosen: Message }>();
  const list = held?.list ?? messages;
  const chosen = held?.chosen ?? messages[0];
  const { run, outcome } = useAction();
  const publish = ({ text = "" }) =>
    run(async () => {
      hold(undefined);
      const { neighbours } = await post<Published>(path, text);
      return neighbours
        ? `Published; ${plural(neighbours, "neighbour")} subscribed.`
        : "Published, but no other node subscribes.";
    });
  const choose = (message: Message) => (
    <button
      class="small"
      aria-pressed={message === chosen}
      onClick={() => hold({ list, chosen: message })}
    >
      Path
    </button>
  );
  const type = `aether topic publish ${quoted(name)} <<< hello`;
  return (
    <>
      <Title under="Topics">{name}</Title>
      <div class="halves top">
        <Panel title="Messages" source={{ path, value: list, ...failure }} about={failure?.error}>
          {() => (
            <>
              <Form submit={publish}>
                <input name="text" aria-label="Message" placeholder="A message" required />
                <button class="small">Publish</button>
                {outcome}
              </Form>
              <Table
                rows={list}
                id={({ author, life, number }) => `${author} ${life} ${number}`}
                empty={<Empty type={type}>Listening. Messages appear as they come.</Empty>}
                columns={[
                  ["Time", (message) => clock(message.time_ms), "narrow"],
                  ["From", (message) => <NodeLink peer={message.author} />, "narrow"],
                  [
                    "Text",
                    ({ value, error }) => value ?? <span class="soft">{error}</span>,
                    "text",
                  ],
                  ["", choose, "narrow"],
                ]}
              />
              {held && <button onClick={() => hold(undefined)}>Follow new messages again</button>}
              {missed > 0 && <p class="foot">{plural(missed, "message")} missed.</p>}
            </>
          )}
        </Panel>
        <Path topic={name} message={chosen} />
      </div>
    </>
  );
}
