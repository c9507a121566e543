/**
 * Socket.IO servers for tests. Each server has one client and runs on its own node. A `MemoryHub` connects
 * the nodes.
 */
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { Server, type ServerOptions, type Socket as ServerSocket } from "socket.io";
import { io as connect, type Socket as Client } from "socket.io-client";
import { type ClusterOptions, createCluster, type ServableCluster } from "../../../mod.ts";
import { createAdapter } from "../../../src/addons/socket_io/mod.ts";
import { MemoryHub, seededRandom, systemClock } from "../../../src/testing.ts";
import { until } from "../../support/until.ts";

export interface TestServer {
  readonly io: Server;
  readonly cluster: ServableCluster;
  readonly url: string;
  /** The client that is connected to this server. */
  readonly client: Client;
  /** The client's socket on the server. */
  readonly socket: ServerSocket;
}

/** Starts a Socket.IO server on a node, and connects a client. */
export async function startServer(
  cluster: ServableCluster,
  options: Partial<ServerOptions> = {},
): Promise<TestServer> {
  const http = createServer();
  const io = new Server(http, {
    adapter: createAdapter(cluster),
    transports: ["websocket"],
    serveClient: false,
    ...options,
  });
  await new Promise<void>((resolve) => http.listen(0, "127.0.0.1", resolve));
  const url = `http://127.0.0.1:${(http.address() as AddressInfo).port}`;
  const connected = new Promise<ServerSocket>((resolve) => io.once("connection", resolve));
  const client = connectTo(url);
  return { io, cluster, url, client, socket: await connected };
}

export function connectTo(url: string): Client {
  return connect(url, { transports: ["websocket"], forceNew: true, reconnection: false });
}

export class TestServers implements AsyncDisposable {
  readonly hub: MemoryHub = new MemoryHub({ clock: systemClock, random: seededRandom(1) });
  readonly all: TestServer[] = [];
  readonly #clusters: ServableCluster[] = [];

  /** Starts servers on the nodes a, b and c. */
  static async three(options: Partial<ClusterOptions> = {}): Promise<
    TestServers & { readonly all: [TestServer, TestServer, TestServer] }
  > {
    const servers = new TestServers();
    for (const nodeId of ["a", "b", "c"]) await servers.start(nodeId, options);
    return servers as TestServers & { readonly all: [TestServer, TestServer, TestServer] };
  }

  /** Starts a node with a server, and waits until it is connected to all others. */
  async start(nodeId: string, options: Partial<ClusterOptions> = {}): Promise<TestServer> {
    const transportType = this.hub.transport(nodeId);
    const cluster = createCluster({
      nodeId,
      transportType,
      dev: true,
      seal: "never",
      raft: false,
      ...options,
    });
    this.#clusters.push(cluster);
    await cluster.start();
    const isConnected = ({ view }: { view: ServableCluster["view"] }): boolean =>
      view().nodes.filter(({ status }) => status === "up").length === this.#clusters.length;
    await until(
      "all nodes are connected",
      () => this.#clusters.every((each) => isConnected({ view: () => each.view() })),
    );
    return await this.add(cluster);
  }

  /** Starts another server on a node. */
  async add(cluster: ServableCluster): Promise<TestServer> {
    const server = await startServer(cluster);
    this.all.push(server);
    return server;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const { client } of this.all) client.disconnect();
    await Promise.all(this.all.map(({ io }) => io.close()));
    await Promise.all(this.#clusters.map((cluster) => cluster.shutdown({ force: true })));
  }
}

/** Records the payloads of `event` that each client receives. */
export function heardBy(servers: readonly Pick<TestServer, "client">[], event: string): unknown[][] {
  return servers.map(({ client }) => {
    const heard: unknown[] = [];
    client.on(event, (value: unknown) => void heard.push(value));
    return heard;
  });
}
