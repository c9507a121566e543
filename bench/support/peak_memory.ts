/** Measures how much the resident memory of this process grows, by polling it. */
import process from "node:process";
import { liveMemory } from "./live_memory.ts";

const POLL_MS = 5;

export class PeakMemory {
  #baseline = 0;
  #peak = 0;
  #polling: ReturnType<typeof setInterval> | undefined;

  /** Collects garbage, takes the remaining memory as the baseline, and starts to poll. */
  async begin(): Promise<void> {
    clearInterval(this.#polling);
    this.#baseline = this.#peak = (await liveMemory()).residentBytes;
    this.#polling = setInterval(() => this.#poll(), POLL_MS);
  }

  /** Stops polling. Returns the peak growth of resident memory since `begin()`, in bytes. */
  end(): number {
    clearInterval(this.#polling);
    this.#poll();
    return this.#peak - this.#baseline;
  }

  #poll(): void {
    this.#peak = Math.max(this.#peak, process.memoryUsage().rss);
  }
}
