/** The view of the whole cluster. */
import type { JSX } from "preact";
import type { NodeOverview, Overview } from "../src/node/observe/contract.ts";
import { bytesText, notesOf, stateOf } from "../src/node/observe/rates.ts";
import { actorCount } from "./actors.tsx";
import { part } from "./api.ts";
import { Chart, colourOf } from "./chart.tsx";
import { Consumers } from "./consumers.tsx";
import { CrashNotice, useCrashes } from "./crashes.tsx";
import type { Moment } from "./moments.ts";
import { Action, Card, count, Figures, Table } from "./parts.tsx";
import { Picture } from "./picture.tsx";

const SLOW_LOOP_MS = 500;

/** Returns each warning once, with the nodes that it is about. */
function warningsOf(nodes: readonly NodeOverview[]): [string, string[]][] {
  const warnings = new Map<string, string[]>();
  for (const { nodeId, status, report, problem } of nodes) {
    const own = status === "down"
      ? ["This node has stopped, or cannot be reached. Start it again, or check its network."]
      : report === null
      ? [`There are no figures, because ${problem}.`]
      : [
        ...report.warnings,
        ...report.loopDelayMs > SLOW_LOOP_MS
          ? ["The event loop is blocked. Add nodes, or shorten your handlers."]
          : [],
      ];
    for (const each of own) warnings.set(each, [...warnings.get(each) ?? [], nodeId]);
  }
  return [...warnings];
}

export function ClusterView(
  { overview, moments }: { overview: Overview; moments: readonly Moment[] },
): JSX.Element {
  const nodes = [...moments.at(-1)?.nodes.values() ?? []],
    sum = (of: (node: typeof nodes[0]) => number | undefined): number =>
      nodes.reduce((total, node) => total + (of(node) ?? 0), 0);
  const [crashes, dismiss] = useCrashes(overview.crashed);
  const figures = {
    nodes: `${sum(({ status }) => Number(status === "up"))} of ${nodes.length + crashes.length}`,
    connections: count(sum(({ connections }) => connections)),
    subscriptions: count(sum(({ report }) => report?.subscriptions)),
    ...overview.documents > 0 && { "open documents": count(overview.documents) },
    ...actorCount(overview, "claims") > 0 && { "running actors": count(actorCount(overview, "running")) },
    "messages in / s": count(sum(({ rates }) => rates?.messagesIn)),
    "messages out / s": count(sum(({ rates }) => rates?.messagesOut)),
    "bytes out / s": bytesText(sum(({ rates }) => rates?.bytesOut)),
  };
  const rows = nodes.map(({ report, rates, ...node }, at) => [
    <span key="name">
      <i class="dot" style={{ background: colourOf(at) }} />
      <bdi>{node.nodeId}</bdi>
      {node.nodeId === overview.leaderId && <small>leader</small>}
    </span>,
    <span key="state" class={`state ${stateOf(node)}`}>{stateOf(node)}</span>,
    count(node.connections),
    count(rates?.messagesIn),
    count(rates?.messagesOut),
    rates ? `${count(100 * rates.cpu)} %` : "–",
    report?.residentBytes ? bytesText(report.residentBytes) : "–",
    report ? `${count(report.loopDelayMs)} ms` : "–",
    report?.runtime ?? "–",
    report?.version ?? "–",
    report &&
    (node.draining
      ? (
        <Action
          key={`resume ${node.nodeId}`}
          label="Resume"
          method="DELETE"
          path={`nodes/${part(node.nodeId)}/drain`}
        />
      )
      : (
        <Action
          key={`drain ${node.nodeId}`}
          label="Drain"
          isReversible
          method="POST"
          path={`nodes/${part(node.nodeId)}/drain`}
          harm={`Move the ${
            count(node.connections)
          } clients of ${node.nodeId} to the other nodes? It takes none until you resume it.`}
        />
      )),
  ]);
  return (
    <>
      {crashes.map((crash) => <CrashNotice key={crash.nodeId} crash={crash} dismiss={dismiss} />)}
      {warningsOf(nodes).map(([text, ids]) => (
        <p key={text + ids.join()} role="status" class="warning">
          <b>
            <bdi>{ids.join(", ")}</bdi>
          </b>{" "}
          {text}
        </p>
      ))}
      {notesOf(nodes).map((text) => (
        <p key={text} class="warning note">
          <b>Note</b> {text}
        </p>
      ))}
      {overview.leaderId === null && nodes.some(({ nodeId, report }) =>
        nodeId === overview.nodeId && report?.warnings.some((each) => each.includes("recover"))
      ) && (
        <div class="row">
          <Action
            label="Recover"
            method="POST"
            path="recover"
            harm={`Form the cluster anew from what ${overview.nodeId} has? Newer writes on the missing nodes are lost. Do this only if they are gone for good.`}
          />
        </div>
      )}
      <Figures of={figures} />
      <div class="top">
        <Card title="Links">
          <Picture leaderId={overview.leaderId} now={moments.at(-1)} before={moments.at(-2)} />
        </Card>
        <div class="charts">
          <Chart
            title="Connections"
            moments={moments}
            value={({ connections }) => connections}
          />
          <Chart title="Messages out / s" moments={moments} value={({ rates }) => rates?.messagesOut} />
          <Chart title="Processor, %" moments={moments} value={({ rates }) => rates && 100 * rates.cpu} />
          <Chart title="Event loop delay, ms" moments={moments} value={({ report }) => report?.loopDelayMs} />
        </div>
      </div>
      <Card title="Nodes">
        <Table
          head={[
            "Node",
            "State",
            "Connections",
            "In / s",
            "Out / s",
            "Processor",
            "Memory",
            "Delay",
            "Runtime",
            "Version",
            "Action",
          ]}
          rows={rows}
          empty=""
        />
      </Card>
      <Consumers />
    </>
  );
}
