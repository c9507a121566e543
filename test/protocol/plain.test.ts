import { expect, test } from "bun:test";
import { PLAIN } from "../../src/protocol/plain/protocol.ts";
import { LogNodes } from "../support/log_nodes.ts";
import { SimClock } from "../support/sim_clock.ts";
import { serveNode } from "../support/served_node.ts";
import { until } from "../support/until.ts";
import { protocolSuite } from "./suite.ts";

function dial(url) {
  const socket = new WebSocket(url, ["flotilla.plain", "flotilla.token"]), messages = [];
  socket.binaryType = "arraybuffer";
  socket.onmessage = ({ data }) => messages.push(typeof data === "string" ? data : new Uint8Array(data));
  const closed = new Promise((resolve) => socket.onclose = ({ code, reason }) => resolve({ code, reason }));
  return { socket, messages, closed, opened: new Promise((resolve) => socket.onopen = resolve) };
}

protocolSuite(PLAIN, async (url, { token, channel }) => {
  const { socket, messages, closed, opened } = dial(channel ? `${url}?channel=${channel}` : url);
  await opened;
  socket.send(token);
  await until("an answer", () => messages.length > 0 || socket.readyState > 1);
  if (messages.length === 0) throw new Error("refused", { cause: await closed });
  expect(JSON.parse(messages.shift())).toEqual({ userId: token });
  return {
    send: (data) => socket.send(data),
    close: () => socket.close(),
    messages,
    publications: messages,
    closed,
  };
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
