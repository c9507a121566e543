import { type RequestFrames, sizeOf } from "../../protocol/contract.ts";
import type { ReplyFrame } from "../../protocol/relayed.ts";
import type { Outbox } from "../connection/outbox.ts";
import type { Clock } from "../../lib/clock.ts";
import { Deadlines } from "../../lib/load/deadlines.ts";
import type { RouterOptions } from "./contract.ts";
import type { Done, Message } from "./delivery.ts";

interface ClientCall {
  readonly outbox: Outbox;
  readonly end: Done;
}

/** Tracks the messages that await an acknowledgement or a reply from an SDK client of this node. */
export class ClientCalls {
  readonly #clock: Pick<Clock, "now">;
  readonly #calls = new Map<number, ClientCall>();
  readonly #deadlines: Deadlines<ClientCall>;
  readonly #rememberMs: number;
  #lastNumber = 0;

  constructor(clock: Clock, { rememberMs }: Pick<RouterOptions, "rememberMs">) {
    this.#clock = clock;
    this.#rememberMs = rememberMs;
    this.#deadlines = new Deadlines(clock, ({ end }) => end("timeout"));
  }

  /**
   * Sends a message to an SDK client and calls `done` once with the outcome. The outcome is `acknowledged` if
   * the client has answered.
   */
  send(
    outbox: Outbox,
    requests: RequestFrames,
    { data, wants, remainingMs, messageId }: Message,
    done: Done,
  ): void {
    if (!outbox.open) return done("closed");
    const number = this.#lastNumber = (this.#lastNumber + 1) >>> 0;
    const end: Done = (answer, reply) => {
      if (!this.#calls.delete(number)) return;
      outbox.openRequests--;
      if (wants === "reply") outbox.openQuestions--;
      this.#deadlines.cancel(deadline);
      unsubscribe();
      done(answer, reply);
    };
    const call = { outbox, end };
    this.#calls.set(number, call);
    outbox.openRequests++;
    if (wants === "reply") outbox.openQuestions++;
    // If the message has a `messageId`, keeps waiting for the client's acknowledgement after the deadline.
    // The sender may retry with the same id, and a late acknowledgement then settles the retry.
    const waitMs = messageId === undefined ? remainingMs : Math.max(remainingMs, this.#rememberMs);
    const deadline = this.#deadlines.add(call, this.#clock.now() + waitMs);
    const unsubscribe = outbox.whenClosed(() => end("closed"));
    const frame = requests.request(number, wants === "reply", data);
    outbox.send(frame, sizeOf(frame), (outcome) => outcome !== "delivered" && end(outcome), remainingMs);
  }

  /** Handles a reply from the client of `outbox`. Ignores the reply if its call has already ended. */
  replied(outbox: Outbox, { number, data }: ReplyFrame): void {
    const call = this.#calls.get(number);
    if (call?.outbox === outbox) call.end("acknowledged", data);
  }

  stop(): void {
    for (const { end } of this.#deadlines.stop()) end("node-lost");
  }
}
