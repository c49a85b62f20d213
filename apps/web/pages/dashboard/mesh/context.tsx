// The overview, which every page has: it knows the nodes' names and states.

import { createContext } from "preact";
import { useContext } from "preact/hooks";

import { route } from "../../common/api.js";
import { type Maybe, byName, shortId } from "../../common/format.js";
import type { Overview } from "../../common/openapi.js";
import type { Source } from "../../common/source.js";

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
