/** Nodes with real sockets, and SDK clients that record what happens to them, for the tests of moves. */
import net from "node:net";
import {
  type ClusterOptions,
  connect,
  type ConnectOptions,
  type FlotillaClient,
  type ServeOptions,
  silentLogger,
} from "../../mod.ts";
import { type ServedNode, serveNode } from "./served_node.ts";
import { until } from "./until.ts";
import { userIn } from "./identity.ts";

export interface Recorded {
  readonly client: FlotillaClient;
  /** The events of the connection, such as `disconnect 1001` or `moved to b`. */
  readonly events: string[];
  /** The direct messages, and the publications of all channels that were passed to `listen()`. */
  readonly got: string[];
  listen(channel: string): ReturnType<FlotillaClient["channel"]>;
}

export class MoveCluster implements AsyncDisposable {
  readonly nodes = new Map<string, ServedNode>();
  /** What `onMessage` has handled on any node, by connectionId. */
  readonly heard = new Map<string, string[]>();
  readonly #stack = new AsyncDisposableStack();
  readonly #options: Partial<ClusterOptions>;
  readonly #serveOptions: Partial<ServeOptions>;

  constructor(options: Partial<ClusterOptions> = {}, serveOptions: Partial<ServeOptions> = {}) {
    this.#options = options;
    this.#serveOptions = serveOptions;
  }

  /** Starts a node, and waits until all nodes know its URL. A client is the user that `?user=` names. */
  async start(
    nodeId: string,
    options: Partial<ClusterOptions> = {},
    serveOptions: Partial<ServeOptions> = {},
  ): Promise<ServedNode> {
    const node = this.#stack.use(
      await serveNode({
        nodeId,
        raft: false,
        secret: "only the nodes know",
        logger: silentLogger,
        nodes: this.#running.map(({ url }) => url),
        channels: { "room*": { presence: true, leaveDelayMs: 0 } },
        ...this.#options,
        ...options,
      }, {
        authenticate: userIn("user"),
        authorize: () => true,
        onMessage: (id, data) => this.hear(id, data),
        ...this.#serveOptions,
        ...serveOptions,
      }),
    );
    this.nodes.set(nodeId, node);
    const knowsAll = ({ cluster }: ServedNode): boolean =>
      cluster.view().nodes.filter(({ status, publicUrl }) => status === "up" && publicUrl !== null).length ===
        this.#running.length;
    await until(
      "the nodes know each other",
      () => node.cluster.ready && this.#running.every(knowsAll),
    );
    return node;
  }

  hear(connectionId: string, data: unknown): void {
    if (!this.heard.has(connectionId)) this.heard.set(connectionId, []);
    this.heard.get(connectionId).push(String(data));
  }

  get #running(): ServedNode[] {
    return [...this.nodes.values()].filter(({ cluster }) => cluster.running);
  }

  async connect(url: string, options: ConnectOptions = {}): Promise<Recorded> {
    const client = await connect(url, { logger: silentLogger, reconnectDelayMs: 20, ...options });
    this.#stack.defer(() => client.close());
    const events: string[] = [], got: string[] = [];
    client.on("message", (data) => void got.push(String(data)));
    client.on("disconnect", ({ code }) => void events.push(`disconnect ${code}`));
    client.on(
      "reconnect",
      ({ nodeId, moved }) => void events.push(`${moved ? "moved" : "reconnected"} to ${nodeId}`),
    );
    client.on("close", ({ code }) => void events.push(`close ${code}`));
    // The reply shows that the node has read the client's capabilities.
    await client.channel("none").unsubscribe();
    const listen = (name: string) => {
      client.channel(name).on("message", (data) => void got.push(String(data)));
      return client.channel(name);
    };
    return { client, events, got, listen };
  }

  /** Starts a TCP load balancer, and resolves with its URL. `choose` names the node for each new socket. */
  async balance(choose: () => string): Promise<string> {
    const sockets = new Set<net.Socket>();
    const server = net.createServer({ noDelay: true }, (near) => {
      const far = net.connect({
        port: this.nodes.get(choose()).listener.port,
        host: "127.0.0.1",
        noDelay: true,
      });
      for (const [from, to] of [[near, far], [far, near]]) {
        sockets.add(from);
        from.on("error", () => to.destroy()).pipe(to);
      }
    });
    await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
    this.#stack.defer(() => {
      for (const socket of sockets) socket.destroy();
      server.close();
    });
    return `ws://127.0.0.1:${(server.address() as net.AddressInfo).port}`;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#stack.disposeAsync();
  }
}
