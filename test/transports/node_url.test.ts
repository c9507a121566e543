/** Tests real nodes that have separate addresses for peers and for clients. */
import { connect } from "node:tls";
import { expect, test } from "bun:test";
import type { ClusterOptions } from "../../src/node/options.ts";
import { createCluster } from "../../src/create.ts";
import { flotillaRoutes } from "../../mod.ts";
import { silentLogger } from "../../src/lib/logger.ts";
import { systemClock } from "../../src/lib/clock.ts";
import { dial } from "../../src/lib/net/dial.ts";
import { serve, type ServeOptions } from "../../src/server/serve.ts";
import { AUTHORITY, CERTIFICATE, PRIVATE_KEY } from "../support/certificates.ts";
import { freePort } from "../support/free_port.ts";
import { emptyFolder } from "../support/getting.ts";
import { type ServedNode, serveNode } from "../support/served_node.ts";
import { TcpProxy } from "../support/tcp_proxy.ts";
import { until } from "../support/until.ts";
import { EVERYBODY } from "../support/identity.ts";

test("nodes behind proxies reach each other by nodeUrl, even if they are configured with only one seed node", async () => {
  await using ends = new AsyncDisposableStack();
  const start = async (nodeId: string, nodes: readonly string[]) => {
    const port = await freePort();
    const proxy = ends.use(await TcpProxy.start(port));
    const nodeUrl = `ws://127.0.0.1:${proxy.port}`;
    // Nothing listens on nodeAddress and nodePort, so peers must use nodeUrl.
    const { cluster } = ends.use(
      await serveNode({
        nodeId,
        nodes,
        nodePort: 1,
        nodeUrl,
        secret: "only the nodes know",
        raft: false,
      }, { port }),
    );
    return { cluster, nodeUrl };
  };
  const a = await start("a", []);
  const [b, c] = [await start("b", [a.nodeUrl]), await start("c", [a.nodeUrl])];
  await until("b and c to meet", () => [b, c].every(({ cluster }) => cluster.view().nodes.length === 3));
  expect(b.cluster.publicUrl).toBe(b.nodeUrl);
});

const secret = "only the nodes know";

test("nodes that join a seed node before they listen find each other once one of them listens", async () => {
  await using a = await serveNode({ nodeId: "a", secret, raft: false });
  await using ends = new AsyncDisposableStack();
  const join = async (nodeId: string) => {
    const cluster = createCluster({ nodeId, nodes: [a.url], secret, raft: false });
    ends.defer(async () => void await cluster.shutdown({ force: true }));
    await cluster.start();
    await until(`${nodeId} to be ready`, () => cluster.ready);
    return cluster;
  };
  const [b, c] = [await join("b"), await join("c")];
  const listener = await serve(b, { port: 0, ...EVERYBODY });
  ends.defer(() => listener.close());
  await until("b and c to meet", () => c.view().nodes.length === 3);
});

test("a node with a plain listener and a TLS listener announces ws: for its plain port", async () => {
  await using a = await serveNode({ nodeId: "a", secret, raft: false });
  await using b = await serveNode({ nodeId: "b", nodes: [a.url], secret, raft: false });
  b.cluster.node.endpoint.listening(await freePort(), true);
  await until("b to join", () => b.cluster.view().nodes.length === 2);
  // Node c does not listen, so it can meet b only by dialling the address that b announces.
  const c = createCluster({ nodeId: "c", nodes: [a.url], secret, raft: false });
  await using ends = new AsyncDisposableStack();
  ends.defer(async () => void await c.shutdown({ force: true }));
  await c.start();
  await until("c to meet b", () => c.view().nodes.length === 3);
});

test("a request with an absolute https: target does not make a node on Deno announce wss:", async () => {
  const cluster = createCluster({ nodeId: "a", secret, nodePort: 8080, logger: silentLogger });
  const routes = flotillaRoutes(cluster, { authenticate: () => null });
  // The second argument imitates `Deno.serve`. On Bun and Node, the routes ignore it.
  await routes.fetch(new Request("https://chat.example.com/ws"), { remoteAddr: { hostname: "192.0.2.1" } });
  expect(cluster.publicUrl ?? "").not.toContain("wss:");
  await cluster.shutdown({ force: true });
});

test("a leaving node redirects no client to a node with `publicUrl: null`", async () => {
  const options = { secret, raft: false, logger: silentLogger };
  await using a = await serveNode({ ...options, nodeId: "a" });
  await using b = await serveNode({ ...options, nodeId: "b", nodes: [a.url], publicUrl: null });
  await using c = await serveNode({ ...options, nodeId: "c", nodes: [a.url] });
  await until("a to know c", () => a.cluster.view().nodes.some(({ publicUrl }) => publicUrl === c.url));
  const reasons: string[] = [];
  for (let count = 0; count < 4; count++) {
    new WebSocket(`${a.url}/ws`).addEventListener("close", ({ reason }) => void reasons.push(reason));
  }
  await until("b to see the clients", () => b.cluster.stats().connections["a"] === 4);
  const leaving = a.cluster.shutdown();
  await until("the clients to be redirected", () => reasons.length === 4);
  expect(new Set(reasons)).toEqual(new Set([JSON.stringify({ redirect: `${c.url}/ws` })]));
  await Promise.all([leaving, a.cluster.shutdown({ force: true })]);
});

async function startNode(
  nodeId: string,
  nodes: readonly string[],
  options: Partial<ServeOptions> = {},
  nodeTls?: ClusterOptions["nodeTls"],
): Promise<ServedNode> {
  const port = await freePort();
  // Other nodes connect to `nodePort`, or to the `clusterPort` if `options` contains one.
  return await serveNode({
    nodeId,
    nodePort: port,
    nodes,
    nodeTls,
    secret,
    raft: false,
    logger: silentLogger,
  }, { port, ...options });
}

test("if `clusterPort` is set, nodes can connect only to `clusterPort`, and clients only to `port`", async () => {
  await using a = await startNode("a", [], { clusterPort: 0 });
  const { port, clusterPort } = a.listener;
  const statuses = [[port, "/cluster"], [port, "/healthz"], [clusterPort, "/ws"], [clusterPort, "/api/stats"]]
    .map(async ([at, path]) => (await fetch(`http://127.0.0.1:${at}${path}`)).status);
  expect(await Promise.all(statuses)).toEqual([404, 200, 404, 404]);
  await using b = await startNode("b", [`ws://127.0.0.1:${clusterPort}`]);
  await until("the nodes to meet", () => b.cluster.view().nodes.length === 2);
  expect(a.cluster.publicUrl).toBe(`ws://127.0.0.1:${port}`);
});

test("outsiders without the secret cannot keep a node from joining", async () => {
  await using a = await startNode("a", []);
  const heard: unknown[] = [];
  const address = `ws://127.0.0.1:${a.listener.port}`;
  const hello = JSON.stringify({ flotilla: 1, nodeId: "b", instance: "00000000000000ff", peers: [] });
  let gone = 0;
  for (let count = 0; count < 150; count++) {
    dial(`${address}/cluster`, {
      opened(socket) {
        socket.send(hello);
        return { message: (data) => void heard.push(data), close: () => void gone++ };
      },
      failed: () => void gone++,
    }, { clock: systemClock, timeoutMs: 5_000 });
  }
  await using b = await startNode("b", [address]);
  await until("b to join", () => b.cluster.view().nodes.length === 2);
  await until("all strangers to be gone", () => gone === 150);
  expect([heard, a.cluster.stats().links.transport["crowded"]]).toEqual([[], 0]);
});

test("with nodeTls, nodes connect over TLS and require a certificate from the configured CA", async () => {
  await using folder = emptyFolder();
  const nodeTls = {
    certFile: folder.write("cert.pem", CERTIFICATE),
    keyFile: folder.write("key.pem", PRIVATE_KEY),
    caFile: folder.write("ca.pem", AUTHORITY),
  };
  await using a = await startNode("a", [], { clusterPort: 0 }, nodeTls);
  const { port, clusterPort } = a.listener;
  await using b = await startNode("b", [`wss://127.0.0.1:${clusterPort}`], { clusterPort: 0 }, nodeTls);
  // Node c learns the address of node b from node a.
  await using c = await startNode("c", [`wss://127.0.0.1:${clusterPort}`], { clusterPort: 0 }, nodeTls);
  await until("all nodes to meet", () => [b, c].every(({ cluster }) => cluster.view().nodes.length === 3));
  expect(a.cluster.publicUrl).toBe(`ws://127.0.0.1:${port}`);
  let answer = "";
  let closed = false;
  const stranger = connect({ port: clusterPort, host: "127.0.0.1", ca: AUTHORITY }, () => {
    stranger.write("GET /cluster HTTP/1.1\r\nhost: a\r\n\r\n");
  });
  stranger.on("data", (data: Uint8Array) => answer += new TextDecoder().decode(data));
  stranger.on("error", () => closed = true);
  stranger.on("close", () => closed = true);
  await until("the stranger without a certificate to be disconnected", () => closed);
  expect(answer).toBe("");
});
