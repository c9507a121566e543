/**
 * Tells the watchers of one log about its changes. The script announces writes. Nobody announces that a deadline has
 * passed, so each announcement says when the next one is due, and the watch then looks at the log.
 */
import type { Clock, Timer } from "../../lib/clock.ts";
import type { Standing } from "./tails.ts";

/** How long to wait after a look at the log has failed, in milliseconds. */
const LOOK_AGAIN_MS = 500;

export class LogWatch {
  readonly listeners: Set<() => void> = new Set();
  readonly bucket: number;
  /** As of the latest read. */
  standing: Standing | undefined;
  readonly #clock: Clock;
  readonly #dueInMs: () => Promise<number>;
  #timer: Timer | undefined;
  #dueAt = Infinity;
  #hasEnded = false;
  #isTelling = false;

  /** `dueInMs` reads in how many milliseconds the log expires or fails; -1 if never. */
  constructor(clock: Clock, bucket: number, dueInMs: () => Promise<number>) {
    this.bucket = bucket;
    this.#clock = clock;
    this.#dueInMs = dueInMs;
  }

  announced(dueInMs: number): void {
    this.#lookIn(dueInMs);
    // Announcements that arrive together are told once.
    if (!this.#isTelling) void Promise.resolve().then(this.#tell);
    this.#isTelling = true;
  }

  readonly #tell = (): void => {
    this.#isTelling = false;
    for (const listener of this.listeners) listener();
  };

  look(): void {
    if (this.#hasEnded) return;
    this.#dueInMs().then((dueInMs) => this.announced(dueInMs), () => this.#lookIn(LOOK_AGAIN_MS));
  }

  end(): void {
    this.#hasEnded = true;
    this.#timer?.cancel();
    this.listeners.clear();
  }

  /** Keeps an earlier timer, because an announcement and the answer to a look may overtake each other. */
  #lookIn(delayMs: number): void {
    const dueAt = this.#clock.now() + delayMs;
    if (this.#hasEnded || !(delayMs >= 0 && dueAt < this.#dueAt)) return;
    this.#dueAt = dueAt;
    this.#timer?.cancel();
    this.#timer = this.#clock.timer(delayMs + 1, () => {
      this.#dueAt = Infinity;
      this.look();
    });
  }
}
