import { expect } from "bun:test";
import { ClientMemory, SLOW_MS } from "../../../src/delivery/connection/client_memory.ts";
import {
  Outbox,
  OUTBOX_DEFAULTS,
  type OutboxOptions,
  type SendOutcome,
} from "../../../src/delivery/connection/outbox.ts";
import { FakeSink } from "../../support/fake_sink.ts";
import { SimClock } from "../../support/sim_clock.ts";

/**
 * An outbox with a fake client that reads `bytesPerMs` bytes per millisecond. Records the outcome of each
 * message.
 */
export class Fixture {
  readonly clock: SimClock = new SimClock();
  readonly counters = { messagesOut: 0, bytesOut: 0, queuedBytes: 0, slowConsumers: 0 };
  readonly outcomes: (SendOutcome | undefined)[] = [];
  readonly sink: FakeSink;
  readonly outbox: Outbox;

  constructor(bytesPerMs: number, options: Partial<OutboxOptions> = {}, memoryBytes: number = Infinity) {
    this.sink = new FakeSink(this.clock, bytesPerMs);
    const memory = new ClientMemory(memoryBytes, this.clock);
    this.outbox = new Outbox(
      this.sink,
      this.clock,
      { ...OUTBOX_DEFAULTS, ...options },
      this.counters,
      memory,
    );
  }

  send(text: string, remainingMs: number = Infinity): void {
    const index = this.outcomes.push(undefined) - 1;
    this.outbox.send(text, text.length, (outcome) => {
      expect(this.outcomes[index]).toBe(undefined);
      this.outcomes[index] = outcome;
    }, remainingMs);
  }

  /** Sends the texts one second apart, so that a burst times out before the next text. */
  async sendSlowly(...texts: readonly string[]): Promise<void> {
    for (const text of texts) {
      this.send(text);
      await this.clock.advance(SLOW_MS);
    }
  }
}
