/** An application closes its own HTTP server while a node is attached to it. */
import { expect, test } from "bun:test";
import { once } from "node:events";
import { createServer } from "node:http";
import { attach, connect, createCluster, silentLogger } from "../../mod.ts";
import { serveNode } from "../support/served_node.ts";
import { until } from "../support/until.ts";

const options = { dev: true, logger: silentLogger };

/** Node a is attached to a server. Node b and a client have connected to that server. */
async function started(onRequest) {
  const server = createServer(onRequest), cluster = createCluster({ nodeId: "a", ...options });
  const attachment = attach(cluster, server);
  await once(server.listen(0, "127.0.0.1"), "listening");
  await cluster.start();
  const host = `127.0.0.1:${server.address().port}`;
  const b = await serveNode({ nodeId: "b", nodes: [`ws://${host}`], ...options });
  const client = await connect(`ws://${host}/ws?id=alice`);
  await until("b can take clients", () => cluster.view().nodes[1]?.publicUrl === b.url);
  const seen = { closes: 0 };
  server.on("close", () => seen.closes++);
  const end = async () => {
    client.close();
    await cluster.shutdown({ force: true });
    await attachment.close();
    await b[Symbol.asyncDispose]();
  };
  return { server, cluster, client, host, seen, [Symbol.asyncDispose]: end };
}

test("a node can still move its clients after the server has closed, and the server closes only once", async () => {
  await using node = await started();
  node.server.close();
  await until("the server has closed", () => node.seen.closes > 0);
  expect(await node.cluster.routeText("alice", "still there")).toBe(true);
  expect(await node.cluster.shutdown()).toMatchObject({ moved: 1 });
  await node[Symbol.asyncDispose]();
  expect(node.seen.closes).toBe(1);
});

test("a closing server still waits for the application's own requests", async () => {
  let answer;
  await using node = await started((_request, response) => {
    answer = () => response.setHeader("connection", "close").end("late");
  });
  const fetched = fetch(`http://${node.host}/`);
  await until("the request has arrived", () => answer !== undefined);
  node.server.close();
  await new Promise((resolve) => setTimeout(resolve, 80));
  expect(node.seen.closes).toBe(0);
  answer();
  expect(await (await fetched).text()).toBe("late");
  await until("the server has closed", () => node.seen.closes > 0);
});

test("a server that is closed during a shutdown waits until the clients have moved", async () => {
  await using node = await started();
  const left = new Promise((resolve) =>
    node.server.close(() => resolve(node.cluster.view().connections.local))
  );
  await node.cluster.shutdown({ noticeMs: 100 });
  expect(await left).toBe(0);
});
