/**
 * Streams carry data of any length to any connection, in bounded memory.
 *
 *   source → chunker → StreamCall → Leg → StreamPeer ···> StreamPeer → Receiver → Target → Outlet → outbox
 *
 * Names: the caller is the node that sends a stream, the owner is the node that has the connection. A call
 * has one `Leg` to each owner. Each leg ends in a `Receiver` at the owner, which has one `Target` for each
 * connection. For this node's own connections, `LocalPeer` takes the place of the two `StreamPeer`s. Credit
 * travels in the other direction. It says how much the clients have taken, and how much more may be in flight
 * (the window).
 *
 * This folder may import lib, link, directory, connection and client_protocol.
 */
import type { Outcome } from "../lib/outcome.ts";

/** The number that marks the frames of streams on the links. It is not a TCP port. */
export const STREAM_PORT = 6;

/** How a client receives a stream. */
export type StreamDelivery =
  /**
   * As one WebSocket message, sent when the client's node has the whole stream. The default for plain
   * clients.
   */
  | "message"
  /**
   * As one WebSocket message for each chunk. A connection can only have one stream of this kind at a time.
   */
  | "chunks"
  /** As a `ReadableStream` in the SDK. The default for SDK clients. Plain clients cannot receive it. */
  | "framed";

export interface StreamProgress {
  /**
   * How many bytes the node has handed to its kernel for the client. For a framed stream: how many bytes the
   * client's application has read. With several connections, `bytes` and `chunks` say how much the slowest
   * one has taken.
   */
  readonly bytes: number;
  readonly chunks: number;
  /** The length of the whole stream in bytes. Null: unknown. */
  readonly totalBytes: number | null;
  /** The speed during about the last second. */
  readonly bytesPerSecond: number;
}

/** The result of a stream for one connection. */
export interface StreamResult {
  /** `acknowledged` means that the SDK has verified the length and the checksum of the whole stream. */
  readonly outcome: Outcome;
  /**
   * How many bytes have arrived. If the caller has given up or the client's node was lost, this is only the
   * last progress that the client's node has reported.
   */
  readonly bytes: number;
  readonly chunks: number;
  /** The time from the call to the outcome, in milliseconds. */
  readonly ms: number;
  /** Explains in words why the stream did not arrive. */
  readonly reason: string | undefined;
}

/** The options of one call. */
export interface StreamOptions {
  /** `text`: the data are UTF-8, and no chunk ends inside a character. Default: `binary`. */
  readonly messageType?: "text" | "binary" | undefined;
  /**
   * The longest chunk, in bytes: 1 (text: 4) to 1 MiB. A shorter chunk is sent 10 ms after its first byte if
   * the source has not filled it by then. Default: 64 KiB.
   */
  readonly chunkSize?: number | undefined;
  /**
   * The length of the whole stream in bytes, if known. The call rejects if the source yields more or fewer
   * bytes.
   */
  readonly totalBytes?: number | undefined;
  /** How the clients receive the stream. Default: `framed` for SDK clients, `message` for others. */
  readonly delivery?: StreamDelivery | undefined;
  /** Any JSON value of at most 16 KiB. SDK clients get it with the stream. */
  readonly metadata?: unknown;
  /** Called when the clients have taken more data, at most once in a turn of the event loop. */
  readonly onProgress?: ((progress: StreamProgress) => void) | undefined;
  /** Aborting this signal ends the stream. Connections that have no outcome yet get `timeout`. */
  readonly signal?: AbortSignal | undefined;
  /** The deadline of the whole stream, in milliseconds after the call. Default: none. */
  readonly timeoutMs?: number | undefined;
  /** How long the source may yield nothing before the stream is ended, in milliseconds. Default: 60,000. */
  readonly idleTimeoutMs?: number | undefined;
  /**
   * If data are waiting for a client and it takes nothing for this many milliseconds, it gets `timeout`.
   * Default: 30,000, or 5,000 for a call with several connections, because all of them wait for the slowest.
   */
  readonly stallTimeoutMs?: number | undefined;
}

/** The settings of a node. */
export interface StreamsOptions {
  /**
   * How many bytes of one stream may be in flight. This limits the memory that the stream uses on each node
   * through which it passes.
   */
  readonly streamWindowBytes: number;
  /** How many bytes the streams to one connection may hold at its owner. */
  readonly connectionStreamBytesMax: number;
  /** The longest message in bytes, and so the longest stream with the delivery `message`. */
  readonly messageBytesMax: number;
  /** The default `chunkSize` of calls. */
  readonly chunkSize: number;
  /** How long a stream may take to open, in milliseconds. */
  readonly deliveryTimeoutMs: number;
}

/**
 * The defaults of the options that only streams use. `ROUTER_DEFAULTS` has the defaults of `messageBytesMax`
 * and `deliveryTimeoutMs`.
 */
export const STREAM_DEFAULTS: Omit<StreamsOptions, "messageBytesMax" | "deliveryTimeoutMs"> = {
  streamWindowBytes: 1_048_576,
  connectionStreamBytesMax: 33_554_432,
  chunkSize: 65_536,
};

export const IDLE_TIMEOUT_MS_DEFAULT = 60_000;
export const STALL_TIMEOUT_MS_DEFAULT = 30_000;
/** The default of `stallTimeoutMs` for calls with several connections. */
export const STALL_TIMEOUT_MS_OF_MANY_DEFAULT = 5_000;

/** The window with which a stream begins, in bytes. It grows when the stream uses more than half of it. */
export const WINDOW_BYTES_FIRST = 131_072;
/** The largest `chunkSize`. */
export const CHUNK_BYTES_MAX = 1_048_576;
/** The smallest `chunkSize` for text: the length of the longest UTF-8 character. */
export const TEXT_CHUNK_BYTES_MIN = 4;
/**
 * In the window, each chunk counts as its length plus this many bytes. This overhead also limits the number
 * of tiny chunks in flight.
 */
export const CHUNK_OVERHEAD_BYTES = 64;
/** The largest `totalBytes`. The protocol of the SDK has 48 bits for it. */
export const TOTAL_BYTES_MAX: number = 2 ** 48 - 1;
/** The longest metadata, in bytes of JSON. */
export const METADATA_BYTES_MAX = 16_384;
/**
 * How many connections one leg can lead to. If a call has more connections on one node, it has several legs
 * there.
 */
export const STREAM_TARGETS_MAX = 65_536;
/** Longer reasons are cut to this many bytes before they are sent. */
export const REASON_BYTES_MAX = 1_024;

/** Returns how many bytes of a window these chunks take. */
export function weightOf(bytes: number, chunks: number): number {
  return bytes + chunks * CHUNK_OVERHEAD_BYTES;
}
