/**
 * A server, which `servers.ts` starts as `server.ts ORDER`. ORDER is an `Order` as JSON. A client names its user and
 * its room in the URL, and the server publishes each message in the room with which the message begins.
 */
import process from "node:process";
import type { Cluster } from "../../mod.ts";
import { liveMemory } from "../support/live_memory.ts";
import { type Commands, cpuMs, serveCommands } from "../support/worker.ts";
import { HOST, listsNodes, type Order, PRESENCE_ROOM_SIZE, type Range, roomOf } from "./contract.ts";

const REGISTERING_MAX = 500;

const { kind, port, ports, redisUrl } = JSON.parse(process.argv[2] ?? "{}") as Order;
const commands = await (kind === "socket.io" ? startSocketIo() : startFlotilla());
// Nothing needs an orderly end: the clients have gone.
await serveCommands({}, { cpuMs, liveMemory, ...commands }, () => Promise.resolve());

async function startFlotilla(): Promise<Commands> {
  const { createCluster, serve } = await import("../../mod.ts");
  const cluster = createCluster({
    nodeId: `node-${port}`,
    nodeAddress: HOST,
    secret: "the secret of the nodes in the benchmark of growth",
    seal: "always",
    channels: { "presence:*": { presence: true } },
    ...kind === "mesh" ? {} : { engine: redisUrl },
    ...listsNodes(kind) ? { nodes: ports.map((each) => `ws://${HOST}:${each}`) } : {},
  });
  await serve(cluster, {
    port,
    hostname: HOST,
    // Socket.IO does not ping its clients during a run either.
    heartbeatTimeoutMs: 900_000,
    // All clients have the same address.
    limits: { newConnectionsPerSecond: false },
    authenticate({ url }) {
      const query = new URL(url).searchParams;
      return { userId: query.get("user") ?? "", channels: { [query.get("room") ?? ""]: {} } };
    },
    onMessage: (_connectionId, text) => cluster.channel(roomOf(text as string)).publish(text),
  });
  return {
    join: () => cluster.start(),
    isReady: () =>
      cluster.ready && cluster.view().nodes.filter(({ status }) => status === "up").length === ports.length,
    register: (range: Range) => register(cluster, range),
  };
}

/** Registers connections without sockets, each with a user of its own, and adds them to presence rooms. */
async function register(cluster: Cluster, { from, to }: Range): Promise<void> {
  let next = from;
  await Promise.all(Array.from({ length: REGISTERING_MAX }, async () => {
    while (next < to) {
      const number = next++, id = crypto.randomUUID();
      const sink = { bufferedBytes: 0, onDrain: undefined, send: () => true, close() {} };
      cluster.registerConnection(id, { userId: `user-${number}` }, sink);
      await cluster.channel(`presence:${Math.floor(number / PRESENCE_ROOM_SIZE)}`).add(id);
    }
  }));
}

async function startSocketIo(): Promise<Commands> {
  const { startSocketIo } = await import("../support/socket_io_server.ts");
  const { server, listen } = await startSocketIo(redisUrl, "sharded");
  server.on("connection", (socket) => {
    const { room, user } = socket.handshake.query;
    // A room for each user is how Socket.IO addresses users.
    void socket.join([room as string, user as string]);
    socket.on("m", (text: string) => server.to(roomOf(text)).emit("m", text));
  });
  await listen(port);
  return { join() {}, isReady: () => true };
}
