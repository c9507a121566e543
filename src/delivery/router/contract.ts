/**
 * The router delivers messages to connections on any node and reports the outcome of each delivery.
 *
 * Names: the caller is the node that sends a message, the owner is the node that has the connection. A
 * `Delivery` is one message with all its target connections. A `Call` tracks that message for one of these
 * connections. A `Flow` keeps the order of the calls to one connection while any of them is waiting or in
 * flight.
 *
 * This folder may import lib, link, directory, connection and protocol.
 */
import type { Published } from "../../protocol/values.ts";
import { MESSAGE_BYTES_MAX_DEFAULT } from "../../lib/limits.ts";

export type { Published };

/** The options for sending one message. */
export interface DeliverOptions {
  /** How to send the message to the client. Default: `text` for a string, `binary` for bytes. */
  readonly messageType?: "text" | "binary";
  /** The deadline, in milliseconds after the call. Default: the option `deliveryTimeoutMs`. */
  readonly timeoutMs?: number;
  /** Aborting this signal stops the wait for outcomes. Connections that have no outcome yet get `timeout`. */
  readonly signal?: AbortSignal;
  /**
   * Whether to wait until the client's SDK has received the message. The outcome is then `acknowledged`. Clients
   * without the SDK cannot confirm messages, so their outcome stays `delivered`. Default false.
   */
  readonly acknowledge?: boolean;
  /**
   * An id that makes it safe to retry this message: 1 to 64 bytes. The client's node remembers the id for a
   * minute after delivery, and drops further messages with that id for the same socket. A client that has
   * reconnected has a new socket, so it may get the message again.
   */
  readonly messageId?: string;
}

/** The options for sending one message to many connections at once. */
export type PublishOptions = Omit<DeliverOptions, "messageId" | "acknowledge">;

export interface RouterOptions {
  /** The default for `timeoutMs`, in milliseconds. */
  readonly deliveryTimeoutMs: number;
  /**
   * The longest message, in bytes of UTF-8. The caller and the owner both refuse longer ones as `too-large`.
   */
  readonly messageBytesMax: number;
  /**
   * The maximum number of bytes that the calling node queues per target node. Messages are queued while the
   * lane is full or their recipients are slow. Beyond the limit, messages get the outcome `backpressure`.
   * Replies of clients that wait for the lane to that node count too.
   */
  readonly waitingBytesMax: number;
  /** How long the receiving node keeps a `messageId` for deduplication, in milliseconds. */
  readonly rememberMs: number;
  /**
   * The maximum number of message ids that the receiving node keeps for deduplication. The oldest are evicted
   * first.
   */
  readonly rememberedMessagesMax: number;
}

export const ROUTER_DEFAULTS: RouterOptions = {
  deliveryTimeoutMs: 5_000,
  messageBytesMax: MESSAGE_BYTES_MAX_DEFAULT,
  waitingBytesMax: 8_388_608,
  rememberMs: 60_000,
  rememberedMessagesMax: 100_000,
};

/** The router's pending work. All values are 0 when the router is idle. */
export interface InFlight {
  /** The number of connections for which this node has pending messages. */
  readonly connections: number;
  /** How many calls were passed to peers and are not answered yet. */
  readonly calls: number;
  /** The total size of the messages queued in this router, in bytes. */
  readonly waitingBytes: number;
}

/**
 * The responses that a message can require from the client. Only SDK clients can `acknowledge` or `reply`.
 * Frames encode each value as its index in this list, so add new values at the end.
 */
export const WANTS = ["nothing", "acknowledge", "reply"] as const;
export type Wants = typeof WANTS[number];

/** The longest `messageId`, in bytes of UTF-8. */
export const MESSAGE_ID_BYTES_MAX = 64;
/**
 * The maximum number of target connections per frame. A message with more targets is sent in several frames.
 */
export const FRAME_TARGETS_MAX = 65_536;
/**
 * The maximum number of close requests in flight to one node. Further requests are rejected with
 * `backpressure`.
 */
export const CLOSE_REQUESTS_MAX = 10_000;
