import type { EditableLogs } from "../channel/history/eraser.ts";
import { STATE_IN_REDIS } from "../engine/placement.ts";
import { everyInStep, type Timer } from "../lib/clock.ts";
import { FlotillaError, RESTORING } from "../lib/errors.ts";
import { ERA_FLOOR, UPKEEP } from "../link/capabilities.ts";
import type { Links } from "../link/contract.ts";
import type { LogArchive, Unreached } from "../log/archive.ts";
import { LOGS_CAPABILITY } from "../log/embedded/calls.ts";
import { HEAD_BYTES } from "../log/embedded/head.ts";
import { MOVED } from "../log/embedded/move.ts";
import { type Places, STORE_SETTING } from "../log/embedded/places.ts";
import { EmbeddedLogStore } from "../log/embedded/store.ts";
import { warningsOf } from "../log/fullness.ts";
import { StoreHealth } from "../log/health.ts";
import { Logs } from "../log/logs.ts";
import { MovingStore } from "../log/move/store.ts";
import { type ResolvedLogsOptions, resolveLogsOptions } from "../log/options.ts";
import { RedisLogStore } from "../log/redis/store.ts";
import type { StateArchive } from "../raft/annex.ts";
import type { RaftPart } from "../raft/contract.ts";
import { needsUpgrade } from "../raft/membership/capabilities.ts";
import { MARKS_CAPABILITY } from "../raft/state/marks.ts";
import type { ResolvedOptions } from "./options.ts";
import { FORGOTTEN_REDIS, RedisNote } from "./redis_note.ts";

/** How often a node looks at how full its store is, in ms. */
const LOOK_MS = 1_000;
/** A store that stays near a limit is reported in the log this often at most, in ms. */
const REMIND_MS = 3_600_000;
const SPLIT_WARNING =
  "the nodes keep histories in different stores, so each has only a part of the messages: " +
  "give all the same logs.store (--logs)";

/** A node's logs, on the store that its options name. */
export class NodeLogs extends Logs {
  readonly health: StoreHealth;
  readonly archive: LogArchive;
  readonly places: Places;
  /** Exists with a Redis, too: as a member of Raft, this node must apply all that the other members propose. */
  readonly #embedded: EmbeddedLogStore;
  /** Undefined without a Redis. */
  readonly #moving: MovingStore | undefined;
  readonly #note: RedisNote | undefined;
  readonly #redis: RedisLogStore | undefined;
  readonly #stateInRedis: StateArchive | undefined;
  readonly #links: Pick<Links, "sessions">;
  readonly #options: ResolvedOptions;
  readonly #warnedAt = new Map<string, number>();
  #looks: Timer | undefined;
  #hadOlderPeers = false;

  /** Must run before Raft and the links start. */
  constructor(
    links: Pick<Links, "nodeId" | "incarnation" | "register" | "greeting" | "sessions"> & {
      readonly outage?: string | undefined;
    },
    raft: RaftPart | undefined,
    options: ResolvedOptions,
    node: { hasJoined(): boolean; isRunning(): boolean },
    engine?: { readonly store: RedisLogStore; readonly archive: StateArchive },
    shared?: RedisLogStore,
  ) {
    const { clock, random, proposalTimeoutMs: timeoutMs } = options;
    const logs = resolveLogsOptions(options.logs, options.dataDir);
    const capacity = { bytesMax: logs.bytesMax, headBytesMax: logs.countMax * HEAD_BYTES };
    const redis = engine?.store ?? shared ?? logStoreOf(logs, options);
    const front = redis && ((): MovingStore => moving as MovingStore);
    const embedded = new EmbeddedLogStore({ links, raft, clock, random, capacity, timeoutMs, front });
    const note = options.dataDir === undefined
      ? undefined
      : embedded.copy && new RedisNote(options.dataDir, options.logger);
    const moving: MovingStore | undefined = redis && new MovingStore({
      links,
      embedded,
      redis,
      clock,
      timeoutMs,
      logger: options.logger,
      nodeId: links.nodeId,
      // With an engine, no member of Raft is expected back.
      absentMs: engine !== undefined ? 0 : options.voterReplaceAfterMs,
      note,
      keepsNotes: () => embedded.copy?.host.isEnabled(MARKS_CAPABILITY) === true,
      hasJoined: node.hasJoined,
      leads: () => raft?.isLeader === true && node.isRunning(),
    });
    redis?.join({
      links,
      clock,
      isGuest: options.guest,
      timeoutMs: options.peerTimeoutMs,
      usesRedis: (peer) => embedded.places.hasRedis(peer) || embedded.places.of(peer) === "redis",
    });
    const health = new StoreHealth(moving ?? embedded, clock, options.logger);
    super({ ...logs, clock, random, store: health.store });
    links.greeting.capabilities.add(ERA_FLOOR);
    this.health = health;
    this.archive = (moving ?? embedded).archive;
    this.places = embedded.places;
    this.#redis = redis;
    this.#stateInRedis = engine?.archive;
    this.#links = links;
    this.#options = options;
    this.#embedded = embedded;
    this.#moving = moving;
    this.#note = note;
    if (options.witness !== options.nodeId && redis === undefined) {
      links.greeting.settings.set(STORE_SETTING, "embedded");
    }
  }

  override get fill(): Logs["fill"] {
    return this.places.own === "embedded" ? this.#embedded.fill : undefined;
  }

  override get fullness(): number | undefined {
    const shares = Object.values(this.archive.fullness);
    return shares.length === 0 ? undefined : Math.max(...shares);
  }

  override get boundaries(): Logs["boundaries"] {
    return this.#redis?.boundaries;
  }

  get warnings(): string[] {
    const outage = this.#embedded.state?.isHeld === true
      ? RESTORING
      : this.#redis?.outage ?? this.health.warning;
    const isSplit = this.#options.witness !== this.#options.nodeId &&
      this.places.peers.some((peer) => this.places.isApart(peer) && peer.settings?.has("history"));
    return [
      outage ?? [],
      this.#moving?.warning ?? this.#lackOfRedis,
      isSplit ? SPLIT_WARNING : [],
      this.#redis?.warnings ?? [],
      warningsOf(this.archive.fullness),
    ].flat();
  }

  get #lackOfRedis(): string[] {
    if (this.#embedded.lacksRedis) return [MOVED];
    return this.#moving === undefined && this.#note?.exists === true ? [FORGOTTEN_REDIS] : [];
  }

  /** See `EditableLogs.former`. */
  get former(): EditableLogs | undefined {
    const store = this.#embedded;
    if (this.places.own !== "redis" || !store.hasLogs) return undefined;
    return { store, archive: store.archive, demandUpkeep: (action) => this.demandUpkeep(action) };
  }

  /** Members that have missed a move still have the logs in their files. Redis alone needs no leader. */
  unreached(): Promise<Unreached> {
    if (this.#moving === undefined || this.places.own !== "moved") return this.archive.unreached();
    return this.#embedded.archive.unreached().catch(() => this.archive.unreached());
  }

  /** Returns undefined if the cluster has no shared state. Throws `unsupported` if only other nodes have it. */
  stateArchive(action: string): StateArchive | undefined {
    const state = this.#stateInRedis ?? this.#embedded.state;
    const member = [...this.#links.sessions()].find(({ capabilities }) =>
      capabilities.has(LOGS_CAPABILITY) || capabilities.has(STATE_IN_REDIS)
    );
    if (state !== undefined || member === undefined) return state;
    const why = `this node does not have the shared state; use one that does, such as ${member.nodeId}`;
    throw new FlotillaError("unsupported", `cannot ${action}: ${why}`);
  }

  /** Throws `unsupported` while a connected node would not understand a deletion or a restore. */
  demandUpkeep(action: string): void {
    const older = this.#olderPeers;
    if (older.length > 0) throw needsUpgrade(action, older);
  }

  get hasOlderPeers(): boolean {
    return this.#olderPeers.length > 0;
  }

  get #olderPeers(): string[] {
    return [...this.#links.sessions()]
      .filter(({ settings, capabilities }) =>
        settings?.has(STORE_SETTING) === true && !capabilities.has(UPKEEP)
      )
      .map(({ nodeId }) => nodeId);
  }

  #look(): void {
    const { clock, logger } = this.#options;
    if (this.#hadOlderPeers) this.#redis?.archive.doubtIndex();
    this.#hadOlderPeers = this.#redis !== undefined && this.#olderPeers.length > 0;
    for (const warning of [...warningsOf(this.archive.fullness), ...this.#lackOfRedis]) {
      if (clock.now() < (this.#warnedAt.get(warning) ?? -Infinity) + REMIND_MS) continue;
      this.#warnedAt.set(warning, clock.now());
      logger.warn(warning);
    }
  }

  async start(): Promise<void> {
    this.#looks = everyInStep(this.#options.clock, LOOK_MS, () => this.#look());
    await Promise.all([this.#embedded.start(), this.store.start()]);
  }

  /** Called repeatedly during a shutdown. Returns whether this node can stop without losing anything. */
  leave(): boolean {
    return this.#embedded.leave() && !this.isWriting && this.#moving?.isHolding !== true;
  }

  /** See `RedisLogStore.leave`. */
  handOver(): Promise<void> | undefined {
    return this.#redis?.leave();
  }

  override async stop(): Promise<void> {
    this.#looks?.cancel();
    await super.stop();
    await this.#embedded.stop();
  }
}

/** Returns the store that `logs.store` names, or undefined for the embedded one. */
export function logStoreOf(
  { store, bytesMax }: ResolvedLogsOptions,
  options: ResolvedOptions,
): RedisLogStore | undefined {
  if (store === "embedded") return undefined;
  const { redisTls, redisReplicas, clusterName, secret, clock, random, logger } = options;
  const option = store === options.engine ? "engine" : "logs.store";
  return new RedisLogStore({
    url: store,
    option,
    redisTls,
    redisReplicas,
    clusterName,
    secret,
    bytesMax,
    clock,
    random,
    logger,
  });
}
