import type { AddressInfo } from "node:net";
import type { Hono } from "hono";
import type { ServerBindings } from "../../src/server/sockets/contract.ts";
import type { HostedOptions } from "../../src/server/routes.ts";
import type { ClusterManager } from "../../src/node/manager.ts";

/** The functions under test, imported from either the source tree or the installed package. */
type Library = Pick<typeof import("../../mod.ts"), "acceptor" | "attach" | "bunSockets">;

/** The server of an application. */
export interface OwnServer {
  readonly port: number;
  close(): unknown;
}

/** Serves a Hono app with `Bun.serve()`, `Deno.serve()` or, on Node, `@hono/node-server`. */
export async function serveApp(
  app: Hono<ServerBindings>,
  cluster: ClusterManager,
  routeOptions: HostedOptions,
  { attach, bunSockets }: Pick<Library, "attach" | "bunSockets">,
): Promise<OwnServer> {
  const options = { port: 0, hostname: "127.0.0.1" };
  if ("Bun" in globalThis) {
    const server = Bun.serve({ ...options, fetch: app.fetch, websocket: bunSockets() });
    return { port: server.port ?? 0, close: () => server.stop(true) };
  }
  if ("Deno" in globalThis) {
    // Stop the server with an AbortSignal: `shutdown()` would wait for clients that disconnected before their
    // upgrade.
    const end = new AbortController();
    const server = Deno.serve({ ...options, signal: end.signal, onListen() {} }, app.fetch);
    return { port: server.addr.port, close: () => end.abort() };
  }
  const { serve } = await import("@hono/node-server");
  const server = await new Promise<ReturnType<typeof serve>>((resolve) => {
    const started = serve({ ...options, fetch: app.fetch }, () => resolve(started));
  });
  attach(cluster, server, routeOptions);
  return { port: (server.address() as AddressInfo).port, close: () => server.close() };
}

/** Starts a server that upgrades WebSockets itself and gives them to the cluster as the connection "alice". */
export async function serveSockets(
  cluster: ClusterManager,
  { acceptor, bunSockets }: Pick<Library, "acceptor" | "bunSockets">,
): Promise<OwnServer> {
  const accept = acceptor(cluster, { onMessage: (id, data) => cluster.routeText(id, `echo ${data}`) });
  const identity = { connectionId: "alice" };
  const options = { port: 0, hostname: "127.0.0.1" };
  if ("Bun" in globalThis) {
    const server = Bun.serve({
      ...options,
      fetch: (request, server) => server.upgrade(request, { data: request }) ? undefined : new Response(),
      websocket: bunSockets({ open: (ws) => accept(ws, ws.data as unknown as Request, identity) }),
    });
    return { port: server.port ?? 0, close: () => server.stop(true) };
  }
  if ("Deno" in globalThis) {
    const server = Deno.serve({ ...options, onListen() {} }, (request) => {
      const handshake = { url: request.url, headers: new Headers(request.headers) };
      const protocol = request.headers.get("sec-websocket-protocol")?.split(",")[0];
      const { socket, response } = Deno.upgradeWebSocket(request, protocol === undefined ? {} : { protocol });
      accept(socket, handshake, identity);
      return response;
    });
    return { port: server.addr.port, close: () => server.shutdown() };
  }
  const { WebSocketServer } = await import("ws");
  const server = new WebSocketServer({ port: 0, host: "127.0.0.1" });
  server.on("connection", (socket, request) => accept(socket, request, identity));
  await new Promise((resolve) => server.on("listening", resolve));
  return { port: (server.address() as AddressInfo).port, close: () => server.close() };
}
