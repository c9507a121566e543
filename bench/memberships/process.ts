/**
 * One node of the benchmark. It creates connections with fake sockets, and subscribes them to channels.
 * `trial.ts` starts it as `process.ts ORDER`, where ORDER is an `Order` as JSON.
 */
import process from "node:process";
import { createCluster, serve } from "../../mod.ts";
import type { ConnectionSink } from "../../src/connection/sink.ts";
import { liveMemory } from "../support/live_memory.ts";
import { calibratedClock } from "../support/wall_clock.ts";
import { cpuMs, serveCommands } from "../support/worker.ts";

export interface Order {
  readonly nodeId: string;
  /** The URLs of the nodes that were started before this one. */
  readonly nodes: readonly string[];
  readonly presence: boolean;
  /** How many connections this node has. */
  readonly connections: number;
}

export interface JoinOrder {
  /** The number of the first channel to join. */
  readonly first: number;
  readonly channels: number;
  /** How many of this node's connections join each channel. */
  readonly members: number;
}

/** Two Unix timestamps in milliseconds: the start of the joins, and the end of their replication. */
export interface Joined {
  readonly began: number;
  readonly ended: number;
}

/** Roughly how many members join in one turn of the event loop. Between turns the node can handle I/O. */
const CHUNK = 500;

const { nodeId, nodes, presence, connections } = JSON.parse(process.argv[2] ?? "{}") as Order;
const now = calibratedClock();
const cluster = createCluster({
  nodeId,
  nodes,
  dev: true,
  channels: { "*": { presence } },
  // A few connections join many channels each, so that the measured memory is mostly that of memberships.
  connectionChannelsMax: 1_000_000,
});
const listener = await serve(cluster, { port: 0 });
await cluster.start();
const sink: ConnectionSink = { bufferedBytes: 0, send: () => true, close() {}, onDrain: undefined };
const connectionIds = Array.from({ length: connections }, (_, index) => `${nodeId}-connection-${index}`);
for (const id of connectionIds) cluster.registerConnection(id, {}, { ...sink });

await serveCommands(`ws://127.0.0.1:${listener.port}`, {
  peersUp: () => cluster.view().nodes.filter(({ status }) => status === "up").length,
  memory: () => liveMemory(),
  cpuMs,
  /** Subscribes connections of this node to a range of channels. */
  async join({ first, channels, members }: JoinOrder): Promise<Joined> {
    const began = now();
    const chunks: Promise<unknown>[] = [];
    let chunk: Promise<void>[] = [];
    let next = 0;
    for (let channel = first; channel < first + channels; channel++) {
      const { add } = cluster.channel(`channel-${channel}`);
      for (let member = 0; member < members; member++) {
        chunk.push(add(connectionIds[next++ % connections] ?? ""));
      }
      if (chunk.length < CHUNK) continue;
      chunks.push(Promise.all(chunk));
      chunk = [];
      await new Promise((resolve) => setImmediate(resolve));
    }
    // Each promise resolves once the membership has been replicated to all nodes.
    await Promise.all([...chunks, ...chunk]);
    return { began, ended: now() };
  },
}, async () => {
  await cluster.shutdown({ force: true });
  await listener.close();
});
