import type { Channels } from "../delivery/channel/channels.ts";
import type { LocalConnection } from "../delivery/connection/local_connection.ts";
import type { Directory } from "../delivery/directory/directory.ts";
import type { Clock } from "../lib/clock.ts";
import { sleep } from "../lib/clock.ts";
import type { Emitter, Unsubscribe } from "../lib/events.ts";
import { CONTROL, type Links, MESSAGES } from "../peers/link/contract.ts";
import type { RaftPart } from "../raft/contract.ts";
import type { ClusterStreams } from "../delivery/stream/streams.ts";
import type { ClusterEvents, DrainBatch, DrainReport } from "./contract.ts";
import type { Departures } from "./departures.ts";
import type { DrainSettings } from "./drain_options.ts";
import {
  ARRIVED_SHARE,
  BATCH_MS_MAX,
  BATCH_RELOAD_COST_MAX,
  BATCH_SIZE_FIRST,
  batchSizeToFinish,
  nextBatchSize,
  QUIET_MS,
  quietTimer,
} from "./drain_pace.ts";
import type { NodeStatuses } from "./node_status.ts";
import type { Overview } from "./overview.ts";
import type { Redirects } from "./redirects.ts";
import { Spread } from "./spread.ts";

/** The maximum time to wait for peers to acknowledge that this node is leaving. */
const ANNOUNCE_MS_MAX = 1_000;
/** The maximum time to wait for a leadership transfer. */
const HAND_OVER_MS_MAX = 2_000;
/** When the deadline is this close (in ms), the drain also moves clients that still wait for replies. */
const LAST_CALL_MS = 2_000;
/** When the deadline is this close (in ms), the clients that have failed to move without loss are redirected. */
const REDIRECT_MS = 1_000;
/** Milliseconds between two checks of which clients have reconnected to other nodes. */
const CHECK_MS = 20;
/**
 * The drain stops waiting for redirected clients if none has reconnected to another node for this many ms.
 */
const PATIENCE_MS = 5_000;

interface Batch {
  readonly clients: readonly LocalConnection[];
  /** Whether the batch was cut short because its clients reached `BATCH_RELOAD_COST_MAX`. */
  readonly isCostly: boolean;
}

/** What a drain or a shutdown waits for, beside the clients: see `Lifecycle`. */
export interface PendingWork {
  /** How many messages of clients are still being handled, and how many sockets are closing. */
  unhandled: number;
  readonly handOvers: (() => Promise<unknown>)[];
  readonly lateHandOvers: (() => Promise<unknown>)[];
  readonly flushes: (() => Promise<unknown>)[];
}

interface Parts {
  readonly clock: Clock;
  readonly links: Pick<Links, "nodeId" | "sessions">;
  readonly directory: Pick<
    Directory,
    "localConnections" | "lookup" | "countOf" | "onRouteChange" | "follow" | "circles"
  >;
  readonly channels: Pick<Channels, "audiences">;
  readonly streams: Pick<ClusterStreams, "isBusy" | "inFlight" | "stop">;
  readonly statuses: Pick<NodeStatuses, "own">;
  readonly overview: Pick<Overview, "nodes">;
  readonly redirects: Redirects;
  readonly departures: Departures;
  readonly raft?: Pick<RaftPart, "isLeader" | "transferLeadership"> | undefined;
  readonly events: Emitter<ClusterEvents>;
}

/**
 * Moves the clients of this node to the other nodes, in batches. The batch size depends on how fast the
 * clients reconnect. After `cancel()`, the instance cannot be reused.
 */
export class Drain {
  readonly #parts: Parts;
  readonly #work: PendingWork;
  readonly #spread = new Spread();
  readonly #batches: DrainBatch[] = [];
  readonly #targets = new Map<string, { sent: number; arrived: number }>();
  /**
   * Redirected clients with stable ids that have not reconnected yet. Maps each connectionId to its target
   * node.
   */
  readonly #missing = new Map<string, string>();
  /** Ends the following of the connections that were sent away. */
  #unfollows: (Unsubscribe | undefined)[] | undefined;
  /** The number of redirected clients without a stable id that have not reconnected yet. */
  #anonymous = 0;
  /**
   * Each target node's connection count at the last check. A higher count at the next check shows that
   * clients have connected to that node.
   */
  readonly #counted = new Map<string, number>();
  #batchSize: number = BATCH_SIZE_FIRST;
  #sent = 0;
  #refused = 0;
  #moved = 0;
  /** The ids in `#missing` whose clients are moving without loss. */
  readonly #moving = new Set<string>();
  /** Those of `#moved` that have moved without loss. */
  #handedOver = 0;
  /** The number of redirected clients that know no other way to move. */
  #plain = 0;
  /** The number of clients that have closed while they were moving. */
  #closed = 0;
  #cancelled = false;
  #isGivingNotice = false;
  /** Whether the node stops after the drain. */
  #isShutdown = false;
  /** The end of the drain, in `Clock.now()` milliseconds. */
  #deadline = Infinity;
  /** When clients no longer try to move without loss, in `Clock.now()` milliseconds. */
  #redirectAt = Infinity;
  #running: Promise<DrainReport> | undefined;

  constructor(parts: Parts, work: PendingWork) {
    this.#work = work;
    this.#parts = parts;
  }

  /**
   * Whether the node is waiting for a load balancer to notice the drain. It still accepts clients in that time,
   * because the balancer would send redirected clients back to it. See `DrainOptions.noticeMs`.
   */
  get isGivingNotice(): boolean {
    return this.#isGivingNotice;
  }

  /** The end of the drain, in `Clock.now()` milliseconds. Infinity if none runs. */
  get deadline(): number {
    return this.#deadline;
  }

  /** Skips all remaining waits, as if the deadline had passed. */
  hurry(): void {
    this.#deadline = -Infinity;
  }

  /**
   * Returns a close reason that redirects a client to another node. Used for clients that connect during the
   * drain. Pass the client's `requestUrl` if the redirect must preserve the query string.
   */
  turnAway(endpoint: string, ownId: string | null, requestUrl?: string): string {
    const { redirects } = this.#parts;
    this.#updateTargets();
    return redirects.reason(redirects.urlAt(this.#spread.next(), endpoint, ownId), requestUrl);
  }

  /** Ends the drain and leaves the remaining clients on this node. */
  cancel(): void {
    this.#cancelled = true;
    this.#parts.departures.cancel();
  }

  /**
   * Moves all clients to other nodes. Resolves with a report no later than the deadline, and never rejects.
   * With `isShutdown`, also waits for running message handlers and open streams, and aborts any streams that
   * are left at the deadline. A call during a drain joins that drain, and the earlier of the two deadlines
   * applies.
   */
  run({ deadlineMs, noticeMs }: DrainSettings, isShutdown: boolean): Promise<DrainReport> {
    const deadline = this.#parts.clock.now() + noticeMs + deadlineMs;
    this.#deadline = Math.min(this.#deadline, deadline);
    this.#redirectAt = Math.min(this.#redirectAt, deadline - Math.min(REDIRECT_MS, deadlineMs / 2));
    this.#isShutdown ||= isShutdown;
    return this.#running ??= this.#run(noticeMs, deadlineMs).finally(() => {
      this.#running = undefined;
      // The deadline of a shutdown also applies to `awaitSentMessages()`.
      if (!this.#isShutdown) this.#deadline = this.#redirectAt = Infinity;
    });
  }

  /**
   * Waits until the peers have acknowledged everything on the messages lane, or until the deadline of the
   * shutdown. This includes the frames that services have queued, because they refill the lane as soon as it
   * has room. Stop the services first, or steady traffic could keep the lane busy until the deadline.
   */
  async awaitSentMessages(): Promise<void> {
    const { links } = this.#parts;
    for (const session of links.sessions()) if (session.pendingBytes(MESSAGES) > 0) session.ping?.();
    await this.#until(
      Infinity,
      () => [...links.sessions()].every((each) => each.pendingBytes(MESSAGES) === 0),
    );
  }

  /** Waits until `condition` holds, or until the deadline of the shutdown. */
  async awaitCondition(condition: () => boolean): Promise<void> {
    await this.#until(Infinity, condition);
  }

  async #run(noticeMs: number, deadlineMs: number): Promise<DrainReport> {
    const { clock, directory, redirects, statuses, streams } = this.#parts;
    const startedAt = clock.now();
    // Does not wait for clients that an earlier drain redirected and that never reconnected.
    this.#missing.clear();
    this.#moving.clear();
    this.#anonymous = 0;
    const unsubscribe = directory.onRouteChange((connectionId) => this.#routeChanged(connectionId));
    this.#isGivingNotice = noticeMs > 0 && !statuses.own.draining;
    statuses.own = { ...statuses.own, draining: true };
    const counts = directory.circles?.counts.watch(), isAcknowledged = this.#acknowledged();
    const unfollows = this.#unfollows = [counts?.end];
    let hasCounts = counts === undefined;
    void counts?.ready.then(() => hasCounts = true);
    await this.#until(startedAt + ANNOUNCE_MS_MAX, () => isAcknowledged() && hasCounts);
    if (!this.#isOver) await this.#handOver(Math.min(HAND_OVER_MS_MAX, this.#deadline - clock.now()));
    if (!this.#isOver && this.#work.handOvers.length > 0) await this.#awaitAll(this.#work.handOvers);
    // A later call may bring the deadline forward. The notice must then leave some time to move the clients.
    const reservedMs = Math.min(deadlineMs, LAST_CALL_MS);
    await this.#until(startedAt + noticeMs, () => clock.now() >= this.#deadline - reservedMs);
    this.#isGivingNotice = false;
    while (!this.#isOver) {
      this.#updateTargets();
      const batch = this.#nextBatch();
      if (batch.clients.length > 0) {
        await this.#move(batch);
      } else if (this.#left() > 0) {
        this.#countAnonymous();
        this.#redirectStragglers();
        await sleep(clock, CHECK_MS);
      } else break;
    }
    await this.#awaitOthers();
    if (this.#work.lateHandOvers.length > 0) await this.#awaitAll(this.#work.lateHandOvers);
    if (this.#isShutdown && this.#work.flushes.length > 0) await this.#awaitAll(this.#work.flushes);
    unsubscribe();
    this.#unfollows = undefined;
    for (const unfollow of unfollows) unfollow?.();
    if (this.#isShutdown) streams.stop();
    if (!this.#cancelled) this.#closeAll();
    if (this.#isShutdown) redirects.stop();
    if (this.#isShutdown) this.#parts.departures.stop();
    return this.#report(Math.round(clock.now() - startedAt));
  }

  /** If this node is the leader, tries to make another node the leader within `timeoutMs`. */
  async #handOver(timeoutMs: number): Promise<void> {
    const { raft } = this.#parts;
    if (raft?.isLeader === true) {
      await raft.transferLeadership(undefined, { timeoutMs }).catch(() => undefined);
    }
  }

  /** Closes the remaining clients, with a redirect if another node can take them. */
  #closeAll(): void {
    this.#updateTargets();
    for (const connection of [...this.#parts.directory.localConnections()]) this.#send(connection);
  }

  /** Redirects the clients that are still trying to move, if the deadline is near. */
  #redirectStragglers(): void {
    if (this.#cancelled || this.#mayMove) return;
    for (const connection of this.#parts.departures.cancel()) this.#send(connection);
  }

  get #mayMove(): boolean {
    return !this.#isOver && this.#parts.clock.now() < this.#redirectAt;
  }

  // --- Batches ---

  /**
   * Returns the next clients to move. Skips clients with an open stream. Also skips clients with an open
   * request, but only until `LAST_CALL_MS` before the deadline, because a busy client may always have a
   * request open. The node uses the remaining time to send the outstanding replies.
   *
   * A client that can move without loss need not wait for its own requests. Its streams can finish on the old
   * socket, so they hold it back only until the last call.
   */
  #nextBatch(): Batch {
    const untilLastCallMs = this.#deadline - LAST_CALL_MS - this.#parts.clock.now();
    const isLastCall = untilLastCallMs <= 0;
    const clients: LocalConnection[] = [];
    let reloadCost = 0;
    let sizeMin: number | undefined;
    for (const connection of this.#parts.directory.localConnections()) {
      const { outbox } = connection;
      if (!outbox.open || this.#parts.departures.isMoving(connection)) continue;
      if (this.#parts.streams.isBusy(outbox) && !(isLastCall && this.#canMove(connection))) continue;
      const mustWait = outbox.openQuestions > 0 || (outbox.openRequests > 0 && !this.#canMove(connection));
      if (mustWait && !isLastCall) continue;
      if (clients.push(connection) === this.#batchSize) break;
      // Without a target, there is no node to overload, so the batch is not cut short.
      if (this.#spread.isEmpty) continue;
      reloadCost += this.#parts.channels.audiences.reloadCostOf(outbox);
      if (reloadCost < BATCH_RELOAD_COST_MAX) continue;
      sizeMin ??= batchSizeToFinish(this.#left(), this.#batches.at(-1)?.ms ?? 0, untilLastCallMs);
      if (clients.length >= sizeMin) return { clients, isCostly: true };
    }
    return { clients, isCostly: false };
  }

  #canMove(connection: LocalConnection): boolean {
    return !this.#spread.isEmpty && this.#mayMove && this.#parts.departures.canMove(connection);
  }

  async #move({ clients, isCostly }: Batch): Promise<void> {
    const { clock } = this.#parts;
    const [startedAt, movedBefore, closedBefore] = [clock.now(), this.#moved, this.#closed];
    const busy = clients.filter(({ outbox }) => outbox.openRequests > 0).length;
    const sent = clients.filter((connection) => this.#send(connection)).length;
    const wanted = Math.ceil(sent * ARRIVED_SHARE);
    const arrived = (): number => this.#moved - movedBefore;
    const awaitsQueue = isCostly ? this.#queueWait(startedAt, clients.length, sent - wanted) : () => false;
    await this.#until(Infinity, () => {
      this.#countAnonymous();
      this.#redirectStragglers();
      const settled = arrived() + this.#closed - closedBefore;
      return !awaitsQueue() && (settled >= wanted || clock.now() - startedAt >= BATCH_MS_MAX);
    });
    const ms = Math.round(clock.now() - startedAt);
    const size = clients.length;
    this.#batches.push({ size, arrived: arrived(), ms });
    // Clients that wait for slow replies arrive late even if the other nodes are idle.
    const sizeMin = busy > sent - wanted ? this.#batchSize : 0;
    const next = Math.max(nextBatchSize(this.#batchSize, ms), sizeMin);
    // Only a full batch can raise the size. A batch that was cut short never lowers it, because later batches may
    // have to grow to meet the deadline.
    if (size === this.#batchSize || (next < this.#batchSize && !isCostly)) this.#batchSize = next;
    this.#parts.events.emit("drain", { left: this.#left(), moved: this.#moved, batch: size, ms });
  }

  /**
   * Returns a function that reports whether the drain should still wait for the late clients of a costly batch: see
   * `QUIET_MS`. The wait ends when at most `tolerated` clients are still missing.
   */
  #queueWait(startedAt: number, batchSize: number, tolerated: number): () => boolean {
    const { channels, clock } = this.#parts;
    const share = batchSize / (batchSize + this.#left());
    const hasTime = (): boolean =>
      clock.now() - startedAt < (this.#deadline - LAST_CALL_MS - startedAt) * share;
    const quietMs = quietTimer(clock, () => this.#moved - channels.audiences.disconnectedWeight);
    // Also waits for clients to resubscribe, because Bun and Deno accept connections faster than subscriptions.
    const hasQueue = (): boolean =>
      Math.max(this.#missingCount, channels.audiences.disconnectedWeight) > tolerated;
    return () => quietMs() < QUIET_MS && hasQueue() && hasTime();
  }

  /**
   * Moves or redirects a client to another node. If no other node can take the client, closes it without a redirect
   * and returns false.
   */
  #send(connection: LocalConnection): boolean {
    const { connectionId, details, outbox } = connection;
    if (!outbox.open) return false;
    const ownId = details.ownId ? connectionId : null;
    const target = this.#spread.next();
    const url = this.#parts.redirects.urlAt(target, details.endpoint, ownId);
    if (this.#countMove(connection, target) && url !== undefined) {
      this.#parts.departures.start(connection, url, () => this.#nextUrl(connection), () => {
        if (!this.#cancelled) this.#send(connection);
      }, () => this.#closed += this.#forget(connectionId) ? 1 : 0);
      return true;
    }
    this.#parts.redirects.send(connection, url, this.#deadline);
    this.#sent++;
    if (target === undefined || url === undefined) {
      this.#refused++;
      return false;
    }
    if (!this.#parts.departures.canMove(connection)) this.#plain++;
    if (ownId === null) this.#anonymous++;
    else this.#expect(ownId, target);
    this.#targetOf(target).sent++;
    return true;
  }

  /** Chooses the target for a client's next attempt to move. */
  #nextUrl(connection: LocalConnection): string | undefined {
    const { connectionId, details: { endpoint, ownId } } = connection;
    this.#updateTargets();
    const target = this.#spread.next();
    if (!this.#countMove(connection, target)) return undefined;
    return this.#parts.redirects.urlAt(target, endpoint, ownId ? connectionId : null);
  }

  /**
   * Returns whether the client can move to `target` without loss, and if so, counts it as sent there. An earlier
   * attempt of the client no longer counts.
   */
  #countMove(connection: LocalConnection, target: string | undefined): boolean {
    this.#forget(connection.connectionId);
    if (target === undefined || !this.#mayMove || !this.#parts.departures.canMove(connection)) {
      return false;
    }
    this.#expect(connection.connectionId, target);
    this.#moving.add(connection.connectionId);
    this.#sent++;
    this.#targetOf(target).sent++;
    return true;
  }

  // --- Arrivals ---

  #expect(connectionId: string, target: string): void {
    this.#missing.set(connectionId, target);
    this.#unfollows?.push(this.#parts.directory.follow(connectionId));
  }

  /** No longer counts a client as sent. Returns whether it was on its way. */
  #forget(connectionId: string): boolean {
    const target = this.#missing.get(connectionId);
    if (target === undefined) return false;
    this.#missing.delete(connectionId);
    this.#moving.delete(connectionId);
    this.#sent--;
    this.#targetOf(target).sent--;
    return true;
  }

  /**
   * Ranks the nodes to which clients can be sent. If a client is still on its way to a node, it already
   * counts as one of that node's connections.
   */
  #updateTargets(): void {
    const { directory, links, overview } = this.#parts;
    const candidates = overview.nodes().filter(({ nodeId, publicUrl }) =>
      nodeId !== links.nodeId && publicUrl !== null
    );
    this.#spread.update(candidates.map((candidate) => {
      const { sent, arrived } = this.#targetOf(candidate.nodeId);
      return { ...candidate, connections: candidate.connections + Math.max(sent - arrived, 0) };
    }));
    for (const { nodeId } of candidates) {
      if (!this.#counted.has(nodeId)) this.#counted.set(nodeId, directory.countOf(nodeId));
    }
  }

  /** Counts a redirected client as moved when its connectionId appears on another node. */
  #routeChanged(connectionId: string): void {
    const target = this.#missing.get(connectionId);
    if (target === undefined) return;
    const { directory, links } = this.#parts;
    const nodeId = directory.lookup(connectionId)?.nodeId;
    if (nodeId === undefined || nodeId === links.nodeId) return;
    this.#missing.delete(connectionId);
    if (this.#moving.delete(connectionId)) this.#handedOver++;
    this.#moved++;
    this.#targetOf(target).arrived++;
    this.#counted.set(nodeId, (this.#counted.get(nodeId) ?? 0) + 1);
  }

  /**
   * Estimates how many clients without a stable id have moved. These clients get a new id when they
   * reconnect, so they cannot be tracked one by one. The estimate is the number of connections that the other
   * nodes have gained. It ignores where the clients were redirected, because a load balancer may send them to
   * any node.
   */
  #countAnonymous(): void {
    for (const [nodeId, before] of this.#counted) {
      const count = this.#parts.directory.countOf(nodeId);
      const come = Math.min(count - before, this.#anonymous);
      if (come > 0) {
        this.#anonymous -= come;
        this.#moved += come;
        this.#targetOf(nodeId).arrived += come;
      }
      this.#counted.set(nodeId, count);
    }
  }

  get #missingCount(): number {
    return this.#missing.size + this.#anonymous;
  }

  /**
   * Waits until the redirected clients have reconnected to other nodes, or progress stalls. During a
   * shutdown, also waits until this node's streams have ended, its SDK clients have sent their last messages,
   * and all client messages have been handled.
   */
  async #awaitOthers(): Promise<void> {
    const quietMs = quietTimer(this.#parts.clock, () => this.#moved);
    await this.#until(Infinity, () => {
      this.#countAnonymous();
      const isPatient = quietMs() < PATIENCE_MS && this.#missingCount > 0;
      return !isPatient && !this.#parts.departures.isBusy && !(this.#isShutdown && this.#isBusy());
    });
  }

  // --- Waiting ---

  async #awaitAll(tasks: readonly (() => Promise<unknown>)[]): Promise<void> {
    let isDone = false;
    void Promise.allSettled(tasks.map((task) => task())).then(() => isDone = true);
    await this.#until(Infinity, () => isDone);
  }

  /**
   * Returns a condition for `#until()`: every peer has acknowledged the control frames until now, or has disconnected.
   */
  #acknowledged(): () => boolean {
    const waiting = new Map(
      Array.from(this.#parts.links.sessions(), (each) => [each, each.totalBytes(CONTROL)]),
    );
    for (const session of waiting.keys()) session.ping?.();
    return () => {
      for (const [session, bytes] of waiting) {
        const acknowledged = session.totalBytes(CONTROL) - session.pendingBytes(CONTROL);
        if (!session.live || acknowledged >= bytes) waiting.delete(session);
      }
      return waiting.size === 0;
    };
  }

  /** Waits until `condition` holds, the drain ends, or `Clock.now()` reaches `at`. */
  async #until(at: number, condition: () => boolean): Promise<void> {
    const { clock } = this.#parts;
    while (!condition() && !this.#isOver && clock.now() < at) await sleep(clock, CHECK_MS);
  }

  get #isOver(): boolean {
    return this.#cancelled || this.#parts.clock.now() >= this.#deadline;
  }

  /** Returns the number of clients that still have to be moved. */
  #left(): number {
    let left = 0;
    for (const { outbox } of this.#parts.directory.localConnections()) if (outbox.open) left++;
    return left;
  }

  /** Whether data would be lost if this node stopped now. */
  #isBusy(): boolean {
    const { directory } = this.#parts;
    if (this.#hasStreams() || this.#work.unhandled > 0) return true;
    for (const { outbox } of directory.localConnections()) {
      // Also waits for a client whose messages are held back, even if that client has disconnected.
      if (outbox.departing || outbox.sink.isPaused === true) return true;
    }
    return false;
  }

  /** Whether this node is sending a stream, or one of its clients is receiving one. */
  #hasStreams(): boolean {
    const { calls, streams } = this.#parts.streams.inFlight;
    return calls + streams > 0;
  }

  #targetOf(nodeId: string): { sent: number; arrived: number } {
    let target = this.#targets.get(nodeId);
    if (target === undefined) this.#targets.set(nodeId, target = { sent: 0, arrived: 0 });
    return target;
  }

  #report(ms: number): DrainReport {
    const targets = [...this.#targets].filter(([, { sent }]) => sent > 0);
    // A client whose move has failed was disconnected, even if it has come back elsewhere.
    const moved = Math.min(this.#moved, this.#handedOver + this.#plain);
    return {
      moved,
      refused: this.#refused,
      timedOut: this.#sent - this.#refused - moved,
      targets: Object.fromEntries(targets),
      batches: this.#batches,
      ms,
    };
  }
}
