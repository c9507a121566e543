import type { Outbox } from "../connection/outbox.ts";
import type { Clock, Timer } from "../../lib/clock.ts";
import { sizeOf } from "../../protocol/contract.ts";

/**
 * The shortest time between two rounds of `missed` frames, in ms. A node that was cut off reconnects to all its
 * peers at once, and each frame makes a client reload the state of all its channels.
 */
const PAUSE_MS = 1_000;

/** Tells clients that they may have missed publications, if their protocol can say that. */
export class MissedFrames {
  readonly #clock: Pick<Clock, "timer">;
  readonly #recipients: () => Iterable<Outbox>;
  /** The outboxes that were too full for the frame. Each gets one frame when it has room again. */
  readonly #lagging = new Set<Outbox>();
  /** Set for `PAUSE_MS` after a round of frames. `isDue` says that another round must follow. */
  #pause: { readonly timer: Timer; isDue: boolean } | undefined;

  constructor(clock: Pick<Clock, "timer">, recipients: () => Iterable<Outbox>) {
    this.#clock = clock;
    this.#recipients = recipients;
  }

  /** Sends a `missed` frame to all recipients, at once or when the current pause ends. */
  sendToAll(): void {
    if (this.#pause !== undefined) return void (this.#pause.isDue = true);
    const timer = this.#clock.timer(PAUSE_MS, () => {
      const isDue = this.#pause?.isDue;
      this.#pause = undefined;
      if (isDue) this.sendToAll();
    });
    this.#pause = { timer, isDue: false };
    for (const outbox of this.#recipients()) this.#send(outbox);
  }

  stop(): void {
    this.#pause?.timer.cancel();
  }

  #send(outbox: Outbox): void {
    const frame = outbox.protocol.channels?.missed;
    if (frame === undefined) return;
    outbox.sendOnce(frame, sizeOf(frame), (outcome) => {
      if (outcome !== "backpressure" || this.#lagging.has(outbox)) return;
      this.#lagging.add(outbox);
      outbox.whenWritable(() => {
        this.#lagging.delete(outbox);
        this.#send(outbox);
      });
    });
  }
}
