/** The base of all simulations with several nodes: a virtual clock, an in-memory network, and seeds. */
import { seededRandom } from "../../src/lib/random.ts";
import { MemoryHub, type MemoryHubOptions } from "../../transports/memory.ts";
import { MemoryIndex, withIndex } from "./memory_index.ts";
import { pendingCrypto } from "./pending_crypto.ts";
import { SimClock } from "./sim_clock.ts";

export class SimBase {
  readonly clock: SimClock = new SimClock({ pending: pendingCrypto });
  readonly hub: MemoryHub;
  /** If set, further nodes use circles. */
  index: MemoryIndex | undefined = withIndex ? new MemoryIndex(this.clock) : undefined;
  #seed: number;

  constructor(seed: number, hubOptions: Omit<MemoryHubOptions, "clock" | "random"> = {}) {
    this.#seed = seed;
    this.hub = new MemoryHub({ clock: this.clock, random: seededRandom(seed), ...hubOptions });
  }

  nextSeed(): number {
    return ++this.#seed;
  }

  /** Advances the virtual time until `promise` has settled, by at most `limitMs`. */
  async settle<Value>(promise: Promise<Value>, limitMs = 60_000): Promise<Value> {
    let settled = false;
    const watched = promise.finally(() => void (settled = true));
    watched.catch(() => {});
    await this.clock.runUntil(() => settled, limitMs);
    return await watched;
  }
}
