import { Backoff } from "../lib/backoff.ts";
import type { Timer } from "../lib/clock.ts";
import type { ClientSettings } from "./contract.ts";

/** The average pause between the first two reloads, in ms. It doubles while the node keeps skipping events. */
const PAUSE_MS = 3_000;
const PAUSE_MS_MAX = 48_000;

/**
 * Decides when a `skipped` frame makes the application reload a channel's members. Loading a list can cause such a
 * frame, so a client that reloaded after each of them at once might never stop.
 */
export class Reloads {
  readonly #clock: ClientSettings["clock"];
  readonly #backoff: Backoff;
  readonly #reload: () => void;
  #timer: Timer | undefined;
  /** The earliest time of the next reload. */
  #nextAt = -Infinity;
  #isEmitting = false;
  /** Whether a listener of the latest `subscribed` event waits for a list, and none has got one yet. */
  #latest = { isLoading: false };

  /** `reload` must emit `subscribed`. */
  constructor({ clock, random }: Pick<ClientSettings, "clock" | "random">, reload: () => void) {
    this.#clock = clock;
    this.#backoff = new Backoff(random, PAUSE_MS, PAUSE_MS_MAX);
    this.#reload = reload;
  }

  /** Emits `subscribed` by calling `emit`. A list that a listener requests during this call counts as a reload. */
  subscribed(emit: () => void): void {
    this.cancel();
    this.#latest = { isLoading: false };
    this.#isEmitting = true;
    emit();
    this.#isEmitting = false;
  }

  /** Must be called for each request for a member list. Returns a function to call when the reply arrives. */
  asked(): () => void {
    if (!this.#isEmitting) return () => {};
    const latest = this.#latest;
    latest.isLoading = true;
    return () => void (latest.isLoading = false);
  }

  /** Schedules a reload. Does nothing if a reload is in progress, because its list replaces the skipped events. */
  skipped(): void {
    if (this.#latest.isLoading || this.#timer !== undefined) return;
    const waitMs = this.#nextAt - this.#clock.now();
    if (waitMs < -PAUSE_MS_MAX) this.#backoff.reset();
    this.#timer = this.#clock.timer(Math.max(Math.ceil(waitMs), 0), () => {
      this.#timer = undefined;
      this.#nextAt = this.#clock.now() + this.#backoff.next();
      this.#reload();
    });
    this.#timer.unref?.();
  }

  cancel(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }
}
