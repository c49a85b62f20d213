// What people click: commands to copy, and buttons that change something.

import type { ComponentChildren } from "preact";
import { useRef, useState } from "preact/hooks";

import { Refused, messageOf } from "./api.js";
import { refresh } from "./source.js";

export function Command({ text }: { text: string }) {
  const code = useRef<HTMLElement>(null);
  const [label, setLabel] = useState("Copy");
  const copy = async () => {
    try {
      await navigator.clipboard.writeText(text);
      setLabel("Copied");
    } catch {
      // Pages from other machines have no clipboard without HTTPS.
      if (code.current) getSelection()?.selectAllChildren(code.current);
      setLabel("Selected");
    }
  };
  return (
    <span class="command">
      <code ref={code}>{text}</code>
      <button class="small" onClick={copy} onBlur={() => setLabel("Copy")} aria-live="polite">
        {label}
      </button>
    </span>
  );
}

/** Stands in for a list without rows, and says what to type to get one. */
export const Empty = ({ children, type }: { children: ComponentChildren; type: string }) => (
  <div class="empty">
    <p>{children}</p>
    <Command text={type} />
  </div>
);

/** Runs one action at a time. `outcome` shows the text that it returned, or why it failed. */
export function useAction() {
  const [state, setState] = useState<{ text?: string; isBad?: boolean; isBusy?: boolean }>({});
  const run = async (action: () => Promise<string>) => {
    if (state.isBusy) return;
    setState({ text: "Working…", isBusy: true });
    try {
      setState({ text: await action() });
    } catch (error) {
      // The node's own words name the role that is missing.
      const prefix = error instanceof Refused && error.status === 403 ? "Not allowed: " : "";
      setState({ text: prefix + messageOf(error), isBad: true });
    }
    refresh();
  };
  const outcome = (
    <span class={state.isBad ? "outcome bad" : "outcome"} role="status">
      {state.text}
    </span>
  );
  return { run, outcome };
}

/** A form of one line. `submit` gets its fields by name, and a function that empties them. */
export function Form(props: {
  submit: (fields: Record<string, string>, clear: () => void) => void;
  children: ComponentChildren;
}) {
  const submit = (event: SubmitEvent) => {
    event.preventDefault();
    const form = event.currentTarget as HTMLFormElement;
    const data = new FormData(form, event.submitter);
    props.submit(Object.fromEntries(data) as Record<string, string>, () => form.reset());
  };
  return (
    <form class="tools" onSubmit={submit} autocomplete="off">
      {props.children}
    </form>
  );
}
