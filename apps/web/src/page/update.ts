// Tells an open page of the app's next version.

import { live, type Live, type Stop } from "../live.js";
import type { ClientContext } from "../session.js";
import { coalesce } from "../util.js";
import { showNotice } from "./notice.js";
import { greetWorker, loadedVersion, reloadInto, storeRelease } from "./worker.js";

/** What stands for the version of a development server, which has none. */
const DEVELOPMENT = "development";

/**
 * The version that this page can switch to, or `undefined` while it has the current one. Unless
 * the app watches this, a notice on the page offers the switch.
 */
export interface Update extends Live<string | undefined> {
  /** Reloads the page into the current version. Unsent edits stay. */
  apply(this: void): Promise<void>;
}

export function watchUpdates({ routes, session, storage, isPage, closed }: ClientContext): Update {
  let own = isPage ? loadedVersion() : undefined;
  let isWatched = false;
  const latest = () => session().release ?? session().version ?? DEVELOPMENT;
  const apply = async () => {
    if (!isPage) return;
    // Writes are stored in order, so an empty one waits for the edits before it.
    await storage.write([]).catch(console.warn);
    await reloadInto(latest());
  };
  const offer = (): void => {
    const actions = { Reload: apply, Later: () => showNotice("update") };
    const notice = { text: "A new version of this app is ready.", actions };
    showNotice("update", next.get() && !isWatched ? notice : undefined);
  };
  const setWatched = (is: boolean): void => {
    isWatched = is;
    offer();
  };
  const [next, setNext] = live<string | undefined>(undefined, (): Stop => {
    setWatched(true);
    return () => setWatched(false);
  });

  const check = coalesce(async () => {
    const version = latest();
    const isOnline = routes.online.get();
    if (session().release === undefined) return;
    if (isPage && own !== DEVELOPMENT)
      own = (await greetWorker(own, isOnline ? version : undefined)) ?? own;
    if (!isOnline) return;
    own ??= version;
    // Once the version is stored, the switch also works offline.
    if (isPage) await storeRelease();
    const other = version === own ? undefined : version;
    if (other === next.get() || version !== latest()) return;
    setNext(other);
    offer();
  });
  routes.online.watch(check);
  const workers = isPage ? navigator.serviceWorker : undefined;
  workers?.addEventListener("controllerchange", check, { signal: closed });
  return { ...next, apply };
}
