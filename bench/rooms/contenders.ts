/** The servers that this benchmark compares. Three servers form a cluster, and all clients are in one room. */
import { createCluster, type Identity, serve } from "../../mod.ts";
import { serveBare, type ServerEnd } from "../support/bare_servers.ts";

export const CONTENDERS = ["flotilla", "bare", "socket.io"] as const;
export type Contender = (typeof CONTENDERS)[number];

export interface RoomServer {
  /** Where clients connect. */
  readonly clientUrl: string;
  /** The URL at which other servers connect to this one. Empty if the servers do not connect directly. */
  readonly peerUrl: string;
  /** Sends a text message to all clients of all servers. */
  publish(text: string): unknown;
  stop(): Promise<void>;
}

export interface ServerOptions {
  readonly name: string;
  /** The `peerUrl` of the server that started first. Empty if this server is the first. */
  readonly firstUrl: string;
  readonly redisUrl: string;
}

const HOST = "127.0.0.1";
const ROOM = "room";
/** The id with which one bare server connects to another. */
const PEER_ID = "peer";

export function startServer(contender: Contender, options: ServerOptions): Promise<RoomServer> {
  switch (contender) {
    case "flotilla":
      return startFlotilla(options);
    case "bare":
      return startBare(options);
    case "socket.io":
      return startSocketIoRoom(options);
  }
}

async function startFlotilla({ name, firstUrl }: ServerOptions): Promise<RoomServer> {
  const cluster = createCluster({ nodeId: name, nodes: firstUrl === "" ? [] : [firstUrl], dev: true });
  const authenticate = ({ url }: Request): Identity => ({
    connectionId: new URL(url).searchParams.get("id") ?? "",
    channels: { [ROOM]: {} },
  });
  const listener = await serve(cluster, { port: 0, authenticate });
  await cluster.start();
  const peerUrl = `ws://${HOST}:${listener.port}`;
  const room = cluster.channel(ROOM);
  return {
    peerUrl,
    clientUrl: `${peerUrl}/ws`,
    publish: (text) => room.publish(text),
    async stop() {
      await cluster.shutdown({ force: true });
      await listener.close();
    },
  };
}

/**
 * Starts a minimal server that loops over its clients to send each message. The first of the three servers
 * also forwards each message to the other two. Failures are not handled.
 */
async function startBare({ firstUrl }: ServerOptions): Promise<RoomServer> {
  const clients = new Set<ServerEnd>();
  const peers = new Set<ServerEnd>();
  const server = await serveBare({
    opened: (socket, id) => void (id === PEER_ID ? peers : clients).add(socket),
    message() {},
  });
  const toClients = (text: string): void => {
    for (const client of clients) client.send(text);
  };
  if (firstUrl !== "") {
    const toFirst = new WebSocket(`${firstUrl}?id=${PEER_ID}`);
    toFirst.onmessage = ({ data }) => toClients(String(data));
    await new Promise((resolve) => toFirst.onopen = resolve);
  }
  const url = `ws://${HOST}:${server.port}/`;
  return {
    peerUrl: url,
    clientUrl: url,
    publish(text) {
      for (const peer of peers) peer.send(text);
      toClients(text);
    },
    stop: () => server.stop(),
  };
}

async function startSocketIoRoom({ redisUrl }: ServerOptions): Promise<RoomServer> {
  const { startSocketIo } = await import("../support/socket_io_server.ts");
  const { server, listen, stop } = await startSocketIo(redisUrl, "pub/sub");
  server.on("connection", (socket) => void socket.join(ROOM));
  return {
    peerUrl: "",
    clientUrl: `ws://${HOST}:${await listen()}/socket.io/?EIO=4&transport=websocket`,
    publish: (text) => server.to(ROOM).emit("m", text),
    stop,
  };
}
