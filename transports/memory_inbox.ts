/** Delivers packets and events to one transport of a MemoryHub when they are due. */
import type { Clock, Timer } from "../src/lib/clock.ts";
import { Heap } from "../src/lib/collections/heap.ts";
import type { TransportSink } from "../src/peers/transport.ts";

interface Arrival {
  readonly dueMs: number;
  readonly order: number;
  readonly deliver: (sink: TransportSink) => void;
}

const before = (a: Arrival, b: Arrival): boolean =>
  a.dueMs < b.dueMs || (a.dueMs === b.dueMs && a.order < b.order);

/** Packets and events in flight to one node. A single timer delivers everything that is due. */
export class Inbox {
  readonly clock: Clock;
  sink: TransportSink | undefined;
  readonly #arrivals = new Heap<Arrival>(before);
  #order = 0;
  #timer: Timer | undefined;
  #timerDueMs = Infinity;

  constructor(clock: Clock) {
    this.clock = clock;
  }

  /**
   * Calls `deliver` when the clock reaches `dueMs`, but not before the next turn. Deliveries that are due at
   * the same time keep their order.
   */
  add(dueMs: number, deliver: (sink: TransportSink) => void): void {
    this.#arrivals.push({ dueMs, order: this.#order++, deliver });
    this.#arm();
  }

  close(): void {
    this.sink = undefined;
    this.#arrivals.clear();
    this.#timer?.cancel();
    this.#timerDueMs = Infinity;
  }

  #arm(): void {
    const next = this.#arrivals.peek();
    if (next === undefined || next.dueMs >= this.#timerDueMs) return;
    this.#timer?.cancel();
    this.#timerDueMs = next.dueMs;
    this.#timer = this.clock.timer(Math.max(0, next.dueMs - this.clock.now()), () => this.#flush());
  }

  /** Delivers everything that is due. Anything that is added during these calls waits for a later turn. */
  #flush(): void {
    const nowMs = this.clock.now();
    const end = this.#order;
    try {
      for (;;) {
        const next = this.#arrivals.peek();
        if (next === undefined || next.dueMs > nowMs || next.order >= end || this.sink === undefined) break;
        this.#arrivals.pop();
        next.deliver(this.sink);
      }
    } finally {
      this.#timerDueMs = Infinity;
      if (this.sink !== undefined) this.#arm();
    }
  }
}
