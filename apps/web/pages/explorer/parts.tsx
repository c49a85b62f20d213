// Small parts of both explorers.

import type { ComponentChildren } from "preact";

import { shortHash } from "../common/format.js";
import { Facts } from "../common/marks.js";

const hueOf = (id: string) =>
  [...id].reduce((hue, letter) => (hue * 31 + letter.charCodeAt(0)) % 359, 0);

/** An id, or its label, with a colour that makes it easy to recognize. */
export function Named({ id, href, label }: { id: string; href?: string; label?: string }) {
  const name = (
    <span class={label ? undefined : "mono"} title={id}>
      {label ?? shortHash(id)}
    </span>
  );
  return (
    <span>
      <i class="dot" style={{ background: `hsl(${hueOf(id)} 65% 58%)` }} />
      {href ? <a href={href}>{name}</a> : name}
    </span>
  );
}

export const mono = (text: string) => <span class="mono">{text}</span>;

/** Identifies the rows of a list that only grows at its end. */
export const byPosition = (_: unknown, index: number) => index;

export const FactCard = ({ of }: { of: Record<string, ComponentChildren> }) => (
  <section class="card">
    <Facts of={of} />
  </section>
);

/** A page of one sentence. */
export const Message = ({ title, children }: { title: string; children: ComponentChildren }) => (
  <>
    <h1>{title}</h1>
    <p class="whole">{children}</p>
  </>
);
