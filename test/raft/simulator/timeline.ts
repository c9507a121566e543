/**
 * Simulated time and randomness. Events run in chronological order, and one seed determines the whole run.
 */
import { Heap } from "../../../src/lib/collections/heap.ts";
import { type Random, randomBelow } from "../../../src/lib/random.ts";

interface Event {
  readonly at: number;
  readonly order: number;
  readonly act: () => void;
}

export class Timeline {
  readonly random: Random;
  readonly #queue = new Heap<Event>((a, b) => a.at < b.at || (a.at === b.at && a.order < b.order));
  /** The simulated time since the start, in ms. */
  now = 0;
  /** The number of events that have run. */
  steps = 0;
  #order = 0;

  constructor(random: Random) {
    this.random = random;
  }

  after(delayMs: number, act: () => void): void {
    this.#queue.push({ at: this.now + delayMs, order: this.#order++, act });
  }

  /**
   * Runs events until the time `until`, or until `done()` returns true after an event. Returns true if
   * `done()` has returned true.
   */
  runUntil(until: number, done: () => boolean = () => false): boolean {
    for (let next = this.#queue.peek(); next !== undefined && next.at <= until; next = this.#queue.peek()) {
      this.#queue.pop();
      this.now = next.at;
      this.steps++;
      next.act();
      if (done()) return true;
    }
    this.now = until;
    return false;
  }

  /** Returns a random duration from an exponential distribution with this mean. */
  exponential(meanMs: number): number {
    return -meanMs * Math.log(1 - this.random.float());
  }

  chance(probability: number): boolean {
    return this.random.float() < probability;
  }

  pick<Item>(items: readonly Item[]): Item | undefined {
    return items[randomBelow(this.random, items.length)];
  }
}
