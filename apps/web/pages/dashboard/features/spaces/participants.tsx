// How the people and nodes in a space are named.

import { createContext } from "preact";
import { useContext } from "preact/hooks";

import { route } from "../../../common/api.js";
import { type Maybe, shortId } from "../../../common/format.js";
import type { SpaceParticipant } from "../../../common/openapi.js";
import { NodeLink } from "../../mesh/context.js";

export const Participants = createContext<SpaceParticipant[]>([]);

export const isAdmin = (role: Maybe<string>) => role === "admin" || role === "owner";

export const isPerson = ({ peer, person }: SpaceParticipant) => peer === person;

/** A name with its id, since anybody can choose any name. `bdi` contains its writing direction. */
export const Named = ({ name, id }: { name: Maybe<string>; id: string }) => (
  <>
    <bdi>{name}</bdi>{" "}
    <code class="id" title={id}>
      {shortId(id)}
    </code>
  </>
);

/** Names a person or a node. A node gets a person's name only if they have confirmed it. */
export function Who({ is }: { is: SpaceParticipant }) {
  if (isPerson(is)) return <Named name={is.person_name} id={is.peer} />;
  if (!is.name || !is.person_name) return <NodeLink peer={is.peer} />;
  return (
    <a href={route`#/nodes/${is.peer}`} title={is.peer}>
      <bdi>{is.person_name}</bdi> (<bdi>{is.name}</bdi>)
    </a>
  );
}

export function Author({ peer }: { peer: string }) {
  const known = useContext(Participants).find((one) => one.peer === peer);
  return known ? <Who is={known} /> : <NodeLink peer={peer} />;
}
