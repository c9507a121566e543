import type { Clock, Timer } from "../lib/clock.ts";
import { OrderedNameMap } from "../lib/name_map.ts";

/**
 * If a client leaves one channel this many times within `PERIOD_MS`, the client must wait before it
 * subscribes again.
 */
const LEAVES_MAX = 10;
const PERIOD_MS = 1_000;

/**
 * Throttles a client that repeatedly joins and leaves a channel. With presence, every join and leave is sent
 * to all nodes and members. A flood of these events could keep the nodes busy, and delay the messages of members
 * on slow networks.
 */
export class RecentLeaves {
  readonly #clock: Pick<Clock, "timer">;
  /** For each channel, how often the client has left it in the current period. A period lasts `PERIOD_MS`. */
  readonly #counts = new OrderedNameMap<number>();
  /** Fires at the end of the current period. */
  #timer: Timer | undefined;
  #pause: PromiseWithResolvers<void> | undefined;

  constructor(clock: Pick<Clock, "timer">) {
    this.#clock = clock;
  }

  add(channel: string): void {
    this.#counts.set(channel, (this.#counts.get(channel) ?? 0) + 1);
    this.#timer ??= this.#clock.timer(PERIOD_MS, () => this.clear());
  }

  /** Resolves when the client may subscribe to `channel` again. Returns undefined if it may do so now. */
  pauseFor(channel: string): Promise<void> | undefined {
    if ((this.#counts.get(channel) ?? 0) < LEAVES_MAX) return undefined;
    return (this.#pause ??= Promise.withResolvers()).promise;
  }

  /** Forgets how often the client has left each channel, and lets its delayed subscriptions proceed. */
  clear(): void {
    this.#counts.clear();
    this.#timer?.cancel();
    this.#pause?.resolve();
    this.#timer = this.#pause = undefined;
  }
}
