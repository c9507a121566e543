/** The option `token`, and the rule that a client has one user. */
import { expect, test } from "bun:test";
import { connect, createClient, listen, silentLogger } from "../../mod.ts";
import { encodeHello, SUBPROTOCOL } from "../../src/protocol/sdk/frames.ts";
import { failureOf, LogNodes } from "../support/log_nodes.ts";
import { MoveCluster } from "../support/move_cluster.ts";
import { until } from "../support/until.ts";

/** A token is a user, the rooms that it grants, and its lifetime in ms, with slashes between them. */
const TOKENS = {
  authenticate({ url }) {
    const [userId, rooms = "", ms] = (new URL(url).searchParams.get("token") ?? "").split("/");
    if (userId === "") return {};
    return /^(ann|bob)$/.test(userId)
      ? { userId, rooms, expiresAt: ms ? Date.now() + Number(ms) : undefined }
      : null;
  },
  authorize: ({ identity, name }) => (identity.rooms ?? "").split(",").includes(name),
};

async function start(token, options = {}) {
  const nodes = await LogNodes.start(1, { channels: { kept: { history: { entries: 9 } } } }, TOKENS),
    urls = [];
  class Noting extends WebSocket {
    constructor(url, protocols) {
      super(url, protocols);
      urls.push(new URL(url).search);
    }
  }
  const url = `${nodes.nodes[0].url}/ws`;
  const client = createClient(url, {
    token,
    WebSocket: Noting,
    reconnectDelayMs: 1,
    logger: silentLogger,
    ...options,
  });
  const dispose = () => (client.close(), nodes[Symbol.asyncDispose]());
  return { client, url, urls, cluster: nodes.clusters[0], [Symbol.asyncDispose]: dispose };
}

/** Makes the client renew its token, by a refused subscription. A short-lived token could expire on a busy machine. */
const provokeRenewal = (client) => void client.channel("secret").subscribe().catch(() => {});

test("a token of 60 kB signs in and is renewed, and is in no URL", async () => {
  let count = 0, renewals = 0;
  await using it = await start(() => `ann/${"x".repeat(60_000)}${count++}/\n`);
  it.client.on("renew", () => renewals++);
  provokeRenewal(it.client);
  await until("a renewal", () => renewals > 0);
  expect([it.client.userId, it.urls]).toEqual(["ann", [""]]);
});

test("a token that is too long or no text gets a clear error, and so does a long URL that fails", async () => {
  await using it = await start("ann");
  expect(await failureOf(connect(it.url, { token: "x".repeat(70_000) }))).toMatchObject({
    code: "too-large",
  });
  expect((await failureOf(connect(it.url, { token: () => ({ token: "ann" }) }))).message).toContain(
    "must be text",
  );
  expect(await failureOf(connect(it.url, { token: "ann", tokenIn: "header" }))).toMatchObject({
    code: "invalid-option",
  });
  const listener = await listen({ port: 0, fetch: () => new Response(null, { status: 414 }) });
  const failure = await failureOf(
    connect(`ws://127.0.0.1:${listener.port}/ws`, { query: () => ({ token: "x".repeat(9_000) }) }),
  );
  await listener.close();
  expect(failure.message).toContain("too long: use the option token");
});

test("a server that takes no token in a frame is dialled again with the token in the URL, and its first connection is not used", async () => {
  const heard = [];
  const listener = await listen({
    port: 0,
    fetch({ url }, { flotilla }) {
      const token = new URL(url).searchParams.get("token");
      return flotilla.upgrade((socket) => {
        socket.send(encodeHello(token ?? "anonymous", "old"));
        return { message: (data) => typeof data === "string" && heard.push(`${token} ${data}`), close() {} };
      }, { messageBytesMax: 1_000, protocol: SUBPROTOCOL });
    },
  });
  const client = createClient(`ws://127.0.0.1:${listener.port}/ws`, { token: "ann" });
  client.send("hello");
  await until("the message", () => heard.length > 0);
  client.close();
  await listener.close();
  expect([client.connectionId, heard]).toEqual(["ann", ["ann hello"]]);
});

test("bad answers of the token function are followed by fresh ones, but not for ever", async () => {
  const answers = ["<html>\n502\n</html>", new Error("down"), "eve", "ann"];
  let calls = 0;
  const token = () => {
    const answer = answers[calls++] ?? "eve";
    if (answer instanceof Error) throw answer;
    return answer;
  };
  await using it = await start(token);
  await until("the client is connected", () => it.client.connected);
  it.client.reconnect();
  expect([(await it.client.closed).code, calls]).toEqual([4001, 12]);
  const later = ["eve", "bob"];
  await using other = await connect(it.url, { token: () => later.shift(), reconnectDelayMs: 1 });
  expect(other.userId).toBe("bob");
  expect(await failureOf(connect(it.url, { token: () => "eve", reconnectDelayMs: 1 }))).toMatchObject({
    code: "unauthorized",
  });
});

test.each(["frame", "url"])(
  "a room that is newer than the token in the %s opens without a reconnect",
  async (tokenIn) => {
    let rooms = "one";
    await using it = await start(() => `ann/${rooms}`, { tokenIn });
    await it.client.channel("one").subscribe();
    rooms = "one,two,three";
    await Promise.all(["two", "three"].map((name) => it.client.channel(name).subscribe()));
    expect(await failureOf(it.client.channel("secret").subscribe())).toMatchObject({ code: "unauthorized" });
    expect([it.urls.length, (await it.cluster.channel("three").members()).length]).toEqual([1, 1]);
  },
);

test("a client that subscribes again after each refusal causes only a few renewals, and stays connected", async () => {
  let count = 0, renewals = 0;
  await using it = await start(() => `ann/${count++}`);
  it.client.on("renew", () => renewals++);
  for (let round = 0; round < 30; round++) await failureOf(it.client.channel("secret").subscribe());
  expect([renewals > 0 && renewals <= 6, it.urls.length]).toEqual([true, 1]);
});

test.each(["bob/kept/400", " /"])(
  "a renewal with the token '%s' ends the client of another user at once",
  async (next) => {
    let token = "ann/kept";
    await using it = await start(() => token);
    await it.client.channel("kept").subscribe();
    token = next;
    const renewed = new Promise((resolve) => it.client.on("renew", () => resolve("renewed")));
    provokeRenewal(it.client);
    expect(await Promise.race([it.client.closed, renewed])).toEqual({ code: 4001, reason: "user-changed" });
    expect([it.client.userId, it.urls.length]).toEqual(["ann", 1]);
  },
);

test("what one user has queued is not sent when a reconnect brings another", async () => {
  let token = "ann/kept", connects = 0;
  await using it = await start(() => token, { onConnect: () => connects++ });
  await it.client.channel("kept").publish("first");
  token = new Promise(() => {});
  it.client.reconnect();
  await until("the client is away", () => !it.client.connected);
  const queued = failureOf(it.client.channel("kept").publish("Ann's draft"));
  token = "bob/kept";
  it.client.reconnect();
  expect((await queued).code).toBe("unauthorized");
  expect(await it.client.closed).toEqual({ code: 4001, reason: "user-changed" });
  expect([(await it.cluster.channel("kept").history()).map(({ data }) => data), connects]).toEqual([
    ["first"],
    1,
  ]);
});

test("an anonymous client becomes a user when its token function has a token again", async () => {
  let token = null;
  await using it = await start(() => token);
  await until("the client is connected", () => it.client.connected);
  token = "ann/one";
  await failureOf(it.client.channel("one").subscribe());
  await until("the client is Ann's", () => it.client.userId === "ann" && it.client.connected);
  await it.client.channel("one").subscribe();
});

test("a client moves with its token, and ends if the move brings another user", async () => {
  await using world = new MoveCluster({}, TOKENS);
  const [a, b] = [await world.start("a"), await world.start("b")],
    url = await world.balance(() => token === "ann" ? "a" : "b");
  let token = "ann";
  const ann = await world.connect(`${url}/ws`, { token: "ann" }),
    shared = await world.connect(`${url}/ws`, { token: () => token });
  token = "bob";
  const leaving = a.cluster.shutdown();
  expect(await shared.client.closed).toEqual({ code: 4001, reason: "user-changed" });
  await leaving;
  expect([ann.events, (await b.cluster.user("ann").connections()).length]).toEqual([["moved to b"], 1]);
});

test("a refused publication makes the client fetch a token, so that the next one succeeds", async () => {
  let token = "ann/";
  await using it = await start(() => token);
  await until("the connection", () => it.client.connected);
  token = "ann/kept";
  const renewed = new Promise((resolve) => it.client.on("renew", resolve));
  expect((await failureOf(it.client.channel("kept").publish("one"))).code).toBe("unauthorized");
  await renewed;
  expect((await it.client.channel("kept").publish("two")).offset).toBeDefined();
});

test("a client for one user ends if its first connection is another's", async () => {
  await using it = await start("bob/kept", { userId: "ann" });
  expect((await failureOf(it.client.channel("kept").publish("Ann's draft"))).code).toBe("unauthorized");
  expect(await it.client.closed).toEqual({ code: 4001, reason: "user-changed" });
  await using same = await connect(it.url, { token: "bob/", userId: "bob" });
  expect(same.connected).toBe(true);
});

test("a node that checks a token for longer than its heartbeat still says hello first", async () => {
  const authenticate = () => new Promise((resolve) => setTimeout(resolve, 1_200, { userId: "ann" }));
  await using nodes = await LogNodes.start(1, {}, { authenticate, heartbeatTimeoutMs: 1_000 });
  expect((await nodes.client(nodes.nodes[0], { token: "t" })).userId).toBe("ann");
});
