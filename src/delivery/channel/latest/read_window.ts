import type { Clock } from "../../../lib/clock.ts";

/** How many bytes of values a client may have left to read: at least, at first, and at most. */
const WINDOW_BYTES = { min: 2_048, first: 4_096, max: 262_144 };
/** The window shrinks when a receipt takes this many milliseconds longer than the quickest, and grows below half of that. */
const QUEUE_MS_MAX = 300;

/**
 * Limits what is on its way to an SDK client, wherever it waits: a proxy empties the node's buffers however slowly the
 * client reads. The node asks for a _receipt_ after each half of the window, and adapts that to their delay.
 */
export class ReadWindow {
  readonly #clock: Pick<Clock, "now">;
  #bytes = WINDOW_BYTES.first;
  /** These three count all bytes so far. */
  #sent = 0;
  #asked = 0;
  #read = 0;
  /** The open requests for receipts, oldest first. */
  readonly #requests: { readonly upTo: number; readonly at: number }[] = [];
  #quickestMs = Infinity;
  #hasHeldBack = false;

  constructor(clock: Pick<Clock, "now">) {
    this.#clock = clock;
  }

  /** Must be asked only if there is something to send. */
  hasRoom(): boolean {
    // Without an open request, nothing would open a window that has just shrunk.
    const hasRoom = this.#sent - this.#read < this.#bytes || this.#requests.length === 0;
    this.#hasHeldBack ||= !hasRoom;
    return hasRoom;
  }

  /** Returns true if a request for a receipt must follow. */
  sent(bytes: number): boolean {
    if ((this.#sent += bytes) - this.#asked < this.#bytes / 2) return false;
    this.#requests.push({ upTo: this.#asked = this.#sent, at: this.#clock.now() });
    return true;
  }

  /** Must be called for each receipt. Ignores one that was not asked for. */
  confirmed(): void {
    const request = this.#requests.shift();
    if (request === undefined) return;
    const tookMs = this.#clock.now() - request.at,
      queueMs = tookMs - (this.#quickestMs = Math.min(this.#quickestMs, tookMs));
    const factor = queueMs > QUEUE_MS_MAX ? 0.7 : queueMs < QUEUE_MS_MAX / 2 && this.#hasHeldBack ? 1.3 : 1;
    this.#bytes = Math.min(Math.max(this.#bytes * factor, WINDOW_BYTES.min), WINDOW_BYTES.max);
    this.#read = request.upTo;
    this.#hasHeldBack = false;
  }
}
