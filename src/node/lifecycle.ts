/** Starts, drains and stops a node. */
import type { Bans } from "../delivery/bans/bans.ts";
import type { Channels } from "../delivery/channel/channels.ts";
import type { QuietRetention } from "../delivery/channel/history/retention.ts";
import type { Directory } from "../delivery/directory/directory.ts";
import type { DeliverOptions } from "../delivery/router/contract.ts";
import type { NodeRequests } from "../peers/rpc/node_requests.ts";
import type { ClusterRouter } from "../delivery/router/router.ts";
import type { ClusterStreams } from "../delivery/stream/streams.ts";
import { type Clock, every, type Timer } from "../lib/clock.ts";
import { describeThrown, FlotillaError, notRunning } from "../lib/errors.ts";
import type { Emitter } from "../lib/events.ts";
import { NOWHERE } from "../lib/net/close_codes.ts";
import type { ClusterLinks } from "../peers/link/links.ts";
import type { RaftPart } from "../raft/contract.ts";
import type { Consumers } from "../store/consumer/consumers.ts";
import type { Store } from "../store/contract.ts";
import { Admittance } from "./admittance.ts";
import type { MoveRequests } from "./arrivals.ts";
import type { ClusterEvents, DrainOptions, DrainReport } from "./contract.ts";
import type { CutOff } from "./cut_off.ts";
import type { Departures } from "./departures.ts";
import { Drain, type PendingWork } from "./drain.ts";
import { type DrainSettings, resolveDrainOptions } from "./drain_options.ts";
import { Joining } from "./joining.ts";
import type { NodeStatuses } from "./node_status.ts";
import { type ResolvedOptions, takesClients } from "./options.ts";
import type { Overview } from "./overview.ts";
import type { OwnConnections } from "./own_connections.ts";
import { Rebalance } from "./rebalance.ts";
import type { Redirects } from "./redirects.ts";

interface Parts {
  readonly options: ResolvedOptions;
  readonly clock: Clock;
  readonly events: Emitter<ClusterEvents>;
  readonly links: ClusterLinks;
  readonly rpc: NodeRequests;
  readonly moves: MoveRequests;
  readonly statuses: NodeStatuses;
  readonly overview: Overview;
  readonly cutOff: CutOff;
  readonly store: Store;
  readonly raft: RaftPart | undefined;
  readonly consumers: Consumers;
  readonly retention: QuietRetention | undefined;
  readonly directory: Directory;
  readonly router: ClusterRouter;
  readonly streams: ClusterStreams;
  readonly channels: Channels;
  readonly bans: Bans;
  readonly connections: OwnConnections;
  readonly redirects: Redirects;
  readonly departures: Departures;
  /** Whether this node is still connecting to the nodes that were running when it started. */
  isDiscovering(): boolean;
}

/** The public methods are described in `ClusterManager`. */
export class Lifecycle {
  readonly #parts: Parts;
  readonly #joining: Joining;
  readonly #admittance: Admittance;
  readonly #rebalance: Rebalance | undefined;
  readonly #work: PendingWork = { unhandled: 0, handOvers: [], lateHandOvers: [], flushes: [] };
  /** The drain in progress, or an idle instance ready for the next drain. */
  #drain: Drain;
  #state: "new" | "running" | "leaving" | "stopped" = "new";
  /** Whether `start()` has resolved. Until then, it rejects with the `#failure`. */
  #hasStarted = false;
  #failure: FlotillaError | undefined;
  #healthChecks: Timer | undefined;
  #stopping: Promise<DrainReport> | undefined;

  constructor(parts: Parts) {
    const { links, directory, channels, clock, events, options, isDiscovering } = parts;
    this.#parts = parts;
    const refusal = (action: string): FlotillaError | undefined => this.#refusal(action);
    this.#joining = new Joining({ isDiscovering, refusal }, directory, channels.audiences, clock);
    this.#admittance = new Admittance(links, clock);
    this.#drain = new Drain(parts, this.#work);
    this.#rebalance = options.rebalance ? new Rebalance(parts) : undefined;
    links.onFatal = (error) => {
      // A node that has not got its `dataDir` gets it at its next start, so its process must end unless somebody listens.
      const endsProcess = this.#hasStarted && !events.has("fatal") && error.code === "invalid-option";
      this.#failure = error;
      events.emit("fatal", error);
      void this.shutdown({ force: true })
        .catch((thrown) => options.logger.error("the shutdown failed", describeThrown(thrown)))
        .then(() => endsProcess ? Promise.reject(error) : undefined);
    };
  }

  /** Also true while a shutdown moves the clients away. */
  get isRunning(): boolean {
    return this.#state === "running" || this.#state === "leaving";
  }

  get hasStopped(): boolean {
    return this.#state === "stopped";
  }

  /** Whether this node is still waiting for its `dataDir`. Its clients would be apart from all others. */
  get isOpening(): boolean {
    return this.#parts.raft?.isOpening === true;
  }

  get hasJoined(): boolean {
    return this.#joining.isDone;
  }

  get isReady(): boolean {
    return !this.#parts.statuses.own.draining && this.isInService;
  }

  /** Whether this node works as a part of its cluster, even if it takes no clients. */
  get isInService(): boolean {
    const { statuses, directory, store } = this.#parts;
    return this.isRunning && !statuses.isCutOff && !directory.joining && !this.#admittance.check() &&
      store.isReady();
  }

  get acceptsClients(): boolean {
    return this.isRunning && !this.#turnsClientsAway && !this.isOpening;
  }

  /** See `Joining.wait`. */
  joined(action: string, options?: DeliverOptions): Promise<number | undefined> {
    return this.#joining.wait(action, options);
  }

  /** Throws `not-running` if the node is not running. `action` completes "cannot …" in the error. */
  demandRunning(action: string): void {
    const refusal = this.#refusal(action);
    if (refusal !== undefined) throw refusal;
  }

  /**
   * Returns null while this node accepts clients. Otherwise, returns the close reason for a client that
   * connects to `endpoint`, for example `{"redirect":"ws://…"}`. `ownId` is the id that the client has asked
   * for, or null. For `requestUrl` see `ConnectionSink`.
   */
  turnAway(endpoint: string, ownId: string | null, requestUrl?: string): string | null {
    if (this.#turnsClientsAway) return this.#drain.turnAway(endpoint, ownId, requestUrl);
    if (this.isRunning) return this.isOpening ? NOWHERE : null;
    if (this.#state === "new") {
      const { logger } = this.#parts.options;
      logger.warn("refused a client, because this node was not started: call start() of the cluster");
    }
    return NOWHERE;
  }

  /**
   * Makes a shutdown wait until `handled` settles. Must be called for each client message or request that is
   * handled asynchronously, and for sockets that are closing.
   */
  handling(handled: Promise<unknown>): void {
    this.#work.unhandled++;
    handled.then(this.#handled, this.#handled);
  }

  readonly #handled = (): void => void this.#work.unhandled--;

  /** Makes each drain and shutdown call `handOver` before it moves the clients, and wait for the result until its deadline. */
  beforeDrain(handOver: () => Promise<unknown>): void {
    this.#work.handOvers.push(handOver);
  }

  /** Like `beforeDrain()`, after the clients have left. */
  afterDrain(handOver: () => Promise<unknown>): void {
    this.#work.lateHandOvers.push(handOver);
  }

  /** See `Drain.deadline`. */
  get deadline(): number {
    return this.#drain.deadline;
  }

  /** Makes a shutdown call `flush` once, after the clients have left, and wait for the result until its deadline. */
  beforeStop(flush: () => Promise<unknown>): void {
    this.#work.flushes.push(flush);
  }

  async start(): Promise<void> {
    if (this.#state !== "new") {
      throw new FlotillaError("not-running", "cannot start this node: it was started or shut down before");
    }
    this.#state = "running";
    const { links, directory, channels, connections, store, consumers, retention, clock, options } =
      this.#parts;
    directory.start();
    directory.joining = true;
    this.#admittance.start();
    channels.start();
    this.#healthChecks = every(clock, options.healthCheckIntervalMs, () => {
      this.#admittance.check();
      connections.checkHealth();
    });
    this.#rebalance?.start();
    retention?.start();
    this.#parts.cutOff.start();
    try {
      await store.start();
      if (options.witness !== links.nodeId) consumers.start();
      directory.circles?.start();
      await links.start();
      this.#joining.start();
      const { hasAny, hasLatest } = channels.histories.rules;
      if (hasAny || hasLatest || options.logs.store !== undefined) store.probe();
      if (this.#failure?.code === "invalid-option") throw this.#failure;
      this.#hasStarted = true;
    } catch (thrown) {
      await this.shutdown({ force: true });
      throw this.#failure ?? thrown;
    }
  }

  async drain(options: DrainOptions): Promise<DrainReport> {
    this.demandRunning("drain this node");
    return await this.#leave("drain this node", options, (settings) => this.#drain.run(settings, false));
  }

  undrain(): void {
    this.demandRunning("end a drain");
    if (this.#stopping !== undefined) {
      throw new FlotillaError("not-running", "cannot end a drain: this node is shutting down");
    }
    const { statuses, options } = this.#parts;
    this.#drain.cancel();
    this.#drain = new Drain(this.#parts, this.#work);
    statuses.own = { ...statuses.own, draining: !takesClients(options) };
  }

  shutdown(options: DrainOptions): Promise<DrainReport> {
    return this.#leave("shut down", options, (settings) => this.#stopping ??= this.#shutdown(settings));
  }

  get #turnsClientsAway(): boolean {
    const { own, isCutOff } = this.#parts.statuses;
    return isCutOff || (own.draining && !this.#drain.isGivingNotice);
  }

  #refusal(action: string): FlotillaError | undefined {
    return this.isRunning ? undefined : notRunning(action, this.#state === "new");
  }

  /**
   * The shared part of `drain()` and `shutdown()`: checks the options and calls `leave`. With `force`, or
   * when the signal is aborted, redirects the remaining clients at once.
   */
  async #leave(
    action: string,
    options: DrainOptions,
    leave: (settings: DrainSettings) => Promise<DrainReport>,
  ): Promise<DrainReport> {
    const settings = resolveDrainOptions(action, options);
    const { force, signal } = settings;
    const drain = this.#drain;
    const hurry = (): void => drain.hurry();
    if (force || signal?.aborted === true) hurry();
    signal?.addEventListener("abort", hurry, { once: true });
    try {
      return await leave(settings);
    } finally {
      signal?.removeEventListener("abort", hurry);
    }
  }

  async #shutdown(settings: DrainSettings): Promise<DrainReport> {
    const { links, directory, router, channels, connections, store, raft, consumers } = this.#parts;
    const { bans, rpc, moves, retention, cutOff, statuses } = this.#parts;
    if (this.#state === "running") this.#state = "leaving";
    if (!settings.force) raft?.beginToStop?.();
    const report = await this.#drain.run(settings, true);

    // Finishes what only this node can finish.
    const hasFoundAll = (): boolean => !channels.isFinding && directory.circles?.isSeeking !== true;
    if (!hasFoundAll()) await this.#drain.awaitCondition(hasFoundAll);
    if (!consumers.leave()) await this.#drain.awaitCondition(() => consumers.leave());
    if (!settings.force && !consumers.leave()) await consumers.hurry();
    consumers.stop();
    if (!store.leave()) await this.#drain.awaitCondition(() => store.leave());
    const isFree = (): boolean => settings.force || raft?.endWrites?.() !== false;
    if (!isFree()) await this.#drain.awaitCondition(isFree);

    this.#state = "stopped";
    this.#healthChecks?.cancel();
    this.#rebalance?.stop();
    retention?.stop();
    cutOff.stop();
    if (!settings.force) await raft?.leave();
    router.stop();
    // Ends the pending lookups. If the router were still running, it would report their messages as `not-found`.
    this.#joining.stop();
    channels.stop();
    bans.exchange.stop();
    rpc.stop();
    moves.stop();
    const parting = [directory.circles?.stop(), settings.force ? undefined : store.handOver()];
    const logsStopped = parting.some(Boolean) ? Promise.all(parting).then(() => store.stop()) : store.stop();

    await this.#drain.awaitSentMessages();
    await links.stop();
    statuses.stop();
    raft?.stop();
    // The directory must stop after the links, because ending a peer session still updates the directory.
    directory.stop();
    channels.end();
    for (const connection of [...directory.localConnections()]) connections.forget(connection);
    await logsStopped;
    channels.readers.end();
    return report;
  }
}
