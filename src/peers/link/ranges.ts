/** The packet numbers from `low` to `high`, both included. */
export interface NumberRange {
  readonly low: number;
  readonly high: number;
}

/**
 * How many ranges are stored. If there are more, the lowest range is removed, and all packets up to its end
 * count as received. If one of these packets was missing and arrives late, it is dropped, and the peer sends
 * its fragments again.
 */
const RANGES_MAX = 64;

/**
 * Records which packet numbers were received, in bounded memory. Used to drop duplicates and to build
 * acknowledgements (RFC 9000, 13.2.3).
 */
export class ReceivedNumbers {
  /** The received numbers. The highest range comes first, and there is a gap between any two ranges. */
  #ranges: NumberRange[] = [];
  /** All numbers below this one count as received. */
  #floor = 0;

  get ranges(): readonly NumberRange[] {
    return this.#ranges;
  }

  /** Whether all numbers up to the highest one were received. */
  get unbroken(): boolean {
    return this.#ranges.length === 0 || (this.#ranges.length === 1 && this.#ranges[0]?.low === 0);
  }

  has(number: number): boolean {
    if (number < this.#floor) return true;
    for (const range of this.#ranges) {
      if (number > range.high) return false;
      if (number >= range.low) return true;
    }
    return false;
  }

  /** Adds `number`. Returns false if it was received before. */
  add(number: number): boolean {
    const ranges = this.#ranges;
    const newest = ranges[0];
    if (newest !== undefined && number === newest.high + 1) {
      ranges[0] = { low: newest.low, high: number };
      return true;
    }
    if (this.has(number)) return false;
    let index = 0;
    while (index < ranges.length && (ranges[index] as NumberRange).low > number) index++;
    const above = ranges[index - 1];
    const below = ranges[index];
    const joinsAbove = above !== undefined && above.low === number + 1;
    const joinsBelow = below !== undefined && below.high === number - 1;
    if (joinsAbove && joinsBelow) ranges.splice(index - 1, 2, { low: below.low, high: above.high });
    else if (joinsAbove) ranges[index - 1] = { low: number, high: above.high };
    else if (joinsBelow) ranges[index] = { low: below.low, high: number };
    else ranges.splice(index, 0, { low: number, high: number });
    if (ranges.length > RANGES_MAX) this.#floor = (ranges.pop() as NumberRange).high + 1;
    return true;
  }
}
