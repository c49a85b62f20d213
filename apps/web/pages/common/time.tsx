// Times, given in milliseconds since 1970.

import { useEffect, useState } from "preact/hooks";

import { ago } from "./format.js";

/** Shows a time in the reader's zone and language. */
export function When({ time }: { time: number | bigint }) {
  const date = new Date(Number(time));
  if (Number.isNaN(date.getTime())) return <>never</>;
  return (
    <time dateTime={date.toISOString()} title={date.toISOString()}>
      {date.toLocaleString(undefined, { dateStyle: "medium", timeStyle: "medium" })}
    </time>
  );
}

/** Shows how long ago something was, and keeps counting. */
export function Age({ time }: { time: number }) {
  const [, tick] = useState(0);
  useEffect(() => {
    const timer = setInterval(() => tick(Date.now()), 1000);
    return () => clearInterval(timer);
  }, []);
  return <time title={new Date(time).toLocaleString()}>{ago(Math.min(time, Date.now()))}</time>;
}
