// How the people and nodes in a space are named.

import { createContext } from "preact";
import { useContext } from "preact/hooks";

import { route } from "../../api.js";
import { type Maybe, shortId } from "../../format.js";
import { NodeLink } from "../../mesh/context.js";

export interface Participant {
  peer: string;
  role: Maybe<string>;
  /** The person whose node this is, or who this is if it equals `peer`. */
  person: Maybe<string>;
  person_name: Maybe<string>;
  /** The node's name, if that person has confirmed the node. */
  name: Maybe<string>;
}

export interface SpacePeople {
  access: string;
  people: Participant[];
}

export const Participants = createContext<Participant[]>([]);

export const isAdmin = (role: Maybe<string>) => role === "admin" || role === "owner";

export const isPerson = ({ peer, person }: Participant) => peer === person;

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
export function Who({ is }: { is: Participant }) {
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
