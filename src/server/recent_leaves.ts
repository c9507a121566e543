import type { Clock, Timer } from "../lib/clock.ts";
import { OrderedNameMap } from "../lib/name_map.ts";

/**
 * If a client leaves one channel this many times within `PERIOD_MS`, the client must wait before it
 * subscribes again.
 */
const LEAVES_MAX = 10;
const PERIOD_MS = 1_000;
/**
 * A client's leaves are costly once its channels had this many members in total within `PERIOD_MS`. They stay
 * costly for one period for each `MEMBERS_MAX` members, up to `PERIODS_MAX`.
 */
const MEMBERS_MAX = 20_000;
const PERIODS_MAX = 5;
/** Replaces `LEAVES_MAX` while leaves are costly. It is not 1, because a re-render may leave all channels. */
const LEAVES_MAX_WHEN_COSTLY = 2;

/**
 * Throttles a client that repeatedly joins and leaves a channel. With presence, every join and leave is sent
 * to all nodes and members. A flood of these events could keep the nodes busy, and delay the messages of members
 * on slow networks.
 */
export class RecentLeaves {
  readonly #clock: Pick<Clock, "timer">;
  /** For each channel, how often the client has left it since the last `clear()`. */
  readonly #counts = new OrderedNameMap<number>();
  /** The sum of the channels' member counts over all these leaves. Drops by `MEMBERS_MAX` after each period. */
  #members = 0;
  /** Fires at the end of the current period. */
  #timer: Timer | undefined;
  #pause: PromiseWithResolvers<void> | undefined;

  constructor(clock: Pick<Clock, "timer">) {
    this.#clock = clock;
  }

  /** Records a leave that is announced to this many `members`. */
  add(channel: string, members: number): void {
    this.#counts.set(channel, (this.#counts.get(channel) ?? 0) + 1);
    this.#members = Math.min(this.#members + members, PERIODS_MAX * MEMBERS_MAX);
    this.#timer ??= this.#clock.timer(PERIOD_MS, () => this.#endPeriod());
  }

  #endPeriod(): void {
    this.#members -= MEMBERS_MAX;
    if (this.#members < MEMBERS_MAX) this.clear();
    else this.#timer = this.#clock.timer(PERIOD_MS, () => this.#endPeriod());
  }

  /** Resolves when the client may subscribe to `channel` again. Returns undefined if it may do so now. */
  pauseFor(channel: string): Promise<void> | undefined {
    const leavesMax = this.#members < MEMBERS_MAX ? LEAVES_MAX : LEAVES_MAX_WHEN_COSTLY;
    if ((this.#counts.get(channel) ?? 0) < leavesMax) return undefined;
    return (this.#pause ??= Promise.withResolvers()).promise;
  }

  /** Forgets how often the client has left each channel, and lets its delayed subscriptions proceed. */
  clear(): void {
    this.#counts.clear();
    this.#members = 0;
    this.#timer?.cancel();
    this.#pause?.resolve();
    this.#timer = this.#pause = undefined;
  }
}
