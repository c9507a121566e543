/**
 * The interface that each benchmarked implementation (contender) provides. One server process (the source)
 * sends streams to a client of a second server process (the owner). The source reads chunks of 64 KiB from a
 * `ReadableStream`. The measured time ends when the source learns that the owner has sent all data.
 */
import type { Bytes } from "../../src/lib/bytes.ts";

export type Contender = "flotilla" | "sealed" | "relay";
export const CONTENDERS: readonly Contender[] = ["flotilla", "sealed", "relay"];

/** How the client receives the stream. The relay only supports `chunks`: one message for each chunk. */
export type Delivery = "chunks" | "framed" | "message";

export const CHUNK_BYTES = 65_536;
/**
 * The length of each stream in the delivery mode `message`, where a whole stream arrives as one message.
 * Larger amounts of data are sent as several such streams, one after another.
 */
export const MESSAGE_BYTES: number = 8 * 1_048_576;
/**
 * The size of the small messages that are sent while streams are running. The client recognizes them by this
 * length.
 */
export const SMALL_BYTES = 200;

export interface Source {
  /** Sends a stream. Resolves when the stream is reported as delivered, or when `signal` has aborted it. */
  stream(connectionId: string, bytes: number, delivery: Delivery, signal: AbortSignal): Promise<void>;
  /** Sends one small message to a client that is receiving a stream. */
  message(connectionId: string, payload: Bytes): Promise<void>;
  stop(): Promise<void>;
}

export interface Owner {
  /** The URL to which the source connects. */
  readonly peerUrl: string;
  /** The URL to which clients connect. */
  readonly clientUrl: string;
  stop(): Promise<void>;
}

/** Returns the connectionIds of `count` plain clients, which do not use the SDK's protocol. */
export function plainIds(count: number): string[] {
  return Array.from({ length: count }, (_, index) => `plain-${index}`);
}

/** The connectionId of the client that uses the SDK's protocol. */
export const SDK_ID = "sdk";

/**
 * Returns a stream of `bytes` bytes. All chunks share the same memory, so creating them takes hardly any
 * time.
 */
export function chunksOf(bytes: number): ReadableStream<Bytes> {
  const chunk = new Uint8Array(CHUNK_BYTES).fill(120);
  let left = bytes;
  return new ReadableStream({
    pull(controller) {
      if (left === 0) return controller.close();
      left -= CHUNK_BYTES;
      controller.enqueue(chunk);
    },
  }, { highWaterMark: 0 });
}
