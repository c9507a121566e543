import { expect, test } from "bun:test";
import { LogNodes } from "../support/log_nodes.ts";
import { SimClock } from "../support/sim_clock.ts";
import { serveNode } from "../support/served_node.ts";
import { until } from "../support/until.ts";
import { dial, PLAIN_CLIENT } from "./clients.ts";
import { protocolSuite } from "./suite.ts";

protocolSuite(PLAIN_CLIENT, {
  noPositions: { reason: "each message is the application's, so none can carry a position or an alarm" },
  noReceipt: { reason: "it names its channels in its URL, and only its token is confirmed" },
});

test("messages behind the token wait until it is accepted, and are dropped if it is not", async () => {
  const heard = [], gate = Promise.withResolvers();
  await using nodes = await LogNodes.start(1, {}, {
    authenticate: ({ url }) => gate.promise.then(() => url.endsWith("token=ann") ? { userId: "ann" } : null),
    onMessage: (_id, data, _cluster, { userId }) => void heard.push(`${userId} ${data}`),
  });
  const [ann, eve] = ["ann", "eve"].map(() => dial(`${nodes.nodes[0].url}/ws`));
  await Promise.all([ann.opened, eve.opened]);
  for (const text of ["eve", "1"]) eve.socket.send(text);
  for (const text of ["ann\n", "1", "2"]) ann.socket.send(text);
  gate.resolve();
  expect((await eve.closed).code).toBe(4001);
  ann.socket.send("3");
  await until("the messages", () => heard.length === 3);
  expect(heard).toEqual(["ann 1", "ann 2", "ann 3"]);
  ann.socket.close();
});

test("a socket that sends no token is no connection, and is closed after five seconds", async () => {
  const clock = new SimClock(), node = await serveNode({ nodeId: "a", dev: true, raft: false, clock });
  const { closed, opened } = dial(`${node.url}/ws`);
  await opened;
  await clock.advance(4_900);
  expect(node.cluster.connectionCounts.a ?? 0).toBe(0);
  await clock.advance(200);
  expect((await closed).code).toBe(1013);
  let hasStopped = false;
  void node[Symbol.asyncDispose]().then(() => hasStopped = true);
  await until("the node has stopped", () => clock.advance(50).then(() => hasStopped));
});
