import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";

import { count } from "./format.js";

/** How many rows a click adds. */
export const PAGE_ROWS = 50;

/** A heading, what a row shows below it, and its kind. Only text wraps. */
export type Column<T> = [
  heading: string,
  cell: (row: T) => ComponentChildren,
  kind?: "number" | "narrow" | "text",
];

interface Props<T> {
  rows: T[];
  /** Identifies a row, so that focus and selection stay with it when others come and go. */
  id: (row: T, index: number) => string | number;
  columns: (Column<T> | false)[];
  empty?: ComponentChildren;
  /** How many rows are shown at first. */
  first?: number;
  /** Whether a row has arrived while the page was open. It lights up once. */
  isFresh?: (row: T) => boolean;
}

export function Table<T>({ rows, id, columns, empty, isFresh, first = PAGE_ROWS }: Props<T>) {
  const [limit, setLimit] = useState(first);
  if (rows.length === 0)
    return typeof empty === "string" ? <p class="note">{empty}</p> : <>{empty}</>;
  const shown = columns.filter((column) => column !== false);
  return (
    <>
      <div class="scroll">
        <table>
          <thead hidden={shown.every(([heading]) => !heading)}>
            <tr>
              {shown.map(([heading, , kind]) => (
                <th scope="col" class={kind}>
                  {heading}
                </th>
              ))}
            </tr>
          </thead>
          <tbody>
            {rows.slice(0, limit).map((row, position) => (
              <tr key={id(row, position)} class={isFresh?.(row) ? "fresh" : undefined}>
                {shown.map(([heading, cell, kind], index) => (
                  <td class={kind} data-column={(index > 0 && heading) || undefined}>
                    {cell(row)}
                  </td>
                ))}
              </tr>
            ))}
          </tbody>
        </table>
      </div>
      {rows.length > limit && (
        <button onClick={() => setLimit(limit + PAGE_ROWS)}>
          Show more of {count(rows.length)}
        </button>
      )}
    </>
  );
}
