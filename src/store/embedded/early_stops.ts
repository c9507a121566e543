import type { Head } from "./head.ts";

/** The heads that only remember a request to stop. Their order is the same in all copies, however these were loaded. */
export class EarlyStops {
  /** By time, and then by name. */
  readonly #heads: Head[] = [];

  get size(): number {
    return this.#heads.length;
  }

  get oldest(): Head | undefined {
    return this.#heads[0];
  }

  add(head: Head): void {
    this.#heads.splice(this.#placeOf(head), 0, head);
  }

  /** `head` must have been added. */
  delete(head: Head): void {
    this.#heads.splice(this.#placeOf(head), 1);
  }

  clear(): void {
    this.#heads.length = 0;
  }

  #placeOf({ createdAt, name }: Head): number {
    let low = 0, high = this.#heads.length;
    while (low < high) {
      const middle = (low + high) >>> 1, other = this.#heads[middle] as Head;
      if (other.createdAt === createdAt ? other.name < name : other.createdAt < createdAt) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}
