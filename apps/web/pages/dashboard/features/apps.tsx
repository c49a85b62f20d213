// The web apps that this node serves.

import { Empty } from "../../common/actions.js";
import { NONE, count } from "../../common/format.js";
import { Mark } from "../../common/marks.js";
import type { App, AppGrant, AppRequest } from "../../common/openapi.js";
import { Panel } from "../../common/panel.js";
import { useSource } from "../../common/source.js";
import { Table } from "../../common/table.js";
import { NodeLink } from "../mesh/context.js";

const listOf = (list: (AppGrant | AppRequest)[], tone: "plain" | "warn") =>
  list.length === 0 ? (
    NONE
  ) : (
    <span class="row">
      {list.map(({ kind, name, write }) => (
        <Mark tone={tone}>{`${kind} ${name}${write ? "" : " (read)"}`}</Mark>
      ))}
    </span>
  );

export const Apps = () => (
  <>
    <h1>Apps</h1>
    <Panel
      title="Apps of this node"
      about={<a href="apps">Choose what they may use</a>}
      source={useSource<App[]>("apps")}
    >
      {(apps) => (
        <Table
          rows={apps}
          id={(app) => app.name}
          empty={<Empty type="aether app publish FOLDER">This node serves no app.</Empty>}
          columns={[
            ["App", (app) => <a href={app.url}>{app.name}</a>, "text"],
            ["Publisher", ({ publisher }) => (publisher ? <NodeLink peer={publisher} /> : NONE)],
            ["May use", (app) => listOf(app.grants, "plain"), "text"],
            ["Asks for", (app) => listOf(app.requests, "warn"), "text"],
            ["Guests", (app) => count(app.guests.length), "number"],
          ]}
        />
      )}
    </Panel>
  </>
);
