/** The interface that each kind of broker (Redis, RabbitMQ) implements for `BrokerTransport`. */
import type { Bytes } from "../../src/lib/bytes.ts";

/** Events of one connection to a broker. */
export interface BrokerEvents {
  /**
   * A message was published on `channel`, to which the connection subscribes. `message` is only valid during
   * the call.
   */
  message(channel: string, message: Uint8Array): void;
  /** Called when the connection fails. May be called more than once, even before `open()` has resolved. */
  lost(reason: string): void;
  /** Called when the connection works, but less well than it could. `reason` is for the log. */
  impaired?(reason: string): void;
}

/** An open connection, which publishes messages and receives those of its channels. */
export interface BrokerConnection {
  /**
   * Sends a message after all earlier ones, without waiting for their confirmation. Resolves when the broker
   * has confirmed the message or, if the broker does not confirm messages, when the bytes have left this
   * process. Rejects when the message is lost, and never retries. The caller limits the number of
   * pending messages.
   */
  publish(channel: string, message: Bytes): Promise<void>;
  /**
   * Closes the connection at once; messages that are still being sent may be lost. Idempotent, and never
   * rejects. Resolves when all sockets and timers are released.
   */
  close(): Promise<void>;
}

/** One broker at one address. */
export interface Broker {
  /** The broker's URL without user, password and token, for logs. */
  readonly address: string;
  /**
   * The number of the Redis database. Redis's channels belong to no database, so the transport itself keeps the nodes
   * of different databases apart. Default 0.
   */
  readonly database?: number;
  /** Whether the broker is billed per message; see the transport feature `metered`. Default false. */
  readonly isMetered?: boolean;
  /**
   * The maximum packet size, in bytes. The enclosing broker message adds up to `MESSAGE_OVERHEAD_BYTES_MAX`
   * bytes.
   */
  readonly packetBytesMax: number;
  /**
   * After about this many milliseconds without a message on a channel, a node tests the channel with an echo:
   * a message that it publishes to itself.
   */
  readonly silenceMs: number;
  /**
   * How many milliseconds the broker may take to accept a message, or to deliver a node's test message back
   * to that node (see `silenceMs`). On timeout the node closes the connection.
   */
  readonly answerMs: number;
  /**
   * If `reason`, from a failed connection or message, says that the broker refuses this node, returns what an operator
   * should do. Returns undefined if the broker may only be away.
   */
  remedyFor?(reason: string): string | undefined;
  /** Loads the client library. Rejects when its npm package is not installed, or a TLS file cannot be used. */
  load(): Promise<unknown>;
  /**
   * Makes a single connection attempt and subscribes to `channels`. Resolves when all subscriptions are
   * active. Rejects if the attempt fails or `signal` aborts. After a failure, the caller must abort `signal`,
   * which releases everything. Channel names consist of letters, digits and colons. `ownChannels` are those of
   * `channels` to which no other node subscribes.
   */
  open(
    channels: readonly string[],
    events: BrokerEvents,
    signal: AbortSignal,
    ownChannels?: readonly string[],
  ): Promise<BrokerConnection>;
}

/** A broker message is at most this many bytes longer than the packet that it carries. */
export const MESSAGE_OVERHEAD_BYTES_MAX = 256;

/** Limits for a broker that is close to the nodes and does not charge for messages. */
export const DEFAULT_LIMITS: Pick<Broker, "packetBytesMax" | "silenceMs" | "answerMs"> = {
  packetBytesMax: 131_072,
  silenceMs: 1_500,
  answerMs: 2_000,
};
