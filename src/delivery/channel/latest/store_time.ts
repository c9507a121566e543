/**
 * The time that orders values and deletions. A node knows it only within bounds. So it takes the later bound for a
 * version, and waits until the earlier one has passed that. Whatever begins afterwards, on any node, gets a higher version.
 */
import { type Clock, sleep } from "../../../lib/clock.ts";
import type { LogStore } from "../../../store/log/store.ts";
import { logNameOf } from "../history/rules.ts";

/** How long a node waits for the store's first answer, and for a time to pass, at most, in ms. */
const TIME_WAIT_MS = 1_000;
const POLL_MS = 5;

export class StoreTime {
  readonly #store: Pick<LogStore, "timeOf">;
  readonly #clock: Clock;
  #known: Promise<void> | "done" | undefined;

  constructor(store: Pick<LogStore, "timeOf">, clock: Clock) {
    this.#store = store;
    this.#clock = clock;
  }

  /** Returns what the first versions of a node must wait for, if anything. They have the node's own time if that fails. */
  whenKnown(audience: string): Promise<void> | undefined {
    if (this.#known === undefined && !this.#isKnown(audience)) this.#known = this.#poll(audience);
    return this.#known === "done" ? undefined : this.#known;
  }

  /** Returns the time for a version, in whole milliseconds since the Unix epoch. */
  now(audience: string): number {
    return Math.floor(this.#store.timeOf?.(logNameOf(audience))?.latest ?? this.#clock.wallTime());
  }

  /** Resolves when `now()` is above `time` on every node. Does not wait for a time that a wrong clock has made. */
  async pass(audience: string, time: number): Promise<void> {
    const deadline = this.#clock.now() + TIME_WAIT_MS;
    for (;;) {
      const leftMs = time + 1 - (this.#store.timeOf?.(logNameOf(audience))?.earliest ?? Infinity);
      if (leftMs <= 0 || this.#clock.now() + leftMs > deadline) return;
      await sleep(this.#clock, Math.ceil(leftMs));
    }
  }

  #isKnown(audience: string): boolean {
    return this.#store.timeOf?.(logNameOf(audience)) !== undefined;
  }

  async #poll(audience: string): Promise<void> {
    const deadline = this.#clock.now() + TIME_WAIT_MS;
    do await sleep(this.#clock, POLL_MS); while (!this.#isKnown(audience) && this.#clock.now() < deadline);
    this.#known = "done";
  }
}
