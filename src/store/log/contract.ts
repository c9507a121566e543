/** What applications see of logs. */
import type { Bytes } from "../../lib/bytes.ts";
import type { LogInfo, Retention } from "./store.ts";

export type { LogInfo, Retention };

/** The option `logs` of `createCluster()`. Use the same values on all nodes. */
export interface LogsOptions {
  /**
   * Where logs and histories are kept: `embedded` in the nodes themselves, or in the Redis or Valkey with this URL,
   * written as in `redisConnectionString`, but not over HTTP. Default `embedded`.
   */
  readonly store?: string | undefined;
  /** Whether clients may use logs. `authorize` is then also called with the kind `log`. Default false. */
  readonly clients?: boolean | undefined;
  /**
   * How many bytes all logs may have together, or each log in Redis. Default: 4 GiB with `dataDir` or Redis, and
   * otherwise an eighth of the process's memory, at most 512 MiB.
   */
  readonly bytesMax?: number | undefined;
  /**
   * How many logs, histories and inboxes the embedded store may have. Each takes up to 1 KiB of memory on every node, and
   * each recent publisher counts as a quarter. Default: as many as fit into an eighth of the process's memory, at most 524,288.
   */
  readonly countMax?: number | undefined;
  /** The maximum size of one append, in bytes, up to 8 MiB. Default 1 MiB. */
  readonly appendBytesMax?: number | undefined;
}

/** The settings of a new log. */
export interface LogOptions {
  /** What HTTP readers are told. Default `text/plain; charset=utf-8`, or `application/octet-stream` if bytes create the log. */
  readonly contentType?: string | undefined;
  /** Deletes the log when nobody has written to it or read it for this many milliseconds. Default: never. */
  readonly ttlMs?: number | undefined;
  /** Drops the oldest entries beyond these limits. Default: the log keeps all entries. */
  readonly retain?: Retention | undefined;
  /** Closes the log as failed when it has got nothing for this many milliseconds. Default: never. */
  readonly idleMs?: number | undefined;
}

/** Makes it safe to repeat an append. */
export interface LogProducer {
  /** Names the producer: 1 to 256 bytes. */
  readonly id: string;
  /** Raise it when the producer restarts. Appends with a lower epoch are then refused. */
  readonly epoch: number;
  /** Counts the appends of an epoch, from 0. */
  readonly sequence: number;
}

export interface LogEntry {
  /** The position after this entry: opaque text that sorts, and is valid on every node. */
  readonly offset: string;
  readonly data: string | Bytes;
  /** When the entry was appended, in milliseconds since the Unix epoch. */
  readonly time: number;
}

export interface LogReadOptions {
  /** Continues after the entry with this offset. Default: from the oldest entry that is kept. */
  readonly after?: string | undefined;
  /** Whether to wait for further entries until the log is closed. Default true. */
  readonly live?: boolean | undefined;
  readonly signal?: AbortSignal | undefined;
}

export interface LogsQuery {
  /** Lists only the names that begin with this text. */
  readonly prefix?: string | undefined;
  /** Lists only the names that sort after this one. */
  readonly after?: string | undefined;
  /** From 1 to 10,000. Default 1,000. */
  readonly limit?: number | undefined;
}

/**
 * An ordered sequence of entries that all nodes share. Calls reject with `no-leader` or `unavailable` while the store is
 * out of service, and with `unsupported` while the cluster has nodes of a release without logs. Nothing is changed then.
 * After `timeout`, a write may or may not have taken effect.
 */
export interface Log {
  /** The name that was passed to `cluster.log()`. */
  readonly name: string;
  /** Creates the log. Resolves with true for the one caller that has created it, and changes nothing for the others. */
  create(options?: LogOptions): Promise<boolean>;
  /**
   * Appends an entry, and creates the log if necessary. The entry is kept when this resolves. Appends of one node keep
   * the order of the calls. Also rejects with `closed`, `too-large`, `store-full`, `conflict` or `backpressure`.
   */
  append(data: string | Uint8Array): Promise<{ readonly offset: string }>;
  /** A repeated append is stored once. It has no `offset` if the producer has appended a later sequence since. */
  append(
    data: string | Uint8Array,
    options?: { readonly producer?: LogProducer | undefined },
  ): Promise<{ readonly offset: string | undefined }>;
  /**
   * Returns a stream that appends each chunk once, and creates the log if necessary. Closing it closes the log. The log
   * fails if the stream is aborted without `stop()`, or if this node dies. `shutdown()` waits for the stream. The stream
   * fails with `conflict` if another one is writing the log, and with `not-found` if the log is deleted.
   */
  writable(options?: LogOptions): WritableStream<string | Uint8Array>;
  /**
   * Yields what is kept, and then each new entry, until the log is closed. Throws `producer-failed` after the last entry
   * of a failed log, `compacted` if entries after the offset are gone, `aborted`, and `not-found` if the log is not
   * created within ten seconds. Waits for up to half a minute while the store is out of service.
   *
   * @example
   * ```ts
   * for await (const { data } of cluster.log("answers/123").read()) console.log(data);
   * ```
   */
  read(options?: LogReadOptions): AsyncIterableIterator<LogEntry>;
  /**
   * Resolves with the newest `count` entries before the offset `before`, oldest first. `count` is at most 10,000, and
   * the result has at most 8 MiB. To get the page before, pass the offset of the first entry.
   */
  last(count: number, options?: { readonly before?: string | undefined }): Promise<LogEntry[]>;
  /** Asks the producer to stop, even if it has not begun yet. */
  stop(): Promise<void>;
  /** Fires when anybody has called `stop()`, on any node. After `delete()`, this is a new signal. */
  readonly stopped: AbortSignal;
  /** Resolves with undefined if the log does not exist. */
  info(): Promise<LogInfo | undefined>;
  /** Ends the log, as failed if `failure` gives a reason for its readers. Does nothing if it has ended. Rejects with `not-found`. */
  close(options?: { readonly failure?: string | undefined }): Promise<void>;
  /**
   * Drops the entries up to and including the one with this offset. A reader that is still before it gets `compacted`.
   * Does nothing if they are gone already. Rejects with `not-found`, and with `invalid-option` if the log has never had
   * this offset.
   */
  trim(offset: string): Promise<void>;
  /** Resolves with false if the log did not exist. */
  delete(): Promise<boolean>;
}
