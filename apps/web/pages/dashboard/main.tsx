// The dashboard: what surrounds every page, and which page an address names.

import "uplot/dist/uPlot.min.css";
import "./style.css";
import "./mesh/style.css";
import "./mesh/home.css";
import "./features/people/style.css";

import { render } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";

import { clock } from "../common/format.js";
import { AskForToken, Brand, readHash } from "../common/frame.js";
import type { Overview } from "../common/openapi.js";
import { type Source, refresh, useSource } from "../common/source.js";
import { Apps } from "./features/apps.js";
import { Charts, OwnCharts } from "./features/charts.js";
import { Groups } from "./features/groups.js";
import { Jobs, OneJob } from "./features/jobs.js";
import { People } from "./features/people.js";
import { Queues } from "./features/queues.js";
import { Services } from "./features/services.js";
import { Sites } from "./features/sites.js";
import { OneSpace, Spaces } from "./features/spaces.js";
import { Stores } from "./features/stores.js";
import { Tasks } from "./features/tasks.js";
import { OneTopic, Topics } from "./features/topics.js";
import { countCauses } from "./mesh/causes.js";
import { Mesh } from "./mesh/context.js";
import { Home } from "./mesh/home.js";
import { OneNode } from "./mesh/node.js";

const MENU = [
  "Mesh",
  "Charts",
  "Topics",
  "Services",
  "Spaces",
  "People",
  "Groups",
  "Stores",
  "Queues",
  "Jobs",
  "Sites",
  "Apps",
];
/** The pages that end with the charts of their feature. */
const CHARTED = ["topics", "services", "spaces", "groups", "stores", "queues", "jobs", "sites"];

function page([section, name, ...rest]: string[]) {
  switch (section) {
    case "mesh":
    case "nodes":
      return name ? <OneNode peer={name} /> : <Home />;
    case "charts":
      return <Charts peer={name} />;
    case "topics":
      return name ? <OneTopic name={name} /> : <Topics />;
    case "services":
      return <Services />;
    case "spaces":
      return name ? <OneSpace id={name} /> : <Spaces />;
    case "people":
      return <People />;
    case "groups":
      return <Groups chosen={name} />;
    case "stores":
      return <Stores />;
    case "queues":
      return name ? <Tasks queue={name} state={rest[0]} /> : <Queues />;
    case "jobs":
      return name ? <OneJob id={name} /> : <Jobs />;
    case "sites":
      return <Sites />;
    case "apps":
      return <Apps />;
    default:
      return <h1>There is no such page</h1>;
  }
}

const readAddress = () => readHash("mesh");

function App() {
  const [address, setAddress] = useState(readAddress);
  const mesh = useSource<Overview>("overview");
  const main = useRef<HTMLElement>(null);
  const key = JSON.stringify(address.slice(0, 2));
  useEffect(() => {
    addEventListener("hashchange", () => {
      setAddress(readAddress());
      scrollTo(0, 0);
      main.current?.focus({ preventScroll: true });
    });
  }, []);
  const section = address[0] === "nodes" ? "mesh" : address[0];
  const problems = countCauses(mesh.value);
  useEffect(() => {
    const title = MENU.find((item) => item.toLowerCase() === section);
    const parts = [title, mesh.value?.name, "Aether"].filter(Boolean);
    document.title = `${problems ? `(${problems}) ` : ""}${parts.join(" · ")}`;
  });
  return (
    <Mesh.Provider value={mesh}>
      <button class="small skip" onClick={() => main.current?.focus()}>
        Skip to the content
      </button>
      <Header section={section} problems={problems} name={mesh.value?.name} />
      <p id="notice" role="alert">
        {noticeOf(mesh)}
      </p>
      <main ref={main} tabIndex={-1}>
        {mesh.status === 401 ? (
          <AskForToken detail={mesh.error} retry={refresh} />
        ) : (
          <div key={key}>
            {page(address)}
            {address.length === 1 && CHARTED.includes(`${section}`) && <OwnCharts page={section} />}
          </div>
        )}
      </main>
    </Mesh.Provider>
  );
}

function noticeOf({ error, status, value, time }: Source<Overview>) {
  if (!error || status === 401) return null;
  const what = status ? `The node answers with HTTP status ${status}.` : error;
  return value ? `${what} What you see is stale: it is from ${clock(time)}.` : what;
}

const Header = (props: { section?: string; problems?: number; name?: string }) => (
  <header>
    <Brand />
    <nav id="where" aria-label="Pages">
      {MENU.map((item) => (
        <a
          href={`#/${item.toLowerCase()}`}
          aria-current={item.toLowerCase() === props.section ? "page" : undefined}
        >
          {item}
          {item === "Mesh" && Boolean(props.problems) && (
            <span class="badge">
              {props.problems}
              <span class="unseen"> problems</span>
            </span>
          )}
        </a>
      ))}
      <a href="explorer">Explorer</a>
    </nav>
    {props.name && <span class="aside">on {props.name}</span>}
  </header>
);

render(<App />, document.body);
