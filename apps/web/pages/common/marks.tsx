// Small things that say how something is. None relies on colour alone.

import type { ComponentChildren } from "preact";

export type Tone = "good" | "warn" | "bad" | "accent" | "plain";

const STATES: Record<Tone, string> = {
  good: "live online healthy current serving ready succeeded",
  warn: "suspect stale silent degraded behind joining draining waiting failing",
  bad: "dead down unavailable stopped no_leader disk_full no_copy failed unable",
  accent: "running leader",
  plain: "",
};

const toneOf = (state: string) =>
  (Object.keys(STATES) as Tone[]).find((tone) => STATES[tone].split(" ").includes(state));

export const Mark = ({ tone, children }: { tone: Tone; children: ComponentChildren }) => (
  <span class={`mark ${tone}`}>{children}</span>
);

/** A state by its name in the API, or its cause in the state's tone. */
export const State = ({ of, cause }: { of: string; cause?: string }) => (
  <Mark tone={toneOf(of) ?? "plain"}>{`${cause ?? of}`.replaceAll("_", " ")}</Mark>
);

export function Bar(props: { part: number; whole: number; children: ComponentChildren }) {
  const share = props.whole > 0 ? Math.min(props.part / props.whole, 1) : 0;
  return (
    <span class="together">
      <span class="bar" aria-hidden="true">
        <i style={{ width: `${share * 100}%` }} />
      </span>
      {props.children}
    </span>
  );
}

export const Tile = (props: {
  value: ComponentChildren;
  label: ComponentChildren;
  tone?: Tone | false;
}) => (
  <div class={`tile ${props.tone || ""}`}>
    <b>{props.value}</b>
    <span>{props.label}</span>
  </div>
);

/** Lists facts by name, without those that are empty. */
export const Facts = ({ of }: { of: Record<string, ComponentChildren> }) => (
  <dl>
    {Object.entries(of).flatMap(([name, value]) =>
      value || value === 0 ? [<dt key={name}>{name}</dt>, <dd key={`${name}:`}>{value}</dd>] : [],
    )}
  </dl>
);

/** The heading of a page about one thing, with a link to the page that lists it. */
export const Title = (props: { under: string; children: ComponentChildren }) => (
  <h1>
    <a href={`#/${props.under.toLowerCase()}`}>{props.under}</a> <span class="soft">/</span>{" "}
    {props.children}
  </h1>
);
