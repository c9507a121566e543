/** The table of all metrics. No label is a connection, a user or a channel. */
import type { ClusterStats, ClusterView, ConsumerInfo } from "../contract.ts";
import type { ClusterManager } from "../manager.ts";
import { VERSION } from "../../lib/version.ts";
import { accountLimits } from "../../lib/load/ledger.ts";
import { Scheduler } from "../../lib/load/scheduler.ts";
import { BOUNDS_MS, type Histogram, type Tally } from "../../lib/load/tally.ts";
import { type Usage, usage } from "../../lib/runtime/usage.ts";
import type { LoopDelay } from "./loop_delay.ts";

interface Sources {
  readonly cluster: ClusterManager;
  readonly stats: ClusterStats;
  readonly view: ClusterView;
  readonly tally: Tally;
  readonly used: Usage;
  readonly loop: LoopDelay;
}

type Value = number | boolean | null | undefined | Histogram;

export interface Metric {
  readonly name: string;
  readonly type: "counter" | "gauge" | "histogram";
  readonly help: string;
  /** With a label, `read` returns one value for each of its values. */
  readonly label: string | undefined;
  read(sources: Sources): Value | Readonly<Record<string, Value>>;
}

/** One line of the Prometheus format. Its name has a suffix if the metric is a histogram. */
export interface Sample {
  readonly name: string;
  readonly labels: Readonly<Record<string, string>>;
  readonly value: number;
}

/** `head` is like `closed_total{code}`. */
function metric(head: string, help: string, read: Metric["read"], type?: Metric["type"]): Metric {
  const [name = "", label] = head.split(/[{}]/);
  return {
    name: name.startsWith("process_") ? name : `flotilla_${name}`,
    type: type ?? (name.endsWith("_total") ? "counter" : "gauge"),
    help,
    label,
    read,
  };
}

const peersOf = ({ view }: Sources): ClusterView["nodes"] => view.nodes.slice(1);
const backlogs = (read: (backlog: ConsumerInfo["backlog"]) => number): Metric["read"] => ({ cluster }) =>
  Object.fromEntries(cluster.node.consumers.known.map(({ name, backlog }) => [name, read(backlog)]));
const handlers = (count: "handled" | "failures"): Metric["read"] => ({ cluster }) =>
  Object.fromEntries(cluster.node.consumers.counts.map(([name, counts]) => [name, counts[count]]));

function peersByStatus(sources: Sources): Record<string, number> {
  const count = (wanted: string): number => peersOf(sources).filter(({ status }) => status === wanted).length;
  const crashed = sources.cluster.node.crashes.missingFrom(sources.view.nodes);
  return { up: count("up"), suspect: count("suspect"), down: count("down") + crashed.length };
}

// deno-fmt-ignore
export const METRICS: readonly Metric[] = [
  metric("build_info{version}", "Always 1; the label is the release of Flotilla", () => ({ [VERSION]: 1 })),
  metric("ready", "1 while this node accepts clients", ({ cluster }) => cluster.ready),
  metric("warnings", "Problems that need an operator; /healthz names them", ({ cluster }) => cluster.warnings.length),
  metric("connections", "Connections of this node", ({ view }) => view.connections.local),
  metric("opened_total", "Connections that this node has accepted", ({ tally }) => tally.opened),
  metric("closed_total{code}", "Connections that have ended; the codes of applications count as other", ({ tally }) => ({ 1000: 0, 1001: 0, 1006: 0, ...Object.fromEntries(tally.closed) })),
  metric("refusals_total{reason}", "Requests and sockets that this node has refused or closed", ({ stats }) => stats.rejected),
  metric("messages_total{outcome}", "Messages to single connections, counted on the node that was called", ({ stats }) => stats.routed),
  metric("publications_total", "Publications to channels, users and everybody, counted on the node that was called", ({ tally }) => tally.publications),
  metric("failed_publications_total", "Publications whose call has rejected", ({ tally }) => tally.failedPublications),
  metric("delivery_seconds{kind}", "Time from a call until its message has arrived, or until its publication is confirmed", ({ tally }) => ({ message: tally.messageMs, publication: tally.publicationMs }), "histogram"),
  metric("client_messages_total{direction}", "WebSocket messages from and to this node's clients", ({ tally, stats }) => ({ in: tally.messagesIn, out: stats.messagesOut })),
  metric("client_bytes_total{direction}", "Their size; incoming text counts one byte for each character", ({ tally, stats }) => ({ in: tally.bytesIn, out: stats.bytesOut })),
  metric("subscriptions", "Subscriptions of this node's connections to channels", ({ tally }) => tally.subscriptions),
  metric("documents", "Shared documents that are open on this node", ({ tally }) => tally.documents),
  metric("actors", "Actors that this node runs", ({ tally }) => tally.actors.running),
  metric("actor_claims_total", "Starts of actors on this node", ({ tally }) => tally.actors.claims),
  metric("fenced_actors_total", "Actors whose write the store has refused, because another node had taken them over", ({ tally }) => tally.actors.fenced),
  metric("late_alarms_total", "Alarms of actors that have rung more than a second late", ({ tally }) => tally.actors.lateAlarms),
  metric("streams", "Streams that are open", ({ stats }) => stats.streams.streams),
  metric("recoveries_total{result}", "Returning clients that asked a history for what they had missed", ({ tally }) => tally.recoveries),
  metric("log_writes_total{result}", "Writes of this node to logs and histories", ({ cluster }) => cluster.node.logs.writes),
  metric("redis_boundaries_total{result}", "Restarts, failovers and moves in Redis, counted for each of its 256 buckets of logs; a lossy one is told as a gap", ({ cluster }) => cluster.node.logs.boundaries),
  metric("redis_round_trip_seconds", "Time from a call to the Redis of engine or logs.store until its answer; an idle node calls every three seconds", ({ cluster }) => cluster.node.logs.roundTripMs, "histogram"),
  metric("feed_lag_seconds", "For how long this node has been behind in passing a history or an inbox to its subscribers; the longest of all, or 0", ({ cluster }) => cluster.node.channels.histories.lagMs / 1_000),
  metric("log_bytes", "Size of this node's copy of all logs and histories", ({ cluster }) => cluster.node.logs.fill?.bytes),
  metric("log_limit_bytes", "The option logs.bytesMax, if this node has such a copy", ({ cluster }) => cluster.node.logs.fill?.bytesMax),
  metric("log_fill_ratio", "Used share of the store's fullest limit: logs.bytesMax, logs.countMax, or maxmemory of Redis", ({ cluster }) => cluster.node.logs.fullness),
  metric("consumer_events_total{consumer}", "Events that a consumer has handled on this node", handlers("handled")),
  metric("consumer_failures_total{consumer}", "Calls of its handler that have failed", handlers("failures")),
  metric("consumer_backlog_events{consumer}", "Events that wait for a consumer; equal on all nodes, and a few seconds old", backlogs(({ events }) => events)),
  metric("consumer_backlog_fill_ratio{consumer}", "Used share of its backlogBytesMax", backlogs(({ bytes, bytesMax }) => bytes / bytesMax)),
  metric("consumer_backlog_age_seconds{consumer}", "How long its oldest event has waited", backlogs(({ ageMs }) => ageMs / 1_000)),
  metric("index_names{use}", "With engine: connections, users and channels that this node holds, or only sends to", ({ stats: { index } }) => index === null ? undefined : { held: index.names - index.followed, followed: index.followed }),
  metric("index_filled", "1 while Redis has all these names; otherwise nodes send to each other in case of doubt", ({ stats }) => stats.index?.isFilled),
  metric("peers{status}", "Other nodes, as this node sees them; with engine, a crashed one counts as down for 15 minutes", peersByStatus),
  metric("link_latency_seconds{peer}", "Round-trip time to another node", (sources) => Object.fromEntries(peersOf(sources).map(({ nodeId, latencyMs, status }) => [nodeId, status === "down" || latencyMs === null ? null : latencyMs / 1_000]))),
  metric("link_bytes_total{direction}", "Traffic with other nodes", ({ stats }) => ({ in: stats.links.bytesReceived, out: stats.links.bytesSent })),
  metric("link_retransmits_total", "Fragments that were sent to other nodes again", ({ stats }) => stats.links.retransmits),
  metric("link_dropped_total{reason}", "Packets from other nodes that were dropped", ({ stats }) => stats.links.dropped),
  metric("link_refusals_total{reason}", "Handshakes of other nodes that were refused", ({ stats }) => stats.links.refused),
  metric("raft_has_leader", "1 while this node knows a leader; missing if it has no shared state", ({ view }) => view.term === null ? null : view.leaderId !== null),
  metric("raft_is_leader", "1 on the leader", ({ view }) => view.leaderId === view.nodeId),
  metric("raft_term", "Rises with each election", ({ view }) => view.term),
  metric("raft_commit_index", "Rises with each write to the shared state or the logs in Raft", ({ view }) => view.commitIndex),
  metric("scheduler_jobs{priority}", "Work of this process that waits for a later turn", ({ cluster }) => Scheduler.of(cluster.node.clock).waiting()),
  metric("account_bytes{account}", "What waits in the memory of this process, for or from clients", ({ stats }) => stats.memory),
  metric("account_limit_bytes{account}", "The limit of each account", () => accountLimits()),
  metric("event_loop_delay_seconds", "How late timers fire, since the first scrape", ({ loop }) => loop.histogram, "histogram"),
  metric("process_cpu_seconds_total", "Processor time of this process", ({ used }) => used.cpuSeconds),
  metric("process_resident_memory_bytes", "Memory of this process", ({ used }) => used.residentBytes),
];

/** Returns the samples of each metric now. Values that this node does not have are left out. */
export function collect(cluster: ClusterManager, loop: LoopDelay): Map<Metric, Sample[]> {
  const sources = {
    cluster,
    loop,
    stats: cluster.stats(),
    view: cluster.view(),
    tally: cluster.node.tally,
    used: usage(),
  };
  loop.start();
  return new Map(METRICS.map((each) => {
    const { name, label } = each, values = each.read(sources);
    if (label === undefined) return [each, samplesOf(name, {}, values as Value)];
    return [
      each,
      Object.entries(values ?? {}).flatMap(([key, value]) => samplesOf(name, { [label]: key }, value)),
    ];
  }));
}

function samplesOf(name: string, labels: Sample["labels"], value: Value): Sample[] {
  if (value === null || value === undefined) return [];
  if (typeof value !== "object") return [{ name, labels, value: Number(value) }];
  let count = 0;
  const buckets = value.counts.map((inBucket, at) => {
    const le = at < BOUNDS_MS.length ? `${(BOUNDS_MS[at] as number) / 1_000}` : "+Inf";
    return { name: `${name}_bucket`, labels: { ...labels, le }, value: count += inBucket };
  });
  return [...buckets, { name: `${name}_sum`, labels, value: value.sumMs / 1_000 }, {
    name: `${name}_count`,
    labels,
    value: count,
  }];
}
