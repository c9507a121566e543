/** Ties the life of a node to that of a framework's HTTP server. */
import type { ClusterManager } from "../node/manager.ts";
import { describeThrown, FlotillaError, shown } from "../lib/errors.ts";
import { attach, type AttachOptions, type HttpServer } from "./attach.ts";

/** How long a stopping process waits for the application's requests before it shuts its node down. */
const REQUESTS_MS_MAX = 5_000;

/** What an application's module exports for `runOn()` and `flotilla/vite`: a node, and the options of `attach()`. */
export interface NodeModule extends AttachOptions {
  readonly cluster: ClusterManager;
}

/**
 * Attaches a node to `server`, starts it, and stops both at SIGTERM or SIGINT. The server closes first, and its requests
 * get up to 5 s, so that they can still publish. Then the node moves its clients away, and the process exits. That
 * cuts the application's own sockets and open responses, so their clients reconnect. It exits with 1 at the event `fatal`. For another order, or to close more, call `attach()`, `start()` and `shutdown()` yourself.
 *
 * @example
 * ```ts
 * await runOn(createServer(handler).listen(3000), { cluster, authenticate });
 * ```
 * @throws FlotillaError `invalid-option`, and the errors of `cluster.start()`
 */
export async function runOn(
  server: HttpServer & { close(closed: () => void): unknown },
  module: NodeModule,
): Promise<void> {
  const { cluster, ...options } = checkedModule(module);
  const { clock, logger, options: { dev } } = cluster.node;
  attach(cluster, server, options);
  const { exit, exitAtSignal } = await import("../lib/runtime/signals.ts");
  cluster.on("fatal", () => exit(1));
  exitAtSignal(async () => {
    cluster.node.channels.readers.endWithProcess();
    await new Promise<void>((resolve) => {
      server.close(() => resolve());
      // In development, the socket of hot reloading keeps the server open.
      clock.timer(dev ? 0 : REQUESTS_MS_MAX, resolve);
    });
    return await cluster.shutdown().then(() => 0, (thrown) => {
      logger.error("cannot shut down", describeThrown(thrown));
      return 1;
    });
  });
  if (!cluster.running) await cluster.start();
}

/** Returns `module`. Throws `invalid-option` if it has no node. */
export function checkedModule(module: NodeModule): NodeModule {
  if ((module as Partial<NodeModule> | undefined)?.cluster?.node !== undefined) return module;
  const rule = "it must have what createCluster() returns under the name cluster";
  throw new FlotillaError("invalid-option", `cannot run a node from ${shown({ ...module })}: ${rule}`);
}
