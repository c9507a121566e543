import { ByteBudget } from "../../lib/byte_budget.ts";
import type { Clock } from "../../lib/clock.ts";
import { defaultBytes } from "../../lib/load/ledger.ts";

export interface ClientMemoryOptions {
  /**
   * The maximum number of outgoing bytes buffered across all of a node's clients, including socket buffers.
   * Half of the limit is for messages, and half for streams. Default: a quarter of the memory that the
   * process may use, at most 1 GiB.
   */
  readonly clientBytesMax: number;
}

export const CLIENT_MEMORY_DEFAULTS: ClientMemoryOptions = {
  clientBytesMax: defaultBytes("outboxes") + defaultBytes("streams"),
};

/**
 * A client counts as slow if it takes at least this many milliseconds to read its backlog (see `Round`). Its
 * outbox or stream may then be evicted to free memory for other clients.
 */
export const SLOW_MS = 1_000;

/** How often the node checks that its event loop is running, in ms: see `#activeMs()`. */
const TICK_MS = 100;

/**
 * 1/8 of the memory budget is reserved for connected clients that keep up with their messages. Clients that stop
 * reading cannot be evicted for `SLOW_MS`, and could otherwise fill the whole budget in that time.
 */
const RESERVE_SHARE = 8;

/**
 * A consumer that holds less than 1/16,384 of the memory budget is not tracked, because freeing so little
 * would not help.
 */
const SPARED_SHARE = 16_384;

/** An outbox or a stream. Both use the memory budget to buffer data that a client has not read yet. */
export interface Consumer {
  /** Called when other clients need the memory. Must release all of this consumer's memory immediately. */
  makeRoom(): void;
  /** Whether most of its memory holds the publications of channels, of which any member can cause any number. */
  readonly isFlooded?: boolean;
}

/** An outbox with waiting publications that may be dropped. */
export interface Shedder {
  /** Must free at least half of the memory of these publications. */
  shed(): void;
}

/**
 * A round measures how long a client needs to read its backlog: the data that were waiting when the round
 * began. Unlike an idle timeout, this also detects a client that reads steadily but too slowly.
 */
interface Round {
  /** When the round began, as a value of `#activeMs()`. */
  readonly since: number;
  /** The round ends when the consumer's `takenBytes` reaches this value. */
  until: number;
}

/**
 * Limits the outgoing data buffered across all of this node's clients. At the limit, it evicts slow consumers
 * to make room, starting with the slowest. It refuses new data only if no slow consumer is left.
 */
export class ClientMemory extends ByteBudget {
  /** A consumer that buffers at most this many bytes is never evicted, and need not call `progressed()`. */
  readonly sparedBytes: number;
  /** The outboxes in which more than `sparedBytes` may be dropped. The one with the oldest backlog comes first. */
  readonly shedders: Set<Shedder> = new Set();
  readonly #clock: Pick<Clock, "now" | "timer">;
  /**
   * Each consumer's current `Round`, oldest first. The first entry therefore belongs to the slowest consumer.
   */
  readonly #rounds = new Map<Consumer, Round>();
  /** The value of `since` of the newest round. */
  #latestSince = 0;
  /** The values of `Clock.now()` and of `#activeMs()` at the last tick. */
  #lastTick = { at: -Infinity, activeMs: 0 };
  #isTicking = false;

  constructor(bytesMax: number, clock: Pick<Clock, "now" | "timer">) {
    super(bytesMax);
    this.sparedBytes = bytesMax / SPARED_SHARE;
    this.#clock = clock;
  }

  /**
   * Evicts slow consumers until the budget has room for `bytes`. Returns false if it cannot free enough
   * memory. If `mayUseReserve` is false, the reserve must also stay free: see `RESERVE_SHARE`.
   */
  makeRoom(bytes: number, mayUseReserve = true): boolean {
    const needed = mayUseReserve ? bytes : bytes + this.bytesMax / RESERVE_SHARE;
    while (!this.fits(needed)) {
      const [slowest] = this.#rounds;
      if (slowest === undefined || this.#activeMs() - slowest[1].since < SLOW_MS) return false;
      // A client that is slow because of a flood is closed only when no publications are left to drop.
      const [shedder] = slowest[0].isFlooded === true ? this.shedders : [];
      if (shedder !== undefined) shedder.shed();
      else {
        this.#rounds.delete(slowest[0]);
        slowest[0].makeRoom();
      }
    }
    return true;
  }

  /**
   * Records a client's reading progress. Must be called when `consumer` starts buffering data for its client,
   * and when the client has read data. `sentBytes` counts all bytes buffered so far, and `takenBytes` counts
   * those that have left the buffer. Dropped bytes count in neither.
   *
   * Returns the value of `takenBytes` at which to call this method again, or 0 if the buffer is empty.
   */
  progressed(consumer: Consumer, takenBytes: number, sentBytes: number): number {
    const round = this.#rounds.get(consumer);
    if (round !== undefined) round.until = Math.min(round.until, sentBytes);
    if (round !== undefined && takenBytes < round.until) return round.until;
    if (round !== undefined) this.#rounds.delete(consumer);
    if (takenBytes >= sentBytes) return 0;
    this.#latestSince = this.#activeMs();
    this.#rounds.set(consumer, { since: this.#latestSince, until: sentBytes });
    if (!this.#isTicking) this.#tick();
    return sentBytes;
  }

  /** Must be called when a consumer holds no memory any more. */
  ended(consumer: Consumer): void {
    this.#rounds.delete(consumer);
  }

  /**
   * Returns the time by which rounds are measured, in ms. A long turn of the event loop counts as two ticks at
   * most. Sockets send nothing while the node is blocked, so even the fastest client would otherwise seem slow.
   */
  #activeMs(): number {
    const { at, activeMs } = this.#lastTick;
    return activeMs + Math.min(this.#clock.now() - at, 2 * TICK_MS);
  }

  /** Keeps `#activeMs()` advancing until every round has ended or has lasted `SLOW_MS`. */
  #tick(): void {
    const activeMs = this.#activeMs();
    this.#lastTick = { at: this.#clock.now(), activeMs };
    this.#isTicking = this.#rounds.size > 0 && activeMs - this.#latestSince < SLOW_MS;
    if (this.#isTicking) this.#clock.timer(TICK_MS, () => this.#tick());
  }
}
