/** The SDK refuses what its node would close it for. */
import { expect, test } from "bun:test";
import { connect, createClient, silentLogger } from "../../mod.ts";
import { failureOf } from "../support/log_nodes.ts";
import { serveNode } from "../support/served_node.ts";
import { until } from "../support/until.ts";

const LIMIT = 1_000, REFUSAL = /^cannot send \d+ bytes: the node accepts 1000; .*limits\.messageBytes/;

async function started() {
  const handled = [], logged = [];
  const node = await serveNode({ nodeId: "a", dev: true, logger: silentLogger }, {
    authenticate: () => ({}),
    limits: { messageBytes: LIMIT },
    onMessage: (_id, data) => void handled.push(data.length),
    onRequest: () => "",
  });
  const log = (message, fields) => logged.push(fields?.reason ?? message);
  return { ...node, handled, logged, options: { logger: { ...silentLogger, warn: log, error: log } } };
}

test.each([
  ["send() of a text", (client) => client.send("ä".repeat(LIMIT / 2 + 1))],
  ["send() of bytes", (client) => client.send(new Uint8Array(LIMIT + 1))],
  ["request()", (client) => client.request("x".repeat(LIMIT + 1))],
  ["publish()", (client) => client.channel("room").publish("x".repeat(LIMIT + 1))],
  ["append()", (client) => client.log("log").append("x".repeat(LIMIT + 1))],
])("%s refuses too much data, names the option, and keeps the connection", async (_, call) => {
  await using node = await started();
  await using client = await connect(`${node.url}/ws`, node.options);
  const { connectionId } = client, error = await failureOf((async () => await call(client))());
  expect(error?.code).toBe("too-large");
  expect(error.message).toMatch(REFUSAL);
  client.send(new Uint8Array(LIMIT));
  await until("the longest message", () => node.handled.length === 1);
  expect([node.handled, client.connectionId]).toEqual([[LIMIT], connectionId]);
});

test("an acknowledged send() resolves with too-large, and the log names the option", async () => {
  await using node = await started();
  await using client = await connect(`${node.url}/ws`, node.options);
  expect(await client.send("x".repeat(LIMIT + 1), { acknowledge: true })).toBe("too-large");
  expect(node.logged.join()).toMatch(REFUSAL);
});

test("send() in onConnect refuses too much data", async () => {
  await using node = await started();
  let error;
  const onConnect = async ({ send }) => error = await failureOf((async () => send("x".repeat(LIMIT + 1)))());
  await using _client = await connect(`${node.url}/ws`, { ...node.options, onConnect });
  expect(error?.code).toBe("too-large");
});

test("a long message from before the first connection is logged and dropped, and later ones arrive", async () => {
  await using node = await started();
  await using client = createClient(`${node.url}/ws`, node.options);
  client.on("disconnect", ({ code }) => node.logged.push(code));
  for (const length of [1, LIMIT + 1, 2]) client.send("x".repeat(length));
  await until("the short messages", () => node.handled.length === 2);
  expect([node.handled, node.logged.length]).toEqual([[1, 2], 1]);
  expect(node.logged[0]).toMatch(REFUSAL);
});
