// The mark that shows a space's access mode.

import { route } from "../../../common/api.js";
import { NONE } from "../../../common/format.js";
import { Mark } from "../../../common/marks.js";
import type { SpacePeople } from "../../../common/openapi.js";
import { useSource } from "../../../common/source.js";
import { useMesh } from "../../mesh/context.js";
import type { From } from "../../mesh/gather.js";

/** The modes by space id. A mode never changes, so it is asked for only until it is known. */
const modes = new Map<string, string>();

export const Access = ({ mode }: { mode: string }) => (
  <Mark tone={mode === "private" ? "accent" : "plain"}>{mode}</Mark>
);

function AskedAccess({ id }: { id: string }) {
  const mode = useSource<SpacePeople>(route`spaces/${id}/people`).value?.access;
  if (mode) modes.set(id, mode);
  return mode ? <Access mode={mode} /> : <>{NONE}</>;
}

/** Shows the mode of a space that this node has. Other nodes don't report theirs. */
export function AccessOf({ replicas }: { replicas: From<{ id: string }>[] }) {
  const self = useMesh().value?.peer;
  const own = replicas.find(({ from }) => from === self);
  if (!own) return <span title="Unknown: this node doesn't have the space">{NONE}</span>;
  const mode = modes.get(own.id);
  return mode ? <Access mode={mode} /> : <AskedAccess id={own.id} />;
}
