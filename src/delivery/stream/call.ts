import type { Route } from "../directory/contract.ts";
import type { Directory } from "../directory/directory.ts";
import type { Bytes } from "../../lib/bytes.ts";
import type { Clock, Timer } from "../../lib/clock.ts";
import { type ErrorCode, FlotillaError, reasonOf, shown } from "../../lib/errors.ts";
import { isConnectionId } from "../../lib/ids.ts";
import { arrived, type Outcome } from "../../lib/outcome.ts";
import { Checksum } from "../../lib/codec/checksum.ts";
import { onAbort } from "../../lib/on_abort.ts";
import type { Scheduler } from "../../lib/load/scheduler.ts";
import {
  IDLE_TIMEOUT_MS_DEFAULT,
  STALL_TIMEOUT_MS_DEFAULT,
  STALL_TIMEOUT_MS_OF_MANY_DEFAULT,
  STREAM_TARGETS_MAX,
  type StreamOptions,
  type StreamResult,
  type StreamsOptions,
} from "./contract.ts";
import { pausingChunker, type StreamData } from "./cutter.ts";
import type { Abortion, Settlement } from "./frames.ts";
import { Leg, type LegHost, type OwnerNode } from "./leg.ts";
import { Progress } from "./progress.ts";
import type { StallWatch, Watch } from "./stall_watch.ts";

/** The share of `deliveryTimeoutMs` for which the connections that were found wait for the others. */
const LOOKUP_SHARE = 1 / 3;

/** The dependencies shared by all stream calls on a node. */
export interface CallingNode {
  readonly clock: Clock;
  readonly directory: Pick<Directory, "lookup" | "resolve" | "countUnreached">;
  readonly stallWatch: StallWatch;
  readonly scheduler: Scheduler;
  readonly options: Pick<StreamsOptions, "deliveryTimeoutMs" | "chunkSize">;
  /**
   * Returns the object that sends streams to node `nodeId`, or undefined if there is no session with that
   * node.
   */
  ownerNode(nodeId: string): OwnerNode | undefined;
}

/**
 * Sends the data of one source to one or more connections. The connections are grouped by node, and one `Leg`
 * sends the data to each group. `open()` finds the connections. Then the source is piped through `chunker()`
 * into this object, which is the sink of a `WritableStream`.
 */
export class StreamCall implements LegHost {
  /**
   * The results for all connections, in the order in which their ids were passed. Rejects if the source fails
   * or has the wrong length.
   */
  readonly results: Promise<Map<string, StreamResult>>;
  readonly progress: Progress;
  readonly chunker: TransformStream<StreamData, Bytes>;
  readonly #node: CallingNode;
  readonly #connectionIds: readonly string[];
  readonly #options: StreamOptions;
  readonly #results = new Map<string, StreamResult>();
  readonly #legs: Leg[] = [];
  readonly #checksum = new Checksum();
  readonly #startedAt: number;
  #bytes = 0;
  #chunks = 0;
  /** The ids of the connections whose node still has to be looked up. Undefined once the stream is open. */
  #unplaced: Set<string> | undefined;
  #closing = false;
  #cancelled: { readonly error: unknown } | undefined;
  #controller: WritableStreamDefaultController | undefined;
  #wake: (() => void) | undefined;
  #resolve: (results: Map<string, StreamResult>) => void = () => {};
  #reject: (error: FlotillaError) => void = () => {};
  readonly #timers: Timer[] = [];
  #idleWatch: Watch | undefined;
  /**
   * Whether a chunk is waiting until all legs can take it. While it waits, the source does not count as idle.
   */
  #waiting = false;
  readonly #search = new AbortController();
  #stopListening: (() => void) | undefined;
  readonly #aborted = (): void => {
    const { reason } = this.#options.signal as AbortSignal;
    this.giveUp("timeout", `the caller's signal was aborted: ${reasonOf(reason)}`, reason);
  };

  /**
   * Creates the call, which sends nothing before `open()`. Throws `invalid-option` for an invalid chunk size.
   */
  constructor(node: CallingNode, connectionIds: readonly string[], options: StreamOptions) {
    const { clock } = node;
    const { chunkSize = node.options.chunkSize, messageType, totalBytes = null, onProgress } = options;
    this.chunker = pausingChunker(chunkSize, { text: messageType === "text", clock }, node.scheduler);
    this.#node = node;
    this.#connectionIds = [...new Set(connectionIds)];
    this.#unplaced = new Set(connectionIds);
    this.#options = options;
    this.#startedAt = clock.now();
    this.progress = new Progress(clock, totalBytes, onProgress);
    this.results = new Promise((resolve, reject) => {
      this.#resolve = resolve;
      this.#reject = reject;
    });
    // Prevents an unhandled rejection if the application does not use the results.
    this.results.catch(() => {});
  }

  /**
   * The error to pass to the source when cancelling it. Set only if the stream ended before the source was
   * fully read.
   */
  get cancelled(): { readonly error: unknown } | undefined {
    return this.#cancelled;
  }

  /**
   * Opens the stream on the nodes that own the connections. Resolves when all these nodes have answered or
   * the call has ended.
   */
  async open(): Promise<void> {
    const { signal, timeoutMs, idleTimeoutMs = IDLE_TIMEOUT_MS_DEFAULT } = this.#options;
    const { clock, options: { deliveryTimeoutMs } } = this.#node;
    if (timeoutMs !== undefined) {
      const expire = (): void => this.giveUp("timeout", `the stream took longer than ${timeoutMs} ms`);
      this.#timers.push(clock.timer(timeoutMs, expire));
    }
    this.#stopListening = onAbort(signal, this.#aborted);
    if (signal?.aborted === true) this.#aborted();
    const openingTimer = clock.timer(deliveryTimeoutMs, () => this.#stopOpening());
    this.#timers.push(openingTimer);
    await this.#openLegs();
    openingTimer.cancel();
    if (this.#isOver) return;
    this.#idleWatch = this.#node.stallWatch.watch({
      limitMs: idleTimeoutMs,
      mark: () => this.#waiting ? undefined : this.#bytes,
      stalled: () => this.giveUp("timeout", `the source yielded nothing for ${idleTimeoutMs} ms`),
    });
  }

  // --- The sink of a WritableStream ---

  start(controller: WritableStreamDefaultController): void {
    this.#controller = controller;
  }

  write(chunk: Bytes): void | Promise<void> {
    if (!this.#hasRoom(chunk)) return this.#sendWhenRoom(chunk);
    this.#send(chunk);
    return this.#node.scheduler.pause();
  }

  /**
   * Ends the stream, and resolves when every connection has an outcome. For a stream to a single connection,
   * rejects if the stream was not delivered.
   */
  async close(): Promise<void> {
    this.#idleWatch?.stop();
    const { totalBytes = this.#bytes } = this.#options;
    if (this.#bytes !== totalBytes) throw this.#wrongLength(`only ${this.#bytes}`);
    this.#closing = true;
    const ending = { bytes: this.#bytes, chunks: this.#chunks, checksum: this.#checksum.value };
    for (const leg of this.#legs) leg.end(ending);
    await this.#until(() => this.#isOver);
    const error = this.#connectionIds.length === 1 ? this.#error() : undefined;
    if (error !== undefined) throw error;
  }

  /** Ends the call because its source has failed with `reason`. */
  abort(reason: unknown): void {
    if (this.#isOver) return;
    const error = reason instanceof FlotillaError && reason.code === "malformed" ? reason : new FlotillaError(
      "aborted",
      `cannot stream to ${this.#names}: the source failed: ${reasonOf(reason)}`,
      {
        cause: reason,
      },
    );
    this.#reject(error);
    // The error of the source may contain secrets, so clients do not see it.
    const abortion = { code: "handler-failed", reason: "the source of the stream failed" } as const;
    this.giveUp("closed", error.message, reason, abortion);
  }

  // --- Called by the legs ---

  changed(): void {
    let slowest: Leg | undefined;
    for (const leg of this.#legs) {
      if (!leg.over && (slowest === undefined || leg.bytes < slowest.bytes)) slowest = leg;
    }
    if (slowest !== undefined) this.progress.reached(slowest.bytes, slowest.chunks);
    this.#wakeUp();
  }

  settled(connectionId: string, result: Omit<Settlement, "stream" | "target">): void {
    // The connection may have moved to another node, so the call looks it up again.
    if (result.outcome === "not-found" && this.#unplaced !== undefined) this.#unplaced.add(connectionId);
    else this.#settle(connectionId, result.outcome, result.reason, result.bytes, result.chunks);
    this.changed();
  }

  // --- The end ---

  /**
   * Ends the stream with `outcome` and `reason` for all connections that have no result yet. Cancels the
   * source with `error`. Sends `abortion` to the clients whose delivery mode is `framed`.
   */
  giveUp(
    outcome: Outcome & ErrorCode,
    reason: string,
    error: unknown = this.#errorOf(outcome, reason),
    abortion: Abortion = { code: outcome, reason },
  ): void {
    if (this.#isOver) return;
    this.#cancel(error);
    for (const leg of this.#legs) leg.abort(outcome, abortion);
    for (const connectionId of this.#connectionIds) this.#settle(connectionId, outcome, reason);
  }

  #settle(connectionId: string, outcome: Outcome, reason: string, bytes = 0, chunks = 0): void {
    if (this.#results.has(connectionId)) return;
    const ms = Math.round(this.#node.clock.now() - this.#startedAt);
    const result = { outcome, bytes, chunks, ms, reason: reason === "" ? undefined : reason };
    this.#results.set(connectionId, result);
    if (this.#isOver) this.#finish();
  }

  #finish(): void {
    const results = this.#connectionIds.map((id) => [id, this.#results.get(id) as StreamResult] as const);
    if (results.some(([, { outcome }]) => arrived(outcome))) this.progress.reached(this.#bytes, this.#chunks);
    this.progress.end();
    for (const timer of this.#timers) timer.cancel();
    this.#idleWatch?.stop();
    this.#search.abort();
    this.#stopListening?.();
    // If `close()` is running, it reports the error itself.
    if (!this.#closing) this.#cancel(this.#error());
    this.#resolve(new Map(results));
    this.#wakeUp();
  }

  #cancel(error: unknown): void {
    if (this.#cancelled !== undefined) return;
    this.#cancelled = { error };
    this.#controller?.error(error);
  }

  /** Whether every connection has its outcome. */
  get #isOver(): boolean {
    return this.#results.size === this.#connectionIds.length;
  }

  // --- Opening ---

  async #openLegs(): Promise<void> {
    if (this.#connectionIds.length === 0) this.#finish();
    const unplaced = this.#unplaced as Set<string>;
    const tried = new Map<string, Route>();
    while (unplaced.size > 0 && !this.#isOver) {
      const looked = await this.#findRoutes([...unplaced]), routes = new Map<string, Route>();
      // During the lookup, the call may have ended, or opening the stream may have timed out.
      if (this.#isOver || unplaced.size === 0) break;
      for (const id of unplaced) {
        if (!looked.has(id)) continue;
        const [route, before] = [looked.get(id), tried.get(id)];
        const isNew = route !== undefined &&
          (route.nodeId !== before?.nodeId || route.handle !== before.handle);
        if (isNew) {
          tried.set(id, route);
          routes.set(id, route);
        } else this.#settle(id, this.#node.directory.countUnreached() > 0 ? "node-lost" : "not-found", "");
        unplaced.delete(id);
      }
      const legs = this.#legsTo(routes);
      this.#legs.push(...legs);
      for (const leg of legs) this.#openLeg(leg);
      await this.#until(() => legs.every((leg) => leg.answered));
    }
    this.#unplaced = undefined;
  }

  /** Looks up which node has each connection. Omits the lookups that are slow, because they must not use up the time of the others. */
  async #findRoutes(connectionIds: readonly string[]): Promise<Map<string, Route | undefined>> {
    const { directory, clock, options } = this.#node, routes = new Map<string, Route | undefined>();
    const { promise: late, resolve } = Promise.withResolvers<void>();
    const timer = clock.timer(Math.ceil(options.deliveryTimeoutMs * LOOKUP_SHARE), resolve);
    const lookups = connectionIds.map(async (id) => {
      const route = isConnectionId(id)
        ? directory.lookup(id) ?? await directory.resolve(id, this.#search.signal)
        : undefined;
      routes.set(id, route);
    });
    await Promise.race([Promise.all(lookups), late]);
    timer.cancel();
    return routes;
  }

  #legsTo(routes: ReadonlyMap<string, Route>): Leg[] {
    const legs: Leg[] = [];
    for (const [nodeId, group] of Map.groupBy(routes, ([, route]) => route.nodeId)) {
      const node = this.#node.ownerNode(nodeId);
      if (node === undefined) {
        for (const [id] of group) this.#settle(id, "node-lost", `there is no session with node ${nodeId}`);
        continue;
      }
      const targets = group.map(([connectionId, { handle }]) => ({ connectionId, handle }));
      for (let start = 0; start < targets.length; start += STREAM_TARGETS_MAX) {
        legs.push(new Leg(this, node, targets.slice(start, start + STREAM_TARGETS_MAX)));
      }
    }
    return legs;
  }

  #openLeg(leg: Leg): void {
    const { messageType, delivery, totalBytes = null, metadata = null } = this.#options;
    const isToMany = this.#connectionIds.length > 1;
    const stallTimeoutMsDefault = isToMany ? STALL_TIMEOUT_MS_OF_MANY_DEFAULT : STALL_TIMEOUT_MS_DEFAULT;
    const stallTimeoutMs = Math.ceil(this.#options.stallTimeoutMs ?? stallTimeoutMsDefault);
    leg.open({ text: messageType === "text", delivery, totalBytes, stallTimeoutMs, metadata });
  }

  /**
   * Must be called at the deadline for opening the stream. Connections whose stream is not open yet get the
   * outcome `timeout`.
   */
  #stopOpening(): void {
    const reason = `the stream could not be opened within ${this.#node.options.deliveryTimeoutMs} ms`;
    for (const leg of this.#legs) if (!leg.answered) leg.abort("timeout", { code: "timeout", reason });
    const unplaced = [...this.#unplaced ?? []];
    this.#unplaced?.clear();
    this.#search.abort();
    for (const connectionId of unplaced) this.#settle(connectionId, "timeout", reason);
    this.changed();
  }

  // --- Data ---

  async #sendWhenRoom(chunk: Bytes): Promise<void> {
    this.#waiting = true;
    await this.#until(() => this.#hasRoom(chunk));
    this.#waiting = false;
    if (!this.#isOver) this.#send(chunk);
  }

  #hasRoom({ byteLength }: Bytes): boolean {
    return this.#legs.every((leg) => leg.hasRoom(byteLength));
  }

  #send(chunk: Bytes): void {
    const bytes = this.#bytes + chunk.byteLength;
    if (bytes > (this.#options.totalBytes ?? Infinity)) throw this.#wrongLength(`at least ${bytes}`);
    this.#bytes = bytes;
    this.#chunks++;
    this.#checksum.update(chunk);
    for (const leg of this.#legs) leg.data(chunk);
  }

  // --- Waiting and errors ---

  /** Resolves when `condition` is true or the call has ended. */
  async #until(condition: () => boolean): Promise<void> {
    while (!condition() && !this.#isOver) await new Promise<void>((resolve) => this.#wake = resolve);
  }

  #wakeUp(): void {
    const wake = this.#wake;
    this.#wake = undefined;
    wake?.();
  }

  /** Returns an error that describes the first failed delivery, or undefined if none has failed. */
  #error(): FlotillaError | undefined {
    for (const [connectionId, { outcome, reason = "" }] of this.#results) {
      if (!arrived(outcome)) return this.#errorOf(outcome as ErrorCode, reason, shown(connectionId));
    }
    return undefined;
  }

  #errorOf(code: ErrorCode, reason: string, to: string = this.#names): FlotillaError {
    return new FlotillaError(code, `cannot stream to ${to}: ${code}${reason === "" ? "" : `: ${reason}`}`);
  }

  /** Ends the call because the source is too long or too short. Returns the error to throw. */
  #wrongLength(bytes: string): FlotillaError {
    const { totalBytes } = this.#options;
    const error = new FlotillaError(
      "malformed",
      `cannot stream to ${this.#names}: the source has ${bytes} bytes, but totalBytes is ${totalBytes}`,
    );
    this.abort(error);
    return error;
  }

  get #names(): string {
    const [first, ...others] = this.#connectionIds;
    return others.length === 0 ? shown(first) : `${shown(first)} and ${others.length} more`;
  }
}
