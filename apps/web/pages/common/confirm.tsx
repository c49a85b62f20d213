// The question before a change that can't be undone.

import type { ComponentChildren } from "preact";
import { useLayoutEffect, useRef } from "preact/hooks";

import { Form, useAction } from "./actions.js";
import { WordsField } from "./fields.js";

interface Props {
  /** The button's label. */
  verb: string;
  needsWords?: boolean;
  act: (fields: Record<string, string>) => Promise<unknown>;
  /** Called when the change is made or cancelled. */
  close: () => void;
  /** The question, with the consequence. */
  children: ComponentChildren;
  /** More of the form, shown below the outcome. */
  more?: ComponentChildren;
}

export function Confirm({ verb, needsWords, act, close, children, more }: Props) {
  const { run, outcome } = useAction();
  const box = useRef<HTMLDivElement>(null);
  useLayoutEffect(
    () => box.current?.querySelector<HTMLElement>("input, [type=button]")?.focus(),
    [],
  );
  const submit = (fields: Record<string, string>) =>
    run(async () => {
      await act(fields);
      // Another question may have replaced this one meanwhile.
      if (box.current) close();
      return "";
    });
  return (
    <div class="confirm" role="group" ref={box}>
      <p>{children}</p>
      <Form submit={submit}>
        {needsWords && <WordsField />}
        <button class="small danger">{verb}</button>
        <button class="small" type="button" onClick={close}>
          Close
        </button>
        {outcome}
        {more}
      </Form>
    </div>
  );
}

/** A row's button. Screen readers also hear whom it is about. */
export const RowButton = (props: { verb: string; of: string; click: () => void }) => (
  <button class="small" aria-label={`${props.verb} ${props.of}`} onClick={props.click}>
    {props.verb}
  </button>
);
