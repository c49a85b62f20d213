// The events worth showing. A problem also ends when a worse one takes its place, or when the node
// that reported it falls silent, and neither is good news.

import type { Overview, OverviewEvent } from "../../common/openapi.js";

export type Entry = Omit<OverviewEvent, "kind"> & { kind: OverviewEvent["kind"] | "ended" };

/** Finds what has the problem, such as "(ledger): dev:", in an event's text. */
const subjectOf = (text: string) => /\([^()]+\): (?:[^\s:]+:)?/.exec(text)?.[0];

/** Returns the events, newest first. `problem_ended` is left only where all is well again. */
export function logOf({ events, problems, nodes }: Overview): Entry[] {
  const troubled = new Set(problems.map(({ about, says }) => subjectOf(`(${about}): ${says}`)));
  const begun = events.filter(({ kind }) => kind === "problem_began");
  return events.flatMap((event): Entry[] => {
    if (event.kind !== "problem_ended") return [event];
    const subject = subjectOf(event.says);
    const isReplaced = begun.some(
      ({ time, says }) => time === event.time && subjectOf(says) === subject,
    );
    if (isReplaced) return [];
    const isUnheard = nodes.some(({ peer, answer }) => peer === event.peer && answer !== "ok");
    return [isUnheard || troubled.has(subject) ? { ...event, kind: "ended" } : event];
  });
}
