import { type Bytes, concatBytes, utf8 } from "../../lib/bytes.ts";
import { type Clock, systemClock, type Timer } from "../../lib/clock.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";
import type { Scheduler } from "../../lib/load/scheduler.ts";
import { CHUNK_BYTES_MAX, STREAM_DEFAULTS, TEXT_CHUNK_BYTES_MIN } from "./contract.ts";

/** How long to wait for the source to fill a partial chunk before sending the chunk, in milliseconds. */
const FILL_MS = 10;
/**
 * The backoff limit, in milliseconds. While the previous chunk is unread, a partial chunk is held back with
 * exponential backoff. After a delay of this length, the partial chunk is sent anyway.
 */
const WAIT_MS_MAX = 640;

const NOTHING: Bytes = new Uint8Array(0);

/** What a source may yield: bytes, or text, which is sent as UTF-8. */
export type StreamData = Uint8Array | string;

export interface ChunkerOptions {
  /** Whether the data are UTF-8 text. If so, no chunk ends inside a character. Default: false. */
  readonly text?: boolean;
  /** The clock for the timer that flushes partial chunks. Default: the runtime's clock. */
  readonly clock?: Pick<Clock, "timer">;
}

/**
 * Creates a `TransformStream` that turns arbitrarily sized data into chunks of at most `chunkSize` bytes
 * (default: 64 KiB). A chunk is sent as soon as it is full, or 10 ms after its first byte. If earlier chunks
 * are still unread, a partial chunk is held back for up to 1.3 s.
 *
 * Chunks may share memory with the data, so do not change the data afterwards. The stream fails with
 * `malformed` for data that are neither bytes nor text, and for text that is not valid UTF-8.
 *
 * @throws FlotillaError `invalid-option` unless `chunkSize` is a whole number from 1 (4 for text) to 1 MiB.
 */
export function chunker(
  chunkSize?: number,
  options: ChunkerOptions = {},
): TransformStream<StreamData, Bytes> {
  return pausingChunker(chunkSize, options);
}

/** Like `chunker()`, but uses `scheduler` to keep a synchronous source from blocking the event loop. */
export function pausingChunker(
  chunkSize: number | undefined,
  { text = false, clock = systemClock }: ChunkerOptions,
  scheduler?: Scheduler,
): TransformStream<StreamData, Bytes> {
  const cutter = new Cutter(chunkSize, text);
  let timer: Timer | undefined;
  function stopTimer(): void {
    timer?.cancel();
    timer = undefined;
  }
  function flushIn(delayMs: number, controller: TransformStreamDefaultController<Bytes>): void {
    timer = clock.timer(delayMs, () => {
      timer = undefined;
      const { desiredSize } = controller;
      // `desiredSize` is null if the stream has failed.
      if (desiredSize === null) return;
      // The previous chunk is still unread, so give the partial chunk more time to fill.
      if (desiredSize <= 0 && delayMs < WAIT_MS_MAX) return flushIn(2 * delayMs, controller);
      for (const chunk of cutter.flush()) controller.enqueue(chunk);
    });
  }
  const transformer = {
    transform(data: StreamData, controller: TransformStreamDefaultController<Bytes>): void | Promise<void> {
      const chunks = cutter.push(data);
      if (chunks.length > 0) stopTimer();
      for (const chunk of chunks) controller.enqueue(chunk);
      if (cutter.pendingBytes > 0 && timer === undefined) flushIn(FILL_MS, controller);
      return scheduler?.pause();
    },
    flush(controller: TransformStreamDefaultController<Bytes>): void {
      stopTimer();
      for (const chunk of cutter.finish()) controller.enqueue(chunk);
    },
    cancel: stopTimer,
  };
  // With a high-water mark of 1, `desiredSize` is positive only when all queued chunks have been read.
  return new TransformStream(transformer, undefined, { highWaterMark: 1 });
}

/**
 * Cuts arbitrarily sized data into chunks of `chunkSize` bytes. Chunks are views of the data where possible.
 * Text is cut at character boundaries, so its chunks may be up to three bytes shorter.
 */
export class Cutter {
  readonly #chunkSize: number;
  readonly #text: boolean;
  readonly #decoder: TextDecoder | undefined;
  /** An array whose first `#pendingBytes` bytes are the beginning of the next chunk. */
  #pending: Bytes = NOTHING;
  #pendingBytes = 0;
  /** The first half of a surrogate pair. The next string may begin with the second half. */
  #half = "";

  /** `text` says whether the data are UTF-8 text. Throws `invalid-option` for an invalid chunk size. */
  constructor(chunkSize: number = STREAM_DEFAULTS.chunkSize, text: boolean = false) {
    const bytesMin = text ? TEXT_CHUNK_BYTES_MIN : 1;
    if (!Number.isInteger(chunkSize) || chunkSize < bytesMin || chunkSize > CHUNK_BYTES_MAX) {
      const rule = `a whole number of bytes from ${bytesMin} to ${CHUNK_BYTES_MAX}`;
      throw new FlotillaError(
        "invalid-option",
        `cannot cut a stream into chunks: chunkSize must be ${rule}, not ${shown(chunkSize)}`,
      );
    }
    this.#chunkSize = chunkSize;
    this.#text = text;
    this.#decoder = text ? new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }) : undefined;
  }

  /** The number of bytes buffered for the next chunk. */
  get pendingBytes(): number {
    return this.#pendingBytes;
  }

  /**
   * Adds data and returns the chunks that are now full.
   *
   * @throws FlotillaError `malformed` for data that are neither bytes nor text, and for text that is not
   * UTF-8.
   */
  push(data: unknown): Bytes[] {
    const bytes = this.#bytesOf(data);
    const chunks: Bytes[] = [];
    let at = 0;
    while (this.#pendingBytes > 0 && this.#pendingBytes + bytes.byteLength - at >= this.#chunkSize) {
      const taken = this.#chunkSize - this.#pendingBytes;
      this.#keep(bytes.subarray(at, at + taken));
      at += taken;
      const whole = this.#takePending();
      const end = this.#cutAt(whole, whole.byteLength);
      chunks.push(end === whole.byteLength ? whole : whole.subarray(0, end));
      const left = whole.byteLength - end;
      if (left <= taken) at -= left;
      else this.#keep(whole.subarray(end));
    }
    if (this.#pendingBytes === 0) {
      while (bytes.byteLength - at >= this.#chunkSize) {
        const end = this.#cutAt(bytes, at + this.#chunkSize);
        chunks.push(at === 0 && end === bytes.byteLength ? bytes : bytes.subarray(at, end));
        at = end;
      }
    }
    if (at < bytes.byteLength) this.#keep(bytes.subarray(at));
    return chunks;
  }

  /**
   * Returns the pending bytes as a short chunk, if there are any. If the data are text, an incomplete
   * character at the end stays pending.
   */
  flush(): Bytes[] {
    const pending = this.#takePending();
    const end = this.#cutAt(pending, pending.byteLength);
    if (end < pending.byteLength) this.#keep(pending.subarray(end));
    return end === 0 ? [] : [pending.subarray(0, end)];
  }

  /**
   * Must be called at the end of the data. Returns the last chunks.
   *
   * @throws FlotillaError `malformed` for a text that ends inside a character.
   */
  finish(): Bytes[] {
    this.#endCharacter();
    return [...this.push(NOTHING), ...this.flush()];
  }

  #bytesOf(data: unknown): Bytes {
    if (typeof data === "string") return this.#encoded(data);
    if (!(data instanceof Uint8Array)) {
      throw new FlotillaError(
        "malformed",
        `cannot send a stream: its source yielded ${shown(data)}, which is neither a Uint8Array nor a string`,
      );
    }
    const bytes = data.buffer instanceof ArrayBuffer ? data as Bytes : new Uint8Array(data);
    this.#check(bytes);
    if (this.#half === "") return bytes;
    const half = utf8(this.#half);
    this.#half = "";
    return concatBytes(half, bytes);
  }

  #encoded(data: string): Bytes {
    if (data === "") return NOTHING;
    this.#endCharacter();
    const text = this.#half + data;
    const end = text.length - (isFirstHalf(text.charCodeAt(text.length - 1)) ? 1 : 0);
    this.#half = text.slice(end);
    return utf8(text.slice(0, end));
  }

  #check(bytes: Bytes): void {
    try {
      this.#decoder?.decode(bytes, { stream: true });
    } catch (cause) {
      throw new FlotillaError("malformed", "cannot send a stream as text: its bytes are not UTF-8", {
        cause,
      });
    }
  }

  #endCharacter(): void {
    try {
      this.#decoder?.decode();
    } catch (cause) {
      throw new FlotillaError(
        "malformed",
        "cannot send a stream as text: its bytes end inside a UTF-8 character",
        { cause },
      );
    }
  }

  #keep(bytes: Bytes): void {
    const needed = this.#pendingBytes + bytes.byteLength;
    if (needed > this.#pending.byteLength) {
      const larger = new Uint8Array(
        Math.min(this.#chunkSize, Math.max(needed, 2 * this.#pending.byteLength)),
      );
      larger.set(this.#pending.subarray(0, this.#pendingBytes));
      this.#pending = larger;
    }
    this.#pending.set(bytes, this.#pendingBytes);
    this.#pendingBytes = needed;
  }

  #takePending(): Bytes {
    const taken = this.#pending.subarray(0, this.#pendingBytes);
    this.#pending = NOTHING;
    this.#pendingBytes = 0;
    return taken;
  }

  /**
   * Returns the offset at which to cut `bytes`, normally `end`. If `end` is inside a UTF-8 character of a
   * text stream, returns the start of that character.
   */
  #cutAt(bytes: Bytes, end: number): number {
    if (!this.#text || end === 0) return end;
    // UTF-8 continuation bytes have the form 10xxxxxx.
    let start = end;
    do start--; while (start > 0 && ((bytes[start] as number) & 0xc0) === 0x80);
    return start + characterBytes(bytes[start] as number) <= end ? end : start;
  }
}

function isFirstHalf(unit: number): boolean {
  return unit >= 0xd800 && unit < 0xdc00;
}

/** Returns the length of the UTF-8 character that begins with the byte `first`. */
function characterBytes(first: number): number {
  if (first < 0x80) return 1;
  if (first < 0xe0) return 2;
  return first < 0xf0 ? 3 : 4;
}
