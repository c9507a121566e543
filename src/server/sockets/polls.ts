/** Hands a socket's bytes to a client that polls, one batch at a time. */
import type { Bytes } from "../../lib/bytes.ts";
import type { Clock } from "../../lib/clock.ts";
import type { PollOutcome } from "./contract.ts";
import { POST_WAIT_MS } from "./inlet.ts";

/** The longest answer to a poll, in bytes. */
export const POLL_BYTES_MAX = 262_144;
/** How often a client may ask for one batch again. Each answer is a copy that no limit counts. */
const POLL_REPEATS_MAX = 16;
const NO_BYTES: Bytes = new Uint8Array();

/** Each poll says how many bytes the client has. A batch is kept until a poll confirms it, so a lost answer can be repeated. */
export class Polls {
  readonly #clock: Clock;
  readonly #pull: () => void;
  /** How many bytes the client has after `#batch`. */
  #end: number;
  #batch = NO_BYTES;
  #repeats = 0;
  /** Answers the poll that waits. */
  #answer: ((outcome: PollOutcome) => void) | undefined;
  #isClosed = false;

  /** The first response has had `sentBytes`. `pull` is called when the client has confirmed all bytes. */
  constructor(sentBytes: number, clock: Clock, pull: () => void) {
    this.#end = sentBytes;
    this.#clock = clock;
    this.#pull = pull;
  }

  poll(receivedBytes: number): PollOutcome | Promise<PollOutcome> {
    const missing = this.#end - receivedBytes;
    if (this.#isClosed || missing < 0 || missing > this.#batch.length) return "gone";
    if (missing > 0) return this.#repeats++ < POLL_REPEATS_MAX ? this.#batch.slice(-missing) : "gone";
    this.#batch = NO_BYTES;
    this.#repeats = 0;
    this.#answer?.(NO_BYTES);
    return new Promise((resolve) => {
      const timer = this.#clock.timer(POST_WAIT_MS, () => this.#answer?.(NO_BYTES));
      this.#answer = (outcome) => {
        timer.cancel();
        this.#answer = undefined;
        resolve(outcome);
      };
      this.#pull();
    });
  }

  /** May be called once after each `pull`. */
  enqueue(batch: Bytes): void {
    this.#batch = batch;
    this.#end += batch.length;
    this.#answer?.(batch);
  }

  close(): void {
    this.#isClosed = true;
    this.#batch = NO_BYTES;
    this.#answer?.("gone");
  }
}
