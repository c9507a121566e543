import type { ByteBudget } from "../../lib/byte_budget.ts";
import { type Clock, systemClock } from "../../lib/clock.ts";
import { openAccount } from "../../lib/load/ledger.ts";
import { Scheduler } from "../../lib/load/scheduler.ts";
import type { ResolvedLimits } from "./limits.ts";
import { OfferedWrites } from "./offered_writes.ts";

/** The burst allowance, in ms. A client may send in one burst what its rate limits allow in this time. */
const BURST_MS = 250;
/** The approximate memory of a pending asynchronous handler, in bytes. */
const HANDLER_BYTES = 2_048;
const REQUEST_STEPS = 200;

/**
 * Resolves when an HTTP request may start, or returns undefined if it may start now. Bun keeps reading pipelined
 * requests from one connection as long as each is answered at once, which can last for seconds.
 */
export function admitRequest(): Promise<void> | undefined {
  // Uses the system's clock, because a simulated clock does not follow the event loop.
  return Scheduler.of(systemClock).admit("request", admitRequest, REQUEST_STEPS);
}

/** What the clients of a listener may send: their rate limits, and the memory for their waiting messages. */
export class Pace {
  readonly clock: Clock;
  readonly scheduler: Scheduler;
  readonly messagesPerMs: number;
  readonly bytesPerMs: number;
  /** The memory budget for messages that wait for a later turn. */
  readonly backlogMemory: ByteBudget;
  /** The memory budget for messages whose asynchronous handlers have not finished. */
  readonly unhandledMemory: ByteBudget;
  /** The number of messages in `unhandledMemory`. */
  unhandledMessages = 0;
  readonly offeredWrites: OfferedWrites;

  constructor(clock: Clock, limits: ResolvedLimits) {
    this.offeredWrites = new OfferedWrites(limits.writeDelayMs);
    this.clock = clock;
    this.scheduler = Scheduler.of(clock);
    this.messagesPerMs = limits.messagesPerSecond / 1_000;
    this.bytesPerMs = limits.bytesPerSecond / 1_000;
    this.backlogMemory = openAccount("backlog", limits.backlogBytes);
    this.unhandledMemory = openAccount("unhandled", limits.unhandledBytes);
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
    const { clock, messagesPerMs, bytesPerMs } = this.#pace, now = clock.now();
    this.#messages = refilled(this.#messages, now - this.#at, messagesPerMs);
    this.#bytes = refilled(this.#bytes, now - this.#at, bytesPerMs);
    this.#at = now;
    return Math.max(debtMs(this.#messages, messagesPerMs), debtMs(this.#bytes, bytesPerMs));
  }
}

function refilled(left: number, ms: number, perMs: number): number {
  return perMs === Infinity ? Infinity : Math.min(left + ms * perMs, BURST_MS * perMs);
}

function debtMs(left: number, perMs: number): number {
  return left < 0 ? -left / perMs : 0;
}
