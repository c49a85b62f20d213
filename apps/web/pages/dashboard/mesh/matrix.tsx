// Every link in both directions: a row shows whom its node hears.

import { millis } from "../../common/format.js";
import type { Overview, OverviewLink, OverviewNode } from "../../common/openapi.js";
import { NodeLink } from "./context.js";
import { FEW_NODES } from "./map.js";

/** A round trip from which on a cell stands out. */
const SLOW_MS = 150;

/** Describes a link from one of its ends: by a class, a sign for a cell, and words. */
export function describe(link: OverviewLink | undefined, peer: string) {
  if (!link) return { kind: "unknown", sign: "", words: "no link is known" };
  if (link.deaf === peer) return { kind: "deaf", sign: "✕", words: "cut one way: doesn't hear it" };
  if (link.deaf)
    return { kind: "unheard", sign: "←", words: "cut one way: hears it, but isn't heard" };
  if (link.path === "none") return { kind: "none", sign: "·", words: "not connected" };
  const ms = link.round_trip_ms;
  if (typeof ms !== "number") {
    return { kind: link.path, sign: link.path === "relayed" ? "R" : "✓", words: link.path };
  }
  const number = ms < 1 ? "<1" : ms < 1000 ? `${Math.round(ms)}` : `${Math.round(ms / 1000)}s`;
  return {
    kind: ms < SLOW_MS ? link.path : `${link.path} slow`,
    sign: link.path === "relayed" ? `R${number}` : number,
    words: `${link.path}, ${millis(ms)}`,
  };
}

export function Matrix({ mesh: { nodes, links } }: { mesh: Overview }) {
  const byEnds = new Map(links.map((link) => [`${link.a} ${link.b}`, link]));
  const cell = (row: OverviewNode, column: OverviewNode) => {
    if (row === column) return <td class="same" />;
    const link =
      byEnds.get(`${row.peer} ${column.peer}`) ?? byEnds.get(`${column.peer} ${row.peer}`);
    const { kind, sign, words } = describe(link, row.peer);
    return (
      <td class={kind} title={`${row.name} to ${column.name}: ${words}`} aria-label={words}>
        {sign}
      </td>
    );
  };
  return (
    <>
      <div class="scroll fill" tabIndex={0} role="group" aria-label="Matrix of links">
        <table class={nodes.length > FEW_NODES / 2 ? "matrix many" : "matrix"}>
          <thead>
            <tr>
              <td />
              {nodes.map(({ peer, name }) => (
                <th key={peer} scope="col">
                  <span>{name}</span>
                </th>
              ))}
            </tr>
          </thead>
          <tbody>
            {nodes.map((row) => (
              <tr key={row.peer}>
                <th scope="row">
                  <NodeLink peer={row.peer} />
                </th>
                {nodes.map((column) => cell(row, column))}
              </tr>
            ))}
          </tbody>
        </table>
      </div>
      <p class="foot legend">
        <span>
          <b>12</b> round trip in ms
        </span>
        <span>
          <b>R</b> relayed
        </span>
        <span>
          <b>✕</b> the row doesn't hear the column
        </span>
        <span>
          <b>←</b> it isn't heard
        </span>
        <span>
          <b>·</b> not connected
        </span>
      </p>
    </>
  );
}
