// Removing a lost device or a keeper.

import { useState } from "preact/hooks";

import { Refused, remove, route } from "../../../common/api.js";
import { Confirm } from "../../../common/confirm.js";
import type { PersonNode, SpaceReport } from "../../../common/openapi.js";
import { Named } from "../spaces/participants.js";
import type { Reported } from "./report.js";

interface Props {
  node: PersonNode;
  report: (reported: Reported) => void;
  close: () => void;
}

export function Removal({ node, report, close }: Props) {
  const [isUnsynced, setUnsynced] = useState(false);
  const act = async ({ words = "", force = "false" }) => {
    const path = route`person/nodes/${node.peer}?force=${force}`;
    try {
      const spaces = await remove<SpaceReport[]>(path, { words, isSlow: true });
      report({ done: "removed", spaces });
    } catch (error) {
      setUnsynced(error instanceof Refused && error.status === 409);
      throw error;
    }
  };
  return (
    <Confirm
      verb="Remove for good"
      needsWords
      act={act}
      close={close}
      more={isUnsynced && <Force />}
    >
      Remove <Named name={node.name} id={node.peer} />? It gets nothing that is written afterwards,
      and can't be linked again.
    </Confirm>
  );
}

const Force = () => (
  <>
    <p>
      If you force the removal, the device's writes that this node lacks are{" "}
      <b>lost for good, on all nodes</b>.
    </p>
    <button class="small danger" name="force" value="true">
      Force the removal
    </button>
  </>
);
