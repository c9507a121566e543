import type { Bytes } from "../lib/bytes.ts";
import { encodeValue } from "./values.ts";

/** The maximum number of acknowledgements in one request. */
const BATCH_MAX = 1_000;
/** A batch of acknowledgements is full once it reaches this many bytes. */
const BATCH_BYTES_MAX = 1_048_576;

/**
 * Passes the acknowledgements of this server's clients on to the server that waits for them. Acknowledgements
 * that arrive while `send` is pending are batched, because thousands of clients may answer at the same
 * moment, and a node accepts only a limited number of requests at once.
 */
export class Acknowledgements {
  readonly #send: (values: readonly Bytes[]) => Promise<unknown>;
  readonly #track: (sending: Promise<void>) => void;
  readonly #waiting: Bytes[] = [];
  #isSending = false;

  /**
   * `send` gets the values in the form that `encodeValue()` returns. Whenever sending starts, `track` gets a
   * promise that resolves when nothing is left to send.
   */
  constructor(send: (values: readonly Bytes[]) => Promise<unknown>, track: (sending: Promise<void>) => void) {
    this.#send = send;
    this.#track = track;
  }

  add(value: unknown): void {
    try {
      this.#waiting.push(encodeValue(value));
    } catch {
      // Encoding fails if the client's value is nested too deeply. The acknowledgement then counts as
      // missing.
      return;
    }
    if (!this.#isSending) this.#track(this.#sendAll());
  }

  async #sendAll(): Promise<void> {
    this.#isSending = true;
    while (this.#waiting.length > 0) {
      // Errors are ignored: they mean that the requesting server has gone or no longer waits for
      // acknowledgements.
      await this.#send(this.#nextBatch()).catch(() => {});
    }
    this.#isSending = false;
  }

  #nextBatch(): Bytes[] {
    let bytes = 0;
    const end = this.#waiting.findIndex(({ byteLength }, index) => {
      const isFull = index === BATCH_MAX || bytes >= BATCH_BYTES_MAX;
      bytes += byteLength;
      return isFull;
    });
    return this.#waiting.splice(0, end < 0 ? this.#waiting.length : end);
  }
}
