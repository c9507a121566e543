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
import { FlotillaError, shown } from "../lib/errors.ts";
import { having } from "../lib/option_rules.ts";
import type { SocketIoAdapter } from "../runtime/packages/socket_io_adapter.ts";
import { Acknowledgements } from "./acknowledgements.ts";
import { ClusterAdapter, type Message, type SocketIoNamespace } from "./adapter.ts";
import { type AdapterCluster, LocalServers } from "./local_servers.ts";

export type { AdapterCluster, SocketIoNamespace };

const factories = new WeakMap<AdapterCluster, (namespace: SocketIoNamespace) => ClusterAdapter>();

/**
 * Creates an adapter for Socket.IO 4.3 or newer. All servers whose adapter uses the same cluster work as one.
 * Several servers in one process can share a node. Nodes without Socket.IO get no events.
 *
 * @param cluster What `createCluster()` has returned. It can be started before or after this call.
 * @returns The value for the option `adapter` of a Socket.IO server, and for its method `adapter()`.
 * @throws FlotillaError `invalid-option`
 */
export function createAdapter(cluster: AdapterCluster): (namespace: SocketIoNamespace) => SocketIoAdapter {
  if (!having("requestNodes", "requestNode", "onNodeRequest")(cluster)) {
    const rule = "it must be what createCluster() returns";
    throw new FlotillaError("invalid-option", `cannot create an adapter for ${shown(cluster)}: ${rule}`);
  }
  const factory = factories.get(cluster) ?? factoryFor(cluster);
  factories.set(cluster, factory);
  return factory;
}

function factoryFor(cluster: AdapterCluster): (namespace: SocketIoNamespace) => ClusterAdapter {
  const servers = new LocalServers<Message>(cluster);
  const acknowledgements = new Acknowledgements(cluster, servers);
  // If the application sets the adapter twice, Socket.IO does not close the first one. Two adapters for one
  // namespace would act as two servers.
  const adapters = new WeakMap<SocketIoNamespace, ClusterAdapter>();
  // Socket.IO calls this function with `new`, so it cannot be an arrow function.
  return function (namespace) {
    const adapter = adapters.get(namespace) ??
      new ClusterAdapter(namespace, cluster, servers, acknowledgements);
    adapters.set(namespace, adapter);
    // Socket.IO 4.8.1 and older never call the adapter's `init()`.
    adapter.open();
    return adapter;
  };
}
