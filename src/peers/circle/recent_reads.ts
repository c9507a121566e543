import { nameHash } from "./circle.ts";

const READ_SLOTS = 8_192;

/** Recognizes, in fixed memory, a name that was read before. A mistake only decides whether the name is followed. */
export class RecentReads {
  readonly #withinMs: number;
  readonly #hashes = new Int32Array(READ_SLOTS).fill(-1);
  readonly #times = new Float64Array(READ_SLOTS);

  constructor(withinMs: number) {
    this.#withinMs = withinMs;
  }

  isRepeated(name: string, now: number): boolean {
    const hash = nameHash(name), slot = hash % READ_SLOTS;
    const isRepeated = this.#hashes[slot] === hash && now - (this.#times[slot] as number) < this.#withinMs;
    this.#hashes[slot] = hash;
    this.#times[slot] = now;
    return isRepeated;
  }
}
