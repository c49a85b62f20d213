// Link codes: a device makes one, and a new device or keeper joins by it.

import { useState } from "preact/hooks";

import { Form, useAction } from "../../../common/actions.js";
import { post } from "../../../common/api.js";
import { Field, Secret, WordsField } from "../../../common/fields.js";
import { clock } from "../../../common/format.js";
import type { LinkCode } from "../../../common/openapi.js";
import { Card } from "../../../common/panel.js";

const KINDS =
  "A device reads and writes all of a person's private spaces. A keeper stores them, and can't read them.";

export function Link() {
  const { run, outcome } = useAction();
  const [made, setMade] = useState<{ code: string; kind: string; expires: number }>();
  const link = ({ words = "", kind = "" }, clear: () => void) =>
    run(async () => {
      setMade(undefined);
      const answer = await post<LinkCode>("person/links", { keeper: kind === "keeper" }, { words });
      clear();
      setMade({ code: answer.code, kind, expires: Date.now() + answer.expires_in_seconds * 1000 });
      return "";
    });
  return (
    <Card title="Link a device or keeper" about={KINDS}>
      <Form submit={link}>
        <WordsField />
        <button class="small" name="kind" value="device">
          Link a device
        </button>
        <button class="small" name="kind" value="keeper">
          Link a keeper
        </button>
        {outcome}
      </Form>
      {made && made.expires > Date.now() && (
        <Secret text={made.code}>
          Enter this code on the People page of the new {made.kind}. It lets one node in, until{" "}
          {clock(made.expires)}, while this node is running.
        </Secret>
      )}
    </Card>
  );
}

export function Join({ hasPerson }: { hasPerson: boolean }) {
  const { run, outcome } = useAction();
  const join = ({ code = "", name = "", kind = "" }, clear: () => void) =>
    run(async () => {
      const path = kind === "keeper" ? "keeper/people" : "person/join";
      await post(path, { code: code.trim(), name: name.trim() || null }, { isSlow: true });
      clear();
      return `Joined as a ${kind}.`;
    });
  const about = hasPerson
    ? "This node can also keep another person's spaces. Get the code from one of their devices."
    : `${KINDS} Get the code from one of their devices.`;
  return (
    <Card title="Join by a code" about={about}>
      <Form submit={join}>
        <Field name="code" label="Link code" />
        <Field name="name" label="This node's name" isOptional />
        {!hasPerson && (
          <button class="small" name="kind" value="device">
            Join as a device
          </button>
        )}
        <button class="small" name="kind" value="keeper">
          Join as a keeper
        </button>
        {outcome}
      </Form>
    </Card>
  );
}
