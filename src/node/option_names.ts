/** The options of the calls that check their values themselves, and the events of a node. */
import type { ConnectionDetails } from "../delivery/connection/sink.ts";
import type { Names } from "../lib/option_rules.ts";
import type { DeliverOptions } from "../delivery/router/contract.ts";
import type { BroadcastOptions, ClusterEvents, ListOptions, StreamOptions } from "./contract.ts";
import type { RankWeights } from "./rank_targets.ts";

export const REQUEST: Names<Pick<DeliverOptions, "timeoutMs" | "signal">> = { timeoutMs: true, signal: true };
export const DELIVER: Names<DeliverOptions> = {
  ...REQUEST,
  messageType: true,
  acknowledge: true,
  messageId: true,
};
export const BROADCAST: Names<BroadcastOptions> = { ...REQUEST, messageType: true, nodeId: true };
export const STREAM: Names<StreamOptions> = {
  ...REQUEST,
  messageType: true,
  chunkSize: true,
  totalBytes: true,
  delivery: true,
  metadata: true,
  onProgress: true,
  idleTimeoutMs: true,
  stallTimeoutMs: true,
};
export const LIST: Names<ListOptions> = { limit: true, after: true, nodeId: true, prefix: true, tags: true };
export const WEIGHTS: Names<RankWeights> = { connections: true, quality: true, latency: true };
export const DETAILS: Names<ConnectionDetails> = {
  endpoint: true,
  remoteAddress: true,
  connectedAt: true,
  userId: true,
  ownId: true,
  tags: true,
};
export const EVENTS: Names<ClusterEvents> = {
  nodeup: true,
  nodedown: true,
  connectionopen: true,
  connectionclose: true,
  undelivered: true,
  drain: true,
  fatal: true,
  leaderchange: true,
  statechange: true,
  storagechange: true,
};
