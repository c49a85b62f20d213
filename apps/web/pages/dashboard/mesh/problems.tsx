// What is wrong, and what to type.

import { useState } from "preact/hooks";

import { Command } from "../../common/actions.js";
import { clock, count, withNames } from "../../common/format.js";
import type { OverviewProblem } from "../../common/openapi.js";
import type { Cause } from "./causes.js";
import { NodeList, useMesh } from "./context.js";

const TONES = { critical: "bad", warning: "warn", notice: "notice" };
const SHOWN_AT_FIRST = 6;
/** Advice comes from other nodes too, so only a single `aether` command is offered for copying. */
const COMMAND = /^aether [^;&|$()<>\p{C}]+$/u;

const code = (text: string) => (COMMAND.test(text) ? <Command text={text} /> : <code>{text}</code>);

/** Shows what is between backticks as code, or as a command to copy. Elsewhere it names nodes. */
export function Prose({ text }: { text: string }) {
  const nodes = useMesh().value?.nodes;
  return (
    <>{text.split("`").map((part, index) => (index % 2 ? code(part) : withNames(part, nodes)))}</>
  );
}

const Advice = ({ of: { advice } }: { of: OverviewProblem }) =>
  advice ? (
    <div class="advice">
      <Prose text={advice} />
    </div>
  ) : null;

const Effect = ({ problem }: { problem: OverviewProblem }) => (
  <details class={problem.severity}>
    <summary>
      <b>{problem.about}</b> <Prose text={problem.says} />
    </summary>
    <Advice of={problem} />
  </details>
);

function One({ cause }: { cause: Cause }) {
  const { severity, about, says, nodes, since, effects } = cause;
  return (
    <div class={`verdict ${TONES[severity]}`}>
      <div>
        <b>
          {/^\S+: /.test(says) && `${about} `}
          <Prose text={says} />
        </b>
        <Advice of={cause} />
        {effects.map((problem) => (
          <Effect key={problem.id} problem={problem} />
        ))}
        <small>
          {severity} · {about} · since {clock(since)}
          {nodes.length > 0 && [" · ", <NodeList peers={nodes} />]}
        </small>
      </div>
    </div>
  );
}

export function Problems({ causes }: { causes: Cause[] }) {
  const [limit, setLimit] = useState(SHOWN_AT_FIRST);
  return (
    <section class="problems" aria-label="Problems">
      {causes.length > 1 && <small>{count(causes.length)} causes, the worst first</small>}
      {causes.slice(0, limit).map((cause) => (
        <One key={cause.id} cause={cause} />
      ))}
      {causes.length > limit && (
        <p>
          <button class="small" onClick={() => setLimit(Infinity)}>
            Show all {count(causes.length)} problems
          </button>
        </p>
      )}
    </section>
  );
}
