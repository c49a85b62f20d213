// What this node has in a space.

import { route } from "../../../common/api.js";
import { NONE } from "../../../common/format.js";
import { Facts } from "../../../common/marks.js";
import type { SpaceContents } from "../../../common/openapi.js";
import { Card, Panel } from "../../../common/panel.js";
import { useSource } from "../../../common/source.js";

const TITLE = "Contents on this node";

export const Contents = ({ id }: { id: string }) => (
  <Panel title={TITLE} source={useSource<SpaceContents>(route`spaces/${id}/contents`)}>
    {({ maps, documents }) => (
      <Facts of={{ Maps: maps.join(", ") || NONE, Documents: documents.join(", ") || NONE }} />
    )}
  </Panel>
);

export const KeptContents = () => (
  <Card title={TITLE}>
    <div class="verdict notice inset">
      <div>
        <b>This node stores this space and can't read it.</b>
        <div>It is a keeper: it forwards encrypted entries and files, and has no key to them.</div>
      </div>
    </div>
  </Card>
);
