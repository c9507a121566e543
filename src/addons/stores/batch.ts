/** Collects changes, so that a burst of messages is rendered once. */
import { systemClock } from "../../lib/clock.ts";

/** The length of a frame where the runtime has none, and how long to wait for one, in ms. A hidden tab gets no frames. */
const FRAME_MS = 17;
const FRAME_MS_MAX = 250;

interface Frames {
  requestAnimationFrame?(callback: () => void): number;
  cancelAnimationFrame?(id: number): void;
}

/** Brings one state up to date, and returns its listeners. */
type Update = () => Iterable<() => void>;

export function nextTurn(run: () => void): void {
  systemClock.timer(0, run);
}

export function nextFrame(run: () => void): void {
  const browser = globalThis as Frames,
    frame = browser.requestAnimationFrame?.(() => (timer.cancel(), run()));
  const timer = systemClock.timer(frame === undefined ? FRAME_MS : FRAME_MS_MAX, () => {
    if (frame !== undefined) browser.cancelAnimationFrame?.(frame);
    run();
  });
}

export class Batch {
  readonly #schedule: (run: () => void) => void;
  readonly #updates = new Set<Update>();

  constructor(schedule: (run: () => void) => void) {
    this.#schedule = schedule;
  }

  add(update: Update): void {
    if (this.#updates.size === 0) this.#schedule(() => this.run());
    this.#updates.add(update);
  }

  run(): void {
    const updates = [...this.#updates];
    this.#updates.clear();
    for (const listener of new Set(updates.flatMap((update) => [...update()]))) listener();
  }
}
