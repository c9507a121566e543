/** Prints the memory of a member whose `info` is large when it is parsed. Run by `memory.mixed.test.ts`. */
import process from "node:process";
import { copyIdentity } from "../../src/server/gateway/admission.ts";
import { SdkChannels } from "../support/sdk_channels.ts";
import { SimCluster } from "../support/sim_cluster.ts";

declare function gc(): void;

const CHANNELS = 1_000;

function heapBytes(): number {
  gc();
  return process.memoryUsage().heapUsed;
}

const sim = new SimCluster(3);
const node = await sim.node("a", { channels: { "*": { presence: true } } });
const sink = node.connectSdk("eve");
const authorize = () => ({ info: Array.from({ length: 340 }, () => ({})) });
const client = new SdkChannels(node.cluster.node, authorize, "eve", sink, copyIdentity({}));
const before = heapBytes();
const bytesEach = (): number => Math.round((heapBytes() - before) / CHANNELS);
for (let index = 0; index < CHANNELS; index++) await sim.settle(client.subscribe(`${index}`, true));
const connected = bytesEach();
node.cluster.unregisterConnection("eve", sink);
await sim.clock.advance(1);
process.stdout.write(`${connected} bytes while connected, ${bytesEach()} in the grace period\n`);
await sim.stop();
