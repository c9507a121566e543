import { ByteBudget } from "../../lib/byte_budget.ts";
import type { Clock, Timer } from "../../lib/clock.ts";
import { Deque } from "../../lib/deque.ts";
import type { ResolvedLimits } from "../limits.ts";

/** The burst allowance, in ms. A client may send in one burst what its rate limits allow in this time. */
const BURST_MS = 250;
/**
 * How often the server measures event loop lag, in ms. It measures only while client traffic is heavy or the
 * rate limits are lowered.
 */
const TEST_MS = 50;
/** The event loop counts as overloaded if a timer fires this many milliseconds late. */
const LATE_MS = 50;
/**
 * Under overload, the server lowers the clients' rate limits, but never below this fraction of the configured
 * values.
 */
const SHARE_MIN = 0.01;
/** How many messages the server handles between two checks of whether the turn has become too long. */
export const STEP_MESSAGES = 64;
/**
 * How many messages the server handles before it lets microtasks run. Until then, the clock does not show the work
 * of asynchronous handlers. Deno reads all sockets that have data before it runs any microtask.
 */
const UNTIMED_MESSAGES_MAX = 1_024;
/** How long the server may handle waiting messages before it pauses, in ms. */
const SLICE_MS = 100;
/** The pause between two time slices, in ms. Without a pause, Deno rarely reads its sockets: see `serverClock`. */
const PAUSE_MS = 2;
/** The approximate memory of a pending asynchronous handler, in bytes. */
const HANDLER_BYTES = 2_048;

/**
 * The per-client rate limits of a listener. They are lowered while the event loop is overloaded, so that
 * health checks and messages from other nodes are not delayed. Low-traffic clients are unaffected.
 */
export class Pace {
  /** The memory budget for messages that wait for a later turn. */
  readonly backlogMemory: ByteBudget;
  /** The memory budget for messages whose asynchronous handlers have not finished. */
  readonly unhandledMemory: ByteBudget;
  /** The number of messages in `unhandledMemory`. */
  unhandledMessages = 0;
  readonly #clock: Clock;
  readonly #limits: ResolvedLimits;
  #share = 1;
  #test: Timer | undefined;
  /** The time after which `#test` counts as late, in `Clock.now()` milliseconds. */
  #lateAt = 0;
  #isBusy = false;
  #messages = 0;
  /** About how many messages have arrived since microtasks last ran. */
  #untimedMessages = 0;
  /** Whether the current turn of the event loop was found to be too long. */
  #isTurnOver = false;
  /** The steps of the sockets whose messages wait for a later turn: see `later()`. */
  readonly #steps = new Deque<() => void>();
  /** How many timers `#stepSoon()` and `#pause()` have pending. The last one to fire ends the time slice. */
  #stepTimers = 0;
  /** The end of the current time slice. The slice starts with its first step, so earlier work does not shorten it. */
  #sliceEndsAt: number | undefined;

  constructor(clock: Clock, limits: ResolvedLimits) {
    this.#clock = clock;
    this.#limits = limits;
    this.backlogMemory = new ByteBudget(limits.backlogBytes);
    this.unhandledMemory = new ByteBudget(limits.unhandledBytes);
  }

  /** Whether `unhandledMemory` is half full. The other half is for messages that still arrive from paused clients. */
  get areHandlersBehind(): boolean {
    return this.unhandledMemory.used > this.unhandledMemory.bytesMax / 2;
  }

  /**
   * Whether new clients must be refused. Each connection may start a few handlers even if `unhandledMemory` is full.
   * Handlers keep running after a disconnect, so clients that keep reconnecting could otherwise fill the memory.
   */
  get areHandlersStalled(): boolean {
    return this.unhandledMemory.used > 2 * this.unhandledMemory.bytesMax;
  }

  /** Whether the pending handlers take more memory than a full backlog. */
  get hasTooManyHandlers(): boolean {
    return this.unhandledMessages * HANDLER_BYTES > this.backlogMemory.bytesMax;
  }

  get messagesPerMs(): number {
    return this.#limits.messagesPerSecond * this.#share / 1_000;
  }

  get bytesPerMs(): number {
    return this.#limits.bytesPerSecond * this.#share / 1_000;
  }

  /**
   * The time up to which clients have earned allowance. This time stands still while the event loop is
   * blocked. Otherwise, a client whose messages are slow to handle would never be paused, and the runtime
   * would read megabytes of its messages in one turn.
   */
  get now(): number {
    const now = this.#clock.now();
    return this.#test === undefined ? now : Math.min(now, this.#lateAt);
  }

  /**
   * Called when a client sends heavy traffic. Starts measuring event loop lag. The measuring stops once
   * `busy()` is no longer called and the rate limits are back at their configured values.
   */
  busy(): void {
    this.#isBusy = true;
    if (this.#test === undefined) this.#testLater();
  }

  /**
   * Called for each message of a client. Returns true if the message should wait, because the current turn of the
   * event loop is too long. The rate limits cannot prevent that, because hundreds of clients may each send a burst.
   */
  isTurnOver(): boolean {
    if (++this.#messages === STEP_MESSAGES) {
      this.#messages = 0;
      this.busy();
      if (this.#untimedMessages === 0) queueMicrotask(() => this.#untimedMessages = 0);
      this.#untimedMessages += STEP_MESSAGES;
      this.#isTurnOver = this.#clock.now() > this.#lateAt;
      this.#isTurnOver ||= this.#untimedMessages >= UNTIMED_MESSAGES_MAX;
    }
    return this.#isTurnOver;
  }

  /** Calls `step` when the node has time again. `step` should handle at most `STEP_MESSAGES` messages. */
  later(step: () => void): void {
    this.#steps.pushBack(step);
    this.busy();
    this.#stepSoon();
  }

  stop(): void {
    this.#test?.cancel();
    this.#test = undefined;
    this.#steps.clear();
    this.#isTurnOver = false;
  }

  #testLater(): void {
    this.#lateAt = this.#clock.now() + TEST_MS + LATE_MS;
    this.#test = this.#clock.timer(TEST_MS, () => {
      const isLate = this.#clock.now() > this.#lateAt;
      this.#share = isLate ? Math.max(this.#share / 2, SHARE_MIN) : Math.min(this.#share * 1.2, 1);
      this.#test = undefined;
      if (this.#isBusy || this.#share < 1) this.#testLater();
      this.#isBusy = false;
    });
  }

  /**
   * Runs the next step, unless the time slice has ended by then. Each step has its own timer, so that the microtasks
   * of asynchronous handlers run before the next check of the time.
   */
  #stepSoon(): void {
    this.#stepTimers++;
    this.#clock.timer(0, () => {
      const now = this.#clock.now();
      this.#sliceEndsAt ??= now + SLICE_MS;
      if (now <= this.#sliceEndsAt) this.#steps.popFront()?.();
      this.#isTurnOver = this.#steps.size > 0;
      if (--this.#stepTimers > 0) return;
      this.#sliceEndsAt = undefined;
      if (this.#steps.size > 0) this.#pause();
    });
  }

  /**
   * Starts the next time slice after a pause. The 0 ms timer continues the slice's chain of timers, so on Deno,
   * `serverClock` delays it until the sockets have been checked.
   */
  #pause(): void {
    const resume = (): void => {
      this.#stepTimers--;
      this.#sliceEndsAt = undefined;
      for (let left = this.#steps.size; left > 0; left--) this.#stepSoon();
    };
    this.#stepTimers++;
    this.#clock.timer(0, () => this.#clock.timer(PAUSE_MS, resume));
  }
}

/** One client's token buckets for messages and bytes. */
export class Allowance {
  readonly #pace: Pace;
  #messages = 0;
  #bytes = 0;
  #at = Number.NEGATIVE_INFINITY;
  #wasAnnouncement = false;

  constructor(pace: Pace) {
    this.#pace = pace;
  }

  /**
   * Deducts received messages and bytes from the allowance. Returns how long to pause reading from the
   * client, in ms.
   */
  use(messages: number, bytes: number): number {
    this.#messages -= messages;
    this.#bytes -= bytes;
    // `use()` runs for every message, so it avoids reading the clock until the allowance is used up.
    return this.#messages >= 0 && this.#bytes >= 0 ? 0 : this.#refill();
  }

  /**
   * Must be called for each message of an SDK client. Refunds the announcement of a long message, so that the
   * two count as one message.
   */
  received(isAnnouncement: boolean): void {
    if (isAnnouncement && !this.#wasAnnouncement) this.#messages++;
    this.#wasAnnouncement = isAnnouncement;
  }

  #refill(): number {
    const { now, messagesPerMs, bytesPerMs } = this.#pace;
    this.#messages = refilled(this.#messages, now - this.#at, messagesPerMs);
    this.#bytes = refilled(this.#bytes, now - this.#at, bytesPerMs);
    this.#at = now;
    this.#pace.busy();
    return Math.max(debtMs(this.#messages, messagesPerMs), debtMs(this.#bytes, bytesPerMs));
  }
}

function refilled(left: number, ms: number, perMs: number): number {
  return perMs === Infinity ? Infinity : Math.min(left + ms * perMs, BURST_MS * perMs);
}

function debtMs(left: number, perMs: number): number {
  return left < 0 ? -left / perMs : 0;
}
