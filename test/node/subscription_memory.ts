/** Prints the extra memory that a subscribe request takes while it waits for a silent peer. Needs `gc()`. */
import process from "node:process";
import { encodeSubscribe, TOPIC } from "../../src/protocol/sdk/frames.ts";
import { copyIdentity } from "../../src/server/gateway/admission.ts";
import { SdkChannels } from "../support/sdk_channels.ts";
import { SimCluster } from "../support/sim_cluster.ts";

declare function gc(): void;

const REQUESTS = 2_000;

const sim = new SimCluster(1);
const node = await sim.node("a");
await sim.node("b");
await sim.whole();
sim.hub.partition([["b"]], { cut: true });

async function heapAfter(ms: number): Promise<number> {
  await sim.clock.advance(ms);
  gc();
  return process.memoryUsage().heapUsed;
}

const eve = new SdkChannels(
  node.cluster.node,
  () => true,
  "eve",
  node.connect("eve"),
  copyIdentity({}),
);
const sender = new Uint8Array(12);
for (let number = 0; number < REQUESTS; number++) {
  const data = encodeSubscribe("room");
  void eve.answer({ kind: "request", number, ageMs: 0, sender, topic: TOPIC.subscribe, data });
}
const waiting = await heapAfter(100);
const answered = await heapAfter(10_000);
await sim.stop();
console.log(`${Math.round((waiting - answered) / REQUESTS)} bytes`);
