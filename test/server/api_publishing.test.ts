/** Retries, batches and the closing of users over HTTP, on real nodes. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { silentLogger } from "../../mod.ts";
import { LogNodes, numbers, record } from "../support/log_nodes.ts";
import { until } from "../support/until.ts";

const history = { entries: 2_000 }, warnings = [];
let all, a, b;

beforeAll(async () => {
  const logger = { ...silentLogger, warn: (text) => warnings.push(text) };
  all = await LogNodes.start(2, { channels: { "room:*": { history } }, users: { history }, logger });
  [a, b] = all.clusters;
});
afterAll(() => all[Symbol.asyncDispose]());

async function ask(at, line, body, key) {
  const [method, path] = line.split(" ");
  const response = await fetch(`${all.nodes[at].listener.url}/api/${path}`, {
    method,
    body,
    headers: { "content-type": "text/plain", ...key !== undefined && { "idempotency-key": key } },
  });
  return { status: response.status, ...await response.json() };
}

const batch = (at, publications, key) => ask(at, "POST batch", JSON.stringify({ publications }), key);
const kept = async (target) => (await target.history({ last: 1_000 })).map(({ data }) => data);

test.each([["channel", "room:retry"], ["user", "retry"]])(
  "a retry with an Idempotency-Key to a %s is kept once, through any node, and other data get 409",
  async (kind, name) => {
    const line = `POST ${kind}s/${name}`, first = await ask(0, line, "paid", 'order "7"');
    expect(await ask(1, line, "paid", String.raw`"order \"7\""`)).toEqual(first);
    expect((await b[kind](name).publish("paid", { messageId: 'order "7"' })).offset).toBe(first.offset);
    expect(await ask(1, line, "other", 'order "7"')).toMatchObject({
      status: 409,
      error: { code: "conflict" },
    });
    for (const at of [0, 1]) await ask(at, line, "long key", "k".repeat(1_000));
    for (const key of ["", '""']) await ask(0, line, "no key", key);
    expect(await kept(a[kind](name))).toEqual(["paid", "long key", "no key", "no key"]);
  },
);

test("an Idempotency-Key has no effect without history, and on an ephemeral message", async () => {
  const heard = [];
  const stops = ["live", "room:typing"].map((name) =>
    a.channel(name).on("message", (data) => heard.push(data))
  );
  for (const path of ["live", "live", "room:typing?ephemeral", "room:typing?ephemeral"]) {
    expect((await ask(0, `POST channels/${path}`, "x", "key")).status).toBe(200);
  }
  await until("all four", () => heard.length === 4);
  for (const stop of stops) stop();
});

test("a batch has a result or an error for each publication, and a bad one stops no other", async () => {
  const { status, results, failed } = await batch(0, [
    { channel: "room:mixed", text: "text", userId: null, messageId: "one" },
    { channel: "", text: "no name" },
    { channel: "room:mixed", base64: "AQI=" },
    { channel: "room:mixed", text: "a typo", message_id: "two" },
    { channel: "room:mixed", text: "other", messageId: "one" },
    { userId: "mixed", data: { n: 1 } },
    { channel: "room:mixed", text: "typing", ephemeral: true },
    { channel: "room:mixed", userId: "mixed", text: "both" },
    { channel: "room:mixed" },
    "text",
  ]);
  expect([
    status,
    failed,
    results.map(({ error, offset }) => error?.code ?? (offset ? "kept" : "sent")).join(),
  ])
    .toEqual([200, 5, "kept,invalid-option,kept,malformed,conflict,kept,sent,kept,malformed,malformed"]);
  expect([await kept(b.channel("room:mixed")), await kept(b.user("mixed"))])
    .toEqual([["text", new Uint8Array([1, 2]), "both"], ['{"n":1}']]);
});

test("a batch passes on each digit of an integer that is too large for JavaScript", async () => {
  const data = '{"id":1234567890123456789,"ids":[-9007199254740993,7],"text":"1234567890123456789","x":0.5}';
  await ask(0, "POST batch", `{"publications":[{"channel":"room:digits","data":${data}}]}`);
  expect(await kept(a.channel("room:digits"))).toEqual([data]);
});

test("a full batch keeps the order in each channel, and its retry through another node is kept once", async () => {
  const client = await all.client(all.nodes[0]), live = record(client.channel("live:order"));
  await live.channel.subscribe();
  const publications = numbers(0, 500).flatMap((text) => [
    { channel: "room:order", text, messageId: text % 2 ? text : undefined },
    { channel: "live:order", text },
  ]);
  const first = await batch(0, publications, "batch-1");
  await until("the live messages", () => live.data.length === 500);
  expect([first.failed, live.data]).toEqual([0, numbers(0, 500)]);
  const offsets = ({ results }) => results.map(({ offset }) => offset);
  expect(offsets(await batch(1, publications, "batch-1"))).toEqual(offsets(first));
  expect(await kept(b.channel("room:order"))).toEqual(numbers(0, 500));
});

test("a batch with too many publications publishes nothing", async () => {
  const answer = await batch(0, Array(1_001).fill({ channel: "room:none", text: "x" }));
  expect([answer.status, answer.error.message, await kept(a.channel("room:none"))])
    .toEqual([413, expect.stringContaining("1001"), []]);
});

test("DELETE /api/users/:id closes the user's connections on all nodes", async () => {
  const closes = [];
  for (const { url } of all.nodes) {
    new WebSocket(`${url}/ws?user=eve`).onclose = ({ code, reason }) => closes.push([code, reason]);
  }
  await until("both connections", async () => (await a.user("eve").connections()).length === 2);
  expect((await ask(0, "DELETE users/eve?code=1006")).status).toBe(400);
  expect(await ask(0, "DELETE users/eve?code=4001&reason=banned")).toEqual({
    status: 200,
    closed: 2,
    unknown: 0,
  });
  await until("both to close", () => closes.length === 2);
  expect([closes, await ask(1, "DELETE users/nobody")])
    .toEqual([Array(2).fill([4001, "banned"]), { status: 200, closed: 0, unknown: 0 }]);
});

test("the right monitor sees that a consumer fails, and on which id, but no content", async () => {
  const apiTokens = { "token-of-the-monitor": "monitor", "token-of-the-reader": "read" };
  await using own = await LogNodes.start(1, {}, { apiTokens });
  const [{ cluster, listener }] = own.nodes;
  const ask = (token, path = "", method = "GET") =>
    fetch(`${listener.url}/api/consumers${path}`, { method, headers: { authorization: `Bearer ${token}` } });
  const infoFor = async (token) => (await (await ask(token)).json()).consumers[0];
  await cluster.consume("archive", { events: ["message"] }, ([{ data }]) => Promise.reject(new Error(data)))
    .ready;
  await cluster.channel("room").publish("private words");
  await until("the failure", async () => (await infoFor("token-of-the-reader")).failure === "private words");
  const { id, channel } = (await infoFor("token-of-the-reader")).failingEvent;
  const { failure, failingEvent } = await infoFor("token-of-the-monitor");
  expect([channel, failure, failingEvent]).toEqual([
    "room",
    "the handler has failed; the node's log says why",
    { id },
  ]);
  for (const path of ["/archive/retry", `/archive/events/${id}/skip`]) {
    expect((await (await ask("token-of-the-reader", path, "POST")).json()).error.code).toBe("unauthorized");
  }
});
