/** Tests attaching a node to the application's own HTTP server, on each runtime. */
import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import { createServer, type IncomingMessage } from "node:http";
import type { Duplex } from "node:stream";
import { setImmediate } from "node:timers";
import { WebSocketServer } from "ws";
import { connect } from "../../src/client/connect.ts";
import { encodeMessage } from "../../src/protocol/sdk/frames.ts";
import type { ConnectionSink } from "../../src/delivery/connection/sink.ts";
import { systemClock } from "../../src/lib/clock.ts";
import { NO_EVENTS, type Socket } from "../../src/lib/net/socket.ts";
import type { SocketEvent } from "../../src/lib/net/standard_socket.ts";
import { Hono } from "../../src/lib/runtime/packages/hono.ts";
import { acceptor } from "../../src/server/acceptor.ts";
import { attach, type AttachOptions } from "../../src/server/attach.ts";
import { flotillaRoutes } from "../../src/server/routes.ts";
import { bunSockets, type BunWebSocket } from "../../src/server/sockets/bun_sockets.ts";
import type { ServerBindings } from "../../src/server/sockets/contract.ts";
import { listen } from "../../src/server/sockets/listen.ts";
import { errorOf } from "../support/code_of.ts";
import { ACCEPTS_ALL, FakeCluster } from "../support/fake_cluster.ts";
import { until } from "../support/until.ts";
import { fasterClock } from "./adapter_fixture.ts";
import { type OwnServer, serveApp, serveSockets } from "./own_server.ts";
import { OPCODE, RawClient } from "./raw_client.ts";
import net, { type AddressInfo } from "node:net";
import process from "node:process";

let cluster: FakeCluster;
const ends: (() => unknown)[] = [];
beforeEach(() => {
  cluster = new FakeCluster();
});
afterEach(async () => {
  for (const end of ends.splice(0).reverse()) await end();
});

/**
 * Connects the SDK client "alice". Expects that it receives a message from the cluster and an answer to a
 * message that it sends.
 */
async function expectEcho({ port }: Pick<OwnServer, "port">, path: string): Promise<void> {
  const heard: unknown[] = [];
  await using client = await connect(`ws://127.0.0.1:${port}${path}`, { reconnect: false });
  expect(client.connectionId).toBe("alice");
  expect(cluster.connections.get("alice")?.details.endpoint).toBe(path);
  client.on("message", (data) => heard.push(data));
  await cluster.routeText("alice", "hello");
  client.send("hi");
  await until("both messages are there", () => heard.length === 2);
  expect(heard).toEqual(["hello", "echo hi"]);
}

const options = {
  authenticate: () => ({ connectionId: "alice" }),
  onMessage: (id: string, data: unknown) => cluster.routeText(id, `echo ${data}`),
};

/** Starts a `node:http` server with `attach()`, and returns its port. */
async function attached(more: AttachOptions = {}, server = createServer()): Promise<number> {
  const attachment = attach(cluster, server, { ...options, ...more });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  ends.push(() => server.close(), () => attachment.close());
  return (server.address() as AddressInfo).port;
}

async function rawClient(port: number, path = "/ws"): Promise<RawClient> {
  const client = await RawClient.connect(port, path);
  ends.push(() => client.destroy());
  await until("the socket is open", () => client.status === 101);
  return client;
}

describe("a server of node:http", () => {
  test("attach() sends short and long messages in order", async () => {
    await using client = await connect(`ws://127.0.0.1:${await attached()}/ws`, { reconnect: false });
    const lengths = [1, 20_000, 2, 300_000, 3];
    const heard: number[] = [];
    client.on("message", (data) => heard.push(data.length));
    const sink = cluster.connections.get("alice")?.sink;
    for (const length of lengths) sink?.send(encodeMessage(new Uint8Array(length)));
    await until("no more messages can arrive", () => heard.length === lengths.length || !client.connected);
    expect(heard).toEqual(lengths);
  });

  test("attach() releases the headers of a handshake once the socket is open", async () => {
    const server = createServer();
    const port = await attached({}, server);
    const handshakes: IncomingMessage[] = [];
    // An `upgrade` listener would not see the requests that `attach()` handles.
    server.emit = new Proxy(server.emit, {
      apply(emit, self, args) {
        if (args[0] === "upgrade") handshakes.push(args[1]);
        return Reflect.apply(emit, self, args);
      },
    });
    await expectEcho({ port }, "/ws");
    expect(handshakes.map(({ headers }) => Object.keys(headers))).toEqual([[]]);
  });

  test("attach() logs a warning if upgrades from Fastify's second server bypass it", async () => {
    const warnings: string[] = [];
    cluster.logger = { ...cluster.logger, warn: (message) => void warnings.push(message) };
    // Simulates Fastify, which forwards upgrades from a second server if localhost has two addresses.
    const main = createServer(), second = createServer();
    second.on("upgrade", main.emit.bind(main, "upgrade"));
    const attachment = attach(cluster, main, options);
    await new Promise<void>((resolve) => second.listen(0, "127.0.0.1", resolve));
    ends.push(() => second.close(), () => attachment.close());
    const url = `ws://127.0.0.1:${(second.address() as AddressInfo).port}/ws`;
    expect(await errorOf(connect(url, { reconnect: false }))).toBeInstanceOf(Error);
    expect(warnings).toEqual([expect.stringContaining("call attach() before listen()")]);
  });

  test("attach() holds back the messages of one turn to write them together, and sends them before a close", async () => {
    const client = await rawClient(await attached());
    const sink = cluster.connections.get("alice")?.sink;
    for (const text of ["a", "b", "c"]) sink?.send(text);
    expect(sink?.bufferedBytes).toBeGreaterThan(0);
    await until("the batch has arrived", () => client.frames.length === 3 && sink?.bufferedBytes === 0);
    sink?.send("d");
    sink?.close(1000, "");
    await until("the close frame has arrived", () => client.frames.at(-1)?.opcode === OPCODE.close);
    expect(client.frames.length).toBe(5);
  });

  test("attach() buffers the messages for a client that does not read, and sends them later", async () => {
    const client = await rawClient(await attached());
    client.pause();
    const sink = cluster.connections.get("alice")?.sink;
    const total = 200;
    for (let sent = 0; sent < total; sent++) sink?.send("x".repeat(100_000));
    expect(sink?.bufferedBytes).toBeGreaterThan(0);
    client.resume();
    await until("all messages have arrived", () => client.frames.length === total);
  });

  /** Fills the kernel's buffer, lets the client read again, and waits for the drain event. */
  async function fillAndDrain(client: RawClient, sink: ConnectionSink): Promise<void> {
    client.pause();
    do {
      sink.send("x".repeat(8_000));
      await new Promise((resolve) => setImmediate(resolve));
    } while (sink.bufferedBytes === 0);
    let isDrained = false;
    sink.onDrain = () => isDrained = sink.bufferedBytes === 0;
    client.resume();
    await until("the drain is reported", () => isDrained);
  }

  test("attach() reports a drain for the short message that has filled the kernel's buffer", async () => {
    const client = await rawClient(await attached());
    const sink = cluster.connections.get("alice")?.sink as ConnectionSink;
    await fillAndDrain(client, sink);
  });

  test("attach() does not count a batch as sent if its write fails", async () => {
    const client = await rawClient(await attached());
    const sink = cluster.connections.get("alice")?.sink as ConnectionSink;
    sink.send("unread data make the client reset the connection");
    await new Promise<void>((resolve) => process.nextTick(resolve));
    client.destroy();
    // The batch is larger than the kernel's buffers. Closing writes it before the server knows that the client is gone.
    for (let count = 0; count < 3_000; count++) sink.send("x".repeat(5_000));
    sink.close(4000, "");
    expect(sink.bufferedBytes).toBeGreaterThan(0);
  });

  test("attach() does not count buffered messages as sent when the client's close frame arrives", async () => {
    const client = await rawClient(await attached());
    const sink = cluster.connections.get("alice")?.sink as ConnectionSink;
    client.pause();
    for (let count = 0; count < 150; count++) sink.send("x".repeat(100_000));
    client.sendClose(1000);
    await until("the socket is closing", () => !sink.send(""));
    expect(sink.bufferedBytes).toBeGreaterThan(1_000_000);
  });

  test(
    "attach() detects that a slow client's send buffer has drained, without pinging the client",
    async () => {
      const client = await rawClient(await attached());
      const sink = cluster.connections.get("alice")?.sink as ConnectionSink;
      for (let round = 0; round < 4; round++) {
        await fillAndDrain(client, sink);
      }
      sink.close(4000, "");
      await until("the client has read everything", () => client.closeFrame() !== undefined);
      expect(client.pings).toBe(0);
    },
    30_000,
  );

  test.each(
    [
      ["messagesPerSecond", "text"],
      ["messagesPerSecond", "ping"],
      ["bytesPerSecond", "text"],
    ] as const,
  )("attach() stops reading from a client that exceeds %s with %s frames", async (limit, kind) => {
    const client = await rawClient(await attached({ limits: { [limit]: 1 } }));
    const sink = cluster.connections.get("alice")?.sink;
    ends.push(() => sink?.terminate?.());
    await until("the server has stopped reading", () => {
      client.send(OPCODE[kind], "hello");
      return sink?.isPaused === true;
    });
  });

  test("attach() limits the number of clients by the memory, but only on Bun and only by default", async () => {
    const { constrainedMemory } = process;
    ends.push(() => process.constrainedMemory = constrainedMemory);
    // Half of this memory holds one message of the maximum size.
    process.constrainedMemory = () => 3 * 1_048_576;
    const statuses: number[] = [];
    for (const connections of [undefined, 2, false] as const) {
      const port = await attached({ authenticate: () => ({}), limits: { connections } });
      await rawClient(port);
      const second = await RawClient.connect(port, "/ws");
      ends.push(() => second.destroy());
      await until("the server has answered", () => second.head !== "");
      statuses.push(second.status);
    }
    expect(statuses).toEqual(["Bun" in globalThis ? 503 : 101, 101, 101]);
  });

  test("a library that replaces the server's upgrade listeners, as SockJS does, still gets its upgrades", async () => {
    const server = createServer((_request, response) => response.end());
    const attachment = attach(cluster, server, options);
    ends.push(() => server.close(), () => attachment.close());
    server.removeAllListeners("upgrade");
    server.on("upgrade", (_request, stream) => stream.end("HTTP/1.1 418 Mine\r\n\r\n"));
    await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
    const { port } = server.address() as AddressInfo;
    const client = await RawClient.connect(port, "/other");
    ends.push(() => client.destroy());
    await until("the server has answered", () => client.head !== "");
    expect(client.status).toBe(418);
    await expectEcho({ port }, "/ws");
  });

  test("attach() handles upgrades on the cluster's paths and leaves all other upgrades to the application", async () => {
    const server = createServer(async (request, response) => {
      let body = "";
      for await (const part of request) body += part;
      response.end(`application: ${request.url}${body}`);
    });
    const refuse = (_request: IncomingMessage, stream: Duplex): void => {
      stream.end("HTTP/1.1 400 Not mine\r\n\r\n");
    };
    const attachment = attach(cluster, server, { ...options, path: "/chat", apiPath: "/node" });
    await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
    ends.push(() => server.close());
    const { port } = server.address() as AddressInfo;
    const statusOf = async (path: string): Promise<number> => {
      const client = await RawClient.connect(port, path);
      ends.push(() => client.destroy());
      await until("the server has answered", () => client.head !== "");
      return client.status;
    };
    expect(await statusOf("/other")).toBe(200);
    // Imitates Java's HTTP client, which asks for an upgrade to h2c in its first request.
    const expectH2cAnswer = async (request: string, expected: string): Promise<void> => {
      const java = net.connect(port, "127.0.0.1");
      ends.push(() => java.destroy());
      let answer = "";
      java.on("data", (data) => answer += data);
      const headers = "host: localhost\r\nconnection: upgrade\r\nupgrade: h2c\r\ncontent-length: 5";
      java.write(`${request} HTTP/1.1\r\n${headers}\r\n\r\n body`);
      await until(`the answer contains ${expected}`, () => answer.includes(expected));
    };
    await expectH2cAnswer("POST /upload", "application: /upload body");
    await expectH2cAnswer("POST /chat", "application: /chat body");
    server.on("upgrade", refuse);
    expect(await statusOf("/other")).toBe(400);
    expect(await statusOf("/node/socket-of-the-application")).toBe(400);
    await expectH2cAnswer("POST /upload", "Not mine");
    await expectH2cAnswer("POST /node/api/messages/nobody", '"delivered":false');
    await expectEcho({ port }, "/chat");
    expect(cluster.port).toBe(port);
    const get = (path: string): Promise<Response> => fetch(`http://127.0.0.1:${port}${path}`);
    expect(await (await get("/node/readyz")).json()).toEqual({ status: "ready" });
    expect((await get("/node/api/stats")).status).toBe(200);
    expect(await (await get("/readyz")).text()).toBe("application: /readyz");
    const again = (path: string) => () => attach(cluster, server, { path });
    expect(again("/chat")).toThrow('cannot attach to this server again with the path "/chat"');
    const other = again("/other")();
    await Promise.all([attachment.close(), other.close()]);
    expect(await statusOf("/chat")).toBe(400);
    await again("/chat")().close();
  });
});

test("an app on the runtime's native HTTP server accepts clients through flotillaRoutes()", async () => {
  const app = new Hono<ServerBindings>().get("/", (c) => c.text("application"));
  app.route("/", flotillaRoutes(cluster, options));
  const server = await serveApp(app, cluster, options, { attach, bunSockets });
  ends.push(() => server.close());
  await expectEcho(server, "/ws");
  const get = (path: string): Promise<Response> => fetch(`http://127.0.0.1:${server.port}${path}`);
  expect(await (await get("/readyz")).json()).toEqual({ status: "ready" });
  expect(await (await get("/")).text()).toBe("application");
});

test.each(["a:99999", "["])(
  "the runtime's own server answers a handshake for the host %s with 400",
  async (host) => {
    const server = await serveApp(flotillaRoutes(cluster, options), cluster, options, { attach, bunSockets });
    ends.push(() => server.close());
    const client = await RawClient.connect(server.port, "/ws", { host });
    ends.push(() => client.destroy());
    await until("the server has answered", () => client.head !== "");
    expect(client.status).toBe(400);
  },
);

test.each(["x/healthz?", "x\\healthz?", "x/healthz#"])(
  "the Host header %s does not choose the route on the runtime's own server",
  async (host) => {
    const server = await serveApp(flotillaRoutes(cluster, options), cluster, options, { attach, bunSockets });
    ends.push(() => server.close());
    const client = await RawClient.connect(server.port, "/other", { host, upgrade: "", connection: "close" });
    ends.push(() => client.destroy());
    await until("the server has answered", () => client.head !== "");
    expect([400, 404]).toContain(client.status);
  },
);

test("an empty Host header does not turn the first segment of the path into the host", async () => {
  const server = await serveApp(flotillaRoutes(cluster, options), cluster, options, { attach, bunSockets });
  ends.push(() => server.close());
  const client = await RawClient.connect(server.port, "/ws/healthz", { host: " ", upgrade: "" });
  ends.push(() => client.destroy());
  await until("the server has answered", () => client.head !== "");
  expect([400, 404]).toContain(client.status);
});

test("clients that the runtime's own server could not upgrade do not count as connected", async () => {
  cluster.clock = fasterClock(10);
  let calls = 0;
  let gate = Promise.resolve();
  const limited = {
    limits: { connections: 2 },
    heartbeatTimeoutMs: 500,
    authenticate: async () => (calls++, await gate, {}),
  };
  const app = new Hono<ServerBindings>().route("/", flotillaRoutes(cluster, limited));
  const server = await serveApp(app, cluster, limited, { attach, bunSockets });
  ends.push(() => server.close());
  const answered = async (headers?: Record<string, string>): Promise<RawClient> => {
    const client = await RawClient.connect(server.port, "/ws", headers);
    ends.push(() => client.destroy());
    await until("the server has answered", () => client.head !== "");
    return client;
  };
  (await answered({ connection: "" })).destroy();
  let open = (): void => {};
  gate = new Promise((resolve) => open = resolve);
  calls = 0;
  const impatient = await RawClient.connect(server.port, "/ws");
  await until("authenticate runs", () => calls === 1);
  impatient.destroy();
  // This round trip gives the server time to notice that the client has disconnected.
  await (await fetch(`http://127.0.0.1:${server.port}/healthz`)).text();
  open();
  await until("there is room for two clients", async () => {
    const clients = [await answered(), await answered()];
    for (const client of clients) client.destroy();
    return clients.every(({ status }) => status === 101);
  });
});

test("the runtime's own server closes the connection of a client that left during a slow authenticate", async () => {
  let waitedMs = 0;
  cluster.clock = { ...systemClock, now: () => systemClock.now() + waitedMs };
  const answers: (() => void)[] = [];
  const slow = { authenticate: () => new Promise<object>((resolve) => answers.push(() => resolve({}))) };
  const server = await serveApp(flotillaRoutes(cluster, slow), cluster, slow, { attach, bunSockets });
  ends.push(() => server.close());
  const [patient, impatient] = [
    await RawClient.connect(server.port, "/ws"),
    await RawClient.connect(server.port, "/ws"),
  ];
  ends.push(() => patient.destroy(), () => impatient.destroy());
  await until("authenticate runs", () => answers.length === 2);
  impatient.end();
  // This round trip gives the server time to notice that the client has disconnected.
  await (await fetch(`http://127.0.0.1:${server.port}/healthz`)).text();
  waitedMs = 1_000;
  for (const answer of answers) answer();
  await until("the server has closed the connection", () => impatient.ended);
  await until("the other client is connected", () => patient.status === 101);
});

test("/readyz answers 503 and suggests attach() if the app's server does not hand WebSockets to the cluster", async () => {
  const response = await flotillaRoutes(cluster).request("/readyz");
  expect(response.status).toBe(503);
  const { reasons } = await response.json() as { reasons: string[] };
  expect(reasons).toEqual([expect.stringContaining("call attach(cluster, server)")]);
});

test("after several calls of attach(), /readyz answers 200 until all the returned handles are closed", async () => {
  const [first, second] = [attach(cluster, createServer()), attach(cluster, createServer())];
  const statuses: number[] = [];
  for (const attachment of [first, first, second]) {
    await attachment.close();
    statuses.push((await flotillaRoutes(cluster).request("/readyz")).status);
  }
  expect(statuses).toEqual([200, 200, 503]);
});

test("the cluster takes over sockets that the application has upgraded itself", async () => {
  const server = await serveSockets(cluster, { acceptor, bunSockets });
  ends.push(() => server.close());
  await expectEcho(server, "/anywhere");
});

test("acceptor() closes new clients with 1013 while the node has no memory for them", async () => {
  const server = await serveSockets(cluster, { acceptor, bunSockets });
  ends.push(() => server.close());
  cluster.hasRoomForClient = false;
  const refusal = await connect(`ws://127.0.0.1:${server.port}/ws`, { reconnect: false })
    .then((client) => client.close(), (error: Error) => error.cause);
  expect(refusal).toEqual({ code: 1013, reason: expect.stringContaining("clientBytesMax") });
  expect([cluster.connections.size, cluster.rejected["too-many"]]).toEqual([0, 1]);
  cluster.hasRoomForClient = true;
  await expectEcho(server, "/ws");
});

test.each(["text", "ping", "pong"] as const)(
  "acceptor() stops reading from a socket of the ws package that exceeds messagesPerSecond with %s frames",
  async (kind) => {
    const accept = acceptor(cluster, { limits: { messagesPerSecond: 1 } });
    const server = new WebSocketServer({ port: 0, host: "127.0.0.1" });
    ends.push(() => server.close());
    server.on("connection", (socket, request) => accept(socket, request, { connectionId: "alice" }));
    await new Promise((resolve) => server.on("listening", resolve));
    const client = await rawClient((server.address() as AddressInfo).port);
    const sink = cluster.connections.get("alice")?.sink;
    ends.push(() => sink?.terminate?.());
    await until("the server has stopped reading", () => {
      client.send(OPCODE[kind], "hello");
      return sink?.isPaused === true;
    });
  },
);

test.each(["attach()", "flotillaRoutes()"])(
  "a node's socket that %s has accepted no longer needs a packet's buffer once bufferedBytes is 0",
  async (entry) => {
    const accepted = Promise.withResolvers<Socket>();
    cluster.acceptor = { ...ACCEPTS_ALL, accept: (socket) => (accepted.resolve(socket), NO_EVENTS) };
    const server = entry === "attach()"
      ? { port: await attached(), close() {} }
      : await serveApp(flotillaRoutes(cluster), cluster, {}, { attach, bunSockets });
    ends.push(() => server.close());
    const peer = await rawClient(server.port, ACCEPTS_ALL.channelName);
    const socket = await accepted.promise;
    peer.pause();
    const total = 200;
    const unwritten: Uint8Array[] = [];
    for (let index = 0; index < total; index++) {
      const packet = new Uint8Array(66_000).fill(index);
      socket.send(packet);
      unwritten.push(packet);
      if (index % 3 === 0) await new Promise((resolve) => setTimeout(resolve, 0));
      if (socket.bufferedBytes === 0) unwritten.splice(0).forEach((written) => written.fill(255));
    }
    peer.resume();
    await until("all packets have arrived", () => peer.frames.length === total);
    expect(peer.frames.findIndex(({ payload }, index) => payload.at(-1) !== index)).toBe(-1);
  },
);

test("getConnInfo of Hono works in an app that listen() serves", async () => {
  const { getConnInfo } = "Bun" in globalThis
    ? await import("hono/bun")
    : "Deno" in globalThis
    ? await import("hono/deno")
    : await import("@hono/node-server/conninfo");
  const app = new Hono<ServerBindings>().get("/", (c) => c.json(getConnInfo(c).remote));
  const listener = await listen({ port: 0, fetch: app.fetch });
  ends.push(() => listener.close());
  const remote = await (await fetch(listener.url)).json();
  expect(remote).toMatchObject({ address: "127.0.0.1", port: expect.any(Number) });
});

// A waiting message counts as 1 KiB more than its length.
test.each([[16_384, 0], [252, 65_536]])(
  "acceptor() closes a socket that cannot be paused with 1008 when more than %d messages of %d bytes are queued",
  (countMax, bytes) => {
    const closes: unknown[] = [];
    const listeners: Record<string, (event: SocketEvent) => void> = {};
    const webSocket = {
      readyState: 1,
      bufferedAmount: 0,
      binaryType: "",
      send() {},
      close: (code?: number) => void closes.push(code),
      addEventListener: (type: string, listener: (event: SocketEvent) => void) =>
        void (listeners[type] = listener),
      removeEventListener() {},
    };
    const accept = acceptor(cluster, { onMessage: () => new Promise(() => {}) });
    accept(webSocket, { headers: {} }, { connectionId: "alice" });
    const message = { type: "message", data: new Uint8Array(bytes) };
    for (let count = 0; count < countMax; count++) listeners.message?.(message);
    expect(closes).toEqual([]);
    listeners.message?.(message);
    expect(closes).toEqual([1008]);
    listeners.close?.({ type: "close", code: 1008 });
    accept(webSocket, { headers: {} }, null);
    expect(closes).toEqual([1008, 4001]);
    listeners.close?.({ type: "close", code: 4001 });
  },
);

test("acceptor() does not register a socket of Bun that has already closed", () => {
  const webSocket = { readyState: 3, send: () => 0, getBufferedAmount: () => 0 } as unknown as BunWebSocket;
  acceptor(cluster)(webSocket, { headers: {} }, { connectionId: "gone" });
  expect(cluster.getConnectionNodeId("gone")).toBe(undefined);
});

test("acceptor() keeps an ?id= that is not the connectionId for the client's redirect", async () => {
  const server = await serveSockets(cluster, { acceptor, bunSockets });
  ends.push(() => server.close());
  const client = await RawClient.connect(server.port, "/ws?id=document-7");
  ends.push(() => client.destroy());
  await until("the client is registered", () => cluster.connections.has("alice"));
  expect(cluster.connections.get("alice")?.sink?.requestUrl).toContain("/ws?id=document-7");
});
