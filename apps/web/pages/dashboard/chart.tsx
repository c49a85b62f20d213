// One line over time.

import { useEffect, useRef, useState } from "preact/hooks";
import uPlot from "uplot";

import { type Maybe, clock } from "../common/format.js";

const HEIGHT = 130;
/** A node that has just started shows at least this many seconds. */
const MIN_SPAN = 300;
const FONT = "11px system-ui, sans-serif";
const DARK = matchMedia("(prefers-color-scheme: dark)");

interface Props {
  title: string;
  /** In seconds since 1970. */
  times: number[];
  values: (number | null)[];
  format: (value: Maybe<number>) => string;
  /** The steps between the lines of the grid, if not the decimal ones. */
  steps?: number[];
}

/** A canvas knows no style sheet, so colours are looked up whenever it is drawn. */
const colour =
  (name: string, opacity = "") =>
  () =>
    getComputedStyle(document.body).getPropertyValue(name).trim() + opacity;

function options({ format, steps }: Props, point: (index: Maybe<number>) => void): uPlot.Options {
  const axis = { stroke: colour("--soft"), font: FONT, ticks: { show: false } };
  return {
    width: 0,
    height: HEIGHT,
    padding: [8, 14, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false, y: false } },
    scales: {
      x: { range: (_, first, last) => [Math.min(first, last - MIN_SPAN), last] },
      y: { range: (_, __, most) => [0, most > 0 ? most * 1.15 : 1] },
    },
    axes: [
      {
        ...axis,
        size: 24,
        space: 64,
        grid: { show: false },
        incrs: [60, 120, 300, 600, 1200, 1800],
        values: (_, times) => times.map((time) => clock(time * 1000).slice(0, 5)),
      },
      {
        ...axis,
        size: 68,
        space: 28,
        incrs: steps,
        grid: { stroke: colour("--line"), width: 1 },
        values: (_, values) => values.map(format),
      },
    ],
    series: [
      {},
      { stroke: colour("--accent"), fill: colour("--accent", "1f"), width: 2, points: { size: 3 } },
    ],
    hooks: { setCursor: [(plot) => point(plot.cursor.idx)] },
  };
}

export function Chart(props: Props) {
  const { title, times, values, format } = props;
  const box = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot | null>(null);
  const [pointed, point] = useState<Maybe<number>>(null);
  useEffect(() => {
    if (!box.current) return;
    const { clientWidth: width } = box.current;
    const made = (plot.current = new uPlot(
      { ...options(props, point), width },
      [[], []],
      box.current,
    ));
    const resize = new ResizeObserver(([entry]) =>
      made.setSize({ width: entry?.contentRect.width ?? width, height: HEIGHT }),
    );
    const redraw = () => made.redraw();
    resize.observe(box.current);
    DARK.addEventListener("change", redraw);
    return () => {
      DARK.removeEventListener("change", redraw);
      resize.disconnect();
      made.destroy();
    };
  }, []);
  useEffect(() => plot.current?.setData([times, values]), [times, values]);
  const index = pointed ?? values.length - 1;
  return (
    <figure class="chart">
      <figcaption>
        <span>{title}</span>
        <b>{format(values[index])}</b>
        {typeof pointed === "number" && <span>at {clock((times[index] ?? 0) * 1000)}</span>}
      </figcaption>
      <div ref={box} aria-hidden="true" />
    </figure>
  );
}
