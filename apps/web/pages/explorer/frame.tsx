// What both explorers share: the header, the notices, and the loading of the page in the address.

import { type ComponentChildren, Fragment } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";

import { Refused, messageOf, route, sleep } from "../common/api.js";
import { AskForToken, Brand, readHash } from "../common/frame.js";
import { refresh } from "../common/source.js";
import { Health } from "./health.js";
import { Message } from "./parts.js";

export const PULSE_MS = 2000;

/** One showing of a page. Its address is `#/ID/KIND/WHAT`. */
export interface Visit {
  id: string;
  kind: string;
  what: string;
  /** Aborted when the page is left. */
  signal: AbortSignal;
  setMenu(links: [text: string, href: string][]): void;
  notify(text: string): void;
  reload(notice?: string): void;
}

interface Props {
  /** What can be searched for. */
  hint: string;
  dashboard: string;
  /** Returns the page, or nothing if it has gone to another address. */
  load(visit: Visit): Promise<ComponentChildren>;
}

export function redirect(hash: string) {
  location.replace(hash);
  return null;
}

/** Repeats a check while the page is shown, and says when the node stops answering it. */
export async function watchNode({ signal, notify, reload }: Visit, check: () => Promise<void>) {
  for (let wasDown = false; !signal.aborted; await sleep(PULSE_MS, signal)) {
    try {
      await check();
      if (wasDown && !signal.aborted) notify("");
      wasDown = false;
    } catch (error) {
      if (signal.aborted) return;
      const isRefusal = error instanceof Refused;
      // A 404 may pass: a node that restarts answers before it has its ledger again.
      if (isRefusal && error.status === 401) return reload();
      wasDown = true;
      const what = isRefusal ? `The node says: ${error.message}.` : "The node doesn't answer.";
      notify(`${what} This page may be out of date.`);
    }
  }
}

function Search({ id, hint }: { id: string; hint: string }) {
  const submit = (event: SubmitEvent) => {
    event.preventDefault();
    const form = event.currentTarget as HTMLFormElement;
    const what = `${new FormData(form).get("what")}`.trim();
    if (what) location.hash = route`#/${id}/search/${what}`;
    form.reset();
  };
  return (
    <form id="search" role="search" onSubmit={submit} autocomplete="off" hidden={!id}>
      <input name="what" type="search" spellcheck={false} aria-label="Search" placeholder={hint} />
    </form>
  );
}

function failure(error: unknown, reload: () => void) {
  const retry = () => {
    reload();
    refresh();
  };
  if (error instanceof Refused && error.status === 401) {
    return <AskForToken detail={error.message} retry={retry} />;
  }
  return (
    <>
      <Message title="Failed to load this page">{messageOf(error)}</Message>
      <button class="small" onClick={retry}>
        Try again
      </button>
    </>
  );
}

export function Explorer({ hint, dashboard, load }: Props) {
  const running = useRef<AbortController | null>(null);
  const [notice, notify] = useState("");
  const [menu, setMenu] = useState<[string, string][]>([]);
  const [shown, show] = useState<{ hash: string; page: ComponentChildren }>();
  async function reload(notice = "") {
    running.current?.abort();
    const { signal } = (running.current = new AbortController());
    const [id = "", kind = "", what = ""] = readHash();
    const { hash } = location;
    notify(notice);
    const visit = { id, kind, what, signal, setMenu, notify, reload };
    const page = await load(visit).catch((error) => failure(error, reload));
    // With a new key, the page keeps no state of the one before.
    if (page && !signal.aborted) show({ hash, page: <Fragment key={signal}>{page}</Fragment> });
  }
  useEffect(() => {
    addEventListener("hashchange", () => reload());
    void reload();
  }, []);
  useEffect(() => void scrollTo(0, 0), [shown?.hash]);
  const [id = ""] = readHash();
  const main = <main data-shown={shown?.hash}>{shown?.page}</main>;
  return (
    <div class="explorer">
      <header>
        <Brand />
        <nav id="where" aria-label="Pages">
          {id &&
            menu.map(([text, href]) => (
              <a href={href} aria-current={href === shown?.hash ? "page" : undefined}>
                {text}
              </a>
            ))}
        </nav>
        <Search id={id} hint={hint} />
        <a class="aside" href={dashboard}>
          Dashboard
        </a>
      </header>
      <p id="notice" role="alert">
        {notice || null}
      </p>
      {id ? <Health id={id}>{main}</Health> : main}
    </div>
  );
}
