// The node's page on which the user allows or denies what apps ask for. It is drawn anew after an
// action, and never changes by itself, under a finger that clicks.

import { render } from "preact";
import { useEffect, useState } from "preact/hooks";

import { Empty } from "../common/actions.js";
import { Refused, get, messageOf } from "../common/api.js";
import { AskForToken, Brand } from "../common/frame.js";
import type { App, SpaceList, Status } from "../common/openapi.js";
import { AppCard } from "./card.js";

async function load() {
  const [apps, { spaces }, { peer }] = await Promise.all([
    get<App[]>("apps"),
    get<SpaceList>("spaces"),
    get<Status>("status"),
  ]);
  const named = apps.filter(({ name }) => `#${name}` === location.hash);
  const ownSpaces = spaces.flatMap(({ id, name }) => [id, name]);
  return { apps: named.length > 0 ? named : apps, ownSpaces, self: peer };
}

function Consent() {
  const [shown, show] = useState<Awaited<ReturnType<typeof load>>>();
  const [error, setError] = useState<unknown>();
  async function act(change?: Promise<unknown>) {
    try {
      await change;
      show(await load());
      setError(undefined);
    } catch (error) {
      setError(error);
    }
  }
  useEffect(() => {
    addEventListener("hashchange", () => act());
    void act();
  }, []);
  const needsToken = error instanceof Refused && [401, 403].includes(error.status);
  return (
    <>
      <header>
        <Brand name="Apps of this node" />
        <a class="aside" href="./">
          Dashboard
        </a>
      </header>
      <p id="notice" role="alert">
        {error && !needsToken ? messageOf(error) : null}
      </p>
      <main>
        {needsToken && <AskForToken detail={error.message} retry={act} />}
        {shown?.apps.map((app) => (
          <AppCard
            key={app.name}
            app={app}
            self={shown.self}
            ownSpaces={shown.ownSpaces}
            act={act}
          />
        ))}
        {shown?.apps.length === 0 && (
          <Empty type="aether app run FOLDER">This node serves no app yet.</Empty>
        )}
      </main>
    </>
  );
}

render(<Consent />, document.body);
