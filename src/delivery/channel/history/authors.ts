import type { Clock, Timer } from "../../../lib/clock.ts";
import { BoundedMap } from "../../../lib/collections/bounded_map.ts";
import type { SummaryOffsets } from "../../../store/log/archive.ts";
import { hashOf } from "../../../store/log/buckets.ts";

const HISTORIES_MAX = 100_000;
/** For how many ms after an erasure the node remembers what it has read. */
const KEPT_MS = 600_000;

interface Searched extends Pick<SummaryOffsets, "firstOffset" | "lastOffset"> {
  /** A Bloom filter: `bitsOf()` of each author. */
  readonly authors: number;
}

/** Returns two of 32 bits. */
export function bitsOf(userId: string): number {
  const hash = hashOf(userId);
  return 1 << (hash & 31) | 1 << (hash >>> 5 & 31);
}

/**
 * Remembers who has published in the histories that erasures have read. So the next ones skip each history that has not
 * changed and lacks their user, and no append pays for that.
 */
export class Authors {
  readonly #clock: Clock;
  #searched = new BoundedMap<Searched>(HISTORIES_MAX);
  #expiry: Timer | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Must be called at the end of each erasure. */
  keep(): void {
    this.#expiry?.cancel();
    this.#expiry = this.#clock.timer(KEPT_MS, () => this.#searched = new BoundedMap(HISTORIES_MAX));
    this.#expiry.unref?.();
  }

  /** `authors` must cover all entries between the two offsets. */
  note(name: string, searched: Searched): void {
    this.#searched.set(name, searched);
  }

  /** Whether a history is known to have no message of the user with these `bits`. */
  lacks(name: string, { firstOffset, lastOffset }: SummaryOffsets, bits: number): boolean {
    const searched = this.#searched.get(name);
    return searched?.lastOffset === lastOffset && searched.firstOffset <= firstOffset &&
      (searched.authors & bits) !== bits;
  }
}
