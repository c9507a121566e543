/**
 * Tests how clients move when their node shuts down. Some clients use the SDK, others do not. Uses real
 * sockets.
 */
import { afterEach, beforeEach, describe, expect, test } from "bun:test";
import { connect } from "../../src/client/connect.ts";
import type { FlotillaClient } from "../../src/client/contract.ts";
import { freePort } from "../support/free_port.ts";
import { type Mesh, MESHES } from "../support/meshes.ts";
import { withoutBrokers } from "../support/redis.ts";
import { type ServedNode, serveNode } from "../support/served_node.ts";
import { until } from "../support/until.ts";
import { RawClient } from "../server/raw_client.ts";

const PATIENCE_MS = 20_000;

let mesh: Mesh;
const nodes: ServedNode[] = [];
const raw: RawClient[] = [];
const clients: FlotillaClient[] = [];
afterEach(async () => {
  for (const client of clients.splice(0)) client.close();
  for (const client of raw.splice(0)) client.destroy();
  for (const node of nodes.splice(0)) await node[Symbol.asyncDispose]();
  await mesh[Symbol.asyncDispose]();
});

async function startNode(nodeId: string): Promise<ServedNode> {
  const node = await serveNode({
    nodeId,
    ...mesh.options(nodes.map(({ cluster, url }) => ({ nodeId: cluster.nodeId, url }))),
    raft: false,
    dev: true,
  }, {
    onMessage: (connectionId, data) => void heard.push(`${nodeId} ${connectionId} ${String(data)}`),
  });
  nodes.push(node);
  return node;
}
let heard: string[] = [];

async function threeNodes(): Promise<[ServedNode, ServedNode, ServedNode]> {
  heard = [];
  const three: [ServedNode, ServedNode, ServedNode] = [
    await startNode("a"),
    await startNode("b"),
    await startNode("c"),
  ];
  await until(
    "all nodes are connected",
    () =>
      three.every(({ cluster }) => cluster.view().nodes.filter(({ status }) => status === "up").length === 3),
  );
  return three;
}

async function connectTo(
  { url }: ServedNode,
  id: string,
  listeners: Partial<{ events: string[] }> = {},
): Promise<FlotillaClient> {
  const client = await connect(`${url}/ws?id=${id}`, { reconnectDelayMs: 50 });
  clients.push(client);
  const events = listeners.events;
  if (events !== undefined) {
    client.on("disconnect", ({ code }) => void events.push(`disconnect ${code}`));
    client.on(
      "reconnect",
      ({ connectionId, nodeId }) => void events.push(`reconnect ${connectionId} at ${nodeId}`),
    );
    client.on("close", ({ code }) => void events.push(`close ${code}`));
    client.on("message", (data) => void events.push(`message ${String(data)}`));
  }
  return client;
}

for (const { name, isBroker, open } of MESHES) {
  describe.skipIf(isBroker && withoutBrokers)(
    `in a cluster over ${name}`,
    () => {
      beforeEach(async () => {
        mesh = await open();
      }, PATIENCE_MS);
      clientsThatMove();
    },
  );
}

function clientsThatMove(): void {
  test(
    "an SDK client keeps its id when it moves to another node, and its messages arrive in order",
    async () => {
      const [a, b] = await threeNodes();
      const events: string[] = [];
      const client = await connectTo(a, "alice", { events });
      let sent = 0;
      const sending = setInterval(() => client.send(`message ${sent++}`), 1);
      await until("some messages have arrived", () => heard.length > 20);
      const report = await a.cluster.shutdown();
      await until("it is connected again", () => client.connected && client.nodeId !== "a");
      clearInterval(sending);
      await until("all have arrived", () => heard.length === sent);
      expect(heard.map((line) => line.replace(/^\w+ alice message /, ""))).toEqual(
        [...Array(sent).keys()].map(String),
      );
      expect(report).toMatchObject({ moved: 1, refused: 0, timedOut: 0 });
      expect(events).toEqual([`reconnect alice at ${client.nodeId}`]);
      expect(await b.cluster.routeText("alice", "welcome")).toBe(true);
      await until("the message has arrived", () => events.at(-1) === "message welcome");
    },
    PATIENCE_MS,
  );

  test("a node that is shutting down redirects new SDK clients", async () => {
    const [a, b, c] = await threeNodes();
    const slow = await connectTo(b, "stays");
    // The client does not read this stream, so the shutdown of node b has to wait for the stream.
    const endless = new ReadableStream({ pull: (controller) => controller.enqueue(new Uint8Array(65_536)) });
    slow.on("stream", () => {});
    await until("c knows it", async () => (await c.cluster.getConnection("stays"))?.nodeId === "b");
    const streaming = c.cluster.deliverStream("stays", endless);
    const leaving = b.cluster.shutdown({ deadlineMs: 3_000 });
    await until("it leaves", () => b.cluster.node.lifecycle.turnAway("/ws", null) !== null);
    // The second id is so long that its redirect does not fit into a close reason.
    for (const id of ["late", "l".repeat(200)]) {
      const late = await connectTo(b, id);
      expect(["a", "c"]).toContain(late.nodeId);
      expect(late.connectionId).toBe(id);
    }
    await leaving;
    expect(["node-lost", "closed"]).toContain((await streaming).outcome);
    await until("the other client has moved too", () => slow.connected && slow.nodeId !== "b");
    await until("the cluster has each client once", () => a.cluster.view().connections.total === 3);
  }, PATIENCE_MS);

  test(
    "an SDK client moves to another node after a forced shutdown of its node",
    async () => {
      const [a] = await threeNodes();
      const events: string[] = [];
      const client = await connectTo(a, "alice", { events });
      const { port } = a.listener;
      nodes.splice(nodes.indexOf(a), 1);
      await a[Symbol.asyncDispose]();
      await until(
        "it has been moved",
        () => events.some((event) => event.startsWith("reconnect alice")),
      );
      expect(port).toBeGreaterThan(0);
      expect(client.nodeId).not.toBe("a");
    },
    PATIENCE_MS,
  );

  test("an SDK client tries its other URLs if one cannot be reached", async () => {
    const [a, b] = await threeNodes();
    const gone = `ws://127.0.0.1:${await freePort()}/ws?id=carol`;
    const client = await connect([gone, `${b.url}/ws?id=carol`, `${a.url}/ws?id=carol`], {
      reconnectDelayMs: 50,
    });
    clients.push(client);
    expect(client.nodeId).toBe("b");
    await b.listener.close();
    await until("it is at another home", () => client.connected && client.nodeId === "a");
  }, PATIENCE_MS);

  test(
    "an SDK client does not reconnect after being replaced by another client or closed by closeConnection()",
    async () => {
      const [a, b] = await threeNodes();
      const events: string[] = [];
      const first = await connectTo(a, "alice", { events });
      await connectTo(b, "alice");
      expect((await first.closed).code).toBe(4409);
      expect(events).toEqual(["close 4409"]);
      const other = await connectTo(a, "bob", { events });
      await a.cluster.closeConnection("bob", 1000, "enough");
      expect(await other.closed).toEqual({ code: 1000, reason: "enough" });
      expect(other.send("anybody there?")).toBe(false);
    },
    PATIENCE_MS,
  );

  test("a client without the SDK can follow the redirect, and keeps its id", async () => {
    const three = await threeNodes();
    const [a] = three;
    const ids = ["plain", "märchen & co=1"];
    for (const id of ids) {
      raw.push(await RawClient.connect(a.listener.port, `/ws?id=${encodeURIComponent(id)}`));
    }
    await until(
      "all nodes know them",
      () => three.every(({ cluster }) => cluster.connectionCounts.a === ids.length),
    );
    const leaving = a.cluster.shutdown();
    await until("all were redirected", () => raw.every((client) => client.closeFrame() !== undefined));
    const followed = await Promise.all(raw.map(async (client, at) => {
      const { code, reason } = client.closeFrame() as { code: number; reason: string };
      client.sendClose(code);
      expect(code).toBe(1001);
      const { redirect } = JSON.parse(reason) as { redirect: string };
      const target = three.find(({ url }) => redirect.startsWith(`${url}/`))?.cluster.nodeId;
      const third = three.find(({ cluster: { nodeId } }) => nodeId !== "a" && nodeId !== target)?.cluster;
      const socket = new WebSocket(redirect);
      const heardHere: unknown[] = [];
      socket.addEventListener("message", ({ data }) => void heardHere.push(data));
      const id = ids[at] as string;
      await until(
        "a third node knows where it is",
        async () => (await third?.getConnection(id))?.nodeId === target,
      );
      expect(await third?.deliver([id], `hello, ${id}`)).toEqual(new Map([[id, "delivered"]]));
      await until("the message has arrived", () => heardHere.length > 0);
      return { socket, heardHere };
    }));
    expect(followed.map(({ heardHere }) => heardHere)).toEqual(ids.map((id) => [`hello, ${id}`]));
    expect(await leaving).toMatchObject({ moved: 2, refused: 0, timedOut: 0 });
    for (const { socket } of followed) socket.close();
  }, PATIENCE_MS);
}
