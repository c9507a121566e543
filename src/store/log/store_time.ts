/**
 * The time that all nodes share, whatever their own clocks say. A node knows it only within bounds. To order values and
 * deletions, it takes the later bound for a version, and waits until the earlier one has passed that. Whatever begins
 * afterwards, on any node, gets a higher version.
 */
import { type Clock, sleep } from "../../lib/clock.ts";
import { asWarning, type Warning } from "../../lib/warning.ts";
import type { LogStore, TimeBounds } from "./store.ts";

/** How long a node waits for the store's first answer, and for a time to pass, at most, in ms. */
const TIME_WAIT_MS = 1_000;
const POLL_MS = 5;
/** A clock that is within so many ms of the store's is as good. Applications compare their times with `Date.now()`. */
export const SAME_MS = 100;
/** If the estimate falls by up to so many ms, `wallTime()` stands still instead of going back. */
const STANDSTILL_MS_MAX = 1_000;
/** Two clocks agree if they are at most so many ms apart. */
export const AGREEING_MS = 5_000;
/** A clock that is off for so many ms is warned of. After a pause or a step, the estimate needs a moment. */
const LASTING_MS = 10_000;
const WARNING =
  "the clock of this node is more than five seconds off the time of the store: synchronize the " +
  "clocks of all hosts";

export class StoreTime {
  /** Whether anybody has asked for the time. The embedded store keeps none until then. */
  isUsed = false;
  readonly #store: Pick<LogStore, "timeOf">;
  readonly #clock: Clock;
  readonly #logOf: (subject: string) => string;
  #offSince = Infinity;
  /** The latest result of `wallTime()` for which the store's time was known. */
  #told = -Infinity;
  #known: Promise<void> | "done" | undefined;

  /** Each master of a Redis Cluster has its own time. `logOf` names the log whose time counts for a subject. */
  constructor(store: Pick<LogStore, "timeOf">, clock: Clock, logOf: (subject: string) => string = () => "") {
    this.#store = store;
    this.#clock = clock;
    this.#logOf = logOf;
  }

  get warning(): Warning | undefined {
    return this.#clock.now() - this.#offSince >= LASTING_MS ? asWarning(WARNING) : undefined;
  }

  /** Compares the node's own clock. Must be called about every second for `warning` to work. */
  look(): void {
    const isOff = Math.abs(aheadOf(this.#bounds(""), this.#clock.wallTime())) > AGREEING_MS;
    this.#offSince = isOff ? Math.min(this.#offSince, this.#clock.now()) : Infinity;
  }

  /** Returns what the first uses of the time must wait for, if anything. They have the node's own time if that fails. */
  whenKnown(subject = ""): Promise<void> | undefined {
    if (this.#known === undefined && this.#bounds(subject) === undefined) this.#known = this.#poll(subject);
    return this.#known === "done" ? undefined : this.#known;
  }

  /** Like `Clock.wallTime()`. A better estimate does not set it back, so an alarm that was due stays due. */
  wallTime(): number {
    const bounds = this.#bounds(""), own = this.#clock.wallTime();
    if (bounds === undefined) return own;
    const aheadMs = aheadOf(bounds, own);
    const estimate = Math.abs(aheadMs) > SAME_MS ? own - aheadMs : own;
    if (estimate > this.#told || estimate < this.#told - STANDSTILL_MS_MAX) this.#told = estimate;
    return this.#told;
  }

  /** Returns the time for a version, in whole milliseconds since the Unix epoch. */
  now(subject: string): number {
    return Math.floor(this.#bounds(subject)?.latest ?? this.#clock.wallTime());
  }

  /** Resolves when `now()` is above `time` on every node. Does not wait for a time that a wrong clock has made. */
  async pass(subject: string, time: number): Promise<void> {
    const deadline = this.#clock.now() + TIME_WAIT_MS;
    for (;;) {
      const leftMs = time + 1 - (this.#bounds(subject)?.earliest ?? Infinity);
      if (leftMs <= 0 || this.#clock.now() + leftMs > deadline) return;
      await sleep(this.#clock, Math.ceil(leftMs));
    }
  }

  #bounds(subject: string): TimeBounds | undefined {
    this.isUsed = true;
    return this.#store.timeOf?.(this.#logOf(subject));
  }

  async #poll(subject: string): Promise<void> {
    const deadline = this.#clock.now() + TIME_WAIT_MS;
    do await sleep(this.#clock, POLL_MS); while (!this.#bounds(subject) && this.#clock.now() < deadline);
    this.#known = "done";
  }
}

/** By how many ms `wallTime` is outside the bounds. Negative if it is behind. */
function aheadOf(bounds: TimeBounds | undefined, wallTime: number): number {
  if (bounds === undefined) return 0;
  const own = wallTime + (bounds.aheadMs ?? 0);
  return own - Math.min(Math.max(own, bounds.earliest), bounds.latest);
}
