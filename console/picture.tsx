/** The nodes in a ring. A link's colour shows its latency, and its moving dots its traffic. */
import type { JSX } from "preact";
import { bytesText, stateOf } from "../src/node/observe/rates.ts";
import { colourOf } from "./chart.tsx";
import type { Moment } from "./moments.ts";
import { count } from "./parts.tsx";

/** Only the busiest directions are animated, and only above the traffic of an idle link, in bytes a second. */
const FLOWS_MAX = 24;
const IDLE_BYTES = 2_000;
const FAST_MS = 10;
const SLOW_MS = 100;
/** With more nodes, there is no room for the labels of links. */
const LABELLED_MAX = 5;
/** With more nodes, level names would overlap, so they point away from the centre. */
const LEVEL_NAMES_MAX = 10;
const NAME_CHARS = { level: 16, radial: 8 };

/** Places a text `gap` beyond the point (x, y), as seen from the centre, and never upside down. */
function outwards(x: number, y: number, gap: number): JSX.IntrinsicElements["text"] {
  return {
    transform: `rotate(${Math.atan(y / x) * 180 / Math.PI}) translate(${x < 0 ? -gap : gap} 3)`,
    style: { textAnchor: x < 0 ? "end" : "start" },
  };
}

export function Picture(
  { leaderId, now, before }: { leaderId: string | null; now?: Moment; before?: Moment },
): JSX.Element {
  const nodes = [...now?.nodes.values() ?? []],
    isRadial = nodes.length > LEVEL_NAMES_MAX,
    radius = isRadial ? Math.min(14, 270 / nodes.length) : Math.min(34, 330 / nodes.length),
    ring = nodes.length > 1 ? (isRadial ? 140 : 165) - radius : 0,
    nameChars = NAME_CHARS[isRadial ? "radial" : "level"];
  const places = new Map(nodes.map(({ nodeId }, at) => {
    const angle = 2 * Math.PI * at / nodes.length - (nodes.length === 2 ? Math.PI : Math.PI / 2);
    return [nodeId, {
      x: 1.2 * ring * Math.cos(angle),
      y: ring * Math.sin(angle) + (nodes.length === 3 ? ring / 5 : 0),
    }];
  }));
  const directions = nodes.flatMap(({ nodeId: from, report }) =>
    (report?.links ?? []).flatMap((link) => {
      const start = places.get(from),
        end = places.get(link.nodeId),
        earlier = before?.nodes.get(from)?.report;
      const sent = earlier?.links.find(({ nodeId }) => nodeId === link.nodeId)?.bytesSent ?? link.bytesSent;
      const rate = report && earlier && report.at > earlier.at
        ? (link.bytesSent - sent) * 1_000 / (report.at - earlier.at)
        : 0;
      return start && end
        ? [{
          ...link,
          from,
          rate,
          key: JSON.stringify([from, link.nodeId]),
          line: { x1: start.x, y1: start.y, x2: end.x, y2: end.y },
        }]
        : [];
    })
  );
  const links = directions.filter(({ from, nodeId }) => from < nodeId || !now?.nodes.get(nodeId)?.report);
  const flows = directions.filter(({ rate, status }) => status === "up" && rate > IDLE_BYTES)
    .sort((one, other) => other.rate - one.rate).slice(0, FLOWS_MAX).sort((one, other) =>
      one.key < other.key ? -1 : 1
    );
  return (
    <svg
      viewBox="-220 -190 440 380"
      role="img"
      aria-label={`${nodes.length} nodes and their links`}
      class={nodes.length > LABELLED_MAX ? "many" : ""}
    >
      {links.map(({ key, line, status, latencyMs }) => (
        <line
          key={key}
          {...line}
          class={`link ${
            status !== "up"
              ? "broken"
              : (latencyMs ?? 0) > SLOW_MS
              ? "slow"
              : (latencyMs ?? 0) > FAST_MS
              ? "medium"
              : ""
          }`}
        />
      ))}
      {flows.map(({ key, line, rate, from }) => (
        <line
          key={key}
          {...line}
          class="flow"
          style={{
            stroke: colourOf(nodes.findIndex(({ nodeId }) => nodeId === from)),
            strokeWidth: 1.5 * Math.log10(rate) - 1,
          }}
        />
      ))}
      {nodes.length <= LABELLED_MAX &&
        links.filter(({ status }) => status === "up").map(({ key, line, latencyMs, rate, from, nodeId }) => (
          <text key={key} class="label" x={(line.x1 + line.x2) / 2} y={(line.y1 + line.y2) / 2 - 8}>
            {latencyMs?.toFixed(1)} ms · {bytesText(Math.max(
              rate + (directions.find((back) => back.from === nodeId && back.nodeId === from)?.rate ?? 0),
              0,
            ))}/s
          </text>
        ))}
      {nodes.map((node, at) => {
        const { x = 0, y = 0 } = places.get(node.nodeId) ?? {},
          name = node.nodeId.length > nameChars ? `…${node.nodeId.slice(1 - nameChars)}` : node.nodeId;
        return (
          <g key={node.nodeId} class={`node ${stateOf(node)}`} transform={`translate(${x} ${y})`}>
            <title>{node.nodeId}: {stateOf(node)}, {count(node.connections)} connections</title>
            <circle r={radius} style={{ stroke: colourOf(at) }} />
            {radius > 20 && (
              <text class="number" y={5}>{node.status === "down" ? "gone" : count(node.connections)}</text>
            )}
            <text {...isRadial ? outwards(x, y, radius + 5) : { y: y < 0 ? -radius - 7 : radius + 15 }}>
              {node.nodeId === leaderId && "★ "}
              {name}
            </text>
          </g>
        );
      })}
    </svg>
  );
}
