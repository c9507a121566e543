/** What `reauthorize()` and the other bans do to a user on one node, when the application calls them on another. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Centrifuge } from "centrifuge";
import { createClient, createCluster, serve, silentLogger } from "../../mod.ts";
import { Actor, actors } from "../../src/addons/actors/mod.ts";
import { centrifuge } from "../../src/addons/centrifuge/mod.ts";
import { until } from "../support/until.ts";

const API_TOKEN = "t0ken-t0ken-t0ken-42", WAIT_MS = 10_000;
const KINDS = ["plain", "history", "latest"];

/** A token is a user's name, and may go on with the channels that it grants: "eve plain:1 plain:2". */
function authenticate({ url }) {
  const [userId, ...granted] = new URL(url).searchParams.get("token").split(" ");
  return granted.length === 0 ? { userId } : { userId, granted };
}

/** Has "eve plain:1" if she is refused there. */
const refused = new Set();
const admins = new Set();
/** By user. Each is awaited first in that hook. */
const slow = { authorize: new Map(), onPublish: new Map(), onMessage: new Map() };
const handled = [], nodes = [];
let names = 0, caller, owner;

class Table extends Actor {
  onConnect(connection) {
    connection.send(JSON.stringify(connection.info));
  }
}

async function startNode() {
  const cluster = createCluster({
    clusterName: "reauthorize",
    secret: "s".repeat(32),
    allowInMemory: true,
    bootstrapExpect: 2,
    electionTimeoutMs: 300,
    heartbeatMs: 50,
    nodes: nodes.map(({ url }) => url),
    channels: { "history:*": { history: { entries: 1_000 } }, "latest:*": { latest: true } },
    logger: silentLogger,
  });
  const listener = await serve(cluster, {
    port: 0,
    apiToken: API_TOKEN,
    protocols: [centrifuge(), actors(cluster, { table: Table })],
    authenticate,
    async authorize({ identity: { userId, granted }, name }) {
      await slow.authorize.get(userId)?.();
      const isAllowed = granted?.includes(name) ?? !refused.has(`${userId} ${name}`);
      return isAllowed && { info: { isAdmin: admins.has(userId) } };
    },
    onPublish: ({ identity }) => slow.onPublish.get(identity.userId)?.(),
    async onMessage(_id, text, _cluster, { userId }) {
      await slow.onMessage.get(userId)?.();
      handled.push(`${userId} ${text}`);
    },
  });
  await cluster.start();
  const node = { cluster, listener, url: listener.url.replace("http", "ws") };
  nodes.push(node);
  return node;
}

beforeAll(async () => {
  caller = await startNode();
  owner = await startNode();
  await until("the nodes", () => nodes.every(({ cluster }) => cluster.ready), WAIT_MS);
});
afterAll(() =>
  Promise.all(
    nodes.map(({ cluster, listener }) => cluster.shutdown({ force: true }).then(() => listener.close())),
  )
);

const room = (kind = "plain") => `${kind}:${++names}`;
const publish = (name, text) => caller.cluster.channel(name).publish(text);

/** A user with the SDK on `owner`. `got` has the messages of each of her channels. */
async function join(channels, tokenOf = (userId) => userId) {
  const userId = `user${++names}`, got = {}, states = [];
  const client = createClient(`${owner.url}/ws`, { token: () => tokenOf(userId), logger: silentLogger });
  for (const name of channels) {
    got[name] = [];
    client.channel(name).on("message", (text) => got[name].push(text));
    await client.channel(name).subscribe();
  }
  await client.send("here", { acknowledge: true });
  client.on("statechange", (state) => states.push(state));
  return {
    userId,
    client,
    got,
    states,
    handle: caller.cluster.user(userId),
    /** Resolves when all that was sent to her before has arrived. */
    async settled() {
      const done = new Promise((resolve) => client.on("message", resolve));
      await sleep(50);
      await caller.cluster.user(userId).publish("done");
      await done;
    },
    [Symbol.dispose]: () => client.close(),
  };
}

/** Makes a hook wait for a user. */
function hold(hook, userId) {
  const entered = Promise.withResolvers(), gate = Promise.withResolvers();
  slow[hook].set(userId, () => {
    entered.resolve();
    return gate.promise;
  });
  return { entered: entered.promise, open: gate.resolve };
}

describe.each(KINDS)("in a %s channel", (kind) => {
  test.each([
    ["close()", (eve) => eve.handle.close(4001)],
    ["remove()", (eve, name) => caller.cluster.channel(name).remove(eve.client.connectionId)],
    ["reauthorize()", (eve) => eve.handle.reauthorize()],
  ])("nothing that is published after an unawaited %s reaches her", async (_, ban) => {
    const name = room(kind);
    using eve = await join([name]);
    using ann = await join([name]);
    await publish(name, "before");
    if (kind === "latest") await until("the value", () => eve.got[name].length > 0, WAIT_MS);
    refused.add(`${eve.userId} ${name}`);
    await Promise.all([ban(eve, name), publish(name, "after")]);
    await until("the others to get it", () => ann.got[name].includes("after"), WAIT_MS);
    await sleep(50);
    expect(eve.got[name]).toEqual(["before"]);
  });

  test("a slow authorize delays only her, and she loses nothing where she may stay", async () => {
    const [kept, lost] = [room(kind), room(kind)];
    using eve = await join([kept, lost]);
    using ann = await join([kept]);
    const { entered, open } = hold("authorize", eve.userId);
    refused.add(`${eve.userId} ${lost}`);
    const asked = eve.handle.reauthorize();
    await entered;
    for (const text of ["1", "2", "3"]) await Promise.all([publish(kept, text), publish(lost, text)]);
    await until("the others to get all", () => ann.got[kept].includes("3"), WAIT_MS);
    expect(eve.got).toEqual({ [kept]: [], [lost]: [] });
    open();
    expect(await asked).toBe(1);
    await until("her messages", () => eve.got[kept].includes("3"), WAIT_MS);
    await eve.settled();
    if (kind !== "latest") expect(eve.got[kept]).toEqual(["1", "2", "3"]);
    expect(eve.got[lost]).toEqual([]);
    expect(eve.states).toEqual([]);
  });
});

describe("reauthorize()", () => {
  test("gets the SDK's new token on the same socket", async () => {
    const [kept, lost] = [room(), room()];
    let granted = `${kept} ${lost}`;
    using eve = await join([kept, lost], (userId) => `${userId} ${granted}`);
    granted = kept;
    await eve.handle.reauthorize();
    await Promise.all([publish(kept, "on"), publish(lost, "on")]);
    await eve.settled();
    expect(eve.got).toEqual({ [kept]: ["on"], [lost]: [] });
    expect(eve.states).toEqual([]);
  });

  test("closes a plain WebSocket whose rights are in its token, as if that had expired", async () => {
    const name = room(), socket = new WebSocket(`${owner.url}/ws?channel=${name}&token=plain+${name}`);
    const closed = new Promise((resolve) => socket.onclose = resolve);
    await until(
      "the member",
      async () => (await owner.cluster.channel(name).members()).length === 1,
      WAIT_MS,
    );
    await caller.cluster.user("plain").reauthorize();
    const { code, reason } = await closed;
    expect({ code, reason }).toEqual({ code: 4001, reason: "expired" });
  });

  test("makes Centrifugo's SDK come back with a new token", async () => {
    const [kept, lost] = [room(), room()];
    let granted = `${kept} ${lost}`;
    const client = new Centrifuge(`${owner.url}/connection/websocket`, {
      getToken: async () => `centrifugo ${granted}`,
      websocket: WebSocket,
      minReconnectDelay: 20,
    });
    using held = new DisposableStack();
    held.defer(() => client.disconnect());
    const subscriptions = [kept, lost].map((name) => client.newSubscription(name).on("error", () => {}));
    const states = () => subscriptions.map(({ state }) => state).join();
    for (const subscription of subscriptions) subscription.subscribe();
    client.on("error", () => {}).connect();
    await until("both channels", () => states() === "subscribed,subscribed", WAIT_MS);
    granted = kept;
    await caller.cluster.user("centrifugo").reauthorize();
    await until("one channel", () => states() === "subscribed,unsubscribed", WAIT_MS);
    expect((await caller.cluster.channel(lost).members()).length).toBe(0);
  });

  test("leaves a membership that the server has added", async () => {
    const name = room();
    using eve = await join([]);
    refused.add(`${eve.userId} ${name}`);
    await caller.cluster.channel(name).add(eve.client.connectionId);
    await eve.handle.reauthorize();
    expect((await publish(name, "on")).connections).toBe(1);
  });

  test("delivers nothing while authorize fails", async () => {
    const name = room();
    using eve = await join([name]);
    slow.authorize.set(eve.userId, () => Promise.reject(new Error("the database is away")));
    await eve.handle.reauthorize();
    await publish(name, "after");
    await sleep(100);
    expect(eve.got[name]).toEqual([]);
  });

  test(
    "gives an actor her new info, and ends her socket at once if her new token lacks the actor",
    async () => {
      let granted = "table/1";
      admins.add("player");
      const client = createClient(`${owner.url}/parties/table/1`, {
        token: () => `player ${granted}`,
        logger: silentLogger,
      });
      const roles = [], closed = new Promise((resolve) => client.on("close", resolve));
      client.on("message", (text) => roles.push(JSON.parse(text).isAdmin));
      await until("her first role", () => roles.length === 1, WAIT_MS);
      admins.delete("player");
      await caller.cluster.user("player").reauthorize();
      await until("her second role", () => roles.length === 2, WAIT_MS);
      granted = "table/2";
      await caller.cluster.user("player").reauthorize();
      expect([roles, (await closed).reason]).toEqual([[true, false], "not allowed in this actor"]);
    },
    20_000,
  );

  test("has a route", async () => {
    const name = room();
    using eve = await join([name]);
    refused.add(`${eve.userId} ${name}`);
    const response = await fetch(`${caller.listener.url}/api/users/${eve.userId}/reauthorize`, {
      method: "POST",
      headers: { authorization: `Bearer ${API_TOKEN}` },
    });
    expect(await response.json()).toEqual({ asked: 1, unknown: 0 });
    expect((await publish(name, "after")).connections).toBe(0);
  });
});

describe("a ban drops", () => {
  test.each([["is connected", false], ["has left", true]])(
    "the publications that wait for onPublish, if she %s",
    async (_, leaves) => {
      const name = room("history");
      using eve = await join([name]);
      const { entered, open } = hold("onPublish", eve.userId);
      for (let count = 0; count < 20; count++) eve.client.channel(name).publish("spam").catch(() => {});
      await entered;
      if (leaves) {
        eve.client.close();
        await until("her to leave", async () => (await eve.handle.connections()).length === 0, WAIT_MS);
      }
      await eve.handle.close(4001);
      open();
      await sleep(100);
      await publish(name, "clean");
      expect((await caller.cluster.channel(name).history()).map(({ data }) => data)).toEqual(["clean"]);
    },
  );

  test("the messages that wait for onMessage", async () => {
    using eve = await join([]);
    const { entered, open } = hold("onMessage", eve.userId);
    for (const text of ["begun", "waits", "waits"]) eve.client.send(text);
    await entered;
    await eve.handle.close(4001);
    open();
    await sleep(100);
    expect(handled.filter((line) => line.startsWith(`${eve.userId} `))).toEqual(
      ["here", "begun"].map((text) => `${eve.userId} ${text}`),
    );
  });
});
