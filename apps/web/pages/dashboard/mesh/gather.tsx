// Every node's answer to one route. Other nodes may send anything.

import type { ComponentChildren } from "preact";

import { route } from "../../common/api.js";
import { type Maybe, grouped } from "../../common/format.js";
import type { Gathered as AnyGathered } from "../../common/openapi.js";
import { Panel } from "../../common/panel.js";
import { type Source, useSource } from "../../common/source.js";
import { NodeList } from "./context.js";

export type Gathered<T> = Omit<AnyGathered, "body"> & { body: Maybe<T> };

/** A row, with the node that reported it. */
export type From<Row> = Row & { from: string; isStale: boolean };

/** Polls all nodes, or one. */
export function useGather<T>(path: string, node?: string) {
  const only = node ? route`&node=${node}` : "";
  return useSource<Gathered<T>[]>(route`overview/gather?path=${`/v1/${path}`}` + only);
}

interface Props<T, Row> {
  title: string;
  about?: ComponentChildren;
  source: Source<Gathered<T>[]>;
  /** Picks the rows of one node's answer. If it throws, only that answer is left out. */
  rows: (body: T) => Row[];
  children: (rows: From<Row>[]) => ComponentChildren;
}

/** Throws unless these fields are text, so that rows can be grouped and sorted by them. */
export function withText<Row>(rows: Row[], ...fields: (keyof Row)[]) {
  if (rows.every((row) => fields.every((field) => typeof row[field] === "string"))) return rows;
  throw new TypeError(`expected text in ${fields.join(", ")}`);
}

function read<T, Row>(one: Gathered<T>, pick: (body: T) => Row[]) {
  const { peer, answer, status, body, stale } = one;
  if (answer === "pending" && !status) return { peer, gap: "Still asking" };
  if (!status) return { peer, gap: answer === "refused" ? "Not allowed to see" : "No answer from" };
  // The node doesn't have what was asked for, which is no fault.
  if (status === 404) return { peer };
  if (status !== 200) return { peer, gap: `HTTP status ${status} from` };
  try {
    const rows = pick(body as T).map((row) => ({ ...row, from: peer, isStale: stale }));
    return { peer, rows, gap: stale ? "Stale data from" : undefined };
  } catch {
    return { peer, gap: "Unreadable answer from" };
  }
}

/** A panel of all nodes' rows, which says whose are stale or missing. */
export const MeshPanel = <T, Row>({ rows, children, ...panel }: Props<T, Row>) => (
  <Panel {...panel}>
    {(answers) => {
      const all = answers.map((one) => read(one, rows));
      const gaps = grouped(all, ({ gap }) => gap ?? "").filter(([gap]) => gap);
      return (
        <>
          {children(all.flatMap((one) => one.rows ?? []))}
          {gaps.length > 0 && (
            <p class="foot">
              {gaps.map(([gap, nodes]) => (
                <span key={gap}>
                  {gap} <NodeList peers={nodes.map(({ peer }) => peer)} />.{" "}
                </span>
              ))}
            </p>
          )}
        </>
      );
    }}
  </Panel>
);
