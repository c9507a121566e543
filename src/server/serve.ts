import { FlotillaError, shown } from "../lib/errors.ts";
import { isLoopback } from "../lib/net/loopback.ts";
import type { Listener } from "./sockets/contract.ts";
import { checkOptions } from "../lib/option_rules.ts";
import {
  HOSTNAME_DEFAULT,
  listen,
  listenForMessagesOf,
  SERVER_RULES,
  type ServerOptions,
} from "./sockets/listen.ts";
import { resolveLimits } from "./sockets/limits.ts";
import { refuseStrangers } from "./nodes.ts";
import { flotillaRoutes, nodeRoutes, publicRoutes, ROUTE_RULES, withAllRoutes } from "./routes.ts";
import type { ClientRouteOptions } from "./protocols.ts";
import type { ClusterManager } from "../node/manager.ts";

/** The options of `serve()`: where to listen, and the options of `flotillaRoutes()`. */
export interface ServeOptions extends ClientRouteOptions, ServerOptions {
  /**
   * The port for connections from other nodes. If you set it, nodes can no longer connect at `port`, and you
   * can use a firewall to restrict `clusterPort` to the nodes. Uses mutual TLS if the cluster has the option
   * `nodeTls`. Pass 0 to choose a free port. Default: nodes and clients share `port`.
   */
  readonly clusterPort?: number | undefined;
}

/** A server that `serve()` has started. */
export interface NodeListener extends Listener {
  /** The port at which other nodes connect. */
  readonly clusterPort: number;
}

/**
 * Serves a node: its clients, the other nodes and the HTTP API.
 *
 * @throws FlotillaError `invalid-option`
 * - for a wrong option, or if the server cannot listen on the address
 * - if the cluster has the option `dev` and other machines can reach the address
 */
export async function serve(cluster: ClusterManager, options: ServeOptions): Promise<NodeListener> {
  checkServeOptions(cluster, options);
  const { clock, logger } = cluster.node;
  const {
    hostname = HOSTNAME_DEFAULT,
    port,
    clusterPort,
    tls,
    heartbeatTimeoutMs,
    limits,
    trustProxy,
    compress,
    ...routes
  } = options;
  const common = { hostname, clock, logger, heartbeatTimeoutMs, limits, trustProxy };
  const routesOfPort = clusterPort === undefined ? flotillaRoutes : publicRoutes;
  const refuse = refuseStrangers(cluster);
  const bytesMax = Math.max(0, ...(routes.protocols ?? []).map(({ messageBytesMax = 0 }) => messageBytesMax));
  const listener = await listenForMessagesOf(bytesMax, {
    ...common,
    port,
    tls,
    compress,
    fetch: routesOfPort(cluster, withAllRoutes(routes)).fetch,
    refuse: clusterPort === undefined ? refuse : undefined,
  });
  const nodeTls = clusterPort === undefined ? tls : cluster.node.options.nodeTls ?? tls;
  const forNodes = clusterPort === undefined ? listener : await listen({
    ...common,
    port: clusterPort,
    tls: nodeTls,
    fetch: nodeRoutes(cluster, routes.path).fetch,
    refuse,
  })
    .catch(
      async (thrown) => {
        await listener.close();
        throw thrown;
      },
    );
  cluster.node.endpoint.listening(listener.port, tls !== undefined, {
    port: forNodes.port,
    usesTls: nodeTls !== undefined,
  });
  return {
    ...listener,
    clusterPort: forNodes.port,
    close: async () => void await Promise.all([listener.close(), forNodes.close()]),
  };
}

/** Throws `invalid-option` if `serve()` cannot use `options`. */
export function checkServeOptions(cluster: ClusterManager, options: ServeOptions): void {
  const rules = { ...ROUTE_RULES, ...SERVER_RULES, clusterPort: SERVER_RULES.port };
  checkOptions<ServeOptions>(options, rules, ["apiToken", "apiTokens"]);
  const { dev } = cluster.node.options;
  const { acceptor } = cluster.node.endpoint;
  const { hostname = HOSTNAME_DEFAULT, clusterPort } = options;
  if (dev && !isLoopback(hostname)) {
    const rule = "other machines reach this address, and a node with the option dev trusts every request; " +
      "listen on 127.0.0.1 or leave out dev";
    throw new FlotillaError("invalid-option", `cannot serve on ${shown(hostname)}: ${rule}`);
  }
  if (clusterPort !== undefined && acceptor === null) {
    const rule = "the nodes communicate through a broker and do not connect to each other; leave it out";
    throw new FlotillaError("invalid-option", `cannot use clusterPort ${clusterPort}: ${rule}`);
  }
  resolveLimits(options.limits);
}
