import type { Clock } from "../../lib/clock.ts";
import { FlotillaError } from "../../lib/errors.ts";

/**
 * The idle timeout for draining a discarded request body. When it expires, the server stops waiting for the
 * rest of the body.
 */
const PAUSE_MS_MAX = 1_000;
/**
 * The budget for discarding a body, in chunks. Every `BYTES_PER_CHUNK` bytes refill the budget by one chunk.
 * Without a budget, a long body in one-byte chunks would block the event loop for seconds.
 */
const FREE_CHUNKS = 4_096;
const BYTES_PER_CHUNK = 512;

/**
 * Reads the body of a request to its end, even if the request handler does not. Many HTTP clients send the
 * whole body before they read the response, and lose the response if the server closes the connection during
 * the upload.
 */
export class Upload {
  /**
   * A copy of the request for the handler. Cancelling the body of this copy does not close the connection.
   */
  readonly request: Request;
  readonly #read: () => Promise<{ readonly done: boolean; readonly value?: Uint8Array | undefined }>;
  readonly #clock: Clock;
  readonly #onGiveUp: (() => void) | undefined;
  #discarded: Promise<void> | undefined;
  #readByHandler = false;

  /**
   * `onGiveUp` is called if the body has too many chunks to discard. The connection must then close after the
   * response.
   */
  constructor(request: Request, body: ReadableStream<Uint8Array>, clock: Clock, onGiveUp?: () => void) {
    const reader = body.getReader();
    this.#read = () => reader.read();
    this.#clock = clock;
    this.#onGiveUp = onGiveUp;
    const { url, method, headers, signal } = request;
    const forHandler = new ReadableStream<Uint8Array>({
      pull: async (controller) => {
        const { done, value } = await this.#read();
        if (this.#discarded !== undefined) {
          throw new FlotillaError(
            "closed",
            "cannot read a request's body: the request has been answered already",
          );
        }
        if (value !== undefined) return controller.enqueue(value);
        this.#readByHandler = done;
        controller.close();
      },
      cancel: () => void this.discard(),
    }, { highWaterMark: 0 });
    const init = { method, headers, signal, body: forHandler, duplex: "half" as const };
    this.request = new Request(url, init);
  }

  /**
   * Reads the rest of the body and drops it. Resolves at the end of the body, when the client has paused
   * for a second, or when the body turns out to have too many chunks.
   */
  discard(): Promise<void> {
    return this.#discarded ??= new Promise((resolve) => {
      let pause = this.#clock.timer(PAUSE_MS_MAX, resolve);
      const readOn = async (): Promise<void> => {
        let chunksLeft = FREE_CHUNKS;
        while (true) {
          const { value } = await this.#read();
          if (value === undefined) return;
          chunksLeft = Math.min(FREE_CHUNKS, chunksLeft + value.byteLength / BYTES_PER_CHUNK) - 1;
          if (chunksLeft < 0) return this.#onGiveUp?.();
          pause.cancel();
          pause = this.#clock.timer(PAUSE_MS_MAX, resolve);
        }
      };
      readOn().catch(() => undefined).finally(() => pause.cancel()).finally(resolve);
    });
  }

  /**
   * Delays the end of `response` until the whole request body has been read. Call this if the connection will
   * close after the response.
   */
  async last(response: Response): Promise<Response> {
    if (this.#readByHandler) return response;
    // `headers` must be accessed before `body`. Otherwise Bun would not add the content type of a Blob or a
    // form.
    const { headers, status, statusText, body } = response;
    if (body !== null) {
      const flush = (): Promise<void> => this.discard();
      const delayed = body.pipeThrough(new TransformStream({ flush }));
      return new Response(delayed, { headers, status, statusText });
    }
    await this.discard();
    return response;
  }
}
