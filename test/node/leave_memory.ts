/**
 * Counts the `leave` events after a peer's timeout. The members' `info` would take 200 MB if it were all parsed at
 * once. Run by `memory.mixed.test.ts`, with a smaller heap than that.
 */
import process from "node:process";
import { SimCluster } from "../support/sim_cluster.ts";

const MEMBERS = 10_000;

const sim = new SimCluster(3);
const options = { channels: { room: { presence: true } } };
const survivor = await sim.node("a", options);
const peer = await sim.node("b", options);
await sim.whole();
const ids = Array.from({ length: MEMBERS }, (_, index) => `${index}`);
for (const id of ids) peer.connect(id);
const info = Array(340).fill({});
await sim.settle(Promise.all(ids.map((id) => peer.cluster.channel("room").add(id, { info }))));

let left = 0;
survivor.cluster.channel("room").on("leave", () => void left++);
peer.clock.pause();
await sim.clock.advance(60_000);
process.stdout.write(`${left} members left\n`);
await sim.settle(survivor.cluster.shutdown());
