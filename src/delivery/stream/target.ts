import { encodeAbort, encodeEnd, encodeOpen } from "../../protocol/sdk/frames.ts";
import type { StreamHead } from "../../protocol/values.ts";
import type { ClientMemory, Consumer } from "../connection/client_memory.ts";
import type { SendOutcome } from "../connection/outbox.ts";
import type { Bytes } from "../../lib/bytes.ts";
import { FlotillaError } from "../../lib/errors.ts";
import type { Unsubscribe } from "../../lib/events.ts";
import type { Outcome } from "../../lib/outcome.ts";
import type { Abortion, Ending } from "./frames.ts";
import { Feed, type Outlet } from "./outlet.ts";
import type { Watch, Watched } from "./stall_watch.ts";

/**
 * One chunk of a stream, available as raw bytes, as a message and as a frame. The stream's `delivery` option
 * decides which one is used.
 */
export interface Chunk {
  readonly payload: Bytes;
  /** The chunk as an application message: a string for text streams, otherwise bytes. */
  readonly message: string | Bytes;
  /** Returns the chunk as a `data` frame for SDK clients. The frame is encoded only once. */
  readonly framed: () => Bytes;
}

export interface TargetHost {
  /** Called when the client has consumed more data. */
  progressed(): void;
  /** Called once, when the stream has ended for this connection. */
  ended(target: Target, outcome: Outcome, reason: string): void;
}

export interface TargetOptions {
  /** The position of the connection in the stream's opening frame. */
  readonly index: number;
  readonly host: TargetHost;
  readonly outlet: Outlet;
  /** The memory budget shared by all clients. */
  readonly memory: ClientMemory;
  /** How many bytes of the connection's budget are reserved for the stream. */
  readonly reservedBytes: number;
  readonly stallTimeoutMs: number;
}

/**
 * Delivers a stream to one connection, on the node that owns the connection. Each delivery mode has a
 * subclass.
 */
export abstract class Target implements Watched, Consumer {
  readonly index: number;
  readonly outlet: Outlet;
  readonly limitMs: number;
  /** How many bytes of the connection's budget are reserved for the stream. */
  reservedBytes: number;
  /**
   * How many bytes the client has consumed. The flow-control credit for the stream's sender is based on this
   * count.
   */
  bytes = 0;
  chunks = 0;
  watch: Watch | undefined = undefined;
  protected readonly host: TargetHost;
  protected readonly memory: ClientMemory;
  protected readonly feed: Feed = new Feed();
  protected sentBytes = 0;
  protected ending: Ending | undefined = undefined;
  #ended = false;
  readonly #unsubscribe: Unsubscribe;

  /** The connection in `outlet` must be open. */
  constructor({ index, host, outlet, memory, reservedBytes, stallTimeoutMs }: TargetOptions) {
    this.index = index;
    this.host = host;
    this.outlet = outlet;
    this.memory = memory;
    this.reservedBytes = reservedBytes;
    this.limitMs = stallTimeoutMs;
    this.#unsubscribe = outlet.outbox.whenClosed(() => this.over("closed", "the connection closed"));
  }

  get ended(): boolean {
    return this.#ended;
  }

  /** How many bytes and chunks were delivered. The stream's result reports these counts. */
  get arrived(): { readonly bytes: number; readonly chunks: number } {
    return this;
  }

  abstract data(chunk: Chunk): void;

  end(ending: Ending): void {
    this.ending = ending;
  }

  /**
   * Ends the stream early. Called if the sending node aborts the stream, if that node is lost, or if the data
   * are corrupt.
   */
  abort(abortion: Abortion): void {
    this.tellAborted(abortion);
    this.over("closed", abortion.reason);
  }

  mark(): number | undefined {
    return this.feed.idle ? undefined : this.outlet.outbox.leftBytes + this.bytes;
  }

  stalled(): void {
    this.over("timeout", `the client took nothing for ${this.limitMs} ms`);
  }

  makeRoom(): void {
    this.over(
      "backpressure",
      "the client reads slowly, and its memory was needed for others (clientBytesMax)",
    );
  }

  /** Ends the stream for this connection and drops its queued data. Does nothing when called again. */
  over(outcome: Outcome, reason: string): void {
    if (this.#ended) return;
    this.#ended = true;
    this.#unsubscribe();
    this.watch?.stop();
    this.memory.ended(this);
    this.feed.items.clear();
    this.host.ended(this, outcome, reason);
  }

  /** Informs the client that the stream is incomplete. Only possible for framed streams. */
  protected tellAborted(_abortion: Abortion): void {}

  /** Queues data for the client. Calls `done` when this node's kernel has accepted the data. */
  protected send(data: string | Bytes, bytes: number, message: boolean, done: () => void): void {
    this.outlet.push(this.feed, {
      data,
      bytes,
      message,
      done: (outcome: SendOutcome) => {
        if (this.#ended) return;
        if (outcome === "delivered") done();
        else this.over(outcome, "the connection closed");
      },
    });
  }
}

/** Implements `delivery: "chunks"`: sends each chunk as a message. */
export class ChunksTarget extends Target {
  constructor(options: TargetOptions) {
    super(options);
    options.outlet.chunks = this;
  }

  override data({ payload: { byteLength }, message }: Chunk): void {
    this.sentBytes += byteLength;
    this.memory.progressed(this, this.bytes, this.sentBytes);
    this.send(message, byteLength, true, () => {
      this.bytes += byteLength;
      this.chunks++;
      this.memory.progressed(this, this.bytes, this.sentBytes);
      this.host.progressed();
      this.#finish();
    });
  }

  override end(ending: Ending): void {
    super.end(ending);
    this.#finish();
  }

  override over(outcome: Outcome, reason: string): void {
    if (this.outlet.chunks === this) this.outlet.chunks = undefined;
    super.over(outcome, reason);
  }

  #finish(): void {
    if (this.ending !== undefined && this.feed.idle) this.over("delivered", "");
  }
}

/**
 * Implements `delivery: "message"`: sends the whole stream as one message. The `Receiver` assembles the
 * message once for all targets.
 */
export class MessageTarget extends Target {
  #delivered = false;

  override get arrived(): { readonly bytes: number; readonly chunks: number } {
    return this.#delivered ? this : { bytes: 0, chunks: 0 };
  }

  /**
   * Counts the chunk as consumed as soon as it is buffered. The client gets nothing until the stream ends, so
   * waiting for the client to read would stall the stream.
   */
  override data({ payload }: Chunk): void {
    this.bytes += payload.byteLength;
    this.chunks++;
  }

  /** Sends all data of the stream to the client as one message. */
  whole(data: string | Bytes): void {
    this.memory.progressed(this, 0, this.bytes);
    this.send(data, this.bytes, true, () => {
      this.#delivered = true;
      this.over("delivered", "");
    });
  }
}

/**
 * Implements `delivery: "framed"`: sends frames that the SDK turns into a `ReadableStream`. The client gives
 * credit for what its application has read, and confirms when it has verified the whole stream.
 */
export class FramedTarget extends Target {
  readonly #stream: number;
  #sentChunks = 0;

  /** `stream` is the stream number that the client sees. */
  constructor(options: TargetOptions, stream: number, head: StreamHead) {
    super(options);
    this.#stream = stream;
    options.outlet.framed.set(stream, this);
    this.#frame(encodeOpen(stream, head));
  }

  override data({ payload, framed }: Chunk): void {
    this.sentBytes += payload.byteLength;
    this.#sentChunks++;
    this.#tellMemory();
    this.#frame(framed());
  }

  override end(ending: Ending): void {
    super.end(ending);
    this.#tellMemory();
    this.#frame(encodeEnd(this.#stream, ending.bytes, ending.checksum));
  }

  /**
   * Returns a number that changes when the client makes progress, or undefined if the stream is not waiting
   * for the client. While frames are queued, data leaving the outbox counts as progress. Once the queue is
   * empty, only reads by the client's application count.
   */
  override mark(): number | undefined {
    if (!this.feed.idle) return super.mark();
    // The sum mixes units on purpose: it only has to grow when either count grows.
    const taken = this.bytes + this.chunks;
    const isWaiting = taken < this.sentBytes + this.#sentChunks || this.ending !== undefined;
    return isWaiting ? taken : undefined;
  }

  override over(outcome: Outcome, reason: string): void {
    if (this.ended) return;
    this.outlet.framed.delete(this.#stream);
    if (outcome === "timeout" || outcome === "backpressure") this.tellAborted({ code: outcome, reason });
    super.over(outcome, reason);
  }

  // --- Called for frames from the client ---

  /**
   * Handles a credit frame, in which the client reports how much of the stream it has read. Throws
   * `malformed` if a count exceeds what was sent, or has decreased since the previous frame.
   */
  credited(bytes: number, chunks: number): void {
    const isPossible = bytes >= this.bytes && bytes <= this.sentBytes && chunks >= this.chunks &&
      chunks <= this.#sentChunks;
    if (!isPossible) {
      const sent = `${this.sentBytes} bytes in ${this.#sentChunks} chunks were sent`;
      throw new FlotillaError(
        "malformed",
        `cannot read a client's credit for stream ${this.#stream}: it credits ${bytes} bytes in ${chunks} chunks, but ${sent}`,
      );
    }
    this.bytes = bytes;
    this.chunks = chunks;
    this.#tellMemory();
    this.host.progressed();
  }

  cancelled(reason: string): void {
    this.over("closed", `the client cancelled: ${reason}`);
  }

  /**
   * Must be called when the client confirms that the whole stream has arrived. Throws `malformed` if the end
   * of the stream was not sent yet.
   */
  finished(): void {
    if (this.ending === undefined) {
      throw new FlotillaError(
        "malformed",
        `cannot read a client's frame: the client confirmed stream ${this.#stream} before its end was sent`,
      );
    }
    this.bytes = this.ending.bytes;
    this.chunks = this.ending.chunks;
    this.over("acknowledged", "");
  }

  protected override tellAborted({ code, reason }: Abortion): void {
    this.feed.items.clear();
    const frame = encodeAbort(this.#stream, code, reason);
    // The `abort` frame gets its own queue, because `over()` may clear `this.feed` before the frame is sent.
    this.outlet.push(new Feed(), { data: frame, bytes: frame.byteLength, message: false, done: () => {} });
  }

  #tellMemory(): void {
    // Adds one unread byte for the `end` frame. A client that never confirms this frame then looks like a
    // slow consumer, so the node can reclaim the stream's memory.
    const isEnding = this.ending !== undefined;
    this.memory.progressed(this, this.bytes, this.sentBytes + Number(isEnding));
  }

  #frame(frame: Bytes): void {
    this.send(frame, frame.byteLength, false, () => {});
  }
}
