/**
 * Preloaded into the process that runs Socket.IO's own tests (see upstream.verify.ts). Starts three nodes,
 * and provides `adapterFor()`, with which those tests create their adapters.
 */
import { createServer } from "node:http";
import { createRequire } from "node:module";
import net, { type AddressInfo } from "node:net";
import { join } from "node:path";
import process from "node:process";
import type { Clock, Timer } from "../../../src/lib/clock.ts";
import {
  type AdapterCluster,
  createAdapter,
  type SocketIoNamespace,
} from "../../../src/addons/socket_io/mod.ts";
import { type ServedNode, serveNode } from "../../support/served_node.ts";
import { until } from "../../support/until.ts";

// Bind the servers of Socket.IO's tests to loopback. By default they would listen on all addresses.
const { listen } = net.Server.prototype;
Object.assign(net.Server.prototype, {
  listen(this: net.Server, ...args: unknown[]) {
    const listener = args.find((each) => typeof each === "function");
    return Reflect.apply(listen, this, typeof args[0] === "function" ? [0, "127.0.0.1", listener] : args);
  },
});

/**
 * Creates a node's adapter for Socket.IO's own tests. `members` holds the extra adapter properties that these
 * tests use.
 */
class WatchedNode {
  readonly createAdapter: ReturnType<typeof createAdapter>;
  readonly members: object;

  constructor({ cluster }: ServedNode) {
    let asking = 0;
    const { clock } = cluster.node;
    /** The adapter has one timer for each event that waits for acknowledgements. */
    const timers = new Set<Timer>();
    const timer: Clock["timer"] = (delayMs, fire) => {
      const started = clock.timer(delayMs, fire);
      if (delayMs > 0) timers.add(started);
      return { cancel: () => (timers.delete(started), started.cancel()) };
    };
    const members = {
      /** The tests set this to true to see what happens when a message cannot be sent. */
      shouldFailPublish: false,
      /** The number of pending requests to other nodes. */
      requests: {
        get size(): number {
          return asking;
        },
      },
      /** The number of broadcasts that still wait for acknowledgements. */
      ackRequests: timers,
    };
    const watched: AdapterCluster = {
      nodeId: cluster.nodeId,
      node: { ...cluster.node, clock: { ...clock, timer } },
      requestNode: cluster.requestNode,
      async requestNodes(...args) {
        if (members.shouldFailPublish) throw new Error("publish failed");
        asking++;
        return await cluster.requestNodes(...args).finally(() => asking--);
      },
      onNodeRequest: cluster.onNodeRequest,
    };
    this.createAdapter = createAdapter(watched);
    this.members = members;
  }
}

const seed = await serveNode({ nodeId: "a", dev: true });
const others = await Promise.all(
  ["b", "c"].map((nodeId) => serveNode({ nodeId, nodes: [seed.url], dev: true })),
);
const served = [seed, ...others];
await until(
  "all nodes are connected",
  () =>
    served.every(({ cluster }) => cluster.view().nodes.filter(({ status }) => status === "up").length === 3),
);
const nodes = served.map((each) => new WatchedNode(each));

/** The node of each Socket.IO server. Every test starts three servers, each on a different node. */
const nodeOf = new Map<unknown, WatchedNode>();

function adapterFor(namespace: SocketIoNamespace & { readonly server: unknown }): unknown {
  const node = nodeOf.get(namespace.server) ?? nodes[nodeOf.size % nodes.length] as WatchedNode;
  nodeOf.set(namespace.server, node);
  const adapter: object = Reflect.construct(node.createAdapter, [namespace]);
  for (const name of Object.keys(node.members)) {
    Object.defineProperty(adapter, name, {
      get: () => Reflect.get(node.members, name),
      set: (value) => Reflect.set(node.members, name, value),
    });
  }
  return adapter;
}

Object.assign(globalThis, { adapterFor });

// The warm-up must use the same copy of Socket.IO as the tests. That copy is in the working directory.
const load = createRequire(join(process.cwd(), "package.json"));
const { Server } = load("socket.io") as typeof import("socket.io");
const { io: connect } = load("socket.io-client") as typeof import("socket.io-client");

/** Starts a Socket.IO server on `node`, with one client that acknowledges each `warm-up` event. */
async function serveOneClient(node: WatchedNode) {
  const http = createServer();
  const server = new Server(http, { adapter: node.createAdapter });
  await new Promise<void>((resolve) => http.listen(resolve));
  const client = connect(`http://127.0.0.1:${(http.address() as AddressInfo).port}`);
  client.on("warm-up", (acknowledge: (value: number) => void) => acknowledge(1));
  await new Promise((resolve) => server.once("connection", resolve));
  return { server, client };
}

// Warm up the JIT compiler. Two tests allow only 50 ms for a broadcast with acknowledgements. A cold broadcast can
// take longer, because all nodes, servers and clients share this thread.
for (let round = 0; round < 30; round++) {
  const pairs = await Promise.all(nodes.map(serveOneClient));
  await Promise.all(pairs.map(({ server }) => server.timeout(10_000).emitWithAck("warm-up")));
  for (const { client } of pairs) client.disconnect();
  await Promise.all(pairs.map(({ server }) => server.close()));
}
