/**
 * Preloaded into the process that runs Socket.IO's own tests (see upstream.verify.ts). Starts three nodes,
 * and provides `adapterFor()`, with which those tests create their adapters.
 */
import net from "node:net";
import type { Clock, Timer } from "../../src/lib/clock.ts";
import { type AdapterCluster, createAdapter, type SocketIoNamespace } from "../../src/socket_io/mod.ts";
import { type ServedNode, serveNode } from "../support/served_node.ts";
import { until } from "../support/until.ts";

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
    const { clock } = cluster.serving;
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
      serving: { ...cluster.serving, clock: { ...clock, timer } },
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
