import type { Clock, Timer } from "../clock.ts";
import { Heap } from "../collections/heap.ts";
import { TIMER_MS_MAX } from "../limits.ts";
import { type Job, Scheduler } from "./scheduler.ts";

/**
 * The timer's firing time is rounded up to a multiple of this interval, so that nearby deadlines expire
 * together.
 */
const SLACK_MS = 4;
/** The heap is not purged of cancelled entries until it holds at least this many of them. */
const CANCELLED_MIN = 1_024;
/** What the expiry of an entry costs: see scheduler.ts. */
const EXPIRY_STEPS = 4;

/** An entry of `Deadlines`. Pass it to `cancel()` to cancel it. */
export interface Deadline<Item> {
  /** When the entry expires, in `Clock.now()` milliseconds. */
  readonly at: number;
  /** The item that was added. Undefined after the entry has expired or been cancelled. */
  item: Item | undefined;
}

/**
 * Tracks many deadlines with one timer. Calls `expire` for each item when its deadline has passed, usually at
 * most a few milliseconds late. Adding an item takes O(log n), or O(1) if its deadline is the latest so far.
 * Cancelling only marks the entry. Marked entries are removed once they outnumber the live ones. Cancelling
 * does not change the timer, so the timer may fire once when no entry is left.
 */
export class Deadlines<Item> {
  readonly #clock: Clock;
  readonly #expire: (item: Item) => void;
  readonly #heap = new Heap<Deadline<Item>>((a, b) => a.at < b.at);
  #cancelled = 0;
  #timer: Timer | undefined;
  #timerAt = Infinity;

  constructor(clock: Clock, expire: (item: Item) => void) {
    this.#clock = clock;
    this.#expire = expire;
  }

  /** How many entries have neither expired nor been cancelled. */
  get size(): number {
    return this.#heap.size - this.#cancelled;
  }

  /**
   * Adds an item. `expire(item)` is called in a later turn of the event loop, when `clock.now()` has reached
   * `at`.
   */
  add(item: Item, at: number): Deadline<Item> {
    const deadline: Deadline<Item> = { at, item };
    this.#heap.push(deadline);
    if (at < this.#timerAt) this.#arm(at);
    return deadline;
  }

  /** Cancels an entry. Does nothing if the entry has already expired or been cancelled. */
  cancel(deadline: Deadline<Item>): void {
    if (deadline.item === undefined) return;
    deadline.item = undefined;
    this.#cancelled++;
    if (this.#cancelled < CANCELLED_MIN || this.#cancelled * 2 < this.#heap.size) return;
    this.#heap.keep((entry) => entry.item !== undefined);
    this.#cancelled = 0;
  }

  /** Cancels all entries and the timer. Returns the items that had not expired, ordered by deadline. */
  stop(): Item[] {
    const items: Item[] = [];
    for (let next = this.#heap.pop(); next !== undefined; next = this.#heap.pop()) {
      if (next.item !== undefined) items.push(next.item);
      next.item = undefined;
    }
    this.#cancelled = 0;
    this.#disarm();
    return items;
  }

  #arm(at: number): void {
    this.#disarm();
    this.#timerAt = at;
    const fireAt = Math.ceil(at / SLACK_MS) * SLACK_MS;
    const delayMs = Math.min(Math.max(Math.ceil(fireAt - this.#clock.now()), 0), TIMER_MS_MAX);
    this.#timer = this.#clock.timer(delayMs, () => this.#fire());
  }

  #disarm(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#timerAt = Infinity;
  }

  #fire(): void {
    // `expire` may call `add()`, which must not start a timer now. The job starts the next timer.
    this.#timerAt = -Infinity;
    Scheduler.of(this.#clock).run("closing", this.#expireUntil(this.#clock.now()), this);
  }

  *#expireUntil(now: number): Job {
    try {
      for (let next = this.#heap.peek(); next !== undefined; next = this.#heap.peek()) {
        const { item, at } = next;
        if (item !== undefined && at > now) return;
        this.#heap.pop();
        next.item = undefined;
        if (item === undefined) this.#cancelled--;
        else {
          this.#expire(item);
          yield EXPIRY_STEPS;
        }
      }
    } finally {
      // Even if `expire` has thrown, the other items still need a timer.
      const next = this.#heap.peek();
      if (next === undefined) this.#disarm();
      else this.#arm(next.at);
    }
  }
}
