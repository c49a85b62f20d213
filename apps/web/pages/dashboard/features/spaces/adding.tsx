// Creating a space on this node, and joining one.

import { useState } from "preact/hooks";

import { Form, useAction } from "../../../common/actions.js";
import { post, route } from "../../../common/api.js";
import { Field } from "../../../common/fields.js";
import type { Space } from "../../../common/openapi.js";
import { Card } from "../../../common/panel.js";

const MODES: Record<string, string> = {
  default: "This node's ticket makes its holders writers, until you expel somebody.",
  open: "Anyone with the ticket can read and write.",
  readable: "Anyone with the ticket can read. Writing needs a role.",
  granted: "Reading and writing need a role.",
  private: "Encrypted for its members. Only if this node has a person can words recover it.",
};

/** Adds a space, and goes to its page. */
async function add(path: string, request: object) {
  const page = location.hash;
  const { id } = await post<Space>(path, request, { isSlow: true });
  if (location.hash === page) location.hash = route`#/spaces/${id}`;
  return "";
}

export function CreateSpace() {
  const { run, outcome } = useAction();
  const [mode, setMode] = useState("default");
  const access = mode === "default" ? undefined : mode;
  return (
    <Card title="Create a space on this node" about={`${MODES[mode]} This can't be changed.`}>
      <Form submit={({ name = "" }) => run(() => add("spaces", { name: name.trim(), access }))}>
        <Field name="name" label="Name" />
        <select
          name="access"
          aria-label="Access"
          onChange={(event) => setMode(event.currentTarget.value)}
        >
          {Object.keys(MODES).map((mode) => (
            <option>{mode}</option>
          ))}
        </select>
        <button class="small">Create</button>
        {outcome}
      </Form>
    </Card>
  );
}

export function JoinSpace() {
  const { run, outcome } = useAction();
  return (
    <Card title="Join a space" about="An invite works only while the node that made it is running.">
      <Form submit={({ ticket = "" }) => run(() => add("spaces/join", { ticket: ticket.trim() }))}>
        <Field name="ticket" label="Ticket or invite" />
        <button class="small">Join</button>
        {outcome}
      </Form>
    </Card>
  );
}
