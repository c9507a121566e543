import type { Clock } from "../../lib/clock.ts";
import { arrived, type Outcome } from "../../lib/outcome.ts";
import type { RouterOptions } from "./contract.ts";
import type { Answer } from "./delivery.ts";

/** The maximum number of retries that may wait for the result of a message's first attempt. */
const RETRIES_MAX = 64;

/** One attempt to send a message that has a `messageId`: the first attempt or a retry. */
export interface Attempt {
  /** Reports the outcome to the sender of the message. */
  readonly done: (answer: Answer) => void;
  /**
   * Called instead of `done` if this attempt was waiting for an earlier attempt that has now timed out. This
   * attempt must then send the message again.
   */
  readonly sendAgain: () => void;
}

/**
 * Remembers which messages with a `messageId` have arrived. A duplicate gets the outcome of the original and
 * is not delivered. Deduplication is per socket: after a client has reconnected, it can get the message
 * again, since the former socket may have lost it.
 */
export class RememberedMessages {
  /** Maps each message in flight to the duplicates that are waiting for its outcome. */
  readonly #sending = new Map<string, Attempt[]>();
  /** The messages that have arrived, oldest first. */
  readonly #arrived = new Map<string, { readonly outcome: Outcome; readonly at: number }>();
  readonly #clock: Pick<Clock, "now">;
  readonly #rememberMs: number;
  readonly #sizeMax: number;

  constructor(
    clock: Pick<Clock, "now">,
    options: Pick<RouterOptions, "rememberMs" | "rememberedMessagesMax">,
  ) {
    this.#clock = clock;
    this.#rememberMs = options.rememberMs;
    this.#sizeMax = options.rememberedMessagesMax;
  }

  /**
   * Checks whether a message is a duplicate, which means that an earlier copy has arrived or is in flight.
   * Must be called before the message is sent.
   *
   * For a new message, returns a function. The caller must send the message and pass the outcome to that
   * function.
   *
   * For a duplicate, returns undefined, and the caller must not send the message. The outcome is passed to
   * `attempt.done`. If the earlier copy times out, `attempt.sendAgain` is called instead.
   */
  begin(handle: number, messageId: string, attempt: Attempt): ((answer: Answer) => void) | undefined {
    const key = `${handle} ${messageId}`;
    this.#forgetOld();
    const arrival = this.#arrived.get(key);
    if (arrival !== undefined) {
      attempt.done(arrival.outcome);
      return undefined;
    }
    const earlier = this.#sending.get(key);
    if (earlier !== undefined) {
      if (earlier.length < RETRIES_MAX) earlier.push(attempt);
      else attempt.done("backpressure");
      return undefined;
    }
    const retries: Attempt[] = [];
    this.#sending.set(key, retries);
    return (answer) => {
      this.#sending.delete(key);
      if (answer !== "held" && arrived(answer)) {
        this.#arrived.set(key, { outcome: answer, at: this.#clock.now() });
      }
      attempt.done(answer);
      for (const { done, sendAgain } of retries) {
        if (answer === "timeout") sendAgain();
        else done(answer);
      }
    };
  }

  #forgetOld(): void {
    const oldest = this.#clock.now() - this.#rememberMs;
    for (const [key, { at }] of this.#arrived) {
      if (at > oldest && this.#arrived.size < this.#sizeMax) return;
      this.#arrived.delete(key);
    }
  }
}
