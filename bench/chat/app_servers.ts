/** The servers of the scenarios `app`: users sign in with a JWT, see who is in their room, and can catch up. */
import { APP_HISTORY, HOST, JWT_SECRET, NODE_SECRET, roomOf, type ServerOrder } from "./contract.ts";

/** Resolves with the port. */
export async function startFlotillaApp({ port, urls, store = "embedded" }: ServerOrder): Promise<number> {
  const { createCluster, serve } = await import("../../mod.ts");
  const { jwt } = await import("../../src/addons/jwt/mod.ts");
  const cluster = createCluster({
    nodeId: `node-${port}`,
    secret: NODE_SECRET,
    seal: "always",
    channels: { "r*": { presence: true, history: APP_HISTORY } },
    ...store === "embedded"
      ? { nodeAddress: HOST, nodes: [...urls], allowInMemory: true }
      : { engine: store },
  });
  await serve(cluster, {
    port,
    hostname: HOST,
    // The clients answer no pings.
    heartbeatTimeoutMs: 900_000,
    // All clients have the same address, and the other contenders do not limit rates either.
    limits: { messagesPerSecond: 1e6, connections: 20_000, newConnectionsPerSecond: false },
    ...jwt({ secret: JWT_SECRET }),
  });
  await cluster.start();
  return port;
}

/** Resolves with the port. Socket.IO has no presence, so the server tells the room of joins and leaves. */
export async function startSocketIoApp(redisUrl: string, rooms: number): Promise<number> {
  const { startSocketIo } = await import("../support/socket_io_server.ts");
  const { jwtVerify } = await import("jose");
  const history = { entries: rooms * APP_HISTORY.entries, ageMs: APP_HISTORY.ageMs };
  const { server, listen } = await startSocketIo(redisUrl, "streams", history),
    key = new TextEncoder().encode(JWT_SECRET);
  server.use((socket, next) =>
    void jwtVerify(socket.handshake.auth["token"], key).then(({ payload }) => {
      socket.data = payload;
      next();
    }, next)
  );
  server.on("connection", (socket) => {
    const { sub: userId, channels } = socket.data as { sub: string; channels: object },
      rooms = Object.keys(channels);
    void socket.join(rooms);
    socket.to(rooms).emit("join", userId);
    socket.on("disconnect", () => server.to(rooms).emit("leave", userId));
    socket.on("m", (text: string, acknowledge: () => void) => {
      if (socket.rooms.has(roomOf(text))) server.to(roomOf(text)).emit("m", userId, text);
      acknowledge();
    });
  });
  return await listen();
}
