// What a removal or a recovery did in each space.

import { useEffect } from "preact/hooks";

import { route } from "../../../common/api.js";
import { Mark } from "../../../common/marks.js";
import type { SpaceReport } from "../../../common/openapi.js";
import { Card } from "../../../common/panel.js";
import { Table } from "../../../common/table.js";
import { Who } from "../spaces/participants.js";

export interface Reported {
  done: "removed" | "recovered";
  spaces: SpaceReport[];
}

const TEXTS = {
  removed: {
    title: "Report of the removal",
    about:
      "Members that a removed device has let in stay. Open the space, and expel those that you don't know.",
  },
  recovered: {
    title: "Report of the recovery",
    about: "The earlier devices still have access. Remove those that are lost.",
  },
};

const admittedOf = ({ admitted }: SpaceReport) =>
  admitted.length === 0
    ? "nobody"
    : admitted.map((one) => (
        <div>
          <Who is={one} /> {one.role}
        </div>
      ));

export function Report({ done, spaces, close }: Reported & { close: () => void }) {
  useEffect(() => {
    scrollTo(0, 0);
  }, [spaces]);
  const state = ({ problem }: SpaceReport) => (
    <>
      <Mark tone={problem ? "warn" : "good"}>{problem ? "unfinished" : done}</Mark>
      {problem && <small>{problem}</small>}
    </>
  );
  return (
    <Card {...TEXTS[done]}>
      <Table
        rows={spaces}
        id={({ id }) => id}
        first={Infinity}
        empty="Done. The person has no spaces."
        columns={[
          // A new tab leaves the report open, and gets the token from its opener.
          [
            "Space",
            ({ id, name }) => (
              <a href={route`#/spaces/${id}`} target="_blank" rel="opener">
                {name}
              </a>
            ),
            "text",
          ],
          ["State", state, "text"],
          ["Let in by a removed device", admittedOf, "text"],
        ]}
      />
      <button onClick={close}>Close the report</button>
    </Card>
  );
}
