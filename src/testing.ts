/**
 * Runs clusters in memory, for tests. The nodes of one `MemoryHub` reach each other without sockets. The hub
 * can delay, lose and repeat packets, and disconnect nodes. `testActors()` runs actors on a fake clock.
 *
 * @example Two nodes in memory
 * ```ts
 * const hub = new MemoryHub({ clock: systemClock, random: seededRandom(1) });
 * const a = createCluster({ nodeId: "a", transportType: hub.transport("a") });
 * const b = createCluster({ nodeId: "b", transportType: hub.transport("b"), nodes: ["a"] });
 * ```
 * @module
 */
export {
  type FaultPlan,
  MemoryHub,
  type MemoryHubOptions,
  type Tap,
  type TappedPacket,
} from "../transports/memory.ts";
export {
  type TestActors,
  testActors,
  type TestActorsOptions,
  type TestClient,
  type TestIdentity,
} from "./testing_actors.ts";
export { type Clock, systemClock, type Timer } from "./lib/clock.ts";
export { type Random, seededRandom, systemRandom } from "./lib/random.ts";
