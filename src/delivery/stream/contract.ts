/**
 * Streams carry data of any length to any connection, in bounded memory.
 *
 *   source → chunker → StreamCall → Leg → StreamPeer ···> StreamPeer → Receiver → Target → Outlet → outbox
 *
 * The caller is the node that sends a stream. An owner is a node that a receiving client is connected to. The
 * caller sends the data to each owner through a `Leg`. Each leg ends in a `Receiver` at the owner, which has
 * one `Target` for each connection. For this node's own connections, `LocalPeer` replaces the two
 * `StreamPeer`s. For flow control, owners send credit back to the caller. A credit says how much the clients
 * have consumed, and how much more may be in flight (the window).
 *
 * This folder may import lib, link, directory, connection and protocol.
 */
import type { Outcome } from "../../lib/outcome.ts";

/** How a client receives a stream. */
export type StreamDelivery =
  /**
   * The client's node buffers the whole stream, then sends it as one WebSocket message. The default for plain
   * clients.
   */
  | "message"
  /**
   * Each chunk is a separate WebSocket message. A connection can only have one stream of this kind at a time.
   */
  | "chunks"
  /**
   * The SDK exposes the stream as a `ReadableStream`. This mode is the default for SDK clients. Clients
   * without the SDK cannot use it.
   */
  | "framed";

export interface StreamProgress {
  /**
   * The progress in bytes. With several connections, `bytes` and `chunks` refer to the slowest one. What is
   * counted depends on `delivery`:
   * - `"framed"`: bytes that the client's application has read.
   * - `"chunks"`: bytes that the client's node has written to the socket.
   * - `"message"`: bytes that the client's node has buffered.
   */
  readonly bytes: number;
  readonly chunks: number;
  /** The length of the whole stream in bytes. Null: unknown. */
  readonly totalBytes: number | null;
  /** The throughput over roughly the last second. */
  readonly bytesPerSecond: number;
}

/** The result of a stream for one connection. */
export interface StreamResult {
  /** `acknowledged` means that the SDK has verified the length and the checksum of the whole stream. */
  readonly outcome: Outcome;
  /**
   * How many bytes have arrived.
   *
   * If the caller gives up or the client's node is lost, this is the last count that the client's node
   * reported. With `delivery: "message"`, that count includes bytes buffered on the node, so the client may
   * have received nothing.
   */
  readonly bytes: number;
  readonly chunks: number;
  /** The time from the call to the outcome, in milliseconds. */
  readonly ms: number;
  /** A human-readable explanation of why the stream was not delivered. */
  readonly reason: string | undefined;
}

/** The options for sending a stream, for example with `routeStream()` or `openStream()`. */
export interface StreamOptions {
  /** `text`: the data are UTF-8, and no chunk ends inside a character. Default: `binary`. */
  readonly messageType?: "text" | "binary" | undefined;
  /**
   * The maximum chunk size, from 1 byte (4 for text) to 1 MiB. A shorter chunk is sent 10 ms after its first
   * byte if the source has not filled it by then, or later if earlier chunks are still waiting to be sent.
   * Default: 64 KiB.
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
  /** Called when the clients have consumed more data. Updates that arrive together cause only one call. */
  readonly onProgress?: ((progress: StreamProgress) => void) | undefined;
  /** Aborting this signal ends the stream. Connections that have no outcome yet get `timeout`. */
  readonly signal?: AbortSignal | undefined;
  /** The deadline of the whole stream, in milliseconds after the call. Default: none. */
  readonly timeoutMs?: number | undefined;
  /** The stream fails if its source yields nothing for this many milliseconds. Default: 60,000. */
  readonly idleTimeoutMs?: number | undefined;
  /**
   * A client that consumes none of its pending data for this many milliseconds gets the outcome `timeout`.
   * Default: 30,000, or 5,000 for a call with several connections, because all of them wait for the slowest.
   */
  readonly stallTimeoutMs?: number | undefined;
}

/** The node-wide stream settings. */
export interface StreamsOptions {
  /**
   * The maximum number of bytes in flight per stream. Limits the stream's memory use on each node along its
   * route.
   */
  readonly streamWindowBytes: number;
  /** The maximum number of bytes that a node buffers for all streams to one of its connections. */
  readonly connectionStreamBytesMax: number;
  /** The maximum message size in bytes. Also limits the length of streams with `delivery: "message"`. */
  readonly messageBytesMax: number;
  /** The chunk size, in bytes, for streams that are sent without the option `chunkSize`. */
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
/** The default of `stallTimeoutMs` for a stream with several recipients. */
export const STALL_TIMEOUT_MS_OF_MANY_DEFAULT = 5_000;

/** A stream's initial window, in bytes. The window grows when more than half of it is in use. */
export const WINDOW_BYTES_FIRST = 131_072;
/** The largest `chunkSize`. */
export const CHUNK_BYTES_MAX = 1_048_576;
/** The smallest `chunkSize` for text: the length of the longest UTF-8 character. */
export const TEXT_CHUNK_BYTES_MIN = 4;
/**
 * Flow control adds this many bytes to the length of each chunk, which limits the number of tiny chunks in
 * flight.
 */
export const CHUNK_OVERHEAD_BYTES = 64;
/** The maximum `totalBytes`. The SDK protocol stores it in a 48-bit field. */
export const TOTAL_BYTES_MAX: number = 2 ** 48 - 1;
/** The maximum size of a stream's JSON-encoded metadata, in bytes. */
export const METADATA_BYTES_MAX = 16_384;
/**
 * The maximum number of recipients of one node-to-node stream (a "leg"). If more recipients are connected to
 * one node, the sender opens several legs to that node.
 */
export const STREAM_TARGETS_MAX = 65_536;
/** Longer reasons are truncated to this many bytes before they are sent. */
export const REASON_BYTES_MAX = 1_024;

/**
 * Returns how many bytes of the flow control window the chunks use: their data plus a fixed overhead per
 * chunk.
 */
export function weightOf(bytes: number, chunks: number): number {
  return bytes + chunks * CHUNK_OVERHEAD_BYTES;
}
