/** Takes the place of Raft on a node whose shared state is in Redis. See README.md. */
import { type Clock, sleep, type Timer, untilStep } from "../../../lib/clock.ts";
import { FlotillaError, hasCode, reasonOf, RESTORING, shown, StoreError } from "../../../lib/errors.ts";
import { Emitter } from "../../../lib/events.ts";
import { JOIN_MS_MAX } from "../../../lib/limits.ts";
import type { Logger } from "../../../lib/logger.ts";
import { asWarning, type Warning } from "../../../lib/warning.ts";
import type { Links } from "../../../peers/link/contract.ts";
import type { Redis } from "../redis.ts";
import type { StateArchive } from "../../../raft/state_machine.ts";
import {
  NO_KNOWLEDGE,
  type NodeKnowledge,
  type RaftEvents,
  type RaftPart,
  type RaftView,
  type Recovered,
  type ReplicatedMap,
  type WaitOptions,
} from "../../../raft/contract.ts";
import { stateArchive } from "../../../raft/map/archive.ts";
import { NodeReplicatedMap } from "../../../raft/map/replicated_map.ts";
import { Calls } from "./calls.ts";
import { Leadership } from "./leadership.ts";
import { Mirror } from "./mirror.ts";
import { Placement, STATE_IN_REDIS } from "./placement.ts";
import { type Bid, type Head, RemoteState } from "./remote.ts";

/** How often a node checks whether it has something to ask Redis, in ms. */
const TICK_MS = 50;
/** The same, while the node follows a leader or leads, and waits for nothing. */
const SETTLED_TICK_MS = 1_000;
const RETRY_MS = 500;
/** How long starting and stopping wait for Redis, in ms. */
const BRIEF_MS = 1_000;
/** Lets the store refuse a call first, because it knows the reason, and whether the call was sent. */
const GRACE_MS = 250;
const OUT_OF_SERVICE = "the shared state in Redis is out of service";
const APART =
  "the leader uses the same Redis, but this node is not connected to it, so messages miss its clients: " +
  "check the network, and give all nodes the same secret, nodes and transportType";

export interface RedisStateContext {
  readonly links: Pick<Links, "nodeId" | "incarnation" | "greeting" | "register" | "sessions">;
  readonly redis: Redis;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly clusterName: string;
  readonly guest: boolean;
  readonly peerTimeoutMs: number;
  readonly proposalTimeoutMs: number;
  isJoining(): boolean;
}

export class RedisState implements RaftPart {
  readonly events: Emitter<RaftEvents>;
  readonly archive: StateArchive;
  readonly placement: Placement;
  knowledge: NodeKnowledge = NO_KNOWLEDGE;
  readonly #context: RedisStateContext;
  readonly #remote: RemoteState;
  readonly #mirror: Mirror;
  readonly #leadership: Leadership;
  readonly #map: ReplicatedMap;
  readonly #calls: Calls;
  /** A restore also runs while the peers keep the state elsewhere, because that is how the state moves. */
  readonly #restoreCalls: Calls;
  readonly #stopped = new AbortController();
  #phase: "new" | "running" | "stopping" | "left" | "stopped" = "new";
  /** A guest reads the state only once it uses it. */
  #isWanted: boolean;
  #ticks: Timer | undefined;
  #hasNews = true;
  #hasNewsOfMap = false;
  /** Since when the leader has been a node to which this one has no link. */
  #apartSince = Infinity;
  readonly #busy = new Set<"leader" | "map">();
  #failure: { readonly reason: string; readonly retryAt: number } | undefined;

  /** Must run before the links start. */
  constructor(context: RedisStateContext) {
    const { links, redis, clock, logger, guest, isJoining } = this.#context = context, { nodeId } = links;
    this.events = new Emitter(logger);
    this.#isWanted = !guest;
    const remote = this.#remote = new RemoteState(redis, context.clusterName, links.incarnation);
    remote.onHead = (head, before) => this.#answered(head, before);
    const mirror = this.#mirror = new Mirror(remote, (change) => this.events.emit("statechange", change));
    this.#leadership = new Leadership({
      nodeId,
      clock,
      remote,
      ttlMs: context.peerTimeoutMs,
      wish: () => this.#wish,
      changed: (event) => this.events.emit("leaderchange", event),
    });
    this.placement = new Placement({
      links,
      logger,
      isGuest: guest,
      location: () => mirror.member?.state.clusterId ?? "",
      hasJoined: () => !isJoining(),
      isDraining: (nodeId) => this.knowledge.describe(nodeId).draining,
    });
    const timeoutMs = (): number => context.proposalTimeoutMs + (isJoining() ? JOIN_MS_MAX : GRACE_MS);
    const callsWith = (obstacle: () => string | undefined): Calls =>
      new Calls({
        clock,
        remote,
        mirror,
        timeoutMs,
        obstacle: () => (this.#want(), obstacle()),
      });
    const calls = this.#calls = callsWith(() => this.#outage ?? this.#misplacement);
    const restoreCalls = this.#restoreCalls = callsWith(() => this.#outage);
    const parts = { proposer: calls, reads: calls, holder: mirror },
      enable = (): Promise<void> => Promise.resolve();
    this.#map = new NodeReplicatedMap({
      logger,
      ...parts,
      watches: mirror.watches,
      clock,
      stopped: this.#stopped.signal,
      processId: `${nodeId}/${links.incarnation}`,
    });
    this.archive = stateArchive({ ...parts, proposer: restoreCalls, reads: restoreCalls }, enable);
    this.archive.read = stateArchive(parts, enable).read;
  }

  get map(): ReplicatedMap {
    this.#want();
    return this.#map;
  }

  get isLeader(): boolean {
    return this.#leadership.isLeader;
  }

  get leaderId(): string | null {
    return this.#leadership.leaderId;
  }

  get term(): number {
    return this.#leadership.term;
  }

  get warning(): Warning | undefined {
    if (this.#failure !== undefined) return asWarning(`${OUT_OF_SERVICE}; this node's log says why`);
    const { clock, peerTimeoutMs } = this.#context;
    // The lease of a leader that has crashed ends sooner.
    if (clock.now() > this.#apartSince + 2 * peerTimeoutMs) return asWarning(APART);
    return this.archive.isHeld ? asWarning(RESTORING) : undefined;
  }

  view(): RaftView {
    const { leaderId, term } = this;
    return {
      engine: true,
      role: this.#context.guest ? null : this.isLeader ? "leader" : "follower",
      leaderId,
      term: this.#isWanted ? term : null,
      commitIndex: null,
      status: leaderId === null ? "off" : "on",
      reason: leaderId !== null ? null : this.#outage ?? this.#misplacement ??
        "no node has the leader's lease in Redis",
      storageFault: null,
      members: [],
    };
  }

  async start(): Promise<void> {
    await this.#context.redis.start();
    if (this.#phase !== "new") return;
    this.#phase = "running";
    if (!this.#isWanted) return;
    this.#want();
    await this.#briefly(this.#mirror.update());
  }

  /** Asks Redis whether some node leads, and so runs. */
  async hasLeader(): Promise<boolean> {
    const { nodeId } = this.#context.links;
    return (await this.#remote.lead({ nodeId, wish: "keep", ttlMs: this.#context.peerTimeoutMs })).leader !==
      undefined;
  }

  beginToStop(): void {
    if (this.#phase === "running") this.#phase = "stopping";
  }

  async leave(): Promise<void> {
    const mayLead = this.isLeader || this.#busy.has("leader");
    this.#phase = "left";
    if (mayLead) await this.#briefly(this.#leadership.ask());
  }

  stop(): void {
    this.#phase = "stopped";
    this.#ticks?.cancel();
    this.#leadership.forget();
    this.#calls.stop();
    this.#restoreCalls.stop();
    this.#mirror.watches.stop();
    this.#stopped.abort();
  }

  async transferLeadership(nodeId?: string, options: WaitOptions = {}): Promise<void> {
    const heirOf = (): string => {
      const heir = nodeId === undefined
        ? this.#hosts.find((each) => each !== this.leaderId && !this.knowledge.describe(each).draining)
        : this.#hosts.find((each) => each === nodeId);
      if (heir !== undefined) return heir;
      const why = nodeId === undefined
        ? "no other node can take it"
        : `${shown(nodeId)} is no connected node that can lead`;
      throw new FlotillaError("not-found", `cannot transfer the leadership: ${why}`);
    };
    await this.#calls.write(options, async (call) => {
      for (let heir = heirOf(); call.open; heir = heirOf()) {
        const { leaderId: former } = this;
        await this.#leadership.ask(heir);
        this.#tick();
        for (let waitedMs = 0; waitedMs < RETRY_MS && call.open; waitedMs += TICK_MS) {
          if (this.leaderId === heir || (nodeId === undefined && (this.leaderId ?? former) !== former)) {
            return;
          }
          await sleep(this.#context.clock, TICK_MS);
        }
        if (this.leaderId === heir) return;
      }
    });
  }

  removeNode(nodeId: string): Promise<void> {
    const why = "with engine, the cluster has no members, and forgets a stopped node by itself";
    return Promise.reject(new FlotillaError("not-found", `cannot remove ${shown(nodeId)}: ${why}`));
  }

  /** There is no majority to lose. */
  async recover(options?: WaitOptions): Promise<Recovered> {
    await this.#calls.barrier(options);
    return { recovered: false, revision: this.#mirror.revision };
  }

  /** The connected nodes that can lead, with this one. */
  get #hosts(): string[] {
    const { links, guest } = this.#context;
    const peers = [...links.sessions()].filter(({ capabilities }) => capabilities.has(STATE_IN_REDIS));
    return [...peers, ...guest ? [] : [links]].map(({ nodeId }) => nodeId);
  }

  get #wish(): Bid["wish"] {
    const { links, guest } = this.#context;
    if (!this.placement.check() || guest || this.#phase === "left") return "resign";
    if (this.#phase !== "running") return this.isLeader ? "keep" : "resign";
    const isDraining = (nodeId: string): boolean => this.knowledge.describe(nodeId).draining;
    return !isDraining(links.nodeId) || this.#hosts.every(isDraining) ? "claim" : "keep";
  }

  get #outage(): string | undefined {
    if (this.#phase === "new") return "this node was not started";
    return this.#failure?.reason ??
      (this.#mirror.member === undefined ? "Redis has not answered yet" : undefined);
  }

  get #misplacement(): string | undefined {
    return this.placement.check() ? undefined : this.placement.warning ?? "this node is still joining";
  }

  #want(): void {
    this.#isWanted = true;
    if (this.#phase !== "running" || this.#ticks !== undefined) return;
    this.#tickLater();
    this.#remote.subscribe((isOnlyMap) => {
      if (isOnlyMap) this.#hasNewsOfMap = true;
      else this.#hasNews = true;
      this.#tick();
    });
    this.#tick();
  }

  #tick(): void {
    if (this.#phase === "left" || this.#phase === "stopped") return;
    this.#work();
    if (this.#ticks !== undefined) this.#tickLater();
  }

  #tickLater(): void {
    const { clock } = this.#context, now = clock.now();
    const isSettled = this.#outage === undefined && this.leaderId !== null && this.placement.check();
    const delayMs = isSettled ? Math.min(untilStep(now, SETTLED_TICK_MS), this.#leadership.dueAt - now) : 0;
    this.#ticks?.cancel();
    if (this.#phase !== "stopped") {
      this.#ticks = clock.timer(Math.max(Math.ceil(delayMs), TICK_MS), () => this.#tick());
    }
  }

  /** The lease is renewed independently of the map, which may take long to read. */
  #work(): void {
    if (this.#context.clock.now() < (this.#failure?.retryAt ?? -Infinity)) return;
    const { leaderId } = this, isApart = leaderId !== null && !this.#hosts.includes(leaderId);
    this.#apartSince = isApart ? Math.min(this.#apartSince, this.#context.clock.now()) : Infinity;
    const isBehind = this.#mirror.revision !== this.#remote.head?.revision;
    if (!this.#busy.has("map") && (isBehind || this.#hasNews || this.#hasNewsOfMap)) {
      this.#hasNewsOfMap = false;
      void this.#attend("map", () => this.#mirror.update());
    }
    if (!this.#busy.has("leader") && (this.#hasNews || this.#leadership.isDue)) {
      this.#hasNews = false;
      void this.#attend("leader", () => this.#leadership.ask());
    }
    this.#calls.resume();
    this.#restoreCalls.resume();
  }

  async #attend(task: "leader" | "map", work: () => Promise<void>): Promise<void> {
    const { clock, logger } = this.#context;
    this.#busy.add(task);
    try {
      await work();
    } catch (thrown) {
      const reason = thrown instanceof StoreError ? thrown.why : reasonOf(thrown);
      const isNew = this.#failure === undefined && this.#phase === "running" &&
        !hasCode(thrown, "not-running");
      if (isNew) logger.warn(OUT_OF_SERVICE, { reason });
      this.#failure = { reason, retryAt: clock.now() + RETRY_MS };
      this.#hasNews = true;
    }
    this.#busy.delete(task);
    this.#tick();
  }

  #answered(head: Head, before: Head = head): void {
    const { logger } = this.#context;
    if (this.#failure !== undefined) logger.info("the shared state in Redis is in service again");
    this.#failure = undefined;
    if (head.era === before.era) return;
    this.#hasNews = true;
    const what = head.id === before.id ? "may have lost the latest changes of" : "has lost";
    logger.warn(`Redis ${what} the shared state and its leases, so revisions and fencing tokens jump ahead`, {
      from: before.revision,
      to: head.era,
    });
  }

  #briefly(work: Promise<void>): Promise<void> {
    return new Promise((resolve) => {
      const timer = this.#context.clock.timer(BRIEF_MS, resolve);
      work.catch(() => {}).then(() => resolve(timer.cancel()));
    });
  }
}
