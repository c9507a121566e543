/** The commands `status`, `top` and `connections`. */
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import type { ClusterView, ConnectionInfo } from "../mod.ts";
import type { Overview } from "../src/node/observe/contract.ts";
import {
  byNodeId,
  bytesText,
  crashText,
  NO_ANSWER,
  notesOf,
  ratesOf,
  stateOf,
} from "../src/node/observe/rates.ts";
import { type Api, part } from "./api.ts";
import { EXIT, report, table, write } from "./terminal.ts";
import { notReached } from "./channels.ts";

const PAGE_MAX = 1_000;
const CLEAR_SCREEN = "\x1b[H\x1b[2J";

function crashesIn({ crashed }: Overview): string[] {
  return crashed.map(({ nodeId, time }) => `${nodeId}: ${crashText(new Date(time).toISOString())}`);
}

/** Returns the `publicUrl` if several nodes have one, and it is the same. It then tells no node from another. */
function balancerOf({ nodes }: ClusterView): string | undefined {
  const urls = nodes.flatMap(({ publicUrl }) => publicUrl ?? []);
  return urls.length > 1 && new Set(urls).size === 1 ? urls[0] : undefined;
}

export async function status(api: Api, options: { json?: boolean }): Promise<number> {
  const view = await api.json<ClusterView>("/api/cluster");
  const overview = await api.json<Overview>("/api/overview");
  const warnings = overview.nodes.flatMap(({ nodeId, report, problem }) =>
    (report?.warnings ?? (problem === NO_ANSWER ? [problem] : [])).map((each) => `${nodeId}: ${each}`)
  );
  warnings.push(...crashesIn(overview));
  const nodes = view.nodes.map((node) => {
    const report = overview.nodes.find(({ nodeId }) => nodeId === node.nodeId)?.report;
    return { ...node, version: report?.version ?? null, nodeUrl: report?.nodeUrl ?? null };
  });
  const balancer = balancerOf(view);
  const rows = nodes.toSorted(byNodeId).map((node) => [
    node.nodeId,
    stateOf(node) + (node.nodeId === view.leaderId ? ", leader" : ""),
    node.connections,
    node.nodeId === view.nodeId || node.status === "down" || node.latencyMs === null
      ? null
      : `${node.latencyMs.toFixed(1)} ms`,
    balancer === undefined ? node.publicUrl : node.nodeUrl,
    node.version,
  ]);
  const lines = table(["NODE", "STATE", "CONNECTIONS", "LATENCY", "URL", "VERSION"], rows);
  if (balancer !== undefined) lines.push(`clients reach all nodes at ${balancer}`);
  if (view.engine) lines.push("Redis keeps the shared state and the logs");
  const absent = view.raft.members.filter(({ status, witness }) => status === "down" && !witness).map((
    { nodeId },
  ) => nodeId);
  if (absent.length > 0) {
    lines.push(`absent members: ${absent.join(", ")}; if one is gone for good, run flotilla remove-node ID`);
  }
  const notes = notesOf(overview.nodes);
  await report(
    options,
    { ...view, nodes, warnings, notes },
    ...lines,
    ...notes.map((each) => `note: ${each}`),
    ...warnings.map((each) => `warning: ${each}`),
  );
  const isWhole = view.nodes.every(({ status }) => status === "up") &&
    view.nodes.some(({ draining }) => !draining);
  return warnings.length === 0 && isWhole ? EXIT.done : EXIT.failed;
}

export async function top(api: Api, options: { json?: boolean; count?: number }): Promise<void> {
  let before = await api.json<Overview>("/api/overview");
  for (let left = options.count ?? Infinity; left > 0; left--) {
    await sleep(1_000);
    const now = await api.json<Overview>("/api/overview"),
      earlier = new Map(before.nodes.map((node) => [node.nodeId, node.report]));
    const nodes = now.nodes.map((node) => ({
      ...node,
      rates: ratesOf(earlier.get(node.nodeId), node.report),
    }));
    const rows = nodes.toSorted(byNodeId).map(({ report, rates, ...node }) => [
      node.nodeId,
      stateOf(node),
      node.connections,
      rates?.messagesIn.toFixed(0),
      rates?.messagesOut.toFixed(0),
      rates && `${bytesText(rates.bytesOut)}/s`,
      rates && `${(100 * rates.cpu).toFixed(0)} %`,
      report?.residentBytes && bytesText(report.residentBytes),
      report && `${report.loopDelayMs.toFixed(0)} ms`,
      report?.runtime ?? node.problem,
    ]);
    if (process.stdout.isTTY && !options.json) await write(CLEAR_SCREEN);
    const head = [
      "NODE",
      "STATE",
      "CONNECTIONS",
      "IN/S",
      "OUT/S",
      "BYTES OUT",
      "CPU",
      "MEMORY",
      "DELAY",
      "RUNTIME",
    ];
    const warnings = crashesIn(now).map((each) => `warning: ${each}`);
    await report(options, { ...now, nodes }, ...table(head, rows), ...warnings, "");
    before = now;
  }
}

export async function connections(
  api: Api,
  prefix: string | undefined,
  options: { json?: boolean; user?: string; node?: string; limit: number },
): Promise<void> {
  const { user, node, limit } = options, found: Partial<ConnectionInfo>[] = [];
  let after: string | null | undefined;
  if (user !== undefined) {
    const { connections, unknown } = await api.json<{ connections: ConnectionInfo[]; unknown?: number }>(
      `/api/users/${part(user)}`,
    );
    if (unknown) console.error(`${notReached(unknown)}, so the list may be incomplete.`);
    const wanted = connections.filter(({ connectionId, nodeId }) =>
      connectionId.startsWith(prefix ?? "") && nodeId === (node ?? nodeId)
    );
    found.push(...wanted.slice(0, limit).map((each) => ({ ...each, userId: user })));
  }
  while (user === undefined && after !== null && found.length < limit) {
    const query = { prefix, node, after, limit: Math.min(limit - found.length, PAGE_MAX) };
    const page = await api.json<{ connections: ConnectionInfo[]; next: string | null }>("/api/connections", {
      query,
    });
    found.push(...page.connections);
    after = page.next;
  }
  const rows = found.map((
    { connectionId, userId, nodeId, remoteAddress, connectedAt },
  ) => [connectionId, userId, nodeId, remoteAddress, connectedAt && new Date(connectedAt).toISOString()]);
  await report(options, found, ...table(["CONNECTION", "USER", "NODE", "ADDRESS", "SINCE"], rows));
  if (after && !options.json) console.error("There are more; raise --limit.");
}
