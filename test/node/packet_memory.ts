/** Queues short messages for a stalled client, and prints the memory retained per message. Needs `gc()`. */
import { SimCluster } from "../support/sim_cluster.ts";
import { bufferBytes } from "./buffer_bytes.ts";

const MESSAGES = 50;

const sim = new SimCluster(7);
const [a, b] = [await sim.node("a"), await sim.node("b")];
await sim.whole();
// Until a node knows that there is no consumer, it keeps its publications for one.
await sim.clock.advance(1_000);
b.connect("fast");
// Makes the fake socket copy the data that it sends, as a real socket does.
const slow = b.connectSdk("slow", 0);
const send = slow.send.bind(slow);
slow.send = (data) => send(data.slice());
const [quiet, busy] = [a.cluster.channel("quiet"), a.cluster.channel("busy")];
await sim.settle(Promise.all([quiet.add("slow"), busy.add("fast")]));

const short = new Uint8Array(2);
const long = "x".repeat(50_000);
const ways: Record<string, (index: number) => Promise<unknown>> = {
  publication: () => quiet.publish(short),
  message: () => a.cluster.routeMessage("slow", short),
  messageWithId: (index) => a.cluster.routeMessage("slow", short, { messageId: `id-${index}` }),
  request: () => a.cluster.request("slow", short),
};
const kept: Record<string, number> = {};
for (const [name, sendShort] of Object.entries(ways)) {
  const before = await bufferBytes();
  for (let index = 0; index < MESSAGES; index++) {
    sendShort(index).catch(() => {});
    // The long message travels in the same packet as the short one.
    await sim.settle<unknown>(
      name === "publication" ? busy.publish(long) : a.cluster.routeMessage("fast", long),
    );
  }
  kept[name] = Math.round((await bufferBytes() - before) / MESSAGES);
}
console.log(JSON.stringify(kept));
await sim.stop();
