/**
 * The SDK client alone, without the server. This is what browsers load.
 *
 * @example
 * ```ts
 * import { connect } from "flotilla/client";
 *
 * const client = await connect("wss://example.org/ws?token=…");
 * client.on("message", (data) => console.log(data));
 * client.on("stream", async (stream) => console.log(stream.metadata, await stream.text()));
 * client.send("hello");
 * ```
 * @module
 */
export { connect, createClient } from "./connect.ts";
export type {
  ClientChannel,
  ClientClose,
  ClientEvents,
  ClientListenOptions,
  ClientLog,
  ClientLogEntry,
  ClientPublishOptions,
  ClientReadOptions,
  ConnectOptions,
  Fallback,
  FlotillaClient,
  IncomingProgress,
  IncomingStream,
  NewConnection,
  OffsetStorage,
  RequestOptions,
  SubscribeOptions,
  Subscription,
  SubscriptionOptions,
  Token,
  WebSocketConstructor,
} from "./contract.ts";
export type {
  Deletion,
  HistoryMessage,
  HistoryOptions,
  Member,
  MessageInfo,
  Published,
} from "../protocol/values.ts";
export { CompactedError } from "../lib/compacted.ts";
export { type ErrorCode, type ErrorReason, FlotillaError } from "../lib/errors.ts";
export type { Unsubscribe } from "../lib/events.ts";
export type { LogFields, Logger } from "../lib/logger.ts";
