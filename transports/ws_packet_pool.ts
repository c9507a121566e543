import type { Bytes } from "../src/lib/bytes.ts";
import { allocate } from "../src/lib/slab.ts";

/** The size of a pooled buffer. The link layer's longest packet fits into it. */
const BUFFER_BYTES = 69_632;
/** The maximum number of free buffers in a pool (about 2 MiB). */
export const FREE_BUFFERS_MAX = 32;

/**
 * Reuses the buffers of long outgoing packets. With a new buffer for each packet, a fast stream makes Node run
 * a full garbage collection about every 17 MiB.
 */
export class PacketPool {
  readonly #free: ArrayBuffer[] = [];
  readonly #lent = new WeakSet<Bytes>();

  /** Returns `length` bytes, which may still hold an earlier packet. Short packets are not pooled. */
  take(length: number): Bytes {
    if (length * 2 < BUFFER_BYTES || length > BUFFER_BYTES) return allocate(length);
    const packet = new Uint8Array(this.#free.pop() ?? new ArrayBuffer(BUFFER_BYTES), 0, length);
    this.#lent.add(packet);
    return packet;
  }

  /** Whether `packet` uses a buffer of this pool and has not been given back yet. */
  hasLent(packet: Bytes): boolean {
    return this.#lent.has(packet);
  }

  /** Makes the buffer of `packet` available again. Ignores packets that this pool has not lent. */
  give(packet: Bytes): void {
    if (this.#lent.delete(packet) && this.#free.length < FREE_BUFFERS_MAX) this.#free.push(packet.buffer);
  }
}
