// A space's people with their nodes, its other members, and expelling them.

import { useState } from "preact/hooks";

import { remove, route } from "../../../common/api.js";
import { Confirm, RowButton } from "../../../common/confirm.js";
import { shortId } from "../../../common/format.js";
import { Mark } from "../../../common/marks.js";
import type { SpaceParticipant, SpacePeople } from "../../../common/openapi.js";
import { Panel } from "../../../common/panel.js";
import type { Source } from "../../../common/source.js";
import { Table } from "../../../common/table.js";
import { NodeLink, useMesh } from "../../mesh/context.js";
import { Named, Who, isAdmin, isPerson } from "./participants.js";

interface Props {
  id: string;
  ownRole?: string;
  source: Source<SpacePeople>;
}

function nameOf(one: SpaceParticipant) {
  if (!one.person || isPerson(one)) return <Who is={one} />;
  return (
    <span class="hop">
      {one.name ? (
        <Named name={one.name} id={one.peer} />
      ) : (
        <>
          <NodeLink peer={one.peer} /> <Mark tone="plain">unconfirmed</Mark>
        </>
      )}
    </span>
  );
}

export function Members({ id, ownRole, source }: Props) {
  const [chosen, choose] = useState<SpaceParticipant>();
  const self = useMesh().value?.peer;
  const button = (one: SpaceParticipant, all: SpaceParticipant[]) => {
    if (one.peer === self) return <Mark tone="accent">this node</Mark>;
    // A person removes their own nodes on the People page, from all spaces at once.
    const isOwn = one.name && one.person === all.find(({ peer }) => peer === self)?.person;
    if (!isAdmin(ownRole) || !one.role || one.role === "owner" || isOwn) return null;
    const name = (isPerson(one) ? one.person_name : one.name) ?? shortId(one.peer);
    return <RowButton verb="Expel" of={name} click={() => choose(one)} />;
  };
  return (
    <Panel
      title="Members"
      about="People choose their own names, so tell them apart by their ids."
      source={source}
    >
      {({ people, access }) => (
        <>
          <Table
            rows={people}
            id={({ peer }) => peer}
            empty="Nobody has been granted a role."
            columns={[
              ["Member", nameOf, "text"],
              ["Role", ({ role }) => role ?? <Mark tone="bad">expelled</Mark>],
              ["", (one) => button(one, people), "narrow"],
            ]}
          />
          {chosen && (
            <Confirm
              key={chosen.peer}
              verb="Expel"
              needsWords={access === "private" && chosen.role === "admin" && ownRole !== "owner"}
              act={({ words }) => remove(route`spaces/${id}/members/${chosen.peer}`, { words })}
              close={() => choose(undefined)}
            >
              Expel <Who is={chosen} />
              {isPerson(chosen) && ", with all their devices and keepers"}? They keep what they
              have. Their writes that this node lacks are lost.
              {chosen.role === "admin" && " Only the space's owner can expel an admin."}
            </Confirm>
          )}
        </>
      )}
    </Panel>
  );
}
