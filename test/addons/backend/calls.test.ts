/** Nodes that ask a backend, with real clients. */
import { expect, test } from "bun:test";
import { SignJWT } from "jose";
import { createClient, silentLogger } from "../../../mod.ts";
import { backend } from "../../../src/addons/backend/mod.ts";
import { jwt } from "../../../src/addons/jwt/mod.ts";
import { failureOf, LogNodes, record } from "../../support/log_nodes.ts";
import { until } from "../../support/until.ts";
import { FakeBackend, FAULTS, SECRET } from "./fake_backend.ts";

const ALL = ["authenticate", "authorize", "publish", "message", "request"];
const [DOWN] = FAULTS["answers 500"];
/** Shortens the SDK's pauses between attempts to subscribe. */
const IMPATIENT = { random: { float: () => 0.01, bytes: (count) => new Uint8Array(count) } };
const PATIENCE_MS = 20_000;

const allowAll = ({ call, token, query }) =>
  call === "authenticate" ? { allow: true, userId: token ?? query.user } : { allow: true };

async function start(answer, { count = 1, cluster = {}, serve = {}, ...options } = {}) {
  const fake = await FakeBackend.start(answer), logged = [];
  const logger = {
    ...silentLogger,
    error: (message, fields) => logged.push(`${message}: ${fields?.reason}`),
  };
  const handlers = backend({ url: fake.url, secret: SECRET, calls: ALL, ...options });
  const nodes = await LogNodes.start(count, { logger, ...cluster }, { ...serve, ...handlers });
  return {
    fake,
    nodes,
    logged,
    client: (clientOptions, user) => nodes.client(nodes.nodes, clientOptions, user),
    /** Lets only one call fail, or only one action of `authorize`. */
    fail(what) {
      fake.fault = async (response, body) =>
        what(body) ? DOWN(response) : response.end(JSON.stringify(await answer(body)));
    },
    async [Symbol.asyncDispose]() {
      await nodes[Symbol.asyncDispose]();
      await fake[Symbol.asyncDispose]();
    },
  };
}

const withHeaders = (headers) =>
  class extends WebSocket {
    constructor(url, protocols) {
      super(url, { protocols, headers });
    }
  };

test("the backend signs in by a cookie, gets only the listed headers, and is never asked for a stranger's page", async () => {
  const answer = ({ headers }) => ({ allow: headers.cookie === "session=1", userId: 7, expiresAt: null });
  await using it = await start(answer, { headers: ["Cookie"], serve: { origins: ["https://example.com"] } });
  const from = (origin, cookie) => it.client({ WebSocket: withHeaders({ origin, cookie, "x-other": "1" }) });
  expect((await from("https://example.com", "session=1")).userId).toBe("7");
  expect((await failureOf(from("https://example.com", "session=2"))).code).toBe("unauthorized");
  expect((await failureOf(from("https://stranger.example", "session=1"))).code).toBe("node-lost");
  expect(it.fake.bodies("authenticate")).toEqual(["session=1", "session=2"].map((cookie) => ({
    call: "authenticate",
    token: null,
    query: { user: "ann" },
    headers: { cookie },
    origin: "https://example.com",
    address: "127.0.0.1",
    reason: "connect",
  })));
});

test("the backend can refuse a client with a reason", async () => {
  await using it = await start(() => ({ allow: false, reason: "Your plan is full." }));
  expect((await failureOf(it.client())).message).toContain("Your plan is full.");
});

test("the backend can admit a client without a user", async () => {
  await using it = await start(() => ({ allow: true }));
  expect((await it.client()).userId).toBe(null);
});

test("a userId that is null is a stranger's, whatever else the backend says", async () => {
  await using it = await start(() => ({ allow: true, userId: null }));
  expect((await failureOf(it.client())).code).toBe("unauthorized");
});

test("the backend decides on subscriptions, publications and requests, and hears messages", async () => {
  const verdicts = {
    hi: { allow: true },
    darn: { allow: true, text: "****" },
    bytes: { allow: true, base64: "Bw==" },
    spam: { allow: false, reason: "No spam." },
    no: { allow: false },
  };
  await using it = await start(({ call, name, text, base64, claims }) =>
    ({
      authenticate: { allow: true, userId: "ann", claims: { name: "Ann" } },
      authorize: { allow: name === "room", info: claims?.name },
      publish: verdicts[text],
      request: { text, base64 },
    })[call]
  );
  const ann = await it.client(), seen = record(ann.channel("room")), room = seen.channel;
  await room.subscribe();
  expect((await failureOf(ann.channel("staff").subscribe())).code).toBe("unauthorized");
  expect((await room.members()).map(({ info }) => info)).toEqual(["Ann"]);
  const errors = await Promise.all(Object.keys(verdicts).map((text) => failureOf(room.publish(text))));
  expect(errors.map((error) => error?.code)).toEqual([
    undefined,
    undefined,
    undefined,
    "unauthorized",
    "unauthorized",
  ]);
  expect(errors[3].message).toMatch(/No spam\.$/);
  await until("the messages", () => seen.data.length === 3);
  expect(seen.data).toEqual(["hi", "****", Uint8Array.of(7)]);
  expect([await ann.request(""), await ann.request(Uint8Array.of(1))]).toEqual(["", Uint8Array.of(1)]);
  expect(await ann.send("an order", { acknowledge: true })).toBe("acknowledged");
  const sender = { connectionId: ann.connectionId, userId: "ann", claims: { name: "Ann" } };
  expect(["authorize", "publish", "message"].map((call) => it.fake.bodies(call)[0])).toEqual([
    { call: "authorize", ...sender, kind: "channel", name: "room", action: "subscribe" },
    { call: "publish", ...sender, id: expect.any(String), channel: "room", ephemeral: false, text: "hi" },
    { call: "message", ...sender, text: "an order" },
  ]);
});

test("tokens sign in and give rights, while the backend moderates by their claims", async () => {
  const secret = crypto.getRandomValues(new Uint8Array(32));
  await using it = await start(({ claims }) => ({ allow: !claims.muted }), {
    calls: ["publish"],
    serve: jwt({ secret }),
  });
  const publishAs = async (claims) => {
    const token = await new SignJWT({ ...claims, channels: { room: ["publish"] } })
      .setProtectedHeader({ alg: "HS256" }).sign(secret);
    return (await failureOf((await it.client({ token })).channel("room").publish("hi")))?.code;
  };
  expect([
    await publishAs({ sub: "ann" }),
    await publishAs({ sub: "eve", muted: true }),
    await publishAs({ sub: "" }),
  ])
    .toEqual([undefined, "unauthorized", undefined]);
  expect(it.fake.requests.map(({ body }) => body.userId)).toEqual(["ann", "eve", null]);
});

test(
  "a session is renewed, outlasts a backend that is down at its expiry, and ends when it is refused",
  async () => {
    let allow = true;
    await using it = await start(() => ({ allow, userId: "ann", expiresAt: Date.now() + 1_000 }));
    const ann = await it.client(), events = [];
    for (const name of ["renew", "reconnecting", "reconnect"]) ann.on(name, () => events.push(name));
    await until("a renewal", () => events.includes("renew"), PATIENCE_MS);
    it.fake.fault = DOWN;
    await until(
      "failed attempts",
      () => events.filter((name) => name === "reconnecting").length > 2,
      PATIENCE_MS,
    );
    it.fake.fault = undefined;
    await until("the client to return", () => ann.connected, PATIENCE_MS);
    allow = false;
    expect((await ann.closed).code).toBe(4001);
  },
  PATIENCE_MS,
);

test(
  "nobody gets in while the backend is down, the log stays short, and all get in when it returns",
  async () => {
    await using it = await start(allowAll);
    it.fake.fault = DOWN;
    expect((await failureOf(it.client())).code).toBe("node-lost");
    const clients = [{}, { token: "bob" }, { token: () => "eve" }].map((options) =>
      createClient(`${it.nodes.nodes[0].url}/ws?user=ann`, { reconnectDelayMsMax: 20, ...options })
    );
    try {
      const subscribed = Promise.all(clients.map((client) => client.subscribe("room").ready));
      await until("many attempts", () => it.fake.requests.length > 45, PATIENCE_MS);
      expect(clients.filter(({ userId }) => userId !== null)).toEqual([]);
      expect(it.logged).toEqual(
        Array(10).fill(expect.stringMatching(/call authenticate of the backend at .* 500/)),
      );
      it.fake.fault = undefined;
      await subscribed;
      expect(clients.map(({ userId }) => userId)).toEqual(["ann", "bob", "eve"]);
    } finally {
      for (const client of clients) client.close();
    }
  },
  PATIENCE_MS,
);

test("each call fails with a temporary error while the backend is down, and works afterwards", async () => {
  await using it = await start((body) => body.call === "request" ? { text: "pong" } : allowAll(body));
  const ann = await it.client(), seen = record(ann.channel("room"));
  await seen.channel.subscribe();
  await seen.channel.publish("before");
  const codes = async (text) => [
    ...await Promise.all(
      [ann.channel("news").subscribe(), seen.channel.publish(text), ann.request("ping")]
        .map(async (call) => (await failureOf(call))?.code),
    ),
    await ann.send("hi", { acknowledge: true }),
  ];
  it.fake.fault = DOWN;
  expect(await codes("unchecked")).toEqual(Array(4).fill("handler-failed"));
  it.fake.fault = undefined;
  expect(await codes("after")).toEqual([undefined, undefined, undefined, "acknowledged"]);
  await until("the message", () => seen.data.includes("after"));
  expect(seen.data).toEqual(["before", "after"]);
});

test.each(["authenticate", "authorize"])(
  "a client misses nothing of a history if its node leaves while %s fails",
  async (failing) => {
    const cluster = { channels: { room: { history: { entries: 10 } } } };
    await using it = await start(allowAll, { count: 3, cluster });
    const [a, b] = it.nodes.clusters, seen = record((await it.client(IMPATIENT)).channel("room"));
    await seen.channel.subscribe();
    it.fail(({ call }) => call === failing);
    await a.shutdown({ deadlineMs: 500 });
    await until("failed calls", () => it.logged.length >= 2, PATIENCE_MS);
    await b.channel("room").publish("meanwhile");
    it.fake.fault = undefined;
    await until("the message", () => seen.data.length > 0, PATIENCE_MS);
    expect(seen.data).toEqual(["meanwhile"]);
  },
  PATIENCE_MS,
);

test("a member keeps its state if the backend fails once while it subscribes anew", async () => {
  await using it = await start(allowAll, {
    cluster: { channels: { room: { presence: true, state: true } } },
  });
  const ann = await it.client(IMPATIENT), seen = record(ann.channel("room"));
  await seen.channel.subscribe();
  await seen.channel.setState("away");
  it.fail(({ action }) => action === "publish" && it.logged.length === 0);
  ann.reconnect();
  await until("the new subscription", () => seen.recovered.length === 2, PATIENCE_MS);
  expect((await seen.channel.members()).map(({ state }) => state)).toEqual(["away"]);
}, PATIENCE_MS);

test(
  "a reader that waits for the first entry of a log goes on if the backend fails after a reconnect",
  async () => {
    await using it = await start(allowAll, { cluster: { logs: { clients: true } } });
    const ann = await it.client(), log = it.nodes.clusters[0].log("job");
    await log.create();
    const first = ann.log("job").read().getReader().read().catch(({ code }) => code);
    await until("the permission", () => it.fake.bodies("authorize").length === 1);
    await ann.log("job").last(1);
    it.fail(({ call }) => call === "authorize" && it.logged.length === 0);
    ann.reconnect();
    await until("the failure", () => it.logged.length === 1);
    await log.append("done");
    expect(await first).toMatchObject({ value: { data: "done" } });
  },
  PATIENCE_MS,
);
