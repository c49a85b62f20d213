// Building blocks of the wallet's screens.

import { type ComponentChildren, type ComponentProps, render } from "preact";
import { useEffect, useState } from "preact/hooks";

import { messageOf } from "../common/api.js";
import { Brand } from "../common/frame.js";

/** A form accepts nothing at first, so that a double click in the app can't approve it. */
const ARMING_MS = 500;

/** Returns to the screen that the user came from, with fresh data. */
export type Back = () => unknown;
export type Fields = Record<string, string>;

let screens = 0;

/** Replaces the screen. It starts at its top, however far down its first field is. */
export function show(...parts: ComponentChildren[]): void {
  render(
    <>
      <header>
        <Brand name="Aether wallet" />
      </header>
      <main key={++screens}>{parts}</main>
    </>,
    document.body,
  );
  const first = document.querySelector("input") ?? document.querySelector("h1");
  first?.focus({ preventScroll: true });
  scrollTo(0, 0);
}

export const title = (text: string) => <h1 tabIndex={-1}>{text}</h1>;
export const note = (text: string) => <p class="soft">{text}</p>;
export const addressLine = (address: string) => <small class="mono address">{address}</small>;
export const button = (text: string, click: () => unknown) => (
  <button type="button" onClick={() => click()}>
    {text}
  </button>
);

export const Field = ({ label, ...input }: { label: string } & ComponentProps<"input">) => (
  <label class="field">
    {label}
    <input required {...input} />
  </label>
);

export const PasswordField = ({ label }: { label: string }) => (
  <Field label={label} type="password" name="password" autocomplete="current-password" />
);

interface Props {
  /** The label of the button that submits. */
  action: string;
  submit(fields: Fields, form: HTMLFormElement): unknown;
  cancel: ComponentChildren;
  children?: ComponentChildren;
}

/** A form that runs one submission at a time, and shows why one failed. */
export function Sheet({ action, submit, cancel, children }: Props) {
  const [isArmed, setArmed] = useState(false);
  const [isBusy, setBusy] = useState(false);
  const [error, setError] = useState("");
  useEffect(() => void setTimeout(() => setArmed(true), ARMING_MS), []);
  async function run(event: SubmitEvent) {
    event.preventDefault();
    const form = event.currentTarget as HTMLFormElement;
    setBusy(true);
    setError("");
    try {
      await submit(Object.fromEntries(new FormData(form)) as Fields, form);
    } catch (error) {
      setError(messageOf(error));
      form.querySelector<HTMLInputElement>("[type=password]")?.select();
    }
    setBusy(false);
  }
  return (
    <form onSubmit={run}>
      {children}
      <p role="alert">{error || null}</p>
      <fieldset class="actions" disabled={isBusy}>
        {cancel}
        <button type="submit" disabled={!isArmed}>
          {action}
        </button>
      </fieldset>
    </form>
  );
}
