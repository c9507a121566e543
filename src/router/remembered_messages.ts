import type { Clock } from "../lib/clock.ts";
import { arrived, type Outcome } from "../lib/outcome.ts";
import type { RouterOptions } from "./contract.ts";
import type { Answer } from "./delivery.ts";

/** The maximum number of retries per message that can wait for the result of the first attempt. */
const RETRIES_MAX = 64;

/** One attempt to send a message that has a `messageId`: the first attempt or a retry. */
export interface Attempt {
  /** Reports the message's outcome to its sender. */
  readonly done: (answer: Answer) => void;
  /**
   * Called instead of `done` if this attempt was waiting for an earlier one that has timed out. This attempt
   * must then try to send the message itself.
   */
  readonly sendAgain: () => void;
}

/**
 * Remembers which messages with a `messageId` have arrived. A duplicate gets the outcome of the original and
 * is not delivered. Deduplication is per socket: after a client has reconnected, it can get the message
 * again, since the former socket may have lost it.
 */
export class RememberedMessages {
  /** For each message that is being sent, the retries that wait for the result. */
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
   * Must be called before a message is sent. If this method returns a function, the caller must send the
   * message and pass the answer to that function. If it returns undefined, the message is a duplicate of one
   * that has arrived or is being sent. The caller must then send nothing, and `attempt` gets the answer.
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
