import type { Clock } from "../../lib/clock.ts";
import { MESSAGE_BYTES_MAX_DEFAULT } from "../../lib/limits.ts";
import { type ClientMemory, SLOW_MS } from "./client_memory.ts";

/** The maximum number of bytes queued in a burst: enough for one message of the default maximum size. */
const BURST_BYTES_MAX = MESSAGE_BYTES_MAX_DEFAULT;
/**
 * The duration of a burst is measured in steps of this many ms. A long turn of the event loop then counts as
 * one step only, which is fair because sockets send nothing while the node is blocked.
 */
const BURST_STEP_MS = 100;

/**
 * How a message affects a burst (see `Fill`):
 * - `single`: it does not begin a burst.
 * - `burst`: it begins a burst if it fills the queue, or finds it full.
 * - `delayed`: the node has held it back from an earlier turn of the event loop. So it belongs to the burst even
 *   if the burst has already timed out.
 */
export type Pace = "single" | "burst" | "delayed";

/**
 * Exists from the moment when a message fills the queue until the client has read that message, or until the queue
 * is half empty.
 */
interface Burst {
  /** When `#settledWeight` reaches this value, the client has read the message that began the burst. */
  readAt: number;
  isOver: boolean;
  /** The value of `Outbox.leftBytes` one to two steps ago. Undefined in the burst's first turn of the event loop. */
  earlierLeftBytes?: number;
}

/** What a `Fill` reads from its outbox. */
export interface Filled {
  readonly options: { readonly outboxBytesMax: number };
  readonly leftBytes: number;
}

/**
 * Decides whether an outbox is full, and so whether its client is slow.
 *
 * A long queue does not prove that the client is slow: messages can arrive faster than any socket sends them.
 * So a message that fills the queue begins a burst, which lasts `SLOW_MS` or until `BURST_BYTES_MAX` bytes wait.
 * Afterwards, `outboxBytesMax` more bytes may wait behind the burst. The next burst can begin once the client
 * has read the message that began this one, or once the queue has been half empty. A single long message is
 * exempt like a burst, once the client has read the previous one.
 */
export class Fill {
  readonly #outbox: Filled;
  readonly #clock: Pick<Clock, "timer">;
  readonly #memory: ClientMemory;
  /** The weight of all messages in the outbox: how many of their bytes count towards `outboxBytesMax`. */
  #weight = 0;
  /** The total number of bytes ever added to `#weight`. */
  #acceptedWeight = 0;
  /** Messages up to this position in `#acceptedWeight` do not count towards `outboxBytesMax`. */
  #exemptTo = 0;
  /** Where the latest oversized message outside a burst ends, as a position in `#acceptedWeight`. */
  #longTo = 0;
  #burst: Burst | undefined = undefined;

  constructor(outbox: Filled, clock: Pick<Clock, "timer">, memory: ClientMemory) {
    this.#outbox = outbox;
    this.#clock = clock;
    this.#memory = memory;
  }

  get isFull(): boolean {
    if (this.#weight < BURST_BYTES_MAX && this.#isBurstGrowing) return false;
    return this.#isAtLimit;
  }

  get isHalfEmpty(): boolean {
    return this.#weight * 2 <= this.#outbox.options.outboxBytesMax;
  }

  /** Whether there is room for another message. If there is none, the client counts as slow. */
  admits(pace: Pace): boolean {
    if (!this.isFull) return true;
    // A message with the pace `single` may have filled the queue without starting a burst. Start one now.
    if (pace !== "single") this.#burst ??= this.#beginBurst();
    if (!this.isFull) return true;
    // Further bursts would only keep the queue long, so the client must catch up first.
    if (this.#burst !== undefined) this.#burst.readAt = Infinity;
    return false;
  }

  add(weight: number, pace: Pace): void {
    this.#weight += weight;
    this.#acceptedWeight += weight;
    if (this.#weight >= this.#outbox.options.outboxBytesMax) this.#exempt(weight, pace);
  }

  remove(weight: number): void {
    this.#weight -= weight;
    // A sender that keeps several MiB in flight never lets the queue of a fast client become half empty.
    if (this.#burst !== undefined && (this.isHalfEmpty || this.#settledWeight >= this.#burst.readAt)) {
      this.#burst = undefined;
    }
  }

  /**
   * Called after a message was accepted and the queue has reached `outboxBytesMax`. If the message belongs to a
   * burst, exempts all queued messages from that limit.
   */
  #exempt(weight: number, pace: Pace): void {
    const begins = this.#isAtLimit && pace !== "single" && this.#burst === undefined;
    if (begins) this.#burst = this.#beginBurst();
    const hadRoom = this.#weight - weight < BURST_BYTES_MAX;
    const isInBurst = begins || (hadRoom && (pace === "delayed" || this.#isBurstGrowing));
    if (isInBurst) this.#exemptTo = this.#acceptedWeight;
    else if (weight >= this.#outbox.options.outboxBytesMax) {
      this.#exemptTo = this.#countedFrom;
      this.#longTo = this.#acceptedWeight;
    }
  }

  /** Whether the messages that count towards `outboxBytesMax` have reached it. */
  get #isAtLimit(): boolean {
    return this.#acceptedWeight - this.#countedFrom >= this.#outbox.options.outboxBytesMax;
  }

  /** Messages after this position in `#acceptedWeight` count towards `outboxBytesMax`. */
  get #countedFrom(): number {
    const settled = this.#settledWeight;
    return this.#exemptTo > settled ? this.#exemptTo : Math.max(this.#longTo, settled);
  }

  /** The total weight of all messages that have left the queues. */
  get #settledWeight(): number {
    return this.#acceptedWeight - this.#weight;
  }

  #beginBurst(): Burst {
    const burst: Burst = { readAt: this.#acceptedWeight, isOver: false };
    let { leftBytes } = this.#outbox;
    const step = (leftMs: number): void => {
      burst.isOver = leftMs <= 0;
      if (burst.isOver || this.#burst !== burst) return;
      burst.earlierLeftBytes = leftBytes;
      leftBytes = this.#outbox.leftBytes;
      this.#clock.timer(BURST_STEP_MS, () => step(leftMs - BURST_STEP_MS));
    };
    this.#clock.timer(0, () => step(SLOW_MS));
    return burst;
  }

  /**
   * Whether a burst still takes messages. After its first turn, either half of the node's memory must be free, or
   * the socket must keep taking data. Otherwise, a few clients that never read could use up the memory before they
   * count as slow.
   */
  get #isBurstGrowing(): boolean {
    const burst = this.#burst;
    if (burst === undefined || burst.isOver) return false;
    if (this.#memory.used <= this.#memory.bytesMax / 2) return true;
    return this.#outbox.leftBytes > (burst.earlierLeftBytes ?? -1);
  }
}
