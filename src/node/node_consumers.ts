import type { Channels } from "../delivery/channel/channels.ts";
import { Consumers } from "../store/consumer/consumers.ts";
import type { Store } from "../store/contract.ts";
import type { ResolvedOptions } from "./options.ts";

/** Connects a node's consumers to its store and its channels. */
export function nodeConsumers(
  logs: Store["logs"],
  { forConsumers: audiences }: Channels,
  options: ResolvedOptions,
  node: { hasJoined(): boolean; joined(): Promise<unknown> },
): Consumers {
  const { guest, peerTimeoutMs } = options;
  return new Consumers({
    ...options,
    ...node,
    isGuest: guest,
    timeoutMs: peerTimeoutMs,
    store: logs.store,
    views: logs.archive.backlogs,
    appendBytesMax: logs.appendBytesMax,
    places: { all: () => audiences.places(), leaveDelayMs: (channel) => audiences.leaveDelayMs(channel) },
    listeners: audiences.consumers,
    memoryShare: () => logs.archive.fullness.maxmemory ?? 0,
    demandStore: (action) => logs.demandStore(action),
  });
}
