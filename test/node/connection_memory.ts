/**
 * Closes 1,000 connections of a node with `rebalance` and rare health checks, and prints how many stay in memory.
 * Needs `gc()`.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { SimCluster } from "../support/sim_cluster.ts";

declare function gc(): void;

const sim = new SimCluster(1);
const a = await sim.node("a", { rebalance: true, healthCheckIntervalMs: 3_600_000, publicUrl: "ws://a" });
await sim.node("b", { publicUrl: "ws://b" });
await sim.clock.advance(1_000);
const ids = Array.from({ length: 1_000 }, (_, number) => `client-${number}`);
const sinks = ids.map((id) => new WeakRef(a.connect(id)));
for (const id of ids) a.cluster.unregisterConnection(id);
// A WeakRef keeps its target alive until the current turn of the event loop ends.
await sleep(0);
gc();
console.log(`${sinks.filter((sink) => sink.deref() !== undefined).length} connections`);
await sim.stop();
