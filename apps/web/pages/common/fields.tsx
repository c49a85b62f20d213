// Text fields, and the secrets that are pasted into them.

import type { ComponentChildren } from "preact";

import { Command } from "./actions.js";

/** A text field without spell checking, which may send the text to a server. */
export const Field = (props: { name: string; label: string; isOptional?: boolean }) => (
  <input
    name={props.name}
    aria-label={props.label}
    placeholder={props.isOptional ? `${props.label} (optional)` : props.label}
    required={!props.isOptional}
    autocomplete="off"
    autocapitalize="off"
    spellcheck={false}
  />
);

/** Not a password field, since browsers offer to store those. */
export const WordsField = () => <Field name="words" label="The twelve recovery words" />;

/** A code to copy, below what to do with it. */
export const Secret = ({ text, children }: { text: string; children: ComponentChildren }) => (
  <div class="empty secret">
    <p>{children}</p>
    <Command text={text} />
  </div>
);
