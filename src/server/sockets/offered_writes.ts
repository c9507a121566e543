/**
 * Decides when the sockets of a listener write the messages that were offered to them: see `Socket.offer`. A write
 * costs about as much as fifty short messages in it, so a busy node waits a moment for more.
 */
import { type Clock, systemClock, type Timer } from "../../lib/clock.ts";
import { Scheduler } from "../../lib/load/scheduler.ts";

/** The default of `writeDelayMs`. */
export const WRITE_DELAY_MS_DEFAULT = 10;
/** Outboxes do not count offered messages until they are written. These are the limits for them, in bytes. */
const OFFERED_BYTES_MAX = { message: 16_384, socket: 65_536, all: 16 * 1_048_576 };
/** After its writes, a node waits at most this many times as long as they took. An idle node is long past that. */
const WAIT_PER_WORK = 4;
/** A wait has paid if it saved at least this many writes for each one that was made. */
const SAVED_SHARE_MIN = 0.1;
/** After a wait that has not paid, the node does not wait for this many ms. Clients may be waiting for each other. */
const RETRY_MS = 500;

interface Holder {
  writeOffered(): void;
}

export class OfferedWrites {
  readonly #delayMs: number;
  readonly #clock: Clock;
  #sockets: Holder[] = [];
  #bytes = 0;
  /** How many messages have joined others since the wait began. */
  #saved = 0;
  /** The next writes wait until then. */
  #dueAt = -Infinity;
  #retryAt = -Infinity;
  #wait: Timer | undefined;

  /** Sockets follow the system's clock, also in tests of a cluster. */
  constructor(delayMs: number, clock: Clock = systemClock) {
    this.#delayMs = delayMs;
    this.#clock = clock;
  }

  /** Whether a socket that holds `heldBytes` may take another message. */
  hasRoom(bytes: number, heldBytes: number): boolean {
    const { message, socket, all } = OFFERED_BYTES_MAX;
    return bytes <= message && heldBytes + bytes <= socket && this.#bytes + bytes <= all;
  }

  /** Counts a message that `socket` has taken. `isFirst` says that the socket held none. */
  add(socket: Holder, bytes: number, isFirst: boolean): void {
    this.#bytes += bytes;
    if (!isFirst) this.#saved++;
    else if (this.#sockets.push(socket) === 1) {
      Scheduler.of(this.#clock).atTurnEnd("sockets", this.#turnEnded);
    }
  }

  readonly #turnEnded = (): void => {
    const waitMs = Math.floor(this.#dueAt - this.#clock.now());
    if (waitMs < 1) return this.#write();
    this.#saved = 0;
    this.#wait = this.#clock.timer(waitMs, () => Scheduler.of(this.#clock).atTurnEnd("sockets", this.#write));
  };

  readonly #write = (): void => {
    const sockets = this.#sockets, startedAt = this.#clock.now();
    if (this.#wait !== undefined && this.#saved < sockets.length * SAVED_SHARE_MIN) {
      this.#retryAt = startedAt + RETRY_MS;
    }
    this.#wait = undefined;
    this.#sockets = [];
    this.#bytes = 0;
    for (const socket of sockets) socket.writeOffered();
    const now = this.#clock.now();
    this.#dueAt = now < this.#retryAt
      ? now
      : now + Math.min((now - startedAt) * WAIT_PER_WORK, this.#delayMs);
  };
}
