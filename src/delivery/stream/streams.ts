import type { ClientMemory } from "../connection/client_memory.ts";
import type { Outbox } from "../connection/outbox.ts";
import type { Directory } from "../directory/directory.ts";
import type { Bytes } from "../../lib/bytes.ts";
import type { Clock } from "../../lib/clock.ts";
import { FlotillaError, notRunning, shown } from "../../lib/errors.ts";
import { Emitter } from "../../lib/events.ts";
import { checkConnectionIds } from "../../lib/ids.ts";
import type { Logger } from "../../lib/logger.ts";
import { arrived } from "../../lib/outcome.ts";
import {
  CONTROL,
  type Lane,
  type Links,
  type LinkService,
  type Session,
  STREAMS,
} from "../../peers/link/contract.ts";
import { STREAM_PORT } from "../../peers/link/ports.ts";
import { Scheduler } from "../../lib/load/scheduler.ts";
import { type CallingNode, StreamCall } from "./call.ts";
import { checkStreamOptions, copyMetadata } from "./checks.ts";
import type { StreamOptions, StreamProgress, StreamResult, StreamsOptions } from "./contract.ts";
import { LocalPeer } from "./local_peer.ts";
import type { StreamReport } from "../../protocol/commands.ts";
import { LocalStreams } from "./local_streams.ts";
import { OutgoingStream } from "./outgoing.ts";
import { type OpenedSource, openSource, type StreamSource } from "./source.ts";
import { StallWatch } from "./stall_watch.ts";
import { StreamPeer } from "./stream_peer.ts";

export interface StreamsContext {
  readonly links: Pick<Links, "register" | "nodeId">;
  /**
   * The connection directory. Register it with `links` before creating `ClusterStreams`, so that the
   * directory learns of a lost session before the streams do.
   */
  readonly directory: Pick<Directory, "isStarted" | "lookup" | "resolve" | "outbox" | "countUnreached">;
  /** The memory budget shared by all streams to this node's clients. */
  readonly memory: ClientMemory;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly options: StreamsOptions;
}

/** Counters for a node's in-flight streams. All are 0 when the node is idle. */
export interface StreamsInFlight {
  /** The number of unfinished calls on this node, such as `deliverStream()` calls. */
  readonly calls: number;
  /**
   * The number of streams in flight. Counts the streams between this node and its peers, and the streams that
   * this node sends to its own connections.
   */
  readonly streams: number;
  /** The number of local connections that have an open stream, or still have stream data in their outbox. */
  readonly connections: number;
  /** The number of bytes that are reserved for streams to this node's own connections. */
  readonly reservedBytes: number;
  /** The number of sources and clients that are watched for stalls. */
  readonly watches: number;
}

/**
 * Sends streams to connections on any node. A source is read only as fast as the slowest client reads, so
 * memory use is bounded on every node, however long the stream is. The application must not change bytes
 * after a source has yielded them.
 */
export class ClusterStreams implements LinkService {
  readonly #logger: Logger;
  readonly #local: LocalStreams;
  readonly #localPeer: LocalPeer;
  readonly #stallWatch: StallWatch;
  readonly #callingNode: CallingNode;
  readonly #calls = new Set<StreamCall>();
  /** By nodeId. */
  readonly #peers = new Map<string, StreamPeer>();
  readonly #directory: Pick<Directory, "isStarted">;
  #stopped = false;

  /** Calls `links.register()`, so it must run before `links` is started. */
  constructor({ links, directory, memory, clock, logger, options }: StreamsContext) {
    this.#logger = logger;
    this.#directory = directory;
    this.#stallWatch = new StallWatch(clock);
    this.#local = new LocalStreams(directory, clock, this.#stallWatch, options, memory);
    this.#localPeer = new LocalPeer(links.nodeId, this.#local);
    this.#callingNode = {
      clock,
      directory,
      stallWatch: this.#stallWatch,
      scheduler: Scheduler.of(clock),
      options,
      ownerNode: (nodeId) => nodeId === links.nodeId ? this.#localPeer : this.#peers.get(nodeId),
    };
    links.register(STREAM_PORT, this);
  }

  // --- Calls ---

  /**
   * Resolves with true if the whole stream has arrived. Resolves with false if it has not, or if that is
   * unknown. `deliverStream()` returns the exact outcome.
   *
   * Rejects like `deliverStream()`, and also with `too-large` if the stream must be delivered as one message
   * but exceeds the message size limit. In that case, use `delivery: "chunks"`.
   */
  async routeStream(
    connectionId: string,
    source: StreamSource,
    options: StreamOptions = {},
  ): Promise<boolean> {
    const results = await this.routeStreams([connectionId], source, options);
    return results.get(connectionId) as boolean;
  }

  /**
   * Like `routeStream()`, for many connections. See `deliverStreams()`. Even if the call rejects with
   * `too-large`, some connections may have received the stream.
   */
  async routeStreams(
    connectionIds: readonly string[],
    source: StreamSource,
    options: StreamOptions = {},
  ): Promise<Map<string, boolean>> {
    const results = await this.deliverStreams(connectionIds, source, options);
    for (const [connectionId, { outcome, reason }] of results) {
      if (outcome !== "too-large") continue;
      throw new FlotillaError(outcome, `cannot stream to ${shown(connectionId)}: ${reason}`);
    }
    return new Map([...results].map(([connectionId, { outcome }]) => [connectionId, arrived(outcome)]));
  }

  /**
   * Sends everything that `source` yields (bytes, or text as UTF-8) and resolves with the outcome. If the
   * stream ends early, `source` is cancelled with the reason.
   *
   * Rejects with `invalid-option` or `not-running`; with `aborted` if the source fails (`cause` is the
   * source's error); and with `malformed` if the source yields invalid data or does not have `totalBytes`
   * bytes.
   */
  async deliverStream(
    connectionId: string,
    source: StreamSource,
    options: StreamOptions = {},
  ): Promise<StreamResult> {
    const results = await this.deliverStreams([connectionId], source, options);
    return results.get(connectionId) as StreamResult;
  }

  /**
   * Like `deliverStream()`, for many connections. The source is read once, and each node gets one copy. All
   * clients get the stream at the speed of the slowest. A client that consumes nothing for `stallTimeoutMs`
   * gets `timeout`, and the others go on without it. A connection that is listed twice gets the stream once.
   */
  async deliverStreams(
    connectionIds: readonly string[],
    source: StreamSource,
    options: StreamOptions = {},
  ): Promise<Map<string, StreamResult>> {
    const { readable, ...known } = openSource(source);
    const call = this.#call(connectionIds, options, known);
    // Locks the source without reading from it, so that a second call with the same source fails at once.
    // Reading must wait until the stream is open.
    const lock = readable.getReader();
    await call.open();
    lock.releaseLock();
    // Cancels the source explicitly. On Node 22, `pipeTo()` could cancel it with an internal TypeError instead of
    // the call's error (nodejs/node#62036).
    const cancelSource = (thrown?: unknown): void =>
      void readable.cancel(call.cancelled?.error ?? thrown).catch(() => {});
    if (call.cancelled === undefined) {
      readable.pipeTo(call.chunker.writable, { preventCancel: true }).catch(cancelSource);
      call.chunker.readable.pipeTo(new WritableStream(call)).catch(() => {});
    } else cancelSource();
    const results = await call.results;
    await this.#callingNode.scheduler.pause();
    return results;
  }

  /**
   * Opens a stream to one connection, for writing. May throw `invalid-option` or `not-running`. All other
   * errors are reported by the stream's writes, by its `close()` and by its `result`.
   */
  openStream(connectionId: string, options: StreamOptions = {}): OutgoingStream {
    return new OutgoingStream(this.#call([connectionId], options), connectionId);
  }

  /**
   * Handles a frame from an SDK client of this node about one of its streams.
   *
   * @throws FlotillaError `malformed` for a frame that breaks the protocol.
   */
  reported(outbox: Outbox, report: StreamReport): void {
    if (!this.#stopped) this.#local.reported(outbox, report);
  }

  /**
   * Whether a local connection has an open stream, or still has data from an earlier stream in its outbox.
   */
  isBusy(outbox: Outbox): boolean {
    return this.#local.isBusy(outbox);
  }

  get inFlight(): StreamsInFlight {
    let streams = this.#localPeer.size;
    for (const peer of this.#peers.values()) streams += peer.size;
    return {
      calls: this.#calls.size,
      streams,
      connections: this.#local.size,
      reservedBytes: this.#local.memory.used,
      watches: this.#stallWatch.size,
    };
  }

  /** Ends all streams with `node-lost`. Later calls reject with `not-running`. Idempotent. */
  stop(): void {
    this.#stopped = true;
    for (const call of [...this.#calls]) call.giveUp("node-lost", "this node stops");
    for (const peer of [...this.#peers.values()]) peer.down();
    this.#peers.clear();
    this.#stallWatch.stop();
  }

  // --- The interface `LinkService` ---

  up(session: Session): void {
    if (!this.#stopped) this.#peers.set(session.nodeId, new StreamPeer(session, this.#local));
  }

  /** Handles a frame from a peer. Throws `malformed` if the frame is invalid. */
  frame(session: Session, lane: Lane, payload: Bytes): void {
    const peer = this.#peer(session);
    if (peer === undefined) return;
    if (lane === STREAMS) return peer.fromCaller(payload);
    if (lane === CONTROL) return peer.fromOwner(payload);
    throw new FlotillaError("malformed", `cannot read a stream's frame: streams do not use lane ${lane}`);
  }

  writable(session: Session, lane: Lane): void {
    if (lane === STREAMS) this.#peer(session)?.writable();
  }

  down(session: Session): void {
    const peer = this.#peer(session);
    if (peer === undefined) return;
    this.#peers.delete(session.nodeId);
    peer.down();
  }

  #peer(session: Session): StreamPeer | undefined {
    const peer = this.#peers.get(session.nodeId);
    return peer?.session === session ? peer : undefined;
  }

  /**
   * Validates the arguments and creates a `StreamCall`. `known` holds defaults for `options` that come from
   * the source, such as the length of a `Blob`.
   */
  #call(
    connectionIds: readonly string[],
    options: StreamOptions,
    known: Omit<OpenedSource, "readable"> = {},
  ): StreamCall {
    if (this.#stopped || !this.#directory.isStarted) {
      throw notRunning("open a stream", !this.#stopped);
    }
    checkConnectionIds("open a stream", connectionIds);
    checkStreamOptions(options);
    const { totalBytes = known.totalBytes, messageType = known.messageType } = options;
    const metadata = copyMetadata(options.metadata);
    const events = new Emitter<{ progress: StreamProgress }>(this.#logger);
    if (options.onProgress !== undefined) events.on("progress", options.onProgress);
    const onProgress = (progress: StreamProgress): void => void events.emit("progress", progress);
    const resolved = { ...options, totalBytes, messageType, metadata, onProgress };
    const call = new StreamCall(this.#callingNode, connectionIds, resolved);
    this.#calls.add(call);
    const forget = (): void => void this.#calls.delete(call);
    call.results.then(forget, forget);
    return call;
  }
}
