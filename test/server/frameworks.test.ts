/** Tests a node beside the routes and handlers of a framework. */
import { afterEach, describe, expect, test } from "bun:test";
import { attach, bunSockets, createCluster, flotillaRoutes, listen, serve, silentLogger } from "../../mod.ts";
import type { ClusterOptions, ServableCluster } from "../../mod.ts";
import { Hono } from "../../src/lib/runtime/packages/hono.ts";
import type { ServerBindings } from "../../src/server/sockets/contract.ts";
import { until } from "../support/until.ts";
import { serveApp } from "./own_server.ts";
import { RawClient } from "./raw_client.ts";
import { EVERYBODY } from "../support/identity.ts";

const secret = "a secret that is long enough for a test";
const ends: (() => unknown)[] = [];
afterEach(async () => {
  for (const end of ends.splice(0).reverse()) await end();
});

/** Returns a running node, and the warnings and errors that it logs from then on. */
async function started(options: ClusterOptions): Promise<{ cluster: ServableCluster; lines: string[] }> {
  const lines: string[] = [], note = (line: string): void => void lines.push(line);
  const cluster = createCluster({ ...options, logger: { ...silentLogger, warn: note, error: note } });
  ends.push(() => cluster.shutdown({ force: true }));
  await cluster.start();
  lines.length = 0;
  return { cluster, lines };
}

async function served(cluster: ServableCluster): Promise<number> {
  const listener = await serve(cluster, { port: 0, ...EVERYBODY });
  ends.push(() => listener.close());
  return listener.port;
}

async function handshake(port: number, headers: Record<string, string> = {}): Promise<number> {
  const client = await RawClient.connect(port, "/ws", headers);
  ends.push(() => client.destroy());
  await until("the handshake is answered", () => client.status !== 0);
  return client.status;
}

describe("flotillaRoutes() in an application's app", () => {
  /** Serves the routes before the application's, which answer 418. Returns what asks for `METHOD /path`. */
  async function mounted(cluster: ServableCluster, options: Parameters<typeof flotillaRoutes>[1]) {
    const app = new Hono<ServerBindings>().route("/", flotillaRoutes(cluster, { ...EVERYBODY, ...options }));
    app.all("*", async (c) => c.text(await c.req.text(), 418));
    const server = await serveApp(app, cluster, EVERYBODY, { attach, bunSockets });
    ends.push(() => server.close());
    const statusOf = async (line: string, headers: Record<string, string> = {}): Promise<number> => {
      const [method = "", path] = line.split(" ");
      const response = await fetch(`http://127.0.0.1:${server.port}${path}`, { method, headers });
      await response.arrayBuffer();
      return response.status;
    };
    return { port: server.port, statusOf };
  }

  test.each(["a secret", "dev"])("passes on what is none of its routes, with %s", async (mode) => {
    const { cluster, lines } = await started(mode === "dev" ? { dev: true } : { secret });
    const { statusOf } = await mounted(cluster, { apiToken: "token" });
    for (const line of ["GET /api/me", "GET /api", "PATCH /api/cluster", "GET /api/users/1/posts"]) {
      expect([line, await statusOf(line, { "x-forwarded-for": "192.0.2.1" })]).toEqual([line, 418]);
    }
    expect([cluster.stats().rejected.unauthorized, lines]).toEqual([0, []]);
    const refusal = await statusOf("HEAD /api/cluster", { "x-forwarded-for": "192.0.2.1" });
    expect(refusal).toBe(mode === "dev" ? 403 : 401);
  });

  test("moves the health checks and the API below apiPath, and leaves the clients' path", async () => {
    const { cluster } = await started({ secret });
    const options = { apiPath: "/flotilla", apiTokens: { token: "monitor" }, metrics: true } as const;
    const { port, statusOf } = await mounted(cluster, options);
    for (const path of ["/healthz", "/api/cluster", "/metrics"]) {
      const ask = (line: string) => statusOf(line, { authorization: "Bearer token" });
      expect([await ask(`GET ${path}`), await ask(`GET /flotilla${path}`)]).toEqual([418, 200]);
    }
    expect(await statusOf("GET /flotilla/api/cluster")).toBe(401);
    expect(await handshake(port)).toBe(101);
  });

  test("serves only clients and nodes with apiPath: false", async () => {
    const { cluster } = await started({ secret });
    const { port, statusOf } = await mounted(cluster, { apiPath: false });
    expect([await statusOf("GET /readyz"), await statusOf("POST /api/messages")]).toEqual([418, 418]);
    expect(await handshake(port)).toBe(101);
  });

  test("refuses a wrong apiPath, and routes that apiPath: false would drop", async () => {
    const { cluster } = await started({ secret });
    expect(() => flotillaRoutes(cluster, { apiPath: "flotilla/" })).toThrow("apiPath");
    expect(() => flotillaRoutes(cluster, { apiPath: false, logsPath: "/logs" })).toThrow("logsPath");
  });
});

test("a server with WebSocket handlers of its own works, or its log and /readyz name bunSockets()", async () => {
  const { cluster, lines } = await started({ dev: true });
  const { fetch: answer } = flotillaRoutes(cluster);
  // These handlers are like Elysia's. Only Bun has one set of handlers for all sockets of a server.
  const isBun = "Bun" in globalThis;
  const server = isBun
    ? Bun.serve<{ open?(ws: unknown): void }>({
      port: 0,
      hostname: "127.0.0.1",
      fetch: answer,
      websocket: { open: (ws) => ws.data.open?.(ws), message() {} },
    })
    : await listen({ port: 0, fetch: answer });
  ends.push(() => "stop" in server ? server.stop(true) : server.close());
  await handshake(server.port ?? 0);
  await until("the node has reacted", () => lines.length + cluster.view().connections.local > 0);
  expect(lines).toEqual(isBun ? [expect.stringContaining("bunSockets(")] : []);
  const readiness = await (await fetch(`http://127.0.0.1:${server.port}/readyz`)).text();
  expect(readiness.includes("bunSockets(")).toBe(isBun);
});

describe("a node with dev", () => {
  test("logs the remedy when it refuses a client behind a proxy", async () => {
    const { cluster, lines } = await started({ dev: true });
    expect(await handshake(await served(cluster), { "x-forwarded-for": "192.0.2.1" })).toBe(403);
    expect(lines).toEqual([expect.stringMatching(/proxy.*replace dev with a secret/)]);
  });

  test("logs the remedy when it cannot tell that the server listens on loopback", async () => {
    const { cluster, lines } = await started({ dev: true });
    expect((await flotillaRoutes(cluster).request("/ws")).status).toBe(403);
    expect(lines).toEqual([expect.stringMatching(/127\.0\.0\.1.*replace dev with a secret/)]);
  });

  test("logs the remedy when it refuses a web page at the API", async () => {
    const { cluster, lines } = await started({ dev: true });
    const headers = { origin: "http://localhost:5173" };
    const response = await fetch(`http://127.0.0.1:${await served(cluster)}/api/cluster`, { headers });
    await response.arrayBuffer();
    expect([response.status, lines]).toEqual([403, [expect.stringContaining("apiToken")]]);
  });
});

describe("a page on loopback, without dev", () => {
  test("may connect if its origin is the option publicUrl", async () => {
    const { cluster } = await started({ secret, publicUrl: "ws://localhost:3000" });
    const port = await served(cluster);
    expect(await handshake(port, { origin: "http://localhost:3000" })).toBe(101);
    expect(await handshake(port, { origin: "http://localhost:3001" })).toBe(403);
  });

  test("may connect from the default publicUrl only once the application has set it", async () => {
    const { cluster } = await started({ secret });
    const port = await served(cluster), page = { origin: `http://127.0.0.1:${port}` };
    expect(cluster.publicUrl).toBe(`ws://127.0.0.1:${port}`);
    expect(await handshake(port, page)).toBe(403);
    cluster.publicUrl = `ws://127.0.0.1:${port}`;
    expect(await handshake(port, page)).toBe(101);
  });

  test("may not connect from the publicUrl of a peer", async () => {
    const first = await started({ secret, publicUrl: "ws://localhost:3000" });
    const { cluster } = await started({ secret, nodes: [`ws://127.0.0.1:${await served(first.cluster)}`] });
    const port = await served(cluster);
    await until("the peer is known", () => cluster.view().nodes[1]?.publicUrl === "ws://localhost:3000");
    expect(await handshake(port, { origin: "http://localhost:3000" })).toBe(403);
  });
});
