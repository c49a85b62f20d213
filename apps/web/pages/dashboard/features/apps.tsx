// The web apps that this node serves.

import { type Maybe, NONE, count } from "../format.js";
import { NodeLink } from "../mesh/context.js";
import { Empty } from "../parts/actions.js";
import { Mark } from "../parts/marks.js";
import { Panel } from "../parts/panel.js";
import { Table } from "../parts/table.js";
import { useSource } from "../source.js";

interface Access {
  kind: string;
  name: string;
  write: boolean;
}

interface App {
  name: string;
  url: string;
  publisher: Maybe<string>;
  grants: Access[];
  requests: Access[];
  guests: string[];
}

const listOf = (list: Access[], tone: "plain" | "warn") =>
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
