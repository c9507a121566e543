/** Who gets in if an application writes the obvious program, outside `dev`. */
import { describe, expect, test } from "bun:test";
import { once } from "node:events";
import { createServer } from "node:http";
import { WebSocket, WebSocketServer } from "ws";
import { acceptor, attach, createCluster, flotillaRoutes, runOn, serve, silentLogger } from "../../mod.ts";
import { errorOf } from "../support/code_of.ts";
import { serveNode } from "../support/served_node.ts";
import { until } from "../support/until.ts";

function recorder() {
  const lines = [], warn = (message) => void lines.push(message);
  return { lines, logger: { ...silentLogger, warn, error: warn } };
}

/** Resolves with "admitted", or with the code of the close. */
async function visit(cluster, url, options) {
  const socket = new WebSocket(url, options), before = cluster.connectionCounts[cluster.nodeId];
  let code;
  socket.on("error", () => {}).on("close", (closed) => code = closed);
  await until("a verdict", () => code !== undefined || cluster.connectionCounts[cluster.nodeId] > before);
  const verdict = code ?? "admitted";
  socket.terminate();
  await until("the client has gone", () => cluster.connectionCounts[cluster.nodeId] === before);
  return verdict;
}

test("no way to serve clients works without authenticate, and each names both ways out", async () => {
  await using cluster = createCluster({ logger: silentLogger });
  const ways = [
    () => serve(cluster, { port: 0 }),
    () => serve(cluster, { port: 0, authenticate: undefined }),
    () => attach(cluster, createServer()),
    () => flotillaRoutes(cluster),
    () => runOn(createServer(), { cluster }),
  ];
  for (const way of ways) {
    expect(await errorOf(Promise.resolve().then(way))).toMatchObject({
      code: "invalid-option",
      message: expect.stringMatching(/authenticate: \(\) => \(\{\}\).*\(\) => null/),
    });
  }
});

test("an identity with an empty id is a stranger, which the log says once", async () => {
  const { lines, logger } = recorder(), verdicts = [];
  let identity;
  await using node = await serveNode({ logger }, { authenticate: () => identity });
  const strangers = [undefined, null, ""].flatMap((id) => [{ userId: id }, { connectionId: id }]);
  const others = [{}, { userId: "ann", connectionId: undefined }];
  for (identity of [...strangers, { userId: undefined, connectionId: "tab" }, ...others]) {
    verdicts.push(await visit(node.cluster, `${node.url}/ws`));
  }
  expect(verdicts).toEqual([...strangers.map(() => 4001), 4001, "admitted", "admitted"]);
  expect(lines).toEqual([expect.stringMatching(/empty userId.*leave the key out/)]);
});

describe("acceptor()", () => {
  async function site(options, ...identity) {
    const { lines, logger } = recorder(), cluster = createCluster({ logger, publicUrl: "wss://app.example" });
    const accept = acceptor(cluster, options), server = new WebSocketServer({ port: 0, host: "127.0.0.1" });
    server.on("connection", (socket, request) => accept(socket, request, ...identity));
    await Promise.all([once(server, "listening"), cluster.start()]);
    return {
      lines,
      visit: (headers) => visit(cluster, `ws://127.0.0.1:${server.address().port}`, { headers }),
      [Symbol.asyncDispose]: () => cluster.shutdown({ force: true }).then(() => server.close()),
    };
  }

  test("admits its own pages and those in origins, and refuses others", async () => {
    await using app = await site({ origins: ["https://partner.example"] }, { userId: "ann" });
    const verdicts = [];
    for (
      const origin of ["https://app.example", "https://partner.example", "https://other.example", "null"]
    ) {
      verdicts.push(await app.visit({ origin }));
    }
    expect([...verdicts, await app.visit({})]).toEqual(["admitted", "admitted", 4001, 4001, "admitted"]);
    expect(app.lines[0]).toContain("origins");
  });

  test("refuses a client for which it gets no identity", async () => {
    await using app = await site({});
    expect([await app.visit({}), app.lines]).toEqual([1011, [expect.stringContaining("third argument")]]);
  });
});

if (!("Bun" in globalThis)) {
  describe("attach() beside the application's WebSocketServer", () => {
    const options = { authenticate: () => ({}) };

    test("throws if that has the same path, and calls none of the application's code", async () => {
      await using cluster = createCluster({ logger: silentLogger });
      const server = createServer(), called = [];
      new WebSocketServer({ server, path: "/ws", verifyClient: () => called.push("verifyClient") });
      server.on("upgrade", () => called.push("upgrade"));
      expect(() => attach(cluster, server, options)).toThrow(/same path.*another/);
      await attach(cluster, server, { ...options, path: "/realtime" }).close();
      expect(called).toEqual([]);
    });

    test("takes its path from one that has all paths, and logs one that is created later", async () => {
      const { lines, logger } = recorder();
      await using cluster = createCluster({ logger });
      const server = createServer();
      new WebSocketServer({ server });
      const attachment = attach(cluster, server, options);
      new WebSocketServer({ server, path: "/ws" });
      await attachment.close();
      expect(lines).toEqual([expect.stringContaining("same path")]);
    });
  });
}
