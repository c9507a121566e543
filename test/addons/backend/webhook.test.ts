/** `webhook()` as the handler of a consumer. */
import { expect, test } from "bun:test";
import { webhook } from "../../../src/addons/backend/mod.ts";
import { LogNodes } from "../../support/log_nodes.ts";
import { until } from "../../support/until.ts";
import { FakeBackend, FAULTS, SECRET } from "./fake_backend.ts";

const PATIENCE_MS = 30_000;

test("no event is lost while the backend answers with HTML and the posting node leaves", async () => {
  const stored = new Map();
  await using fake = await FakeBackend.start(({ events }) =>
    events.forEach((each) => stored.set(each.id, each))
  );
  await using nodes = await LogNodes.start(3, { channels: { room: { history: { entries: 10 } } } });
  const handler = webhook({ url: fake.url, secret: SECRET });
  await Promise.all(
    nodes.clusters.map((each) => each.consume("webhook", { events: ["message"] }, handler).ready),
  );
  [fake.fault] = FAULTS["answers with HTML"];
  const room = (await nodes.client(nodes.nodes)).channel("room"), { offset } = await room.publish("one");
  let info;
  await until(
    "the failure",
    async () => ([info] = await nodes.clusters[0].consumers(), info.failure !== null),
    PATIENCE_MS,
  );
  expect(info.failure).toContain("HTML page");
  await nodes.clusters.find(({ nodeId }) => nodeId === info.nodeId).shutdown();
  await room.publish(Uint8Array.of(2));
  fake.fault = undefined;
  await until("both events", () => stored.size === 2, PATIENCE_MS);
  expect([...stored.values()]).toMatchObject([
    {
      id: fake.requests[0].body.events[0].id,
      type: "message",
      channel: "room",
      userId: "ann",
      offset,
      text: "one",
    },
    { base64: "Ag==" },
  ]);
}, 2 * PATIENCE_MS);

test.each([
  ["seconds", { "retry-after": "60" }, 60_000],
  [
    "a date",
    { "retry-after": "Mon, 01 Jan 2001 00:02:00 GMT", date: "Mon, 01 Jan 2001 00:00:00 GMT" },
    120_000,
  ],
  ["nonsense", { "retry-after": "soon" }, null],
])("a refusal tells the consumer what a Retry-After with %s asks for", async (_, headers, retryAfterMs) => {
  await using fake = await FakeBackend.start();
  fake.fault = (response) => response.writeHead(429, headers).end();
  const posted = webhook({ url: fake.url, secret: SECRET })([], { signal: new AbortController().signal });
  expect(await posted.catch((thrown) => [thrown.status, thrown.retryAfterMs])).toEqual([429, retryAfterMs]);
});
