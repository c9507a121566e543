import { systemClock } from "../../lib/clock.ts";
import { Scheduler } from "../../lib/load/scheduler.ts";

/**
 * On Bun, a batch of this many bytes is sent before the turn ends. Otherwise, a long loop of publications would fill
 * the outbox of a fast client.
 */
export const BATCH_BYTES_MAX = 131_072;

/** After this many single writes, a turn counts as busy. Its sockets will probably get further messages. */
const SINGLE_WRITES_MAX = 32;

/** A socket that buffers outgoing messages until the current turn of the event loop ends. */
export interface Corked {
  /** Sends the messages that were held back. */
  uncork(): void;
}

/** Lets each socket send all messages of one turn of the event loop in one system call. */
export class Corks {
  #corked: Corked[] = [];
  #turn = 0;
  #singleWrites = 0;
  #isEnding = false;
  readonly #atEnd: (end: () => void) => void;

  /** `atEnd` schedules a callback for the end of the current turn. Sockets follow the system's clock, also in tests. */
  constructor(atEnd = (end: () => void): void => Scheduler.of(systemClock).atTurnEnd("sockets", end)) {
    this.#atEnd = atEnd;
  }

  /** Returns a number that identifies the current turn of the event loop. */
  turn(): number {
    this.#endLater();
    return this.#turn;
  }

  /** Whether a socket may write its first message of this turn at once. */
  allowsSingleWrite(): boolean {
    return this.#singleWrites++ < SINGLE_WRITES_MAX;
  }

  /** Calls `uncork()` of the socket at the end of the turn. */
  add(socket: Corked): void {
    this.#corked.push(socket);
    this.#endLater();
  }

  #endLater(): void {
    if (this.#isEnding) return;
    this.#isEnding = true;
    this.#atEnd(this.#end);
  }

  readonly #end = (): void => {
    const corked = this.#corked;
    this.#corked = [];
    this.#isEnding = false;
    this.#turn++;
    this.#singleWrites = 0;
    for (const each of corked) each.uncork();
  };
}
