/** Creates the parts of a node and connects them. `examples/by_hand.ts` does the same step by step. */
import { createTransport } from "../transports/create.ts";
import { parseNodeList } from "../transports/node_list.ts";
import { Circles } from "./peers/circle/circles.ts";
import type { NameIndex } from "./peers/circle/contract.ts";
import { OwnAddress } from "./node/endpoint.ts";
import { Guest } from "./node/guest.ts";
import { ClusterManager } from "./node/manager.ts";
import {
  type ClusterOptions,
  linkOptionsOf,
  raftOptionsOf,
  type ResolvedOptions,
  resolveOptions,
  routerOptionsOf,
} from "./node/options.ts";
import {
  hasOwnRaftTiming,
  raftSlowdown,
  SLOW_HEARTBEATS,
  wantsSlowHeartbeats,
  withSlowHeartbeats,
} from "./node/slow_heartbeats.ts";
import { Outboxes } from "./delivery/connection/outboxes.ts";
import { Directory } from "./delivery/directory/directory.ts";
import { RedisIndex } from "./store/redis/index/redis_index.ts";
import { checkBrokerTlsFiles } from "./lib/net/broker_tls_files.ts";
import { loadRedis } from "./lib/net/redis/redis.ts";
import { Observer } from "./node/observe/observer.ts";
import { outdatedRuntime } from "./lib/runtime/runtime.ts";
import { LULL, QUIET_LINKS } from "./peers/link/capabilities.ts";
import { ClusterLinks } from "./peers/link/links.ts";
import type { Expectation } from "./raft/peers/identity.ts";
import { RaftNode } from "./raft/raft_node.ts";
import { RecordTable } from "./raft/witness/record_table.ts";
import { RedisRecords } from "./raft/witness/redis_records.ts";
import { claimFile, type FileClaim, newerFile } from "./raft/storage/folder.ts";
import { FolderGuard } from "./raft/storage/folder_guard.ts";
import { MemoryRaftStorage, type RaftStorage } from "./raft/storage/storage.ts";
import { WitnessNode } from "./raft/witness/witness_node.ts";
import { ClusterRouter } from "./delivery/router/router.ts";
import { demandStateStore } from "./store/in_memory.ts";
import { planOf } from "./store/plan.ts";
import type { ClusterTransport, ListedNode, NodeLister } from "./peers/transport.ts";

/** A node that `serve` and `flotillaRoutes` accept. */
export type ServableCluster = ClusterManager;

/** Like `createCluster()` of create_reloadable.ts, but without hot reloading. */
export function createCluster(options: ClusterOptions): ServableCluster {
  return createNode(options);
}

/** Like `createCluster()`. `index` replaces that of `engine`. */
export function createNode(options: ClusterOptions, index?: NameIndex): ServableCluster {
  const resolved = resolveOptions(options);
  const { dataDir } = resolved;
  const isRemembered = options.nodeId === undefined && dataDir !== undefined &&
    planOf(resolved).state === "raft";
  const claim = isRemembered
    ? claimFile(dataDir, isAlone(resolved) ? resolved.nodeId : undefined)
    : undefined;
  try {
    const nodeId = claim?.nodeId ?? resolved.nodeId;
    return assemble(options, Object.freeze({ ...resolved, nodeId }), claim, index);
  } catch (thrown) {
    claim?.take()?.close();
    throw thrown;
  }
}

/** Whether the options give a node no way to find another. */
function isAlone({ transportType, nodes, bootstrapExpect = 1 }: ResolvedOptions): boolean {
  return transportType === "ws" && bootstrapExpect === 1 && nodes.every((entry) => entry.trim() === "");
}

function assemble(
  options: ClusterOptions,
  resolved: ResolvedOptions,
  claim: FileClaim | undefined,
  givenIndex: NameIndex | undefined,
): ServableCluster {
  const { nodeId, clock, random, logger } = resolved;
  const context = { nodeId, clock, random, logger };
  const plan = planOf(resolved);
  const outdated = outdatedRuntime();
  if (outdated !== undefined) {
    logger.warn("this runtime is too old, so connections may fail: upgrade it", outdated);
  }
  const address = new OwnAddress(resolved);
  // Others may list a node that lists nobody. After a restart, it must not begin histories of its own beside theirs.
  const isListed = resolved.nodes.length > 0 || mayHaveEmbeddedHistory(resolved);
  const transport = createTransport({ ...resolved, isListed, advertise: () => address.url }, context);
  const isSlow = wantsSlowHeartbeats(transport, options);
  const paced = isSlow ? withSlowHeartbeats(resolved, options) : resolved;
  const links = new ClusterLinks(transport, linkOptionsOf(paced), context);
  if (isSlow) links.greeting.capabilities.add(SLOW_HEARTBEATS);
  if (isSlow || hasOwnRaftTiming(options)) links.greeting.capabilities.delete(LULL);
  // Guests come and go, so they stay off the ring.
  if (plan.role === "guest") links.greeting.capabilities.delete(QUIET_LINKS);
  const redisIndex = plan.hasIndex && givenIndex === undefined ? new RedisIndex(resolved) : undefined;
  const index = givenIndex ?? redisIndex;
  const circles = index && new Circles({ links, index, clock, logger });
  const directory = new Directory({ links, ...context, options: paced, circles });
  const outboxes = new Outboxes(clock, resolved);
  const router = new ClusterRouter({
    links,
    directory,
    clock,
    options: routerOptionsOf(resolved),
  });
  const usesBroker = typeof resolved.transportType === "string" && !isLister(transport);
  // A node that lists others knows whom it must wait for. Other nodes cannot know this until they have joined.
  const mayOverlookNodes = (): boolean =>
    usesBroker || resolved.bootstrapExpect !== undefined ||
    (isListed && isLister(transport) && transport.listed().length === 0);
  const raft = plan.state !== "raft"
    ? undefined
    : plan.role === "witness"
    ? witnessNode(links, resolved)
    : raftNode(links, transport, resolved, () => directory.joining && mayOverlookNodes(), claim);
  const parts = { links, directory, router, outboxes, raft, index: redisIndex, options: paced };
  const cluster = plan.role === "guest" ? new Guest(parts) : new ClusterManager(parts);
  return servable(cluster, transport, resolved, address);
}

function mayHaveEmbeddedHistory(
  { raft, users, channels }: ResolvedOptions,
): boolean {
  return raft &&
    (users.history !== undefined ||
      Object.values(channels).some(({ history, latest }) => history !== undefined || latest));
}

/**
 * Creates the Raft part of a node. It stores its log with SQLite if there is a `dataDir`. While
 * `isDiscovering` returns true, the node forms no cluster by itself or with the nodes that it has found so far.
 */
function raftNode(
  links: ClusterLinks,
  transport: ClusterTransport,
  options: ResolvedOptions,
  isDiscovering: () => boolean,
  claim: FileClaim | undefined,
): RaftNode {
  const { nodeId, clock, random, logger, dataDir, witness } = options;
  const isRedisWitness = witness?.includes("//") === true;
  const openStorage = async (hasFailed: boolean, stopped?: AbortSignal): Promise<RaftStorage> => {
    // Loads node-redis now, so that a missing package makes `start()` fail. If it were loaded on first use,
    // the error would look like a failed connection to Redis, which the node only logs and retries.
    if (isRedisWitness) await Promise.all([loadRedis(), checkBrokerTlsFiles(options.redisTls)]);
    if (dataDir === undefined) return new MemoryRaftStorage(random);
    const { openSqliteStorage } = await import("./raft/storage/sqlite.ts");
    const patience = stopped && { clock, stopped };
    return await openSqliteStorage({ dataDir, nodeId, random, logger, hasFailed, claim, patience });
  };
  const guard = dataDir === undefined
    ? undefined
    : new FolderGuard({ dataDir, clock, fail: (error) => links.fail(error) });
  return new RaftNode({
    links,
    clock,
    random,
    logger,
    options: raftOptionsOf(options),
    openStorage,
    checkWrite: (action) => demandStateStore(options, action),
    newerFile: claim && ((clusterId, commit) => newerFile(dataDir as string, clusterId, commit)),
    stopped: () => claim?.take()?.close(),
    expected: () => expectedNodes(transport, options),
    isDiscovering,
    obstacleToFounding: guard && ((storage) => guard.obstacle(storage)),
    slowdown: links.greeting.capabilities.has(SLOW_HEARTBEATS)
      ? (leaderId) => raftSlowdown(links, leaderId)
      : undefined,
    witness: isRedisWitness ? () => new RedisRecords({ ...options, url: witness }) : witness,
  });
}

/** Creates the Raft component for a witness process. */
function witnessNode(links: ClusterLinks, options: ResolvedOptions): WitnessNode {
  const { nodeId, clock, random, logger, dataDir } = options;
  const openTable = async (hasFailed: boolean): Promise<RecordTable> => {
    if (dataDir === undefined) return new RecordTable();
    const { openSqliteRecords } = await import("./raft/witness/sqlite_records.ts");
    return await openSqliteRecords({ dataDir, nodeId, random, logger, hasFailed });
  };
  return new WitnessNode({ links, clock, logger, openTable });
}

/**
 * Returns the condition for bootstrapping a new cluster. If `bootstrapExpect` is set, that many nodes must be
 * present. Otherwise, all listed nodes except the witness must be present.
 */
export function expectedNodes(transport: ClusterTransport, options: ResolvedOptions): Expectation {
  const { nodeId: self, nodes, bootstrapExpect: count, witness } = options;
  if (count !== undefined) return { kind: "count", count };
  const listed: readonly ListedNode[] = isLister(transport)
    ? transport.listed()
    : parseNodeList(nodes, { self, addressRequired: false }).map(({ nodeId, url = "" }) => ({
      entry: url,
      nodeId,
    }));
  const known = listed.map(({ nodeId }) => nodeId).filter((nodeId) => nodeId !== undefined);
  return {
    kind: "list",
    nodeIds: [...new Set([self, ...known])].filter((nodeId) => nodeId !== witness).sort(),
    unresolved: listed.filter(({ nodeId }) => nodeId === undefined).map(({ entry }) => entry),
  };
}

function isLister(transport: ClusterTransport): transport is ClusterTransport & NodeLister {
  return "listed" in transport && typeof transport.listed === "function";
}

/**
 * Makes `cluster` usable with `serve` and `flotillaRoutes`. Call this for a cluster that was not created by
 * `createCluster()`.
 */
export function servable(
  cluster: ClusterManager,
  transport: ClusterTransport,
  options: ResolvedOptions,
  address: OwnAddress = new OwnAddress(options),
): ServableCluster {
  cluster.node.endpoint.use(transport, address);
  Observer.of(cluster);
  return cluster;
}
