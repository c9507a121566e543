/** Creates the parts that the plan names for a node's logs and its shared state, and connects them. */
import { RedisState } from "./redis/state/redis_state.ts";
import { IN_RAFT, Placement } from "./redis/state/placement.ts";
import { everyInStep, type Timer } from "../lib/clock.ts";
import { relayedWarning } from "../lib/warning.ts";
import type { Fence } from "../lib/fence.ts";
import { ERA_FLOOR } from "../peers/link/capabilities.ts";
import type { ClusterLinks } from "../peers/link/links.ts";
import { RAFT_PORT } from "../peers/link/ports.ts";
import { HEAD_BYTES } from "./embedded/head.ts";
import { EmbeddedLogStore } from "./embedded/store.ts";
import { type ResolvedLogsOptions, resolveLogsOptions } from "./log/options.ts";
import { StoreTime } from "./log/store_time.ts";
import { LOG_SCRIPTS } from "./redis/logs/scripts.ts";
import { Redis } from "./redis/redis.ts";
import { RedisLogStore } from "./redis/logs/store.ts";
import type { RaftPart } from "../raft/contract.ts";
import type { StoreContext, StoreOptions } from "./context.ts";
import type { RedisUser, Store, StoreKind } from "./contract.ts";
import { ActiveStore } from "./active_store.ts";
import { secretsForData } from "./folder_secret.ts";
import { logRefusals } from "./in_memory.ts";
import { RedisNote } from "./move/redis_note.ts";
import { Selector } from "./move/selector.ts";
import { StoreLogs } from "./store_logs.ts";
import { planOf } from "./plan.ts";

/** How often a node looks for warnings to log, in ms. */
const LOOK_MS = 1_000;

/** See `ClusterParts`. */
export interface StoreParts {
  readonly links: ClusterLinks;
  readonly directory: { readonly joining: boolean };
  readonly raft?: RaftPart | undefined;
  readonly index?: RedisUser | undefined;
  readonly options: StoreOptions;
}

/** Must run before Raft and the links start. */
export function openStore(
  parts: StoreParts,
  node: { readonly fence: Fence; hasJoined(): boolean; isRunning(): boolean },
): Store {
  const { links, directory, raft, index, options } = parts;
  const { hasJoined } = node;
  const { clock, random, logger, dataDir, proposalTimeoutMs: timeoutMs } = options;
  const plan = planOf(options);
  const isGuest = plan.role === "guest";
  const limits = resolveLogsOptions(options.logs, dataDir);

  const redis = plan.logs === "redis" ? openRedis(options, limits) : undefined;
  const redisLogs = redis && new RedisLogStore(redis);
  if (redis !== undefined) index?.use(redis);
  const engine = redis !== undefined && plan.state === "redis" && raft === undefined
    ? new RedisState({ ...options, links, redis, isJoining: () => directory.joining })
    : undefined;
  const state: RaftPart | undefined = raft ?? engine;
  // Peers send Raft frames even to nodes that do not run Raft. A service without handlers discards them.
  if (raft === undefined) links.register(RAFT_PORT, {});
  const placement = state === undefined || plan.role !== "member"
    ? undefined
    : engine?.placement ?? new Placement({
      links,
      logger,
      isGuest,
      hasJoined,
      location: () => IN_RAFT,
      isDraining: (nodeId) => state.knowledge.describe(nodeId).draining,
    });

  const capacity = { bytesMax: limits.bytesMax, headBytesMax: limits.countMax * HEAD_BYTES };
  const forPeers = redis && ((): ActiveStore["inner"] => activeStore.inner);
  const embedded = new EmbeddedLogStore({
    links,
    raft,
    clock,
    random,
    capacity,
    timeoutMs,
    activeStore: forPeers,
    refusalOf: logRefusals(options),
  });
  const activeStore: ActiveStore = new ActiveStore(embedded, redisLogs, clock, logger);
  const note = dataDir === undefined ? undefined : embedded.copy && new RedisNote(dataDir, logger);
  if (redis === undefined) note?.demandNone();
  const context: StoreContext = { ...options, links, embedded, redis, activeStore, note };
  const { locations } = embedded;
  activeStore.fence = node.fence;
  // With an engine, no member of Raft is expected back.
  const absentMs = engine !== undefined ? 0 : options.voterReplaceAfterMs;
  const leads = (): boolean => raft?.isLeader === true && node.isRunning();
  const selector = redis && redisLogs &&
    new Selector({ ...context, redis, redisLogs, locations, absentMs, hasJoined, leads });
  redis?.join({
    links,
    clock,
    isGuest,
    timeoutMs: options.peerTimeoutMs,
    usesRedis: (peer) => locations.hasRedis(peer),
  });
  links.greeting.capabilities.add(ERA_FLOOR);

  const logs = new StoreLogs(context, limits, engine?.archive);
  const time = new StoreTime(activeStore, clock);
  const kind = (): StoreKind | undefined =>
    raft === undefined ? redis && "redis" : activeStore.inner.usesRedis ? "both" : "raft";
  let looks: Timer | undefined;
  return {
    logs,
    time,
    state,
    engine,
    isReady: () =>
      state?.isCatchingUp !== true && state?.isStray !== true && placement?.check() !== false &&
      redis?.isReady !== false,
    kind,
    isServed: () => (kind() === "raft" || redis?.isServed !== false) && raft?.leaderId !== null,
    warnings: () => [
      placement?.warning,
      relayedWarning(state?.warning),
      ...logs.warnings(selector?.warning),
      time.warning,
    ],
    notes: () => redis?.masters.notes ?? [],
    secrets: () => secretsForData(options),
    outage: () => redis?.failure,
    async start() {
      looks = everyInStep(clock, LOOK_MS, () => {
        placement?.check();
        logs.look();
        if (redis !== undefined || time.isUsed) time.look();
      });
      await Promise.all([activeStore.start(), selector?.start(), state?.start()]);
    },
    probe: () => activeStore.health.check(),
    leave: () => embedded.leave() && !logs.isWriting && !activeStore.isHolding,
    handOver: () => redis?.leave(),
    async stop() {
      looks?.cancel();
      await Promise.all([selector?.stop(), logs.stop()]);
    },
  };
}

/** Opens the Redis that `engine` or `logs.store` names. Does not connect yet. */
function openRedis(options: StoreOptions, { store: url, bytesMax }: ResolvedLogsOptions): Redis {
  const option = url === options.engine ? "engine" : "logs.store";
  return new Redis({ ...options, url, option, bytesMax }, LOG_SCRIPTS);
}
