/** The requests of `webhook()` and `backend()`, without a cluster. */
import { expect, test } from "bun:test";
import { backend, BackendError, webhook } from "../../../src/addons/backend/mod.ts";
import { failureOf } from "../../support/log_nodes.ts";
import { until } from "../../support/until.ts";
import { FakeBackend, FAULTS, SECRET } from "./fake_backend.ts";

const call = { signal: new AbortController().signal };
const online = { id: "1", type: "online", time: 5, channel: null, userId: "ann", offset: null };
const events = [{ ...online, data: null }];
const handshake = () => [new Request("http://node/ws"), { address: "127.0.0.1" }];
const access = (connectionId) => ({
  identity: { connectionId },
  kind: "channel",
  name: "room",
  action: "publish",
});

test("a webhook posts signed events, in which the names and texts of users stay text", async () => {
  await using fake = await FakeBackend.start();
  const text = '\ufeff"}]\r\nwebhook-id: 😀\u2028';
  const message = { ...online, type: "message", channel: "café", userId: 'Zoë "x"' };
  const gap = { ...online, type: "gap", userId: null, dropped: 3 };
  await webhook({ url: fake.url, secret: SECRET })([
    ...events,
    { ...message, data: text },
    { ...message, data: "" },
    { ...message, data: Uint8Array.of(0, 255) },
    { ...gap, data: null },
  ], call);
  expect(fake.requests[0].body).toEqual({
    events: [online, { ...message, text }, { ...message, text: "" }, { ...message, base64: "AP8=" }, gap],
  });
});

test("the same batch has the same webhook-id on every node, and is signed anew in each attempt", async () => {
  await using fake = await FakeBackend.start();
  const [one, other] = [0, 1].map(() => webhook({ url: fake.url, secret: SECRET })), { now } = Date;
  Date.now = () => now() - 600_000;
  await one(events, call).finally(() => Date.now = now);
  await one(events, call);
  await other(events, call);
  await one([...events, { ...online, id: "2", data: null }], call);
  const ids = fake.requests.map(({ headers }) => headers["webhook-id"]);
  expect(ids.map((id) => id === ids[0])).toEqual([true, true, true, false]);
});

test.each(Object.keys(FAULTS))(
  "a backend that %s gives a clear error, and keeps no connection",
  async (name) => {
    await using fake = await FakeBackend.start();
    const [fault, code, words] = FAULTS[name];
    fake.fault = fault;
    const url = `${fake.url.replace("//", "//me:hush@")}?key=hush`;
    const options = { url, secret: SECRET, ...code === "timeout" && { timeoutMs: 100 } };
    const errors = await Promise.all([
      failureOf(webhook(options)(events, call)),
      failureOf(backend({ ...options, calls: ["authenticate"] }).authenticate(...handshake())),
    ]);
    for (const error of errors) {
      expect([error instanceof BackendError, error.code]).toEqual([true, code]);
      expect(error.status).toBe(Number(/status (\d+)/.exec(error.message)?.[1]) || null);
      expect(error.message).toContain(`at ${fake.url}: `);
      expect(error.message).toMatch(words);
      expect(error.message).not.toMatch(/hush|\p{C}/u);
    }
    expect(fake.requests.filter(({ url }) => url.includes("login"))).toEqual([]);
    await until("the connections to close", () => fake.open === 0);
  },
);

test("a backend that is down is named without the credentials of its URL", async () => {
  const fake = await FakeBackend.start();
  await fake[Symbol.asyncDispose]();
  const error = await failureOf(webhook({ url: `${fake.url}?key=hush`, secret: SECRET })(events, call));
  expect([error.code, /check that the backend runs/.test(error.message)]).toEqual(["unavailable", true]);
  expect(error.stack).not.toContain("hush");
});

test("a webhook ends its request when the consumer's signal fires, and makes none afterwards", async () => {
  await using fake = await FakeBackend.start();
  fake.fault = (response) => response.write("so far");
  const controller = new AbortController(), post = webhook({ url: fake.url, secret: SECRET });
  const failed = failureOf(post(events, controller));
  await until("the request", () => fake.requests.length === 1);
  controller.abort();
  expect([(await failed).code, (await failureOf(post(events, controller))).code]).toEqual([
    "aborted",
    "aborted",
  ]);
  await until("the connection to close", () => fake.open === 0);
  expect(fake.requests.length).toBe(1);
});

test('a webhook accepts status 204, and an "ok" that is declared as HTML', async () => {
  await using fake = await FakeBackend.start();
  for (const [status, body] of [[204], [200, "ok"]]) {
    fake.fault = (response) => response.writeHead(status, { "content-type": "text/html" }).end(body);
    await webhook({ url: fake.url, secret: SECRET })(events, call);
  }
});

test("a user and a password in the URL are sent as basic authentication", async () => {
  await using fake = await FakeBackend.start();
  await webhook({ url: fake.url.replace("//", "//me:p%40ss%@"), secret: SECRET })(events, call);
  expect(fake.requests[0].headers.authorization).toBe(`Basic ${btoa("me:p@ss%")}`);
});

test("a secret works without its prefix, with a line break, and beside the one that replaces it", async () => {
  await using fake = await FakeBackend.start();
  const next = btoa("the next secret of the backend");
  for (const secret of [SECRET.slice(6), `${SECRET}\r\n`, [next, SECRET], [SECRET, next]]) {
    await webhook({ url: fake.url, secret })(events, call);
  }
  expect((await failureOf(webhook({ url: fake.url, secret: next })(events, call))).status).toBe(401);
});

test.each([
  ["a passphrase", { secret: "hush, a passphrase of mine" }, /backend.secret must be .*openssl rand/],
  ["a short secret", { secret: "hush" }, /at least 16/],
  ["a missing secret", { secret: undefined }, /backend.secret is missing/],
  ["a URL without http", { url: "me:hush@example.com" }, /backend.url must be .*http:/],
  ["an unknown call", { calls: ["onPublish"] }, /backend.calls must be a list of authenticate.*"onPublish"/],
  ["an empty list of calls", { calls: [] }, /backend.calls is missing/],
  ["a header with a value", { headers: ["cookie: a"] }, /header names/],
])("refuses %s, and says what to use", (_, wrong, words) => {
  const make = () => backend({ url: "http://127.0.0.1", secret: SECRET, calls: ["publish"], ...wrong });
  expect(make).toThrow(words);
  expect(make).not.toThrow(/hush/);
});

test("only an answer with allow: true lets a client in", async () => {
  let answer;
  await using fake = await FakeBackend.start(() => answer);
  const { authenticate } = backend({ url: fake.url, secret: SECRET, calls: ["authenticate"] });
  for (answer of [{}, { userId: "ann" }, { allow: "false" }, { allow: 1 }, true, [], undefined]) {
    expect((await failureOf(authenticate(...handshake())))?.code).toBe("malformed");
  }
  answer = { allow: false, userId: "ann" };
  expect(await authenticate(...handshake())).toBe(null);
});

test.each([
  ["an unknown field", { user_id: "ann" }, /the field "user_id"; use only .*userId/],
  ["an inexact userId", { userId: 2 ** 53 }, /userId .*send it as text/],
  ["claims that are text", { claims: "admin" }, /claims .*send an object/],
])("an identity with %s is a failure that names the field", async (_, fields, words) => {
  await using fake = await FakeBackend.start(() => ({ allow: true, ...fields }));
  const { authenticate } = backend({ url: fake.url, secret: SECRET, calls: ["authenticate"] });
  expect((await failureOf(authenticate(...handshake()))).message).toMatch(words);
});

test("calls beyond the concurrency wait, and one client's flood does not starve another client", async () => {
  let most = 0, running = 0;
  await using fake = await FakeBackend.start(async () => {
    most = Math.max(most, ++running);
    await new Promise((resolve) => setTimeout(resolve));
    return running--, { allow: true };
  });
  const { authorize } = backend({ url: fake.url, secret: SECRET, calls: ["authorize"], concurrency: 1 });
  await Promise.all([...Array(20).fill("eve"), "ann"].map((id) => authorize(access(id))));
  expect([most, fake.bodies("authorize").findIndex(({ connectionId }) => connectionId === "ann")]).toEqual([
    1,
    2,
  ]);
});

test("a flood against a backend that hangs ends with errors, and leaves room for later calls", async () => {
  await using fake = await FakeBackend.start(() => ({ allow: true }));
  fake.fault = () => {};
  const options = { url: fake.url, secret: SECRET, calls: ["authorize"], concurrency: 2, timeoutMs: 500 };
  const { authorize } = backend(options);
  const errors = await Promise.all(
    Array.from({ length: 300 }, (_, at) => failureOf(authorize(access(`${at}`)))),
  );
  expect(new Set(errors.map(({ code }) => code))).toEqual(new Set(["timeout", "backpressure"]));
  expect(fake.requests.length).toBeLessThan(10);
  fake.fault = undefined;
  await until("a call to succeed", () => authorize(access("ann")).catch(() => false));
});
