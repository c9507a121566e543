import type { StreamCall } from "./call.ts";
import type { StreamProgress, StreamResult } from "./contract.ts";
import type { StreamData } from "./cutter.ts";

/** Adds `signal`, which is missing from the types of Bun and Deno. */
type Controller = WritableStreamDefaultController & { readonly signal: AbortSignal };

/**
 * A `WritableStream` to one connection. Accepts binary and text writes of any size, as fast as the client
 * reads. `close()` resolves when everything has arrived. If the stream fails, writes and `close()` reject
 * with a `FlotillaError` whose code is the outcome: `not-found`, `closed`, `backpressure`, `too-large`,
 * `unauthorized`, `node-lost` or `timeout`. As with any `WritableStream`, `close()` rejects with a `TypeError`
 * instead if the stream has failed before the call. `result` then has the outcome.
 */
export class OutgoingStream extends WritableStream<StreamData> {
  readonly #call: StreamCall;
  readonly #connectionId: string;

  constructor(call: StreamCall, connectionId: string) {
    const writer = call.chunker.writable.getWriter();
    let arrival: Promise<void> | undefined;
    super({
      async start(controller) {
        // Listens to the controller's signal, which fires as soon as the stream is aborted. The `abort()`
        // callback below runs only after the current write has ended, which may take a long time.
        const { signal } = controller as Controller;
        signal.addEventListener("abort", () => call.abort(signal.reason), { once: true });
        await call.open();
        if (call.cancelled !== undefined) throw call.cancelled.error;
        arrival = call.chunker.readable.pipeTo(new WritableStream(call));
        arrival.catch((error) => controller.error(error));
      },
      // Bun rejects with its own TypeError if a write arrives while the chunker is being cancelled.
      write: (data) => writer.write(data).catch((thrown) => Promise.reject(call.cancelled?.error ?? thrown)),
      async close() {
        // An error of `writer.close()` can be ignored here, because `arrival` reports the failure.
        writer.close().catch(() => {});
        await arrival;
      },
      abort: (reason) => call.abort(reason),
    });
    this.#call = call;
    this.#connectionId = connectionId;
  }

  /**
   * Resolves when the stream has ended. Rejects with `aborted` if the application has aborted the stream, and
   * with `malformed` if the data are invalid or their length differs from `totalBytes`.
   */
  get result(): Promise<StreamResult> {
    return this.#call.results.then((results) => results.get(this.#connectionId) as StreamResult);
  }

  /**
   * Yields the progress whenever the client has consumed more data, until the stream ends. A slow reader only
   * gets the latest progress.
   */
  get progress(): AsyncIterable<StreamProgress> {
    return this.#call.progress;
  }
}
