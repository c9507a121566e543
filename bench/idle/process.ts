/**
 * A worker process of the benchmark, which `trial.ts` starts as `process.ts ROLE ORDER`. ROLE is flotilla,
 * bare or clients, and ORDER is an `Order` as JSON.
 */
import process from "node:process";
import { createCluster, serve } from "../../mod.ts";
import { connectionIdsOf } from "../messages/contract.ts";
import { serveBare } from "../support/bare_servers.ts";
import { liveMemory } from "../support/live_memory.ts";
import { connectRawClients } from "../support/raw_clients.ts";
import { cpuMs, serveCommands } from "../support/worker.ts";

export interface Order {
  /** The URL to which the clients connect. Empty if this process is a server. */
  readonly url: string;
  readonly connections: number;
}

/** The default of the option `heartbeatTimeoutMs`: a node disconnects clients that are silent for 25 s. */
const IDLE_TIMEOUT_S = 25;
const HOST = "127.0.0.1";

const [role = "", order = "{}"] = process.argv.slice(2);
const { url, connections } = JSON.parse(order) as Order;

switch (role) {
  case "flotilla":
    await beFlotilla();
    break;
  case "bare":
    await beBare();
    break;
  case "clients":
    await beClients();
    break;
  default:
    throw new Error(`unknown role "${role}": must be flotilla, bare or clients`);
}

async function beFlotilla(): Promise<void> {
  const cluster = createCluster({ nodeId: "idle", dev: true });
  const listener = await serve(cluster, { port: 0 });
  await cluster.start();
  const commands = { connected: () => cluster.view().connections.local, memory: () => liveMemory(), cpuMs };
  await serveCommands(`ws://${HOST}:${listener.port}/ws`, commands, async () => {
    await cluster.shutdown();
    await listener.close();
  });
}

async function beBare(): Promise<void> {
  // Store the sockets, as every real server must. Otherwise the comparison of memory would be unfair.
  const sockets = new Map<string, unknown>();
  const server = await serveBare(
    { opened: (socket, id) => void sockets.set(id ?? "", socket), message() {} },
    IDLE_TIMEOUT_S,
  );
  const commands = { connected: () => sockets.size, memory: () => liveMemory(), cpuMs };
  await serveCommands(`ws://${HOST}:${server.port}/`, commands, () => server.stop());
}

async function beClients(): Promise<void> {
  const clients = await connectRawClients(url, connectionIdsOf(connections));
  await serveCommands({}, { closed: () => clients.closed }, async () => clients.close());
}
