/** Sends 100 long replies to a client that never reads, and prints how many stay in memory. Needs `gc()`. */
import { setTimeout as sleep } from "node:timers/promises";
import { encodeReply } from "../../src/protocol/relayed.ts";
import { SimCluster } from "../support/sim_cluster.ts";

declare function gc(): void;

const sim = new SimCluster(1);
const node = await sim.node("a", { slowConsumer: "drop", outboxBytesMax: 1_000 });
const sdk = node.connectSdk("alice", 0);
const replies = Array.from({ length: 100 }, (_, number) => {
  const reply = encodeReply(number, new Uint8Array(500_000));
  void node.cluster.node.connections.of("alice", sdk).reply(Promise.resolve(reply));
  return new WeakRef(reply);
});
// A WeakRef keeps its target alive until the current turn of the event loop ends.
await sleep(0);
gc();
console.log(`${replies.filter((reply) => reply.deref() !== undefined).length} replies`);
await sim.stop();
