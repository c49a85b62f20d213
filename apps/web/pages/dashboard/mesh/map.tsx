// The nodes on a ring. Each keeps its place, so that only what has changed catches the eye.

import { useState } from "preact/hooks";

import { route } from "../../common/api.js";
import type { Overview, OverviewLink, OverviewNode } from "../../common/openapi.js";

const RADIUS = 150;
/** With more nodes, names would collide at the top and the bottom, so they point outwards. */
export const FEW_NODES = 12;
/** With more nodes, even those collide. Only nodes that stand out are named then. */
export const MANY_NODES = 40;
const MAX_LABEL = 12;
const SIGNS = { live: "", suspect: "?", dead: "✕", left: "–" };

interface Place {
  x: number;
  y: number;
  /** In degrees, clockwise from the right. */
  angle: number;
}

function placeOf(index: number, total: number): Place {
  const turn = 2 * Math.PI * (index / total - 0.25);
  return { x: RADIUS * Math.cos(turn), y: RADIUS * Math.sin(turn), angle: (turn * 180) / Math.PI };
}

export function MeshMap({ mesh: { nodes, links } }: { mesh: Overview }) {
  const [chosen, choose] = useState<string>();
  const places = new Map(nodes.map(({ peer }, index) => [peer, placeOf(index, nodes.length)]));
  const isMany = nodes.length > FEW_NODES;
  const isCrowd = nodes.length > MANY_NODES;
  const drawn = links.filter(({ path, deaf }) => path !== "none" || deaf);
  const height = 2 * RADIUS + (isMany ? 200 : 90);
  return (
    <>
      <svg
        class={isCrowd ? "map many crowd" : isMany ? "map many" : "map"}
        viewBox={`-260 ${-height / 2} 520 ${height}`}
        role="group"
        aria-label={`Map of the nodes. ${isCrowd ? "Their pages list" : "The matrix lists"} the same links.`}
      >
        {drawn
          .toSorted((a, b) => Number(Boolean(a.deaf)) - Number(Boolean(b.deaf)))
          .map((link) => (
            <Line key={link.a + link.b} link={link} places={places} chosen={chosen} />
          ))}
        {nodes.map((node, index) => (
          <Dot
            key={node.peer}
            node={node}
            place={placeOf(index, nodes.length)}
            total={nodes.length}
            choose={choose}
          />
        ))}
      </svg>
      <p class="foot legend">
        <span>
          <i class="direct" /> direct
        </span>
        <span>
          <i class="relayed" /> relayed
        </span>
        <span>
          <i class="deaf" /> cut one way: ✕ is at the node that doesn't hear
        </span>
      </p>
    </>
  );
}

function Line(props: { link: OverviewLink; places: Map<string, Place>; chosen?: string }) {
  const { link, places, chosen } = props;
  const to = places.get(link.deaf === link.b ? link.b : link.a);
  const from = places.get(link.deaf === link.b ? link.a : link.b);
  if (!from || !to) return null;
  // On a crowded ring, a straight line between neighbours would vanish behind them.
  const bend = places.size > FEW_NODES ? 0.55 : 1;
  const middle = (axis: "x" | "y") => (bend * (to[axis] + from[axis])) / 2;
  const near = (axis: "x" | "y") => (9 * to[axis] + 6 * middle(axis) + from[axis]) / 16;
  const focus = chosen && (chosen === link.a || chosen === link.b ? "chosen" : "other");
  return (
    <g class={`link ${link.deaf ? "deaf" : link.path} ${focus ?? ""}`}>
      <path d={`M${from.x} ${from.y} Q${middle("x")} ${middle("y")} ${to.x} ${to.y}`} />
      {link.deaf && (
        <g transform={`translate(${near("x")} ${near("y")})`}>
          <circle r="8" />
          <path d="M-4 -4 l8 8 m0 -8 l-8 8" />
        </g>
      )}
    </g>
  );
}

function Dot(props: {
  node: OverviewNode;
  place: Place;
  total: number;
  choose: (peer?: string) => void;
}) {
  const { node, place, total, choose } = props;
  const isMany = total > FEW_NODES;
  const { x, y, angle } = place;
  const isLeft = x < -1;
  const isUpright = !isMany && Math.abs(x) < 1;
  const outwards = isLeft
    ? `rotate(${angle - 180}) translate(-17)`
    : `rotate(${angle}) translate(17)`;
  const level = isUpright ? `translate(0 ${Math.sign(y) * 28})` : `translate(${isLeft ? -21 : 21})`;
  const label = node.name.length > MAX_LABEL ? `${node.name.slice(0, MAX_LABEL - 1)}…` : node.name;
  return (
    <a
      href={route`#/nodes/${node.peer}`}
      class={`spot ${node.state} ${node.is_self ? "self" : ""}`}
      aria-label={`${node.name}, ${node.state}`}
      onPointerEnter={() => choose(node.peer)}
      onPointerLeave={() => choose()}
      onFocus={() => choose(node.peer)}
      onBlur={() => choose()}
    >
      <g transform={`translate(${x} ${y})`}>
        <title>{`${node.name}, ${node.state}`}</title>
        <circle r={Math.min(isMany ? 10 : 13, (Math.PI * RADIUS) / total)} />
        <text class="sign">{node.is_self ? "●" : SIGNS[node.state]}</text>
        <text
          transform={isMany ? outwards : level}
          text-anchor={isUpright ? "middle" : isLeft ? "end" : "start"}
        >
          {label}
        </text>
      </g>
    </a>
  );
}
