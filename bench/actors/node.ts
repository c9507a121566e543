/** The server, which `trial.ts` starts as `node.ts ORDER`. ORDER is a `NodeOrder` as JSON. */
import process from "node:process";
import { z } from "zod";
import { createCluster, serve } from "../../mod.ts";
import { Actor, type ActorConnection, actors } from "../../src/addons/actors/mod.ts";
import { defineEvents } from "../../src/addons/events/mod.ts";
import { liveMemory } from "../support/live_memory.ts";
import { cpuMs, serveCommands } from "../support/worker.ts";
import { IDLE_ACTORS, type NodeOrder } from "./contract.ts";

const STARTING_MAX = 200;

class Write extends Actor {
  override onMessage(_connection: ActorConnection, data: string | Uint8Array): void {
    this.storage.set("latest", data);
    this.broadcast(data);
  }
}

class Call extends Actor {
  static events = defineEvents({ calls: { write: { input: z.string() } } });
  calls = { write: (text: string): void => this.storage.set("latest", text) };

  view(_connection: ActorConnection): unknown {
    return { latest: this.storage.get("latest") };
  }
}

class Idle extends Actor {
  override onRequest(): void {
    if (this.storage.get("count") === undefined) this.storage.set("count", 1);
  }
}

const { store, redisUrl, dataDir } = JSON.parse(process.argv[2] ?? "{}") as NodeOrder;
const cluster = createCluster({
  nodeId: "node",
  nodeAddress: "127.0.0.1",
  secret: "the secret of the node in the benchmark of actors",
  ...{
    memory: { bootstrapExpect: 1, allowInMemory: true },
    disk: { bootstrapExpect: 1, dataDir },
    engine: { engine: redisUrl },
  }[store],
});
const all = actors(cluster, { write: Write, call: Call, idle: Idle }, { idleMs: 3_600_000 });
const { url } = await serve(cluster, {
  authenticate: () => ({}),
  port: 0,
  hostname: "127.0.0.1",
  protocols: [all],
  authorize: () => true,
});
await cluster.start();

/** Starts the idle actors, and returns the heap that each has added. */
async function startIdle(): Promise<number> {
  const { tally } = cluster.node, running = tally.actors.running, before = await liveMemory();
  let started = 0;
  await Promise.all(Array.from({ length: STARTING_MAX }, async () => {
    while (started < IDLE_ACTORS) await all.get("idle", `${started++}`).request("");
  }));
  const after = await liveMemory();
  if (tally.actors.running !== running + IDLE_ACTORS) throw new Error("not all actors are running");
  return (after.heapBytes - before.heapBytes) / IDLE_ACTORS;
}

await serveCommands(
  url,
  { cpuMs, startIdle, isReady: () => cluster.ready },
  () => cluster.shutdown({ force: true }),
);
