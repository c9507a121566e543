/** Fills a small node with costly subscriptions, and prints which share of its memory they take. Needs `gc()`. */
import process from "node:process";

declare function gc(): void;

const MEMORY_BYTES = 256_000_000;
// The library computes its defaults when it is imported.
process.constrainedMemory = () => MEMORY_BYTES;
const { copyIdentity } = await import("../../src/server/gateway/admission.ts");
const { SdkChannels } = await import("../support/sdk_channels.ts");
const { SimCluster } = await import("../support/sim_cluster.ts");

const sim = new SimCluster(1);
const node = await sim.node("a", { channels: { "*": { presence: true } } });
await sim.whole();
const { node: parts } = node.cluster;
const clients: unknown[] = [];
gc();
const before = process.memoryUsage().heapUsed;
while (!parts.channels.audiences.isFull) {
  const id = `client-${clients.length}`;
  const client = new SdkChannels(parts, () => true, id, node.connect(id), copyIdentity({}));
  clients.push(client);
  // With one character such as €, a string takes two bytes for each character.
  const names = Array.from({ length: 500 }, (_, index) => `€${id}:${index}`.padEnd(250, "x"));
  await sim.settle(Promise.all(names.map((name) => client.subscribe(name, true))));
}
gc();
const share = (process.memoryUsage().heapUsed - before) / MEMORY_BYTES;
await sim.stop();
console.log(`${clients.length} clients take ${Math.round(100 * share)} percent`);
