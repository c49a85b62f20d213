// Creating a person, and recovering one by their words.

import { Form, useAction } from "../../../common/actions.js";
import { post } from "../../../common/api.js";
import { Field, WordsField } from "../../../common/fields.js";
import type { PersonCreated, SpaceReport } from "../../../common/openapi.js";
import { Card } from "../../../common/panel.js";
import type { Reported } from "./report.js";

export function Create({ show }: { show: (words: string) => void }) {
  const { run, outcome } = useAction();
  const create = ({ name = "", device = "" }) =>
    run(async () => {
      const person = { name: name.trim(), device: device.trim() || null };
      show((await post<PersonCreated>("person", person)).words);
      return "";
    });
  return (
    <Card
      title="Create a person"
      about="This node is nobody's device. A person has devices, keepers, and twelve recovery words that own their private spaces. Have pen and paper ready."
    >
      <Form submit={create}>
        <Field name="name" label="Your name" />
        <Field name="device" label="This node's name" isOptional />
        <button class="small">Create</button>
        {outcome}
      </Form>
    </Card>
  );
}

/** `hold` says whether the form is still needed: a recovery that left work may be repeated. */
export function Recover(props: {
  report: (reported: Reported) => void;
  hold: (isNeeded: boolean) => void;
}) {
  const { run, outcome } = useAction();
  const recover = ({ words = "", name = "", addresses = "" }, clear: () => void) =>
    run(async () => {
      props.hold(true);
      const recovery = { name: name.trim() || null, addresses: addresses.match(/[^\s,]+/g) ?? [] };
      const spaces = await post<SpaceReport[]>("person/recover", recovery, { words, isSlow: true });
      clear();
      props.report({ done: "recovered", spaces });
      props.hold(spaces.some(({ problem }) => problem));
      return "";
    });
  return (
    <Card
      title="Recover a person"
      about="If all devices are lost, the words bring the spaces back from a keeper. Add its address, unless this node is connected to its mesh."
    >
      <Form submit={recover}>
        <WordsField />
        <Field name="addresses" label="Keeper's address" isOptional />
        <Field name="name" label="This node's name" isOptional />
        <button class="small">Recover</button>
        {outcome}
      </Form>
    </Card>
  );
}
