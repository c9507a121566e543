import type { JSX } from "preact";
import { useEffect, useRef } from "preact/hooks";
import uPlot from "uplot";
import type { NodeOverview } from "../src/node/observe/contract.ts";
import type { Rates } from "../src/node/observe/rates.ts";
import type { Moment } from "./moments.ts";
import { Card } from "./parts.tsx";

const HEIGHT = 140;
/** Each line is drawn so many pixels above the one before, so that equal lines stay apart. Many lines get less. */
const APART_PX = 2;
const APART_PX_MAX = 6;
const TIME_AXIS_PX = 24;
/** These colours suit both the dark and the light page. */
const AXIS = { stroke: "#7d8da2", grid: { stroke: "#7d8da226", width: 1 }, ticks: { show: false } };
const COMPACT = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 });

/** The first nodes get neither red nor green, which stand for states. */
const HUES = [212, 272, 184, 325, 32];

export const colourOf = (at: number): string => `hsl(${HUES[at] ?? at * 137.5 % 360} 62% 53%)`;

/** One line for each node, since the page was opened. */
export function Chart(props: {
  title: string;
  moments: readonly Moment[];
  value(node: NodeOverview & { rates: Rates | undefined }): number | undefined;
}): JSX.Element {
  const box = useRef<HTMLDivElement>(null), plot = useRef<uPlot | undefined>(undefined), { moments } = props;
  const ids = [...moments.at(-1)?.nodes.keys() ?? []];
  useEffect(() => {
    const element = box.current as HTMLDivElement;
    const made = plot.current = new uPlot(
      {
        width: element.clientWidth,
        height: HEIGHT,
        legend: { show: false },
        cursor: { show: false },
        scales: {
          x: { range: (_, min, max) => [Math.min(min, max - 30), max] },
          y: { range: (_, __, max) => [0, Math.max(max * 1.1, 1)] },
        },
        axes: [
          {
            ...AXIS,
            size: TIME_AXIS_PX,
            space: 90,
            values: (_, times) =>
              times.map((time) => new Date(time * 1_000).toLocaleTimeString([], { hour12: false })),
          },
          { ...AXIS, size: 44, values: (_, values) => values.map(COMPACT.format) },
        ],
        series: [{}, ...ids.map((_, at) => ({ stroke: colourOf(at), width: 1.5, points: { show: false } }))],
      },
      [[], ...ids.map(() => [])],
      element,
    );
    const observer = new ResizeObserver(() => made.setSize({ width: element.clientWidth, height: HEIGHT }));
    observer.observe(element);
    return () => (observer.disconnect(), made.destroy());
  }, [JSON.stringify(ids)]);
  useEffect(() => {
    const lineOf = (id: string): (number | null)[] =>
      moments.map(({ nodes }) => {
        const node = nodes.get(id);
        return node && node.status !== "down" ? props.value(node) ?? null : null;
      });
    const lines = ids.map(lineOf),
      top = lines.flat().reduce((most: number, each) => Math.max(most, each ?? 0), 1);
    const step = Math.min(APART_PX, APART_PX_MAX / ids.length) * top / (HEIGHT - 2 * TIME_AXIS_PX);
    plot.current?.setData([
      moments.map(({ time }) => time),
      ...lines.map((line, at) => line.map((value) => value === null ? null : value + at * step)),
    ]);
  }, [moments]);
  return (
    <Card title={props.title}>
      <div ref={box} class="chart" />
    </Card>
  );
}
