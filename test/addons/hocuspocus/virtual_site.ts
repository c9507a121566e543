import { seededRandom } from "../../../src/lib/random.ts";
// Otherwise the first node with a folder would load this while the virtual time runs.
import "../../../src/raft/storage/sqlite.ts";
import { MemoryHub } from "../../../transports/memory.ts";
import { BaseSite } from "./base_site.ts";
import { memorySockets } from "./memory_sockets.ts";
import { enterVirtualTime, sleep, until } from "./virtual_time.ts";

let seeds = 0;

/** Starts a site in virtual time, whose nodes and pages are connected in memory. Its store is the embedded one. */
export function startVirtual(count, settings) {
  return VirtualSite.start(count, settings);
}

class VirtualSite extends BaseSite {
  until = until;
  sleep = sleep;
  #time = enterVirtualTime();
  #hub = new MemoryHub({
    clock: this.#time.clock,
    random: seededRandom(++seeds),
    features: ["lossless", "private"],
    faults: { latencyMs: 1 },
  });

  constructor() {
    super();
    Object.assign(this, memorySockets(this.#time.clock));
  }

  /** Hocuspocus would send its broadcasts by `setImmediate`, which the virtual clock does not wait for. */
  hocuspocusOptions = { flushDelay: 1 };

  optionsOfNode() {
    const nodeId = `node-${this.nodes.length}`;
    const transportType = this.#hub.transport(nodeId);
    return { nodeId, transportType, clock: this.#time.clock, random: seededRandom(++seeds) };
  }

  async [Symbol.asyncDispose]() {
    await using _time = this.#time;
    await super[Symbol.asyncDispose]();
  }
}
