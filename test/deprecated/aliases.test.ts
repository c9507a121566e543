/** Programs that were written for an earlier release keep working. */
import { describe, expect, test } from "bun:test";
import * as flotilla from "../../mod.ts";
import * as parts from "../../src/parts.ts";
import * as testing from "../../src/testing.ts";
import * as transports from "../../transports/mod.ts";
import { parseFlags } from "../../cli/node_flags.ts";
import { serveNode } from "../support/served_node.ts";
import { until } from "../support/until.ts";
import { createConnection } from "node:net";
import { once } from "node:events";

const { connect, createCluster, listen, silentLogger: logger, systemClock, systemRandom } = flotilla;
const secret = "only the nodes know this";
const context = { nodeId: "a", clock: systemClock, random: systemRandom, logger };

describe("allowInsecure", () => {
  test("nodes with allowInsecure need no secret, and their clients choose an id", async () => {
    await using a = await serveNode({ nodeId: "a", allowInsecure: true, seal: "never", logger });
    await using b = await serveNode({ nodeId: "b", allowInsecure: true, nodes: [a.url], logger });
    await using client = await connect(`${a.url}/ws?id=alice`);
    await until("b reaches the client of a", () => b.cluster.routeText(client.connectionId, "hello"));
    expect(client.connectionId).toBe("alice");
  });

  test("unlike dev, allowInsecure works behind a proxy and does not open the HTTP API", async () => {
    await using node = await serveNode({ nodeId: "a", allowInsecure: true, logger });
    const headers = { "x-forwarded-for": "203.0.113.9" };
    const statusOf = async (path) => {
      const response = await fetch(`${node.listener.url}${path}`, { headers });
      await response.body?.cancel();
      return response.status;
    };
    expect([await statusOf("/ws"), await statusOf("/api/cluster")]).toEqual([426, 403]);
  });

  test("allowInsecure: false grants nothing", async () => {
    await using node = await serveNode({ nodeId: "a", allowInsecure: false, logger });
    await expect(connect(`${node.url}/ws?id=alice`)).rejects.toThrow("authenticate, or dev");
  });

  test("broker transports accept allowInsecure in the place of a secret", () => {
    const url = "redis://127.0.0.1:1", options = { clusterName: "c", secret: undefined, url };
    expect(() => flotilla.redisTransport(options, context)).toThrow("needs a secret");
    expect(flotilla.redisTransport({ ...options, allowInsecure: true }, context))
      .toBeInstanceOf(flotilla.BrokerTransport);
    const broker = { transportType: "redis", redisConnectionString: url };
    expect(createCluster({ nodeId: "a", ...broker, allowInsecure: true }).nodeId).toBe("a");
  });

  test("a node accepts --allow-insecure and its variable", () => {
    const expected = { kind: "run", settings: { allowInsecure: true } };
    expect(parseFlags(["--allow-insecure"], () => undefined)).toEqual(expected);
    expect(parseFlags([], (name) => name === "FLOTILLA_ALLOW_INSECURE" ? "1" : undefined)).toEqual(expected);
  });
});

describe("other deprecated options", () => {
  test("streams get as much memory as nodeStreamBytesMax says, unless clientBytesMax is set", () => {
    const bytesOf = (options) => flotilla.resolveOptions({ nodeId: "a", ...options }).clientBytesMax;
    expect(bytesOf({ nodeStreamBytesMax: 1_000_000 })).toBe(2_000_000);
    expect(bytesOf({ nodeStreamBytesMax: 1_000_000, clientBytesMax: 500_000 })).toBe(500_000);
  });

  test("witness: true makes the node a witness, and false makes it an ordinary node", async () => {
    await using witness = await serveNode({ nodeId: "w", witness: true, secret, logger });
    await using node = await serveNode({ nodeId: "a", witness: false, secret, logger });
    expect(witness.cluster.view().role).toBe("witness");
    await node.cluster.state.set("key", "value");
  });

  test("with pingIntervalMs, serve() drops a client that answers no pings", async () => {
    await using node = await serveNode({ nodeId: "a", logger }, { pingIntervalMs: 500 });
    const socket = createConnection(node.listener.port, "127.0.0.1").on("error", () => {});
    socket.write(
      "GET /ws HTTP/1.1\r\nHost: localhost\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n" +
        "Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n",
    );
    await once(socket, "data");
    const count = () => node.cluster.view().connections.local;
    await until("the client is connected", () => count() === 1);
    await until("the client is dropped", () => count() === 0, 15_000);
    socket.destroy();
  }, 20_000);

  test("messageBytesMax of listen() is the limit for the messages of clients", async () => {
    const cluster = createCluster({ nodeId: "a", logger }), lengths = [];
    const { fetch } = flotilla.flotillaRoutes(cluster, {
      onMessage: (_id, data) => lengths.push(data.length),
    });
    const listener = await listen({ port: 0, fetch, messageBytesMax: 2_000_000, logger });
    await cluster.start();
    const socket = new WebSocket(`${listener.url.replace("http", "ws")}/ws`);
    await once(socket, "open");
    socket.send("x".repeat(2_000_000));
    await until("the message has arrived", () => lengths.length > 0);
    socket.send("x".repeat(2_000_001));
    await until("the socket is closed", () => socket.readyState === WebSocket.CLOSED);
    await cluster.shutdown({ force: true });
    await listener.close();
    expect(lengths).toEqual([2_000_000]);
  });

  test("a transport that accepts sockets needs no admits()", async () => {
    const transportType = flotilla.createTransport(flotilla.resolveOptions({ nodeId: "a", secret }), context);
    Object.assign(transportType, { admits: undefined });
    await using a = await serveNode({ nodeId: "a", transportType, secret, logger });
    await using b = await serveNode({ nodeId: "b", nodes: [a.url], secret, logger });
    await until("the nodes have met", () => b.cluster.view().nodes.length === 2);
  });

  test("an invalid value is reported under the name that the program used", async () => {
    expect(() => createCluster({ nodeId: "a", nodeStreamBytesMax: 0 })).toThrow("nodeStreamBytesMax must be");
    expect(() => createCluster({ nodeId: "a", allowInsecure: "no" })).toThrow("allowInsecure must be");
    await expect(listen({ port: 0, pingIntervalMs: "1" })).rejects.toThrow("pingIntervalMs must be");
  });
});

describe("deprecated exports", () => {
  test("the main module exports all parts that it once had", () => {
    const names = "ClusterManager ClusterLinks Directory RaftNode resolveOptions servable witnessNode".split(
      " ",
    );
    expect(names.filter((name) => typeof flotilla[name] !== "function")).toEqual([]);
    expect(flotilla.ClusterManager).toBe(parts.ClusterManager);
    expect(flotilla.CLOSE.flooding).toBe(1008);
  });

  test("a name of the main module is the same object as in the module that has it today", () => {
    const shared = [parts, transports, testing].flatMap(Object.entries).filter(([name]) => name in flotilla);
    expect(shared.map(([name]) => name)).toContain("BrokerTransport");
    expect(shared.filter(([name, value]) => flotilla[name] !== value).map(([name]) => name)).toEqual([]);
  });

  test("createTransport() and BrokerTransport accept allowInsecure in the place of a secret", () => {
    const settings = {
      transportType: "redis",
      redisConnectionString: "redis://127.0.0.1:1",
      nodes: [],
      clusterName: "c",
    };
    expect(() => flotilla.createTransport(settings, context)).toThrow("needs a secret");
    expect(flotilla.createTransport({ ...settings, allowInsecure: true }, context).name).toBe("redis");
    const broker = { packetBytesMax: 65_536 }, brokers = { name: "own", discovers: broker, carries: broker };
    expect(new flotilla.BrokerTransport(brokers, { clusterName: "c", allowInsecure: true }, context).name)
      .toBe("own");
  });

  test("servable() lets clients choose their ids only if resolveOptions() has got allowInsecure", () => {
    const trustsIds = (allowInsecure) => {
      const options = flotilla.resolveOptions({ nodeId: "a", secret, allowInsecure, logger });
      const cluster = createCluster({ nodeId: "a", secret, logger });
      return flotilla.servable(cluster, flotilla.createTransport(options, context), options).serving
        .trustsIds === true;
    };
    expect([true, false, undefined].map(trustsIds)).toEqual([true, false, false]);
  });

  test("nodes meet over memoryTransport()", async () => {
    const hub = new flotilla.MemoryHub({ clock: systemClock, random: flotilla.seededRandom(1) });
    const nodes = ["a", "b"].map((nodeId) => {
      const transportType = flotilla.memoryTransport(hub, { ...context, nodeId });
      return createCluster({ nodeId, transportType, nodes: ["a", "b"], logger });
    });
    await Promise.all(nodes.map((node) => node.start()));
    await nodes[0].state.set("key", "value");
    await Promise.all(nodes.map((node) => node.shutdown({ force: true })));
  });

  test("witnessNode() takes the transport as its second argument", () => {
    const options = flotilla.resolveOptions({ nodeId: "a", witness: true, allowInsecure: true });
    const transport = flotilla.createTransport(options, context);
    const links = new flotilla.ClusterLinks(transport, flotilla.linkOptionsOf(options), context);
    expect(flotilla.witnessNode(links, transport, options).view().role).toBe("witness");
  });

  test("WitnessStore throws an error that names its successor", () => {
    expect(() => flotilla.WitnessStore.inMemory(systemRandom)).toThrow("RecordTable");
  });
});
