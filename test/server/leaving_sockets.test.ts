/** What becomes of the messages that a plain client sends while its node closes it. */
import { once } from "node:events";
import { createServer } from "node:http";
import { describe, expect, test } from "bun:test";
import { WebSocketServer } from "ws";
import { acceptor, attach, createCluster, serve, silentLogger } from "../../mod.ts";
import { Actor, actors } from "../../src/addons/actors/mod.ts";
import { LogNodes } from "../support/log_nodes.ts";
import { until } from "../support/until.ts";
import { OPCODE, RawClient } from "./raw_client.ts";

const IS_BUN = "Bun" in globalThis;
const authenticate = () => ({ userId: "ann", connectionId: "ann" });

/** Each resolves with a port, and a function that closes it. */
const HOSTS = {
  "serve()": (cluster, onMessage) => serve(cluster, { port: 0, authenticate, onMessage }),
  async "attach()"(cluster, onMessage) {
    const server = createServer(), attached = attach(cluster, server, { authenticate, onMessage });
    await once(server.listen(0, "127.0.0.1"), "listening");
    return { port: server.address().port, close: () => attached.close().then(() => void server.close()) };
  },
  async "acceptor()"(cluster, onMessage) {
    const accept = acceptor(cluster, { onMessage }),
      server = new WebSocketServer({ port: 0, host: "127.0.0.1" });
    server.on("connection", (socket, request) => accept(socket, request, authenticate()));
    await once(server, "listening");
    return { port: server.address().port, close: () => void server.close() };
  },
};

async function connected(host) {
  const cluster = createCluster({ nodeId: "a", dev: true, logger: silentLogger }), handled = [];
  const listener = await HOSTS[host](cluster, async (_id, text) => void handled.push(await text));
  await cluster.start();
  const client = await RawClient.connect(listener.port, "/ws");
  await until("the connection", () => cluster.connectionCounts.a === 1);
  return {
    cluster,
    client,
    handled,
    async [Symbol.asyncDispose]() {
      client.destroy();
      await cluster.shutdown({ force: true });
      await listener.close();
    },
  };
}

function untilClosing(client) {
  return until("the node to begin closing", () => client.pings > 0 || client.closeFrame() !== undefined);
}

/** Plays a distant client: its message arrives only after the node has begun to close it, before its answers. */
async function sendLate(client, text) {
  await untilClosing(client);
  client.send(OPCODE.text, text);
  await answerClose(client);
}

async function answerClose(client) {
  if (client.pings > 0) client.send(OPCODE.pong, "");
  await until("the close frame", () => client.closeFrame() !== undefined);
  client.sendClose(client.closeFrame().code);
}

describe.each(Object.keys(HOSTS))("with %s", (host) => {
  test("a shutdown handles a message that was on its way when the node closed the client", async () => {
    await using it = await connected(host);
    const stopped = it.cluster.shutdown();
    await sendLate(it.client, "late");
    await stopped;
    expect([it.handled, it.client.closeFrame().code]).toEqual([["late"], 1001]);
  });

  test("a leaving node closes a client that answers no ping", async () => {
    await using it = await connected(host);
    void it.cluster.shutdown();
    await until("the close frame", () => it.client.closeFrame()?.code === 1001);
  });

  test.each([
    ["a forced shutdown", (cluster) => cluster.shutdown({ force: true })],
    ["a close by the application", (cluster) => cluster.closeConnection("ann", 1001)],
  ])("no message is handled after %s", async (_, close) => {
    await using it = await connected(host);
    await close(it.cluster);
    await sendLate(it.client, "late");
    await until("the end of the connection", () => it.client.ended || IS_BUN);
    expect(it.handled).toEqual([]);
  });
});

test("an actor gets the late messages of a client that no longer gets the actor's messages", async () => {
  const handled = [];
  class Room extends Actor {
    onConnect(connection) {
      connection.send("welcome");
    }

    onMessage(connection, text) {
      handled.push(text);
      connection.send(text);
    }
  }
  const release = {
    createCluster: (options) => createCluster({ allowInMemory: true, ...options }),
    serve: (cluster, options) => serve(cluster, { ...options, protocols: [actors(cluster, { room: Room })] }),
  };
  await using all = await LogNodes.start(3, {}, { authorize: () => true }, release);
  const [leaving] = all.nodes, client = await RawClient.connect(leaving.listener.port, "/parties/room/1");
  await until("the welcome", () => client.frames.length === 1);
  const stopped = leaving.cluster.shutdown();
  await untilClosing(client);
  for (const text of ["first", "second", "third"]) {
    // Keeps sending, because a node on Bun closes a client that is silent for a second.
    await until(`the ${text} message`, () => (client.send(OPCODE.text, text), handled.includes(text)));
  }
  await answerClose(client);
  await Promise.all([stopped, leaving.cluster.shutdown({ force: true })]);
  client.destroy();
  expect(client.closeFrame().code).toBe(1001);
}, 20_000);
