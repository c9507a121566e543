/** Lets any node tell what all nodes are doing. They ask each other by node requests. */
import type { DrainOptions } from "../contract.ts";
import type { ClusterManager } from "../manager.ts";
import type { Timer } from "../../lib/clock.ts";
import { describeThrown, FlotillaError, shown } from "../../lib/errors.ts";
import { VERSION } from "../../lib/version.ts";
import type { Watch } from "../../lib/load/traces.ts";
import { usage } from "../../lib/runtime/usage.ts";
import { addonsOf } from "./addons.ts";
import type { NodeOverview, NodeReport, Trace } from "./contract.ts";
import { prometheusResponse, reportToOpenTelemetry } from "./exporters.ts";
import { LoopDelay } from "./loop_delay.ts";
import { collect } from "./metrics.ts";
import { NO_ANSWER } from "./rates.ts";

const REQUEST = "flotilla.observe";
const REPORT_MS = 1_000;
/** A trace ends when nobody has asked for its events for so long, in ms. */
const WATCH_MS = 5_000;
const WATCHES_MAX = 32;
/** How many connections of a user a trace covers. */
const TRACED_CONNECTIONS_MAX = 20;

export type TraceKind = "connection" | "user" | "channel";

type Question =
  | { readonly ask: "report" }
  | { readonly ask: "channels"; readonly connectionId: string }
  | { readonly ask: "trace"; readonly watch: string; readonly subjects: readonly string[] }
  /** Null ends a drain. */
  | { readonly ask: "drain"; readonly options: DrainOptions | null };

const observers = new WeakMap<ClusterManager, Observer>();

export class Observer {
  readonly #cluster: ClusterManager;
  readonly #loop: LoopDelay;
  readonly #expiries = new Map<string, Timer>();
  #drained: NodeReport["drained"] = null;

  private constructor(cluster: ClusterManager) {
    this.#cluster = cluster;
    this.#loop = new LoopDelay(cluster.node.clock, () => cluster.running);
    cluster.onNodeRequest(
      REQUEST,
      (data) => JSON.stringify(this.#answer(JSON.parse(data as string)) ?? null),
    );
    reportToOpenTelemetry(
      cluster.nodeId,
      () =>
        cluster.running ? collect(cluster, this.#loop) : cluster.node.lifecycle.hasStopped ? null : new Map(),
    );
  }

  /** The first call makes the node answer the others. */
  static of(cluster: ClusterManager): Observer {
    const observer = observers.get(cluster) ?? new Observer(cluster);
    observers.set(cluster, observer);
    return observer;
  }

  metrics(): Promise<Response> {
    return prometheusResponse(collect(this.#cluster, this.#loop));
  }

  async nodes(): Promise<NodeOverview[]> {
    const answers = await this.#askAll<NodeReport>({ ask: "report" });
    return this.#cluster.view().nodes.map((node) => {
      const answer = answers.get(node.nodeId);
      if (answer !== undefined && !(answer instanceof FlotillaError)) {
        return { ...node, report: answer, problem: null };
      }
      const problem = node.status === "down" ? "it is gone" : NO_ANSWER;
      return { ...node, report: null, problem };
    });
  }

  /** Rejects with `not-found` if no node has the connection. */
  async channelsOf(connectionId: string): Promise<string[]> {
    const nodeId = this.#cluster.getConnectionNodeId(connectionId) ??
      (await this.#cluster.getConnection(connectionId))?.nodeId;
    if (nodeId === undefined) {
      throw new FlotillaError("not-found", `no node has the connection ${shown(connectionId)}`);
    }
    return await this.#ask(nodeId, { ask: "channels", connectionId });
  }

  /** Starts a drain on any node, or ends it if `options` is null. Does not wait for the clients. */
  async drain(nodeId: string, options: DrainOptions | null): Promise<void> {
    if (!this.#cluster.view().nodes.some((node) => node.nodeId === nodeId)) {
      throw new FlotillaError("not-found", `the cluster has no node ${shown(nodeId)}`);
    }
    await this.#ask(nodeId, { ask: "drain", options });
  }

  /** The first call with a `watch` starts the trace on all nodes. Each further one resolves with the new events. */
  async trace(watch: string, kind: TraceKind, name: string): Promise<Trace> {
    const answers = [
      ...await this.#askAll<Watch | null>({
        ask: "trace",
        watch,
        subjects: await this.#subjectsOf(kind, name),
      }),
    ];
    const given = answers.flatMap(([nodeId, answer]) =>
      answer === null || answer instanceof FlotillaError ? [] : [{ ...answer, nodeId }]
    );
    return {
      events: given.flatMap(({ events, nodeId }) => events.map((event) => ({ ...event, nodeId })))
        .sort((one, other) => one.time - other.time),
      skipped: given.reduce((sum, { skipped }) => sum + skipped, 0),
      silent: answers.map(([nodeId]) => nodeId).filter((nodeId) =>
        !given.some((each) => each.nodeId === nodeId)
      ),
    };
  }

  /** A connection also gets what is published to its user and its channels. */
  async #subjectsOf(kind: TraceKind, name: string): Promise<string[]> {
    if (kind === "channel") return [`channel:${this.#cluster.channel(name).name}`];
    const connections = kind === "user"
      ? (await this.#cluster.user(name).connections()).slice(0, TRACED_CONNECTIONS_MAX)
      : [await this.#cluster.getConnection(name).catch(() => undefined)].filter((each) => each !== undefined);
    const related = await Promise.all(connections.map(async ({ connectionId, userId }) => [
      `connection:${connectionId}`,
      ...userId ? [`inbox:${userId}`] : [],
      ...(await this.channelsOf(connectionId).catch(() => [])).map((channel) => `channel:${channel}`),
    ]));
    return [...new Set([`${kind}:${name}`, "everybody", ...related.flat()])];
  }

  async #ask<Answer>(nodeId: string, question: Question): Promise<Answer> {
    const answer = await this.#cluster.requestNode(nodeId, REQUEST, JSON.stringify(question));
    return JSON.parse(answer as string);
  }

  async #askAll<Answer>(question: Question): Promise<Map<string, Answer | FlotillaError>> {
    const answers = await this.#cluster.requestNodes(REQUEST, JSON.stringify(question), {
      timeoutMs: REPORT_MS,
    });
    return new Map(
      [...answers].map((
        [nodeId, answer],
      ) => [nodeId, typeof answer === "string" ? JSON.parse(answer) : answer]),
    );
  }

  #answer(question: Question): unknown {
    const cluster = this.#cluster, { channels, logger } = cluster.node;
    switch (question.ask) {
      case "report":
        return this.#report();
      case "channels":
        return channels.channelsOf(question.connectionId);
      case "trace":
        return this.#watch(question.watch, question.subjects);
      case "drain":
        this.#drained = null;
        if (question.options === null) return cluster.undrain();
        cluster.drain(question.options).then(
          ({ moved, refused, timedOut }) => this.#drained = { moved, refused, timedOut },
          (thrown) => logger.error("the drain failed", describeThrown(thrown)),
        );
    }
  }

  #report(): NodeReport {
    const cluster = this.#cluster,
      { tally, clock } = cluster.node,
      { incarnation, nodes } = cluster.view();
    const { messagesOut, bytesOut, rejected } = cluster.stats(), traffic = cluster.node.links.traffic();
    this.#loop.start();
    return {
      ...usage(),
      version: VERSION,
      incarnation,
      at: clock.now(),
      ready: cluster.ready,
      warnings: cluster.warnings,
      notes: cluster.node.store.notes(),
      nodeUrl: cluster.node.endpoint.nodeUrl,
      crashed: cluster.node.crashes.missingFrom(nodes),
      subscriptions: tally.subscriptions,
      addons: addonsOf(cluster),
      documents: tally.documents,
      ...tally.actors.claims > 0 && { actors: tally.actors },
      messagesIn: tally.messagesIn,
      messagesOut,
      bytesOut,
      refusals: Object.values(rejected).reduce((sum, count) => sum + count, 0),
      drained: this.#drained,
      loopDelayMs: this.#loop.recentMs,
      links: nodes.slice(1).map(({ nodeId, status, latencyMs }) => ({
        nodeId,
        status,
        latencyMs,
        bytesSent: traffic.get(nodeId) ?? 0,
      })),
    };
  }

  /** Returns null if this node has too many traces. */
  #watch(id: string, subjects: readonly string[]): Pick<Watch, "events" | "skipped"> | null {
    const { clock, tally: { traces: { watches } } } = this.#cluster.node;
    if (!watches.has(id) && watches.size >= WATCHES_MAX) return null;
    const { events = [], skipped = 0 } = watches.get(id) ?? {};
    watches.set(id, { subjects: new Set(subjects), events: [], skipped: 0 });
    this.#expiries.get(id)?.cancel();
    const expiry = clock.timer(WATCH_MS, () => (watches.delete(id), this.#expiries.delete(id)));
    expiry.unref?.();
    this.#expiries.set(id, expiry);
    return { events, skipped };
  }
}
