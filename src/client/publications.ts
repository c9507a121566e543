import { encodePublish, TOPIC } from "../protocol/sdk/frames.ts";
import type { Published } from "../protocol/values.ts";
import { encodeLogRequest, LOG_TOPIC } from "../protocol/sdk/logs.ts";
import type { Clock } from "../lib/clock.ts";
import { type ErrorCode, FlotillaError } from "../lib/errors.ts";
import { checkRequestOptions } from "./checks.ts";
import type { RequestOptions } from "./contract.ts";
import { REPLY_TIMEOUT_MS_DEFAULT } from "../lib/limits.ts";
import type { Ask } from "./requests.ts";

const RETRY_MS = 200;
/** A history remembers a client's publications for five minutes, so a later retry could arrive twice. */
const RETRIES_MS_MAX = 240_000;
/** The store is out of service, and has written nothing. */
export const STORE_ERRORS: readonly ErrorCode[] = ["no-leader", "unavailable"];
/** After these errors, a publication is sent again. After the first two, it may have been published. */
const RETRIED: readonly ErrorCode[] = [
  "node-lost",
  "timeout",
  ...STORE_ERRORS,
  "not-running",
  "conflict",
];

interface Pending {
  readonly sequence: number;
  readonly data: string | Uint8Array;
  readonly signal: AbortSignal | undefined;
  readonly since: number;
  readonly timeoutMs: number;
  readonly resolve: (published: Published) => void;
  readonly reject: (error: FlotillaError) => void;
  /** The error after which the publication may have arrived. */
  doubt?: FlotillaError;
  error?: FlotillaError;
}

/**
 * A client's publications in one channel, on nodes that have histories. Each one names the pending one before it, and
 * the history refuses it unless it has that one. After a failure, all pending ones are sent again, in order.
 */
export class Publications {
  readonly #name: string;
  readonly #ask: Ask;
  readonly #clock: Pick<Clock, "now" | "timer">;
  readonly #canRetry: () => boolean;
  readonly #line: Pending[] = [];
  #sequence = 0;
  #inFlight = 0;
  #isBroken = false;

  /** `canRetry` says whether the client's latest node has histories, and the client has not ended. */
  constructor(name: string, ask: Ask, clock: Pick<Clock, "now" | "timer">, canRetry: () => boolean) {
    this.#name = name;
    this.#ask = ask;
    this.#clock = clock;
    this.#canRetry = canRetry;
  }

  async publish(data: string | Uint8Array, options: RequestOptions = {}): Promise<Published> {
    if (!this.#canRetry() && this.#line.length === 0) {
      return JSON.parse(await this.#ask(TOPIC.publish, encodePublish(this.#name, data), options) as string);
    }
    checkRequestOptions(options);
    const { timeoutMs = REPLY_TIMEOUT_MS_DEFAULT, signal } = options,
      sequence = this.#sequence++,
      since = this.#clock.now();
    const copy = typeof data === "string" ? data : new Uint8Array(data);
    return await new Promise((resolve, reject) => {
      const pending = { sequence, data: copy, signal, since, timeoutMs, resolve, reject },
        before = this.#line.at(-1);
      this.#line.push(pending);
      if (!this.#isBroken) void this.#send(pending, before);
    });
  }

  async #send(pending: Pending, before: Pending | undefined): Promise<void> {
    const { sequence: number, data, signal, doubt } = pending, name = this.#name, canRetry = this.#canRetry();
    const options = { signal, timeoutMs: Math.max(Math.ceil(this.#leftMs(pending)), 1) };
    const count = before === undefined ? 0 : before.sequence + 1, offset = doubt === undefined ? "" : "?";
    const sentAt = this.#clock.now();
    this.#inFlight++;
    try {
      const reply = canRetry
        ? await this.#ask(
          LOG_TOPIC.publishOnce,
          encodeLogRequest({ name, number, count, offset, data }),
          options,
        )
        : await this.#ask(TOPIC.publish, encodePublish(name, data), options);
      this.#remove(pending);
      pending.resolve(JSON.parse(reply as string));
    } catch (thrown) {
      const error = thrown as FlotillaError, kind = RETRIED.indexOf(error.code);
      if (kind === 0 || kind === 1) pending.doubt = error;
      if (error.code !== "conflict") pending.error = error;
      // The client may have moved to a node without histories while the request was waiting.
      const isRetried = canRetry && (kind >= 0 || (error.code === "unsupported" && !this.#canRetry()));
      // A store that is out of service takes its time to say so. A retry that ends before that would leave a doubt.
      const answerMs = STORE_ERRORS.includes(error.code) ? this.#clock.now() - sentAt + RETRY_MS : 0;
      if (isRetried && this.#leftMs(pending) > RETRY_MS + answerMs) this.#isBroken = true;
      else this.#fail(pending);
    }
    if (--this.#inFlight === 0 && this.#isBroken) this.#clock.timer(RETRY_MS, () => this.#sendAll());
  }

  #sendAll(): void {
    this.#isBroken = false;
    let before: Pending | undefined;
    for (const pending of [...this.#line]) {
      const isUnsafe = !this.#canRetry() || this.#clock.now() - pending.since > RETRIES_MS_MAX;
      if (this.#leftMs(pending) <= 0 || (pending.doubt !== undefined && isUnsafe)) this.#fail(pending);
      else {
        void this.#send(pending, before);
        before = pending;
      }
    }
  }

  #leftMs({ since, timeoutMs }: Pending): number {
    // In another order, rounding could make this more than `timeoutMs`, which may be the longest valid one.
    return timeoutMs - (this.#clock.now() - since);
  }

  /** An error that says that nothing was published must not hide that an earlier attempt may have been. */
  #fail(pending: Pending): void {
    const { doubt, error } = pending;
    this.#remove(pending);
    pending.reject(
      (error?.code === "aborted" ? error : doubt ?? error) ??
        new FlotillaError("timeout", "cannot publish: an earlier publication got no answer in time"),
    );
  }

  #remove(pending: Pending): void {
    this.#line.splice(this.#line.indexOf(pending), 1);
  }
}
