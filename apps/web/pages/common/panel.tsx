// The card that shows one route's answer, and contains its failures.

import type { ComponentChildren } from "preact";
import { useEffect, useErrorBoundary } from "preact/hooks";

import { messageOf } from "./api.js";
import { clock } from "./format.js";
import { Mark } from "./marks.js";
import type { Source } from "./source.js";

interface Content<T> {
  source: Source<T>;
  children: (value: T) => ComponentChildren;
}

function Render<T>({ value, children }: { value: T; children: Content<T>["children"] }) {
  return <>{children(value)}</>;
}

/** Shows an answer. If it is malformed, says so until the next one comes. */
export function Answer<T>({ source: { value }, children }: Content<T>) {
  const [error, reset] = useErrorBoundary();
  useEffect(() => {
    if (error) reset();
  }, [value]);
  if (error) return <p class="note bad">This answer can't be shown: {messageOf(error)}</p>;
  return value === undefined ? null : <Render value={value}>{children}</Render>;
}

export function Panel<T>(props: Content<T> & { title: string; about?: ComponentChildren }) {
  const { path, value, error, time } = props.source;
  const isStale = value !== undefined && error !== undefined;
  return (
    <section class={isStale ? "card stale" : "card"} aria-label={props.title}>
      <div class="head">
        <h2>{props.title}</h2>
        {isStale && <Mark tone="warn">stale since {clock(time)}</Mark>}
        <RouteLink path={path} />
      </div>
      {props.about && <p class="soft">{props.about}</p>}
      {error && props.source.status !== undefined && <p class="note bad">{error}</p>}
      {value === undefined && props.source.status === undefined && (
        <p class="note">{error ?? "Loading…"}</p>
      )}
      <Answer source={props.source}>{props.children}</Answer>
    </section>
  );
}

/** A card that shows no route, such as one with a form. */
export const Card = (props: { title: string; about?: string; children: ComponentChildren }) => (
  <section class="card" aria-label={props.title}>
    <div class="head">
      <h2>{props.title}</h2>
    </div>
    {props.about && <p class="soft">{props.about}</p>}
    {props.children}
  </section>
);

export const RouteLink = ({ path }: { path: string }) => (
  <a class="route" href={`v1/${path}`} title={`GET /v1/${path}`} aria-label={`GET /v1/${path}`}>
    JSON
  </a>
);
