// Whether a ledger or chain makes blocks, and the names and states of its nodes.

import { type ComponentChildren, createContext } from "preact";
import { useContext } from "preact/hooks";

import { route } from "../common/api.js";
import { shortId, withNames } from "../common/format.js";
import type { Overview, OverviewNode, ReplicaHealth } from "../common/openapi.js";
import { useSource } from "../common/source.js";
import { Named } from "./parts.js";

/** The overview makes the node ask all others, so it is requested less often than the health. */
const OVERVIEW_MS = 5000;

interface Known {
  /** Missing while the node doesn't answer. */
  health?: ReplicaHealth;
  nodes: OverviewNode[];
}

const Context = createContext<Known>({ nodes: [] });

export const useHealth = () => useContext(Context);

/** Whether the validators make no blocks, as far as this node can tell. */
export const isHalted = ({ condition }: ReplicaHealth) =>
  ["no_quorum", "lost_votes", "stalled"].includes(condition);

export const isOutage = ({ state }: ReplicaHealth) =>
  state === "unavailable" || state === "stopped";

/** A node, by the name that the dashboard has for it. */
export function NodeName({ peer }: { peer: string }) {
  const node = useHealth().nodes.find((node) => node.peer === peer);
  return <Named id={peer} label={node?.name ?? shortId(peer)} />;
}

function headline(health: ReplicaHealth): string {
  if (isHalted(health)) return `The ${health.kind} has halted, as far as this node can tell`;
  if (health.state === "stopped") return "This node has stopped serving: use another node";
  if (health.state === "joining") return `This node is still joining the ${health.kind}`;
  return isOutage(health) ? "This page may be out of date" : `The ${health.kind} needs attention`;
}

function Banner() {
  const { health, nodes } = useHealth();
  if (!health || (health.condition === "working" && health.concerns.length === 0)) return null;
  const absent = nodes.filter(
    ({ peer, state }) => state !== "live" && health.advice?.includes(peer),
  );
  return (
    <div class={isOutage(health) ? "verdict bad" : "verdict warn"}>
      <div>
        <b>{headline(health)}</b>
        {[health, ...health.concerns].map(({ summary }) => (
          <div>{withNames(summary, nodes)}</div>
        ))}
        {absent.length > 0 && <div>missing: {absent.map(({ name }) => name).join(", ")}</div>}
      </div>
    </div>
  );
}

/** Says above a page what is wrong with a group. */
export function Health({ id, children }: { id: string; children: ComponentChildren }) {
  const { value, error } = useSource<ReplicaHealth>(route`groups/${id}/health`);
  const mesh = useSource<Overview>("overview", { everyMs: OVERVIEW_MS, isOptional: true });
  return (
    <Context.Provider value={{ health: error ? undefined : value, nodes: mesh.value?.nodes ?? [] }}>
      <div id="health" role="status">
        <Banner />
      </div>
      {children}
    </Context.Provider>
  );
}
