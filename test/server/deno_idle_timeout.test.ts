import { expect, test } from "bun:test";
import { createCluster, flotillaRoutes, silentLogger } from "../../mod.ts";
import { SUBPROTOCOL } from "../../src/protocol/sdk/frames.ts";
import { CLIENT_PING_SHARE, HEARTBEAT_TIMEOUT_MS_DEFAULT } from "../../src/lib/net/heartbeat.ts";

/** Returns the `idleTimeout` with which the routes ask Deno to upgrade a client that offers `protocol`. */
async function idleTimeoutFor(protocol: string): Promise<number> {
  const globals = globalThis as { Deno?: { permissions: unknown; upgradeWebSocket?: unknown } };
  const isDeno = globals.Deno !== undefined;
  const app = flotillaRoutes(createCluster({ nodeId: "a", dev: true, logger: silentLogger }));
  const deno = globals.Deno ??= { permissions: { querySync: () => ({ state: "denied" }) } };
  const { upgradeWebSocket } = deno;
  let seconds = NaN;
  deno.upgradeWebSocket = (_request: Request, { idleTimeout }: { idleTimeout: number }) => {
    seconds = idleTimeout;
    throw new Error("the client has gone");
  };
  try {
    const headers = {
      host: "127.0.0.1",
      connection: "upgrade",
      upgrade: "websocket",
      "sec-websocket-key": "dGhlIHNhbXBsZSBub25jZQ==",
      "sec-websocket-version": "13",
      "sec-websocket-protocol": protocol,
    };
    const info: object = { remoteAddr: { hostname: "127.0.0.1", port: 1 } };
    await app.fetch(new Request("http://127.0.0.1/ws", { headers }), info);
    return seconds;
  } finally {
    deno.upgradeWebSocket = upgradeWebSocket;
    if (!isDeno) delete globals.Deno;
  }
}

test("with Deno.serve, an SDK client pings before Deno does, whose ping could wait behind a slow download", async () => {
  const denoPingsAfterMs = await idleTimeoutFor(SUBPROTOCOL) * 1_000 / 2;
  expect(denoPingsAfterMs).toBeGreaterThan(HEARTBEAT_TIMEOUT_MS_DEFAULT * CLIENT_PING_SHARE);
});

test("Deno.serve closes a silent client without the SDK after heartbeatTimeoutMs", async () => {
  expect(await idleTimeoutFor("chat") * 1_000).toBe(HEARTBEAT_TIMEOUT_MS_DEFAULT);
});
