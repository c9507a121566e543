import type { Bytes } from "../../lib/bytes.ts";
import { FlotillaError } from "../../lib/errors.ts";
import { type Fragment, FRAGMENT_BYTES_MAX, weightOf } from "./packet.ts";

/**
 * The receiving end of a lane. Reorders fragments, drops duplicates, reassembles frames and delivers
 * each frame once. Keeps in memory at most one incomplete frame and one window of out-of-order fragments.
 */
export class LaneReceiver {
  /** The largest receive window that this node has ever advertised to the sender, in bytes. */
  windowBytes: number;
  readonly #frameBytesMax: number;
  readonly #deliver: (port: number, frame: Bytes) => void;
  #next = 0;
  /** Fragments that wait for an earlier fragment, by sequence number. */
  readonly #early = new Map<number, Fragment>();
  #earlyBytes = 0;
  #incomplete: { readonly port: number; readonly frame: Bytes; filled: number } | undefined;

  constructor(windowBytes: number, frameBytesMax: number, deliver: (port: number, frame: Bytes) => void) {
    this.windowBytes = windowBytes;
    this.#frameBytesMax = frameBytesMax;
    this.#deliver = deliver;
  }

  /** The sequence number of the next fragment that is expected. */
  get next(): number {
    return this.#next;
  }

  /** Handles a received fragment. Throws `malformed` if the sender has violated the protocol. */
  accept(fragment: Fragment): void {
    if (fragment.sequence < this.#next || this.#early.has(fragment.sequence)) return;
    if (fragment.sequence > this.#next) {
      this.#keepEarly(fragment);
      return;
    }
    this.#take(fragment);
    for (let held = this.#early.get(this.#next); held !== undefined; held = this.#early.get(this.#next)) {
      this.#early.delete(held.sequence);
      this.#earlyBytes -= weightOf(held.payload.byteLength);
      this.#take(held);
    }
  }

  #keepEarly(fragment: Fragment): void {
    this.#earlyBytes += weightOf(fragment.payload.byteLength);
    // A sender may always have one fragment in flight, even if the fragment is longer than the window.
    if (this.#earlyBytes > this.windowBytes + FRAGMENT_BYTES_MAX) {
      throw new FlotillaError(
        "malformed",
        `the peer exceeds its window: it sent ${this.#earlyBytes} bytes after a missing fragment`,
      );
    }
    // Copies the payload, because a view of it would keep the whole packet in memory.
    this.#early.set(fragment.sequence, { ...fragment, payload: fragment.payload.slice() });
  }

  #take(fragment: Fragment): void {
    this.#next++;
    const { first, last, payload, total, port } = fragment;
    if (first !== (this.#incomplete === undefined)) {
      throw new FlotillaError("malformed", `fragment ${fragment.sequence} does not follow the one before it`);
    }
    if (first && total > this.#frameBytesMax) {
      throw new FlotillaError(
        "malformed",
        `a frame of ${total} bytes exceeds the limit of ${this.#frameBytesMax}`,
      );
    }
    if (first && last) {
      this.#deliver(port, payload);
      return;
    }
    const incomplete = this.#incomplete ??= { port, frame: new Uint8Array(total), filled: 0 };
    if (incomplete.filled + payload.byteLength > incomplete.frame.byteLength) {
      throw new FlotillaError(
        "malformed",
        `a frame is longer than its announced ${incomplete.frame.byteLength} bytes`,
      );
    }
    incomplete.frame.set(payload, incomplete.filled);
    incomplete.filled += payload.byteLength;
    if (!last) return;
    if (incomplete.filled !== incomplete.frame.byteLength) {
      throw new FlotillaError(
        "malformed",
        `a frame ends after ${incomplete.filled} of ${incomplete.frame.byteLength} bytes`,
      );
    }
    this.#incomplete = undefined;
    this.#deliver(incomplete.port, incomplete.frame);
  }
}
