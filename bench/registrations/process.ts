/**
 * A benchmark node. `trial.ts` starts this process with one argument: an `Order` as JSON. The node registers
 * connections that have fake sockets, and reports when it knows all connections of the cluster.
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
}

/** The resources that a node has used since it started. */
export interface Usage {
  readonly cpuMs: number;
  /** The bytes that were sent to all other nodes. */
  readonly bytesSent: number;
}

export interface Drop {
  /** When this node finished deleting the stopped node's routes, in milliseconds since the Unix epoch. */
  readonly at: number;
  /**
   * The longest time for which this node's event loop was blocked. Measured from just before the peer shuts
   * down until two seconds after this node has deleted the peer's routes.
   */
  readonly longestPauseMs: number;
}

/**
 * How many connections are registered in one turn of the event loop. Between turns the node can handle I/O.
 */
const CHUNK = 500;
const SEEN_MS_MAX = 50_000;
const POLL_MS = 5;
/**
 * How long to keep measuring pauses after the routes were removed. Their memory is released later, in several
 * steps, and each step can block the event loop.
 */
const AFTER_DROP_MS = 2_000;
const ID_CHARS = 36;

const { nodeId, nodes } = JSON.parse(process.argv[2] ?? "{}") as Order;
const now = calibratedClock();
const cluster = createCluster({ nodeId, nodes, dev: true });
const listener = await serve(cluster, { port: 0 });
await cluster.start();
const sink: ConnectionSink = { bufferedBytes: 0, send: () => true, close() {}, onDrain: undefined };
let ids: string[] = [];

await serveCommands(`ws://127.0.0.1:${listener.port}`, {
  /** Creates the ids that `register` and `unregister` use. They have 36 characters, like UUIDs. */
  ids(count: number) {
    ids = Array.from({ length: count }, (_, index) => idOf(`${nodeId}-${index}-`));
  },
  /** Registers all ids. Returns the time at which the registration started. */
  register: () => inChunks((id) => cluster.registerConnection(id, {}, sink)),
  unregister: () => inChunks((id) => cluster.unregisterConnection(id)),
  /**
   * Waits until this node's directory holds `total` connections. Returns the time when that count was
   * reached.
   */
  seen: (total: number) => seen(total),
  dropped: (total: number) => dropped(total),
  usage: (): Usage => ({ cpuMs: cpuMs(), bytesSent: cluster.stats().links.bytesSent }),
  peersUp: () => cluster.view().nodes.filter(({ status }) => status === "up").length,
  memory: () => liveMemory(),
}, async () => {
  // Do not wait for the clients to move to another node: they are fake and never move.
  await cluster.shutdown({ force: true });
  await listener.close();
});

/**
 * Returns a 36-character id that starts with `beginning`. Avoids string concatenation, because the JavaScript
 * engine would keep the parts in memory (as a rope).
 */
function idOf(beginning: string): string {
  const codes: number[] = [];
  for (let at = 0; at < ID_CHARS; at++) {
    codes.push(at < beginning.length ? beginning.charCodeAt(at) : 97 + at % 26);
  }
  return String.fromCharCode(...codes);
}

async function inChunks(each: (id: string) => void): Promise<number> {
  const began = now();
  for (let first = 0; first < ids.length; first += CHUNK) {
    const end = Math.min(first + CHUNK, ids.length);
    for (let index = first; index < end; index++) each(ids[index] ?? "");
    await new Promise((resolve) => setImmediate(resolve));
  }
  return began;
}

async function seen(total: number): Promise<number> {
  const deadline = now() + SEEN_MS_MAX;
  while (cluster.view().connections.total !== total) {
    if (now() > deadline) {
      throw new Error(`this node knows ${cluster.view().connections.total} connections instead of ${total}`);
    }
    await new Promise((resolve) => setTimeout(resolve, POLL_MS));
  }
  return now();
}

async function dropped(total: number): Promise<Drop> {
  let longestPauseMs = 0;
  let last = now();
  const ticks = setInterval(() => {
    const tick = now();
    longestPauseMs = Math.max(longestPauseMs, tick - last - 1);
    last = tick;
  }, 1);
  const at = await seen(total);
  await new Promise((resolve) => setTimeout(resolve, AFTER_DROP_MS));
  clearInterval(ticks);
  return { at, longestPauseMs };
}
