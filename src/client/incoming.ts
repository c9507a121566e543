import { type Bytes, fromUtf8, joinBytes } from "../lib/bytes.ts";
import type { StreamHead } from "../protocol/values.ts";
import { type ErrorCode, FlotillaError, reasonOf } from "../lib/errors.ts";
import { Emitter, type Unsubscribe } from "../lib/events.ts";
import { Rate } from "../lib/rate.ts";
import { Checksum } from "../lib/codec/checksum.ts";
import type { ClientSettings, IncomingProgress, IncomingStream } from "./contract.ts";

/**
 * The client sends a `credit` frame (a flow-control acknowledgement) whenever the application has read this
 * many more bytes. This is an eighth of the default window, so the sender rarely has to wait. A smaller
 * window could fill up before the threshold is reached, so the client also sends a credit when no unread
 * chunks are left.
 */
const CREDIT_BYTES = 131_072;
/**
 * The client also sends a credit after this many chunks. Each chunk takes a fixed overhead from the sender's
 * window, so tiny chunks could fill the window before they add up to `CREDIT_BYTES`.
 */
const CREDIT_CHUNKS = 1_024;
/**
 * When the application reads a chunk, the client sends a `credit` frame if it has sent none for this many
 * milliseconds. Otherwise, the node would mistake a slow reader for a stalled one and end the stream.
 */
const CREDIT_MS = 1_000;

/**
 * Limits how many small credits (below `CREDIT_BYTES`) are sent immediately in each 100 ms slot. Without a
 * limit, a fast reader in a browser or on Bun would send one credit per chunk.
 *
 * Credits above the limit wait 4 ms and are merged. Credits within the limit use no timer, because timers in
 * background pages can fire a minute late.
 */
const PROMPT_CREDITS_MAX = 32;
const PROMPT_SLOT_MS = 100;
const LATE_CREDIT_MS = 4;

/**
 * Reports a stream's read progress to the node. The last call for a stream is `cancelled()` or `finished()`.
 */
export interface StreamFeedback {
  credit(stream: number, bytes: number, chunks: number): void;
  cancelled(stream: number, reason: string): void;
  finished(stream: number): void;
}

/** One stream from the node: keeps the chunks that have arrived until the reader takes them. */
export class Incoming implements IncomingStream {
  /** Keeps Vue's `ref()` from wrapping this object in a Proxy: see `Client`. */
  readonly [Symbol.toStringTag] = "IncomingStream";
  readonly id: number;
  readonly metadata: unknown;
  readonly totalBytes: number | null;
  readonly isText: boolean;
  readonly readable: ReadableStream<Bytes>;
  readonly #feedback: StreamFeedback;
  readonly #settings: ClientSettings;
  readonly #checksum = new Checksum();
  readonly #events: Emitter<{ progress: IncomingProgress }>;
  readonly #rate: Rate;
  readonly #waiting: Bytes[] = [];
  readonly #watchers: (() => void)[] = [];
  #controller: ReadableStreamDefaultController<Bytes> | undefined;
  /** Resolves the pending call of `#pull()`. Undefined unless the reader is waiting for data. */
  #pulled: (() => void) | undefined;
  /**
   * `arrived`: all data have arrived, and the client has confirmed that to the node. `over`: nothing is left
   * to read.
   */
  #state: "arriving" | "arrived" | "over" = "arriving";
  #arrivedBytes = 0;
  #arrivedChunks = 0;
  #takenChunks = 0;
  #creditedBytes = 0;
  #creditedChunks = 0;
  #creditedAt: number;
  #creditDue = false;
  #promptCredits = 0;
  #promptUntil = 0;
  #progressDue = false;

  constructor(id: number, head: StreamHead, feedback: StreamFeedback, settings: ClientSettings) {
    this.id = id;
    this.metadata = head.metadata;
    this.totalBytes = head.totalBytes;
    this.isText = head.text;
    this.#feedback = feedback;
    this.#settings = settings;
    this.#events = new Emitter(settings.logger);
    this.#rate = new Rate(settings.clock.now());
    this.#creditedAt = settings.clock.now();
    // With `highWaterMark: 0`, the `ReadableStream` has no buffer and only pulls for a pending read. So a
    // chunk counts as read when the `ReadableStream` gets it.
    this.readable = new ReadableStream<Bytes>({
      start: (controller) => void (this.#controller = controller),
      pull: () => this.#pull(),
      cancel: (reason: unknown) => void this.#stop(reason === undefined ? undefined : reasonOf(reason)),
    }, { highWaterMark: 0 });
  }

  // --- From the node ---

  data(payload: Bytes): void {
    if (this.#state !== "arriving") return;
    this.#arrivedBytes += payload.byteLength;
    this.#arrivedChunks++;
    this.#checksum.update(payload);
    if (payload.byteLength === 0) return this.#took(0);
    if (this.#pulled === undefined) this.#waiting.push(payload);
    else this.#hand(payload);
  }

  /** Checks the length and the checksum, and ends the stream. */
  end(bytes: number, checksum: number): void {
    if (this.#state !== "arriving") return;
    const problem = bytes !== this.#arrivedBytes
      ? `${this.#arrivedBytes} bytes arrived, but ${bytes} were sent`
      : this.totalBytes !== null && this.totalBytes !== bytes
      ? `${bytes} bytes were sent, but ${this.totalBytes} were announced`
      : this.#checksum.value !== checksum
      ? "the checksum is wrong"
      : undefined;
    if (problem !== undefined) {
      this.#feedback.cancelled(this.id, problem);
      return this.fail("malformed", problem);
    }
    this.#feedback.finished(this.id);
    this.#state = "arrived";
    if (this.#waiting.length === 0) this.#close();
  }

  /** Ends the stream with an error, without a message to the node. Chunks that were not read are dropped. */
  fail(code: ErrorCode, problem: string): void {
    if (this.#state === "over") return;
    this.#controller?.error(new FlotillaError(code, `cannot read stream ${this.id}: ${problem}`));
    this.#over();
  }

  // --- From the application ---

  get progress(): IncomingProgress {
    const bytesPerSecond = this.#rate.perSecond(this.#settings.clock.now());
    return { bytes: this.#rate.bytes, totalBytes: this.totalBytes, bytesPerSecond };
  }

  onProgress(listener: (progress: IncomingProgress) => void): Unsubscribe {
    return this.#events.on("progress", listener);
  }

  async *watchProgress(): AsyncIterableIterator<IncomingProgress> {
    for (let seen = -1;;) {
      const { progress } = this;
      if (progress.bytes !== seen) {
        seen = progress.bytes;
        yield progress;
      } else if (this.#state === "over") return;
      else await new Promise<void>((resolve) => void this.#watchers.push(resolve));
    }
  }

  async bytes(): Promise<Bytes> {
    if (this.readable.locked) {
      throw new FlotillaError("invalid-option", `cannot read stream ${this.id}: it is already being read`);
    }
    const parts: Bytes[] = [];
    const reader = this.readable.getReader();
    for (let read = await reader.read(); !read.done; read = await reader.read()) parts.push(read.value);
    return joinBytes(parts);
  }

  async text(): Promise<string> {
    const bytes = await this.bytes();
    try {
      return fromUtf8(bytes);
    } catch (cause) {
      throw new FlotillaError("malformed", `cannot read stream ${this.id}: its bytes are not UTF-8`, {
        cause,
      });
    }
  }

  cancel(reason?: string): void {
    const sent = this.#stop(reason);
    if (sent !== undefined) {
      this.#controller?.error(new FlotillaError("aborted", `cannot read stream ${this.id}: ${sent}`));
    }
  }

  // --- Reading ---

  #pull(): Promise<void> | undefined {
    const chunk = this.#waiting.shift();
    if (chunk !== undefined) this.#hand(chunk);
    else if (this.#state === "arriving") return new Promise((resolve) => void (this.#pulled = resolve));
    return undefined;
  }

  #hand(chunk: Bytes): void {
    this.#controller?.enqueue(chunk);
    this.#endPull();
    this.#took(chunk.byteLength);
    if (this.#state === "arrived" && this.#waiting.length === 0) this.#close();
  }

  #took(bytes: number): void {
    this.#takenChunks++;
    const now = this.#settings.clock.now();
    this.#rate.add(bytes, now);
    this.#progressed();
    if (this.#state !== "arriving") return;
    const isMuch = this.#rate.bytes - this.#creditedBytes >= CREDIT_BYTES ||
      this.#takenChunks - this.#creditedChunks >= CREDIT_CHUNKS ||
      now - this.#creditedAt >= CREDIT_MS;
    if (isMuch) this.#credit();
    else if (this.#takenChunks === this.#arrivedChunks && !this.#creditDue) this.#creditSoon(now);
  }

  #creditSoon(now: number): void {
    this.#creditDue = true;
    const give = (): void => {
      this.#creditDue = false;
      if (this.#takenChunks === this.#arrivedChunks) this.#credit();
    };
    if (now >= this.#promptUntil) {
      this.#promptUntil = now + PROMPT_SLOT_MS;
      this.#promptCredits = 0;
    }
    // Sends the flow-control credit in a microtask, so that chunks that arrive together need only one credit
    // frame.
    if (++this.#promptCredits <= PROMPT_CREDITS_MAX) queueMicrotask(give);
    else this.#settings.clock.timer(LATE_CREDIT_MS, give);
  }

  #credit(): void {
    if (this.#state !== "arriving" || this.#creditedChunks === this.#takenChunks) return;
    this.#creditedBytes = this.#rate.bytes;
    this.#creditedChunks = this.#takenChunks;
    this.#creditedAt = this.#settings.clock.now();
    this.#feedback.credit(this.id, this.#creditedBytes, this.#creditedChunks);
  }

  #progressed(): void {
    if (this.#progressDue) return;
    this.#progressDue = true;
    queueMicrotask(() => {
      this.#progressDue = false;
      this.#events.emit("progress", this.progress);
      for (const wake of this.#watchers.splice(0)) wake();
    });
  }

  /**
   * Cancels the stream, and notifies the node if data is still arriving. Returns the reason, or undefined if
   * the stream had already ended.
   */
  #stop(reason = "the reader cancelled the stream"): string | undefined {
    if (this.#state === "over") return undefined;
    if (this.#state === "arriving") this.#feedback.cancelled(this.id, reason);
    this.#over();
    return reason;
  }

  #close(): void {
    this.#controller?.close();
    this.#over();
  }

  #over(): void {
    this.#state = "over";
    this.#waiting.length = 0;
    this.#endPull();
    this.#progressed();
  }

  #endPull(): void {
    const pulled = this.#pulled;
    this.#pulled = undefined;
    pulled?.();
  }
}
