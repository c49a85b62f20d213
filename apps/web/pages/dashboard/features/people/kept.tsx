// The people whose keeper this node is.

import { useState } from "preact/hooks";

import { remove, route } from "../../../common/api.js";
import { Confirm, RowButton } from "../../../common/confirm.js";
import { count } from "../../../common/format.js";
import type { Person } from "../../../common/openapi.js";
import { Panel } from "../../../common/panel.js";
import type { Source } from "../../../common/source.js";
import { Table } from "../../../common/table.js";
import { Named } from "../spaces/participants.js";

const devicesOf = ({ nodes }: Person) =>
  nodes.filter((node) => !node.is_keeper && !node.is_removed);

export function Kept({ source }: { source: Source<Person[]> }) {
  const [chosen, choose] = useState<Person>();
  return (
    <Panel title="People that this node keeps" source={source}>
      {(people) => (
        <>
          <Table
            rows={people}
            id={({ id }) => id}
            empty="This node is nobody's keeper."
            columns={[
              ["Person", ({ name, id }) => <Named name={name} id={id} />, "text"],
              ["Devices", (person) => count(devicesOf(person).length), "number"],
              ["Spaces", ({ spaces }) => count(spaces.length), "number"],
              [
                "",
                (person) => (
                  <RowButton verb="Stop keeping" of={person.name} click={() => choose(person)} />
                ),
                "narrow",
              ],
            ]}
          />
          {chosen && (
            <Confirm
              key={chosen.id}
              verb="Stop and delete"
              act={() => remove(route`keeper/people/${chosen.id}`)}
              close={() => choose(undefined)}
            >
              Stop keeping <Named name={chosen.name} id={chosen.id} />? This deletes the spaces that
              are here only for them. If their devices are lost, these may be the last copies.
            </Confirm>
          )}
        </>
      )}
    </Panel>
  );
}
