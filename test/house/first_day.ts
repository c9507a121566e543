/**
 * Smoke tests for the features that a new user tries first, written as a program in the user's own project.
 * `getting.mixed.test.ts` copies this file into a project that has only the npm package, and runs it there on
 * each runtime. For each check, prints `passed: TITLE`, or `failed: TITLE` and the error.
 */
import assert from "node:assert/strict";
import { createReadStream, openAsBlob, truncateSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import net, { type AddressInfo } from "node:net";
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { serve as serveHono } from "@hono/node-server";
import {
  acceptor,
  attach,
  bunSockets,
  type ClusterOptions,
  createCluster,
  flotillaRoutes,
  type ServableCluster,
  serve,
  type ServeOptions,
  type ServerBindings,
  silentLogger,
  type StreamSource,
} from "flotilla";
import { connect, type FlotillaClient } from "flotilla/client";
import { Hono } from "hono";
import { serveApp, serveSockets } from "../server/own_server.ts";
import { TcpProxy } from "../support/tcp_proxy.ts";
import { until as poll, within } from "../support/until.ts";
import { answer, WORDS } from "../support/words.ts";

/**
 * The timeout of `until()`. Keep it below 25 s, the default of `heartbeatTimeoutMs`. Otherwise, the test of
 * `heartbeatTimeoutMs` would pass even if the SDK ignored the option.
 */
const PATIENCE_MS = 15_000;
const until = (what: string, condition: () => boolean | Promise<boolean>): Promise<void> =>
  poll(what, condition, PATIENCE_MS);

const checks: { readonly title: string; readonly run: () => Promise<void> }[] = [];
function check(title: string, run: () => Promise<void>): void {
  checks.push({ title, run });
}

interface StartedCluster extends AsyncDisposable {
  readonly cluster: ServableCluster;
}

interface StartedNode extends StartedCluster {
  readonly port: number;
  /** The URL of the node's HTTP API. */
  readonly url: string;
}

async function startCluster(options: ClusterOptions): Promise<StartedCluster> {
  const cluster = createCluster({ dev: true, ...options });
  await cluster.start();
  return { cluster, [Symbol.asyncDispose]: async () => void await cluster.shutdown({ force: true }) };
}

async function startNode(
  options: ClusterOptions,
  serving: Omit<ServeOptions, "port"> = {},
): Promise<StartedNode> {
  const cluster = createCluster({ dev: true, ...options });
  const { port, url, close } = await serve(cluster, { port: 0, ...serving });
  await cluster.start();
  return {
    cluster,
    port,
    url,
    async [Symbol.asyncDispose]() {
      await cluster.shutdown({ force: true });
      await close();
    },
  };
}

/** Starts a node and waits until it is connected to `peer`. */
async function startPeer(
  peer: StartedNode,
  nodeId: string,
  serving?: Omit<ServeOptions, "port">,
): Promise<StartedNode> {
  const node = await startNode({ nodeId, nodes: [`ws://127.0.0.1:${peer.port}`] }, serving);
  const knows = (one: StartedNode, other: StartedNode): boolean =>
    one.cluster.view().nodes.some((each) => each.nodeId === other.cluster.nodeId && each.status === "up");
  await until("the nodes meet", () => knows(peer, node) && knows(node, peer));
  return node;
}

const urlOf = ({ port }: { readonly port: number }, connectionId: string): string =>
  `ws://127.0.0.1:${port}/ws?id=${connectionId}`;

/** A client without the SDK. */
interface PlainClient extends Disposable {
  readonly socket: WebSocket;
  /** The messages that have arrived. */
  readonly heard: string[];
  /** The code with which the connection was closed. */
  readonly closed: Promise<number>;
}

/** Connects a client without the SDK. Resolves when both the client and the node see the connection. */
async function openPlain(node: StartedNode, connectionId: string): Promise<PlainClient> {
  const socket = new WebSocket(urlOf(node, connectionId));
  const heard: string[] = [];
  socket.addEventListener("message", ({ data }) => heard.push(String(data)));
  const closed = new Promise<number>((resolve) => {
    socket.addEventListener("close", ({ code }) => resolve(code));
  });
  const isOpen = (): boolean =>
    socket.readyState === WebSocket.OPEN && node.cluster.getConnectionNodeId(connectionId) !== undefined;
  await until("the client is connected", isOpen);
  return { socket, heard, closed, [Symbol.dispose]: () => socket.close() };
}

/** Like `ReadableStream.from()`, which the types of Bun lack. */
function readableOf(source: AsyncGenerator<string>): ReadableStream<string> {
  return new ReadableStream({
    async pull(controller) {
      const { done, value } = await source.next();
      if (done === true) controller.close();
      else controller.enqueue(value);
    },
  });
}

async function expectAllWords(heard: readonly string[]): Promise<void> {
  await until("all words have arrived", () => heard.length === WORDS.length);
  assert.deepEqual(heard, WORDS);
}

check("a client without the SDK gets a model's answer word by word with the delivery chunks", async () => {
  await using node = await startNode({ nodeId: "a" });
  using alice = await openPlain(node, "alice");
  const options = { delivery: "chunks", messageType: "text" } as const;
  assert.equal(await node.cluster.routeStream("alice", answer(alice.heard), options), true);
  await expectAllWords(alice.heard);
});

/** Returns a list that collects the words streamed to `client` as they arrive. */
function wordsOf(client: FlotillaClient): string[] {
  const heard: string[] = [];
  client.on("stream", async (stream) => {
    for await (const word of stream.readable.pipeThrough(new TextDecoderStream())) heard.push(word);
  });
  return heard;
}

check("the SDK gets a model's answer word by word", async () => {
  await using node = await startNode({ nodeId: "a" });
  await using alice = await connect(urlOf(node, "alice"));
  const heard = wordsOf(alice);
  assert.equal(await node.cluster.routeStream("alice", answer(heard)), true);
  await expectAllWords(heard);
});

check("openStream() sends each word when it is written", async () => {
  await using node = await startNode({ nodeId: "a" });
  await using alice = await connect(urlOf(node, "alice"));
  const heard = wordsOf(alice);
  await readableOf(answer(heard)).pipeTo(node.cluster.openStream("alice"));
  await expectAllWords(heard);
});

check("PUT /api/streams passes on each word of its body when it arrives", async () => {
  await using node = await startNode({ nodeId: "a" });
  using alice = await openPlain(node, "alice");
  const body = readableOf(answer(alice.heard)).pipeThrough(new TextEncoderStream());
  const request = { method: "PUT", headers: { "content-type": "text/plain" }, body, duplex: "half" } as const;
  const response = await fetch(`${node.url}/api/streams/alice?delivery=chunks`, request);
  assert.equal((await response.json() as { delivered: boolean }).delivered, true);
  await expectAllWords(alice.heard);
});

check("the SDK notices after heartbeatTimeoutMs that a connection is dead, and connects again", async () => {
  await using node = await startNode({ nodeId: "a" });
  await using proxy = await TcpProxy.start(node.port);
  await using client = await connect(urlOf(proxy, "alice"), { heartbeatTimeoutMs: 1_000 });
  let isBack = false;
  client.on("reconnect", () => isBack = true);
  proxy.apply("stall", 0, PATIENCE_MS);
  await until("the client is connected again", () => isBack);
  assert.equal(await node.cluster.routeText("alice", "are you back?"), true);
});

check("client.reconnect() replaces a dead connection at once", async () => {
  await using node = await startNode({ nodeId: "a" });
  await using proxy = await TcpProxy.start(node.port);
  await using client = await connect(urlOf(proxy, "alice"));
  const heard: unknown[] = [];
  client.on("message", (data) => heard.push(data));
  proxy.apply("stall", 0, PATIENCE_MS);
  const reconnected = new Promise((resolve) => client.on("reconnect", resolve));
  client.reconnect();
  await reconnected;
  assert.equal(await node.cluster.routeText("alice", "are you back?"), true);
  await until("the client gets messages", () => heard.length === 1);
});

/**
 * Expects that the server echoes the messages of the client "alice", and that `cluster` can send to that
 * client.
 */
async function expectEcho(cluster: ServableCluster, url: string): Promise<void> {
  await using alice = await connect(url);
  const heard: unknown[] = [];
  alice.on("message", (data) => heard.push(data));
  alice.send("hi");
  await until("the echo arrives", () => heard.length === 1);
  assert.equal(await cluster.routeText("alice", "hello"), true);
  await until("both messages arrive", () => heard.length === 2);
  assert.deepEqual(heard, ["echo hi", "hello"]);
}

const echoing = {
  onMessage: (connectionId: string, data: unknown, cluster: ServableCluster) =>
    cluster.routeText(connectionId, `echo ${data}`),
};

check(
  "attach() accepts clients at the port of a node:http server, which keeps its own requests",
  async () => {
    await using node = await startCluster({ nodeId: "a" });
    const server = createServer((_request, response) => response.end("application"));
    attach(node.cluster, server, { ...echoing, apiPath: "/flotilla" });
    await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
    const { port } = server.address() as AddressInfo;
    await expectEcho(node.cluster, urlOf({ port }, "alice"));
    assert.equal(await (await fetch(`http://127.0.0.1:${port}/readyz`)).text(), "application");
    assert.equal((await fetch(`http://127.0.0.1:${port}/flotilla/readyz`)).status, 200);
  },
);

check("flotillaRoutes() accepts clients in a Hono app that the runtime's own server serves", async () => {
  await using node = await startCluster({ nodeId: "a" });
  const app = new Hono<ServerBindings>().get("/", (c) => c.text("application"));
  app.route("/", flotillaRoutes(node.cluster, echoing));
  const server = await serveApp(app, node.cluster, echoing, { attach, bunSockets });
  await expectEcho(node.cluster, urlOf(server, "alice"));
  assert.equal(await (await fetch(`http://127.0.0.1:${server.port}/`)).text(), "application");
  assert.equal((await fetch(`http://127.0.0.1:${server.port}/readyz`)).status, 200);
});

check("acceptor() takes over sockets that the application has accepted", async () => {
  await using node = await startCluster({ nodeId: "a" });
  const server = await serveSockets(node.cluster, { acceptor, bunSockets });
  await expectEcho(node.cluster, `ws://127.0.0.1:${server.port}/anywhere`);
});

check("/readyz names the missing call if an app's server cannot accept clients", async () => {
  await using node = await startCluster({ nodeId: "a" });
  const { fetch: answerOf } = new Hono<ServerBindings>().route("/", flotillaRoutes(node.cluster));
  // By default, @hono/node-server replaces the global Response, and then Bun.serve does not work any more.
  const options = { fetch: answerOf, port: 0, hostname: "127.0.0.1", overrideGlobalObjects: false };
  const { port } = await new Promise<AddressInfo>((resolve) => serveHono(options, resolve));
  const response = await fetch(`http://127.0.0.1:${port}/readyz`);
  assert.equal(response.status, 503);
  assert.match(await response.text(), /clients cannot connect: call attach\(cluster, server\)/);
});

check("the console shows why a handler failed, unless the logger is silentLogger", async () => {
  const lines: string[] = [];
  const { error } = console;
  console.error = (line) => line.includes("broken on purpose") && lines.push(line);
  try {
    for (const options of [{}, { logger: silentLogger }]) {
      const onMessage = (): never => {
        throw new Error("broken on purpose");
      };
      await using node = await startNode({ nodeId: "a", ...options }, { onMessage });
      using alice = await openPlain(node, "alice");
      alice.socket.send("hello");
      assert.equal(await alice.closed, 1011);
    }
  } finally {
    console.error = error;
  }
  assert.equal(lines.length, 1);
  assert.match(lines[0] ?? "", /"connectionId":"alice".*\n.*broken on purpose\n +at .*first_day/s);
});

check("the next message of a client waits until the promise of onMessage has settled", async () => {
  const steps: string[] = [];
  const onMessage = async (_id: string, text: unknown): Promise<void> => {
    steps.push(`${text} begins`);
    await sleep(20);
    steps.push(`${text} ends`);
  };
  await using node = await startNode({ nodeId: "a" }, { onMessage });
  using alice = await openPlain(node, "alice");
  alice.socket.send("1");
  alice.socket.send("2");
  await until("both messages are handled", () => steps.length === 4);
  assert.deepEqual(steps, ["1 begins", "1 ends", "2 begins", "2 ends"]);
});

check("with the option concurrency, several messages of a client are handled at the same time", async () => {
  let begun = 0;
  let ended = 0;
  const onMessage = async (): Promise<void> => {
    begun++;
    await until("the other message is handled, too", () => begun === 2);
    ended++;
  };
  await using node = await startNode({ nodeId: "a" }, { onMessage, concurrency: 2 });
  using alice = await openPlain(node, "alice");
  alice.socket.send("1");
  alice.socket.send("2");
  await until("both messages are handled", () => ended === 2);
});

check("clients can ask their node, and all nodes can ask clients", async () => {
  const onRequest = (connectionId: string, question: unknown): string => `${question} asked ${connectionId}`;
  await using a = await startNode({ nodeId: "a" }, { onRequest });
  await using b = await startPeer(a, "b");
  await using alice = await connect(urlOf(a, "alice"));
  alice.onRequest((question) => `${question} asked the node`);
  assert.equal(await alice.request("why?"), "why? asked alice");
  assert.equal(await b.cluster.request("alice", "who?"), "who? asked the node");
});

check(
  "send() with acknowledge resolves when onMessage has handled the message, or says that it failed",
  async () => {
    let handled = "";
    const onMessage = async (_id: string, text: unknown): Promise<void> => {
      await sleep(10);
      if (text === "bad") throw new Error("broken on purpose");
      handled += text;
    };
    await using node = await startNode({ nodeId: "a", logger: silentLogger }, { onMessage });
    await using alice = await connect(urlOf(node, "alice"));
    assert.equal(await alice.send("good", { acknowledge: true }), "acknowledged");
    assert.equal(handled, "good");
    assert.equal(await alice.send("bad", { acknowledge: true }), "handler-failed");
  },
);

check("after a reconnect, the messages of onConnect arrive before those that waited", async () => {
  const heard: unknown[] = [];
  await using node = await startNode({ nodeId: "a" }, { onMessage: (_id, text) => heard.push(text) });
  await using proxy = await TcpProxy.start(node.port);
  const onConnect = async ({ send }: { send(text: string): boolean }): Promise<void> => {
    await sleep(10);
    send("join");
  };
  await using alice = await connect(urlOf(proxy, "alice"), { onConnect });
  alice.on("disconnect", () => alice.send("waited"));
  await until("the first message arrives", () => heard.length === 1);
  proxy.apply("cut", 0, 0);
  await until("all messages arrive", () => heard.length === 3);
  assert.deepEqual(heard, ["join", "join", "waited"]);
});

check(
  "a file above 16 MiB needs the delivery chunks for a client without the SDK, and the error says so",
  async () => {
    await using node = await startNode({ nodeId: "a" });
    using _alice = await openPlain(node, "alice");
    writeFileSync("film", "");
    truncateSync("film", 17 * 1_048_576);
    const film = await openAsBlob("film");
    await assert.rejects(node.cluster.routeStream("alice", film), /delivery: "chunks"/);
    assert.equal(await node.cluster.routeStream("alice", film, { delivery: "chunks" }), true);
  },
);

check("everything that yields text or bytes can be sent as a stream", async () => {
  await using node = await startNode({ nodeId: "a" });
  await using alice = await connect(urlOf(node, "alice"));
  const heard: string[] = [];
  alice.on("stream", async (stream) => heard.push(await stream.text()));
  const parts = ["hello, ", "alice"];
  const text = parts.join("");
  writeFileSync("greeting", text);
  const sources: Record<string, StreamSource> = {
    "a string": text,
    "an array": parts,
    "an async generator": (async function* () {
      yield* parts;
    })(),
    "bytes": new TextEncoder().encode(text),
    "a Blob": new Blob(parts),
    "a file": await openAsBlob("greeting"),
    "a Response": new Response(text),
    "a ReadableStream": new Blob(parts).stream(),
    "a readable stream of Node": createReadStream("greeting"),
  };
  for (const [kind, source] of Object.entries(sources)) {
    assert.equal(await node.cluster.routeStream("alice", source), true, kind);
    await until(`${kind} arrives`, () => heard.length === 1);
    assert.equal(heard.pop(), text, kind);
  }
});

check(
  "a new node is ready when it has met its peers, and until then its messages to their clients wait",
  async () => {
    await using a = await startNode({ nodeId: "a" });
    using alice = await openPlain(a, "alice");
    const opened = Promise.withResolvers<void>();
    const gate = net.createServer(async (near) => {
      near.on("error", () => {});
      await opened.promise;
      const far = net.connect(a.port, "127.0.0.1");
      far.on("error", () => {});
      near.pipe(far).pipe(near);
    });
    await new Promise<void>((resolve) => gate.listen(0, "127.0.0.1", resolve));
    const { port } = gate.address() as AddressInfo;
    await using b = await startNode({ nodeId: "b", nodes: [`ws://127.0.0.1:${port}`] });
    const statusOf = async (): Promise<number> => (await fetch(`${b.url}/readyz`)).status;
    const routed = b.cluster.routeText("alice", "hello");
    assert.equal(await statusOf(), 503);
    opened.resolve();
    assert.equal(await routed, true);
    await until("the message arrives", () => alice.heard.length === 1);
    await until("the node is ready", async () => await statusOf() === 200);
  },
);

check(
  "drain() moves the clients to another node, and undrain() lets the node take clients again",
  async () => {
    await using a = await startNode({ nodeId: "a" });
    await using _b = await startPeer(a, "b");
    await using alice = await connect(urlOf(a, "alice"));
    assert.equal((await a.cluster.drain()).moved, 1);
    await until("the client is connected again", () => alice.connected);
    assert.equal(alice.nodeId, "b");
    await using bob = await connect(urlOf(a, "bob"));
    assert.equal(bob.nodeId, "b");
    a.cluster.undrain();
    await using carol = await connect(urlOf(a, "carol"));
    assert.equal(carol.nodeId, "a");
  },
);

check("the event undelivered says which message did not arrive, and why", async () => {
  await using node = await startNode({ nodeId: "a" });
  const events: unknown[] = [];
  node.cluster.on("undelivered", (event) => events.push(event));
  assert.equal(await node.cluster.routeText("nobody", "hello"), false);
  assert.deepEqual(events, [{ connectionId: "nobody", outcome: "not-found", nodeId: null }]);
});

check(
  "GET /api/connections finds connections of all nodes by node, prefix and tag, page by page",
  async () => {
    const authenticate = (request: Request): { connectionId: string; tags: Record<string, string> } => {
      const connectionId = new URL(request.url).searchParams.get("id") ?? "";
      return { connectionId, tags: { initial: connectionId.charAt(0) } };
    };
    await using a = await startNode({ nodeId: "a" }, { authenticate });
    await using b = await startPeer(a, "b", { authenticate });
    using _alice = await openPlain(a, "alice");
    using _anton = await openPlain(b, "anton");
    using _bob = await openPlain(b, "bob");
    const list = async (query: string): Promise<[ids: string, next: string]> => {
      const response = await fetch(`${a.url}/api/connections?${query}`);
      const page = await response.json() as { connections: { connectionId: string }[]; next: string };
      return [page.connections.map(({ connectionId }) => connectionId).join(), page.next];
    };
    await until("the node knows all connections", async () => (await list(""))[0] === "alice,anton,bob");
    assert.equal((await list("node=b"))[0], "anton,bob");
    assert.equal((await list("prefix=al"))[0], "alice");
    assert.equal((await list("tag=initial:a"))[0], "alice,anton");
    const [first, next] = await list("limit=1");
    assert.deepEqual([first, (await list(`limit=1&after=${next}`))[0]], ["alice", "anton"]);
  },
);

check("a broadcast reaches the clients of all nodes or of one node, also over HTTP", async () => {
  await using a = await startNode({ nodeId: "a" });
  await using b = await startPeer(a, "b");
  using alice = await openPlain(a, "alice");
  using bob = await openPlain(b, "bob");
  assert.deepEqual(await a.cluster.broadcast("one"), { connections: 2, unknown: 0 });
  const post = async (query: string, body: string): Promise<unknown> => {
    const headers = { "content-type": "text/plain" };
    return await (await fetch(`${a.url}/api/broadcast${query}`, { method: "POST", headers, body })).json();
  };
  assert.deepEqual(await post("", "two"), { connections: 2, unknown: 0 });
  assert.deepEqual(await post("?node=b", "three"), { connections: 1, unknown: 0 });
  await until("all messages arrive", () => alice.heard.length + bob.heard.length === 5);
  assert.deepEqual([alice.heard, bob.heard], [["one", "two"], ["one", "two", "three"]]);
});

for (const { title, run } of checks) {
  try {
    await within(title, run(), 2 * PATIENCE_MS);
    console.log(`passed: ${title}`);
  } catch (thrown) {
    console.log(`failed: ${title}\n`, thrown);
  }
}
// Exit explicitly, because servers that the checks left open would keep this process alive. On Deno and Node,
// dead connections would also keep it alive.
process.exit();
