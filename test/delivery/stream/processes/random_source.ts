import { createHash, type Hash } from "node:crypto";

/** The maximum size of a yielded piece, in bytes. Larger than a chunk. */
const PIECE_BYTES_MAX = 200_000;

/** A source that yields `bytes` pseudorandom bytes in pieces of random sizes, and computes their SHA-256. */
export class RandomSource {
  readonly #hash: Hash = createHash("sha256");
  readonly readable: ReadableStream<Uint8Array<ArrayBuffer>>;
  /** How many bytes were read. */
  read = 0;
  /** The reason with which the stream was cancelled. */
  cancelled: unknown;

  constructor(bytes: number, seed: number) {
    const next = xorshift(seed);
    this.readable = new ReadableStream({
      pull: (controller) => {
        const length = Math.min(bytes - this.read, 1 + next() % PIECE_BYTES_MAX);
        if (length === 0) return controller.close();
        const words = new Uint32Array(Math.ceil(length / 4));
        for (let index = 0; index < words.length; index++) words[index] = next();
        const piece = new Uint8Array(words.buffer, 0, length);
        this.#hash.update(piece);
        this.read += length;
        controller.enqueue(piece);
      },
      cancel: (reason) => void (this.cancelled = reason),
    }, { highWaterMark: 0 });
  }

  /** Returns the SHA-256 of the whole stream. Call this only after the stream was read to its end. */
  sha256(): string {
    return this.#hash.digest("hex");
  }
}

/** The pseudorandom generator xorshift with 32 bits: G. Marsaglia, "Xorshift RNGs", 2003. */
function xorshift(seed: number): () => number {
  let state = (seed | 0) || 1;
  return () => {
    state ^= state << 13;
    state ^= state >>> 17;
    state ^= state << 5;
    return state >>> 0;
  };
}
