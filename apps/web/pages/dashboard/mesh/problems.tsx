// What is wrong, and what to type.

import { useState } from "preact/hooks";

import { clock, count } from "../format.js";
import { Command } from "../parts/actions.js";
import { NodeList, type Problem } from "./context.js";

const TONES = { critical: "bad", warning: "warn", notice: "notice" };
const SHOWN_AT_FIRST = 6;
/** Advice comes from other nodes too, so only a single `aether` command is offered for copying. */
const COMMAND = /^aether [^;&|$()<>\p{C}]+$/u;

const code = (text: string) => (COMMAND.test(text) ? <Command text={text} /> : <code>{text}</code>);

/** Shows what is between backticks as code, or as a command to copy. */
export const Prose = ({ text }: { text: string }) => (
  <>{text.split("`").map((part, index) => (index % 2 ? code(part) : part))}</>
);

function One({ problem: { severity, about, says, advice, nodes, since } }: { problem: Problem }) {
  return (
    <div class={`verdict ${TONES[severity]}`}>
      <div>
        <b>
          <Prose text={says} />
        </b>
        {advice && (
          <div class="advice">
            <Prose text={advice} />
          </div>
        )}
        <small>
          {severity} · {about} · since {clock(since)}
          {nodes.length > 0 && [" · ", <NodeList peers={nodes} />]}
        </small>
      </div>
    </div>
  );
}

export function Problems({ problems }: { problems: Problem[] }) {
  const [limit, setLimit] = useState(SHOWN_AT_FIRST);
  return (
    <section class="problems" aria-label="Problems">
      {problems.slice(0, limit).map((problem) => (
        <One key={problem.id} problem={problem} />
      ))}
      {problems.length > limit && (
        <p>
          <button class="small" onClick={() => setLimit(Infinity)}>
            Show all {count(problems.length)} problems
          </button>
        </p>
      )}
    </section>
  );
}
