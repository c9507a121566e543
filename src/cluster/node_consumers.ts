import type { Channels } from "../channel/channels.ts";
import { Consumers } from "../consumer/consumers.ts";
import type { NodeLogs } from "./node_logs.ts";
import type { ResolvedOptions } from "./options.ts";

/** Connects a node's consumers to its store and its channels. */
export function nodeConsumers(
  logs: NodeLogs,
  { forConsumers: audiences }: Channels,
  { nodeId, guest, dataDir, engine, logs: given, peerTimeoutMs, clock, random, logger }: ResolvedOptions,
  node: { hasJoined(): boolean; joined(): Promise<unknown> },
): Consumers {
  return new Consumers({
    ...node,
    nodeId,
    clock,
    random,
    logger,
    isGuest: guest,
    isVolatile: !guest && (dataDir ?? engine) === undefined && (given.store ?? "embedded") === "embedded",
    timeoutMs: peerTimeoutMs,
    store: logs.store,
    views: logs.archive.backlogs,
    appendBytesMax: logs.appendBytesMax,
    places: { all: () => audiences.places(), leaveDelayMs: (channel) => audiences.leaveDelayMs(channel) },
    listeners: audiences.consumers,
    memoryShare: () => logs.archive.fullness.maxmemory ?? 0,
    hasOlderPeers: () => logs.hasOlderPeers,
    demandUpkeep: (action) => logs.demandUpkeep(action),
  });
}
