// The overview, which every page has: it knows the nodes' names and states.

import { createContext } from "preact";
import { useContext } from "preact/hooks";

import { route } from "../api.js";
import { type Maybe, byName, shortId } from "../format.js";
import type { Source } from "../source.js";

export interface Overview {
  time: number;
  peer: string;
  name: string;
  mesh: string;
  problems: Problem[];
  nodes: MeshNode[];
  omitted: number;
  links: Link[];
  events: MeshEvent[];
}

export interface Problem {
  id: string;
  severity: "critical" | "warning" | "notice";
  about: string;
  nodes: string[];
  says: string;
  advice: Maybe<string>;
  since: number;
}

export interface MeshNode {
  peer: string;
  name: string;
  is_self: boolean;
  state: "live" | "suspect" | "dead" | "left";
  answer: string;
  note: Maybe<string>;
  answered: Maybe<number>;
  stale: boolean;
  version: Maybe<string>;
  uptime_seconds: Maybe<number>;
  cpu: Maybe<number>;
  memory_bytes: Maybe<number>;
  disk_free_bytes: Maybe<number>;
  leads: string[];
}

export interface Link {
  a: string;
  b: string;
  path: "direct" | "relayed" | "none";
  round_trip_ms: Maybe<number>;
  /** The end that no longer hears the other, if the link is cut one way. */
  deaf: Maybe<string>;
}

export interface MeshEvent {
  number: number;
  time: number;
  kind: string;
  peer: Maybe<string>;
  says: string;
}

export const Mesh = createContext<Source<Overview>>({ path: "overview" });

export const useMesh = () => useContext(Mesh);

export const nameOf = (mesh: Maybe<Overview>, peer: string) =>
  mesh?.nodes.find((node) => node.peer === peer)?.name ?? shortId(peer);

export function NodeLink({ peer }: { peer: string }) {
  const { value } = useMesh();
  return (
    <a class="node" href={route`#/nodes/${peer}`} title={peer}>
      {nameOf(value, peer)}
    </a>
  );
}

/** Returns a comparison of peer ids by their nodes' names. */
export function useNameOrder() {
  const { value } = useMesh();
  return (a: string, b: string) => byName(nameOf(value, a), nameOf(value, b));
}

/** Names a few nodes, and counts the rest. */
export function NodeList({ peers, most = 5 }: { peers: string[]; most?: number }) {
  const named = peers.toSorted(useNameOrder()).slice(0, most);
  return (
    <>
      {named.map((peer, index) => [index > 0 && ", ", <NodeLink peer={peer} />])}
      {peers.length > most && ` and ${peers.length - most} more`}
    </>
  );
}
