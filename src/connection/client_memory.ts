import { ByteBudget } from "../lib/byte_budget.ts";
import type { Clock } from "../lib/clock.ts";
import { memoryBytes } from "../lib/memory.ts";

export interface ClientMemoryOptions {
  /**
   * The maximum number of outgoing bytes buffered across all of a node's clients, including socket buffers.
   * Half of the limit is for messages, and half for streams. Default: a quarter of the memory that the
   * process may use, at most 1 GiB.
   */
  readonly clientBytesMax: number;
}

export const CLIENT_MEMORY_DEFAULTS: ClientMemoryOptions = {
  clientBytesMax: Math.min(Math.floor(memoryBytes() / 4), 1_073_741_824),
};

/**
 * A consumer is slow if its client takes at least this many milliseconds to read its backlog (see `Round`).
 * Slow consumers must free their memory when other clients need it.
 */
export const SLOW_MS = 1_000;

/** New clients are refused unless 1/8 of the memory is free. */
const CLIENT_SHARE = 8;

/**
 * A consumer that holds less than 1/16,384 of the memory budget is not tracked, because freeing so little
 * would not help.
 */
const SPARED_SHARE = 16_384;

/** A user of the memory budget: an outbox or a stream, which buffers data until its client reads them. */
export interface Consumer {
  /** Called when other clients need the memory. Must release all of this consumer's memory immediately. */
  makeRoom(): void;
}

/**
 * A round measures how long a client needs to read its backlog: the data that were waiting when the round
 * began. Unlike an idle timeout, this also detects a client that reads steadily but too slowly.
 */
interface Round {
  readonly since: number;
  /** The round ends when the consumer's cumulative `takenBytes` reaches this value. */
  readonly until: number;
}

/**
 * Limits the outgoing data buffered across all of this node's clients. When the limit is reached, slow
 * consumers must free their memory, the slowest one first. New data are refused only if no consumer is slow.
 */
export class ClientMemory extends ByteBudget {
  /**
   * Consumers that hold at most this many bytes need not call `progressed()`, and never have to free their
   * memory.
   */
  readonly sparedBytes: number;
  readonly #clock: Pick<Clock, "now">;
  /**
   * The current `Round` of each consumer. The oldest round comes first, so the first consumer is the slowest.
   */
  readonly #rounds = new Map<Consumer, Round>();

  constructor(bytesMax: number, clock: Pick<Clock, "now">) {
    super(bytesMax);
    this.sparedBytes = bytesMax / SPARED_SHARE;
    this.#clock = clock;
  }

  /** Like `fits()`, but takes memory from slow consumers if necessary. */
  makeRoom(bytes: number): boolean {
    while (!this.fits(bytes)) {
      const [slowest] = this.#rounds;
      if (slowest === undefined || this.#clock.now() - slowest[1].since < SLOW_MS) return false;
      this.#rounds.delete(slowest[0]);
      slowest[0].makeRoom();
    }
    return true;
  }

  /**
   * Returns whether enough memory is free to accept a new client, after taking memory from slow consumers if
   * necessary. Requires a reserve, so that a node refuses new clients before it refuses data for connected
   * ones.
   */
  makeRoomForClient(): boolean {
    return this.makeRoom(this.bytesMax / CLIENT_SHARE);
  }

  /**
   * Must be called when a consumer starts buffering data, and when its client has read data. `sentBytes`
   * counts all bytes that the consumer has ever buffered, and `takenBytes` those that it has since released.
   * Returns the value of `takenBytes` at which this method must be called again, or 0 if nothing is buffered.
   */
  progressed(consumer: Consumer, takenBytes: number, sentBytes: number): number {
    const round = this.#rounds.get(consumer);
    if (round !== undefined && takenBytes < round.until) return round.until;
    if (round !== undefined) this.#rounds.delete(consumer);
    if (takenBytes >= sentBytes) return 0;
    this.#rounds.set(consumer, { since: this.#clock.now(), until: sentBytes });
    return sentBytes;
  }

  /** Must be called when a consumer holds no memory any more. */
  ended(consumer: Consumer): void {
    this.#rounds.delete(consumer);
  }
}
