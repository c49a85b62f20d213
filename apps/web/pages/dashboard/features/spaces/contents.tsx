// What this node has in a space.

import { route } from "../../api.js";
import { NONE } from "../../format.js";
import { Facts } from "../../parts/marks.js";
import { Card, Panel } from "../../parts/panel.js";
import { useSource } from "../../source.js";

const TITLE = "Contents on this node";

export const Contents = ({ id }: { id: string }) => (
  <Panel
    title={TITLE}
    source={useSource<{ maps: string[]; documents: string[] }>(route`spaces/${id}/contents`)}
  >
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
