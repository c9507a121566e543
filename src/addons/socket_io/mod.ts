/**
 * Lets several Socket.IO servers work as one, without Redis. The adapter reaches the clients of other servers
 * through a Flotilla cluster.
 *
 * ```ts
 * const io = new Server(httpServer, { adapter: createAdapter(cluster) });
 * io.emit("news", "hello, clients of all servers");
 * ```
 * @module
 */
import { FlotillaError, shown } from "../../lib/errors.ts";
import { checkOptions, having, whole } from "../../lib/option_rules.ts";
import type { SocketIoAdapter } from "../../lib/runtime/packages/socket_io_adapter.ts";
import { Acknowledgements } from "./acknowledgements.ts";
import { ANSWER_MS, ClusterAdapter, type Message, type SocketIoNamespace } from "./adapter.ts";
import { type AdapterCluster, LocalServers } from "./local_servers.ts";

export type { AdapterCluster, SocketIoNamespace };

/** The options of `createAdapter()`. */
export interface AdapterOptions {
  /** How long `fetchSockets()` and `serverSideEmitWithAck()` wait for other servers, in milliseconds. Default 5,000. */
  readonly requestsTimeout?: number | undefined;
}

type AdapterOf = (namespace: SocketIoNamespace, answerMs: number) => ClusterAdapter;

const HOUR_MS = 3_600_000;
const factories = new WeakMap<AdapterCluster, AdapterOf>();

/**
 * Creates an adapter for Socket.IO 4.3 or newer. All servers whose adapter uses the same cluster work as one.
 * Several servers in one process can share a node. Nodes without Socket.IO get no events.
 *
 * @param cluster What `createCluster()` has returned. It can be started before or after this call.
 * @returns The value for the option `adapter` of a Socket.IO server, and for its method `adapter()`.
 * @throws FlotillaError `invalid-option`
 */
export function createAdapter(
  cluster: AdapterCluster,
  options: AdapterOptions = {},
): (namespace: SocketIoNamespace) => SocketIoAdapter {
  if (!having("requestNodes", "requestNode", "onNodeRequest")(cluster)) {
    const rule = "it must be what createCluster() returns";
    throw new FlotillaError("invalid-option", `cannot create an adapter for ${shown(cluster)}: ${rule}`);
  }
  checkOptions<AdapterOptions>(options, {
    requestsTimeout: [whole(1, HOUR_MS), `milliseconds from 1 to ${HOUR_MS}`],
  });
  const { requestsTimeout = ANSWER_MS } = options;
  const factory = factories.get(cluster) ?? factoryFor(cluster);
  factories.set(cluster, factory);
  // Socket.IO calls this function with `new`, so it cannot be an arrow function.
  return function (namespace) {
    return factory(namespace, requestsTimeout);
  };
}

function factoryFor(cluster: AdapterCluster): AdapterOf {
  const servers = new LocalServers<Message>(cluster);
  const acknowledgements = new Acknowledgements(cluster, servers);
  // If the application sets the adapter twice, Socket.IO does not close the first one. Two adapters for one
  // namespace would act as two servers.
  const adapters = new WeakMap<SocketIoNamespace, ClusterAdapter>();
  return (namespace, answerMs) => {
    const adapter = adapters.get(namespace) ??
      new ClusterAdapter(namespace, cluster, servers, acknowledgements, answerMs);
    adapters.set(namespace, adapter);
    // Socket.IO 4.8.1 and older never call the adapter's `init()`.
    adapter.open();
    return adapter;
  };
}
