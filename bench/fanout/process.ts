/**
 * A worker process of the benchmark, which `trial.ts` starts as `process.ts ROLE ORDER`. ROLE is owner,
 * sender, bare or clients, and ORDER is an `Order` as JSON. A batch is one message to each of the addressed
 * connections.
 */
import process from "node:process";
import { createCluster, serve } from "../../mod.ts";
import { bufferedBytes, serveBare, type ServerEnd } from "../support/bare_servers.ts";
import { connectionIdsOf } from "../messages/contract.ts";
import { connectRawClients } from "../support/raw_clients.ts";
import { calibratedClock } from "../support/wall_clock.ts";
import { cpuMs, serveCommands } from "../support/worker.ts";

export interface Order {
  /** The URL of the server to connect to. Empty unless the role of this process is `sender` or `clients`. */
  readonly url: string;
  /** The number of connected clients. */
  readonly connections: number;
  readonly payloadBytes: number;
}

export interface BatchesOrder {
  /** How many connections get each message. */
  readonly addressed: number;
  /** The maximum number of batches in flight. */
  readonly window: number;
  readonly ms: number;
}

/** The URLs of a server, for other nodes and for clients. */
export interface Urls {
  readonly peerUrl: string;
  readonly clientUrl: string;
}

/** How many batches were sent, and when the first one was sent. */
export interface Sent {
  readonly batches: number;
  /** When the first batch was sent, in milliseconds since the Unix epoch. */
  readonly began: number;
}

const HOST = "127.0.0.1";
/** How long the last messages may take to arrive. */
const ARRIVAL_MS_MAX = 20_000;
const POLL_MS = 1;

const [role = "", order = "{}"] = process.argv.slice(2);
const { url, connections, payloadBytes } = JSON.parse(order) as Order;
const connectionIds = connectionIdsOf(connections);
const payload = new Uint8Array(payloadBytes).fill(120);

switch (role) {
  case "owner":
    await beOwner();
    break;
  case "sender":
    await beSender();
    break;
  case "bare":
    await beBare();
    break;
  case "clients":
    await beClients();
    break;
  default:
    throw new Error(`unknown role "${role}": must be owner, sender, bare or clients`);
}

async function beOwner(): Promise<void> {
  const cluster = createCluster({ nodeId: "owner", dev: true });
  const listener = await serve(cluster, { port: 0 });
  await cluster.start();
  const origin = `ws://${HOST}:${listener.port}`;
  await serveCommands({ peerUrl: origin, clientUrl: `${origin}/ws` } satisfies Urls, { cpuMs }, async () => {
    await cluster.shutdown();
    await listener.close();
  });
}

async function beSender(): Promise<void> {
  const cluster = createCluster({ nodeId: "sender", nodes: [url] });
  await cluster.start();
  while (connectionIds.some((id) => cluster.getConnectionNodeId(id) === undefined)) await pause(10);
  const batch = async (ids: readonly string[]): Promise<void> => {
    for (const [id, arrived] of await cluster.routeMessages(ids, payload)) {
      if (!arrived) throw new Error(`a message to ${id} was not delivered`);
    }
  };
  await serveCommands({}, { cpuMs, batches: inWindow(batch) }, async () => void await cluster.shutdown());
}

/** Runs the baseline: a server that sends to its own sockets in a loop, as fast as they accept data. */
async function beBare(): Promise<void> {
  const sockets = new Map<string, ServerEnd>();
  const server = await serveBare({
    opened: (socket, id) => void sockets.set(id ?? "", socket),
    message() {},
  });
  const batch = async (ids: readonly string[]): Promise<void> => {
    let last: ServerEnd | undefined;
    for (const id of ids) {
      last = sockets.get(id);
      last?.send(payload);
    }
    do await turn(); while (last !== undefined && bufferedBytes(last) > 0);
  };
  const at = `ws://${HOST}:${server.port}/`;
  await serveCommands(
    { peerUrl: at, clientUrl: at } satisfies Urls,
    { cpuMs, batches: inWindow(batch) },
    () => server.stop(),
  );
}

/**
 * Returns the handler of the command `batches`. It keeps `window` calls of `send` in flight for `ms`
 * milliseconds.
 */
function inWindow(
  send: (ids: readonly string[]) => Promise<void>,
): (order: BatchesOrder) => Promise<Sent> {
  const now = calibratedClock();
  return async ({ addressed, window, ms }) => {
    const ids = connectionIds.slice(0, addressed);
    const began = now();
    let batches = 0;
    const line = async (): Promise<void> => {
      while (now() < began + ms) {
        batches++;
        await send(ids);
      }
    };
    await Promise.all(Array.from({ length: window }, line));
    return { batches, began };
  };
}

async function beClients(): Promise<void> {
  const now = calibratedClock();
  const clients = await connectRawClients(url, connectionIds);
  let taken = 0;
  /**
   * Waits until `messages` messages have arrived since the last call of `take()`. Returns the time at which
   * the last one arrived, in milliseconds since the Unix epoch.
   */
  const take = async (messages: number): Promise<number> => {
    const wanted = taken + messages;
    const deadline = now() + ARRIVAL_MS_MAX;
    while (clients.messages < wanted && now() < deadline) await pause(POLL_MS);
    const at = now();
    if (clients.messages !== wanted) {
      const missed = wanted - clients.messages;
      throw new Error(
        `${missed} of ${messages} messages did not arrive; ${clients.closed} clients lost their connection`,
      );
    }
    taken = wanted;
    return at;
  };
  await serveCommands({}, { cpuMs, take }, async () => clients.close());
}

function pause(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}

function turn(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}
