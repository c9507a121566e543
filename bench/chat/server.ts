/**
 * A chat server, which `contenders.ts` starts as `server.ts ORDER`. ORDER is a `ServerOrder` as JSON. A client names
 * its room in the URL, and the server publishes each message in the room with which the message begins.
 */
import process from "node:process";
import { liveMemory } from "../support/live_memory.ts";
import { cpuMs, serveCommands } from "../support/worker.ts";
import { startFlotillaApp, startSocketIoApp } from "./app_servers.ts";
import { HOST, NODE_SECRET, roomOf, type ServerOrder } from "./contract.ts";

const order = JSON.parse(process.argv[2] ?? "{}") as ServerOrder;
const { kind, port, urls, isBuilt, rooms = 1 } = order;
const [redisUrl = ""] = urls;
const start = {
  flotilla: startFlotilla,
  "flotilla-app": () => startFlotillaApp(order),
  "socket.io": startSocketIo,
  "socket.io-app": () => startSocketIoApp(redisUrl, rooms),
  "bun+redis": startBunWithRedis,
}[kind];
// Nothing needs an orderly end: the clients have gone.
await serveCommands(await start(), { cpuMs, residentBytes }, () => Promise.resolve());

async function residentBytes(): Promise<number> {
  return (await liveMemory()).residentBytes;
}

/** Starts a node as in production, with a secret and sealed links. Resolves with its port. */
async function startFlotilla(): Promise<number> {
  const main = isBuilt === true ? "../../dist/index.js" : "../../mod.ts";
  const { createCluster, serve } = await import(main) as typeof import("../../mod.ts");
  const cluster = createCluster({
    nodeId: `node-${port}`,
    nodeAddress: HOST,
    nodes: [...urls],
    secret: NODE_SECRET,
    seal: "always",
  });
  await serve(cluster, {
    port,
    hostname: HOST,
    concurrency: 100,
    // The clients answer no pings.
    heartbeatTimeoutMs: 900_000,
    // All clients have the same address, and the other contenders do not limit rates either.
    limits: {
      messagesPerSecond: 1e6,
      connections: 20_000,
      messageBytes: 4_096,
      newConnectionsPerSecond: false,
    },
    authenticate({ url }) {
      const query = new URL(url).searchParams;
      return {
        connectionId: query.get("id") ?? "",
        channels: { [query.get("room") ?? ""]: { publish: true } },
      };
    },
    authorize: () => true,
    onMessage: (_connectionId, text) => cluster.channel(roomOf(text as string)).publish(text),
  });
  await cluster.start();
  return port;
}

async function startSocketIo(): Promise<number> {
  const { startSocketIo } = await import("../support/socket_io_server.ts");
  const { server, listen } = await startSocketIo(redisUrl, "pub/sub");
  server.on("connection", (socket) => {
    void socket.join(socket.handshake.query["room"] as string);
    socket.on("m", (text: string) => server.to(roomOf(text)).emit("m", text));
  });
  return await listen();
}

/** What a user of Bun writes by hand: the runtime's own `publish`, and Redis between the servers. */
async function startBunWithRedis(): Promise<number> {
  const publisher = new Bun.RedisClient(redisUrl);
  const subscriber = new Bun.RedisClient(redisUrl);
  await Promise.all([publisher.connect(), subscriber.connect()]);
  const server = Bun.serve<string>({
    port: 0,
    hostname: HOST,
    fetch(request, server) {
      const data = new URL(request.url).searchParams.get("room") ?? "";
      return server.upgrade(request, { data }) ? undefined : new Response(null, { status: 400 });
    },
    websocket: {
      idleTimeout: 0,
      open: (socket) => void socket.subscribe(socket.data),
      message: (_socket, text) => void publisher.publish("all", text as string),
    },
  });
  await subscriber.subscribe("all", (text) => void server.publish(roomOf(text), text));
  return server.port ?? 0;
}
