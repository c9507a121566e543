import { type Bytes, fromUtf8, joinBytes } from "../../lib/bytes.ts";

/**
 * Chunks shorter than this many bytes are copied together into larger blocks, because many small arrays would
 * waste memory.
 */
const KEPT_BYTES_MIN = 4_096;
const BLOCK_BYTES = 65_536;

/** Collects the chunks of a stream that is delivered as one message. */
export class Assembly {
  /** The whole message, if its length was announced. Chunks are copied into it as they arrive. */
  #whole: Bytes | undefined;
  readonly #totalBytes: number | null;
  #parts: Bytes[] = [];
  #bytes = 0;
  /** The buffer into which short chunks are copied. Its first `#blockBytes` bytes are in use. */
  #block: Bytes | undefined;
  #blockBytes = 0;

  /**
   * `totalBytes` is the announced length, or null if it is unknown. When the first chunk arrives, that much
   * memory is allocated, so the caller must have reserved it.
   */
  constructor(totalBytes: number | null) {
    this.#totalBytes = totalBytes;
  }

  get bytes(): number {
    return this.#bytes;
  }

  add(chunk: Bytes): void {
    const at = this.#bytes;
    this.#bytes += chunk.byteLength;
    if (this.#totalBytes === null) return this.#keep(chunk);
    // The stream is longer than announced. The `Receiver` checks `this.bytes` next and reports `too-large`.
    if (this.#bytes > this.#totalBytes) return;
    if (at === 0 && chunk.byteLength === this.#totalBytes) this.#whole = chunk;
    else (this.#whole ??= new Uint8Array(this.#totalBytes)).set(chunk, at);
  }

  /** Returns the whole message. Call this only once. Throws a TypeError for text that is not UTF-8. */
  whole(text: boolean): string | Bytes {
    this.#closeBlock();
    const whole = this.#whole?.subarray(0, this.#bytes) ?? joined(this.#parts);
    this.#parts = [];
    this.#whole = undefined;
    return text ? fromUtf8(whole) : whole;
  }

  #keep(chunk: Bytes): void {
    const { byteLength } = chunk;
    if (byteLength >= KEPT_BYTES_MIN || this.#blockBytes + byteLength > BLOCK_BYTES) this.#closeBlock();
    if (byteLength >= KEPT_BYTES_MIN) return void this.#parts.push(chunk);
    (this.#block ??= new Uint8Array(BLOCK_BYTES)).set(chunk, this.#blockBytes);
    this.#blockBytes += byteLength;
  }

  #closeBlock(): void {
    if (this.#block === undefined || this.#blockBytes === 0) return;
    this.#parts.push(this.#block.slice(0, this.#blockBytes));
    this.#blockBytes = 0;
  }
}

function joined(parts: readonly Bytes[]): Bytes {
  const [only] = parts;
  return parts.length === 1 && only !== undefined ? only : joinBytes(parts);
}
