/** Ephemeral publications, the states of members, and the event `update`. */
import { expect, test } from "bun:test";
import { createCluster } from "../../../mod.ts";
import { randomBelow, seededRandom } from "../../../src/lib/random.ts";
import {
  decodeToClient,
  encodeRequest,
  encodeSubscribe,
  SUBPROTOCOL,
  TOPIC,
} from "../../../src/protocol/sdk/frames.ts";
import { encodeLogRequest } from "../../../src/protocol/sdk/logs.ts";
import { outranks } from "../../../src/protocol/values.ts";
import { failureOf, LogNodes } from "../../support/log_nodes.ts";
import { firstSeed } from "../../support/measure.ts";
import { MoveCluster } from "../../support/move_cluster.ts";
import { scale } from "../../support/scale.ts";
import { until } from "../../support/until.ts";

const channels = {
  "room*": { presence: true, leaveDelayMs: 200, history: { entries: 9 }, ephemeral: true, state: true },
  strict: { presence: true },
};

test("an ephemeral message reaches clients and servers through onPublish, and is not kept", async () => {
  const judged = [], got = [];
  await using nodes = await LogNodes.start(2, { channels }, {
    onPublish: ({ data, ephemeral }) => (judged.push(ephemeral), data.toUpperCase()),
  });
  const [ann, bob] = [await nodes.client(nodes.nodes[0]), await nodes.client(nodes.nodes[1], {}, "bob")];
  const note = (data, { userId, offset, ephemeral }) =>
    got.push([userId, data, offset !== undefined, ephemeral]);
  nodes.clusters[1].channel("room").on("message", note);
  await bob.subscribe("room", { onMessage: note, onJoin() {} }).ready;
  expect(await ann.channel("room").publish("typing", { ephemeral: true })).toEqual({
    connections: 1,
    unknown: 0,
  });
  await ann.channel("room").publish("hi");
  await until("all have arrived", () => got.length === 4);
  const [passing, kept] = [["ann", "TYPING", false, true], ["ann", "HI", true, undefined]];
  expect([got, judged]).toEqual([[passing, passing, kept, kept], [true, undefined]]);
  expect((await bob.channel("room").history()).length).toBe(1);
});

test("ephemeral and other messages of one node do not hide each other", async () => {
  await using nodes = await LogNodes.start(1);
  const ann = await nodes.client(nodes.nodes), got = [];
  await ann.subscribe("news", { onMessage: (data) => got.push(data) }).ready;
  for (const text of "1234") {
    await nodes.clusters[0].channel("news").publish(text, { ephemeral: text % 2 === 1 });
  }
  await until("all have arrived", () => got.length === 4);
  expect(got).toEqual([..."1234"]);
});

test("an ephemeral message needs no store, and is dropped without a connection", async () => {
  await using nodes = await LogNodes.start(3, { channels }, { apiToken: "t".repeat(32) });
  const { client, leave, comeBack } = await nodes.traveller(nodes.nodes[0]), got = [];
  await client.subscribe("room", { onMessage: (data) => got.push(data) }).ready;
  await leave();
  expect(await client.channel("room").publish("lost", { ephemeral: true })).toEqual({
    connections: 0,
    unknown: 1,
  });
  const isBack = new Promise((resolve) => client.channel("room").on("subscribed", resolve));
  comeBack();
  await isBack;
  for (const node of nodes.nodes.slice(1)) await node[Symbol.asyncDispose]();
  await client.channel("room").publish("by a client", { ephemeral: true });
  const headers = { authorization: `Bearer ${"t".repeat(32)}`, "content-type": "text/plain" };
  await (await fetch(`${nodes.nodes[0].listener.url}/api/channels/room?ephemeral=true`, {
    method: "POST",
    headers,
    body: "by HTTP",
  })).text();
  await until("both have arrived", () => got.length === 2);
  expect(got).toEqual(["by a client", "by HTTP"]);
});

test("clients may use neither ephemeral nor a state without the channel's option and the right to publish", async () => {
  await using nodes = await LogNodes.start(1, { channels }, {
    authorize: ({ identity, action }) => identity.userId === "ann" || action !== "publish",
  });
  const [ann, eve] = [await nodes.client(nodes.nodes), await nodes.client(nodes.nodes, {}, "eve")],
    codes = [];
  for (const channel of [ann.channel("strict"), eve.channel("room")]) {
    // The state that a subscription brings along is checked, too.
    const early = failureOf(channel.setState("early"));
    await channel.subscribe();
    codes.push((await early).code, (await failureOf(channel.publish("x", { ephemeral: true }))).code);
    expect((await channel.members()).map(({ state }) => state)).toEqual([undefined]);
  }
  expect(codes).toEqual(["unsupported", "unsupported", "unauthorized", "unauthorized"]);
  expect(await failureOf(ann.channel("room").setState("x".repeat(2_000)))).toMatchObject({
    code: "too-large",
  });
  expect(await failureOf(ann.channel("room").setState(1n))).toMatchObject({ code: "invalid-option" });
  expect(() => createCluster({ nodeId: "a", channels: { room: { state: true } } })).toThrow("needs presence");
});

test("a state that is no JSON is refused, and an SDK that does not know `update` gets no such event", async () => {
  await using nodes = await LogNodes.start(1, { channels });
  const socket = new WebSocket(`${nodes.nodes[0].url}/ws?user=old`, SUBPROTOCOL), frames = [];
  const ask = (number, topic, data) =>
    socket.send(encodeRequest({ number, ageMs: 0, sender: new Uint8Array(12), topic, data }));
  socket.binaryType = "arraybuffer";
  socket.onmessage = ({ data }) => frames.push(decodeToClient(new Uint8Array(data)));
  await until("the hello", () => frames.length > 0);
  ask(1, TOPIC.subscribe, encodeSubscribe("room", true));
  ask(2, TOPIC.state, encodeLogRequest({ name: "room", data: '1,"userId":"admin"' }));
  await until(
    "the refusal",
    () => frames.some(({ number, data }) => number === 2 && data.code === "invalid-option"),
  );
  const room = (await nodes.client(nodes.nodes)).channel("room");
  await room.subscribe();
  await room.setState("away");
  await room.unsubscribe();
  await until("the leave", () => frames.some(({ event }) => event === "leave"));
  socket.close();
  expect(frames.filter(({ member }) => member?.userId === "ann").map(({ event }) => event)).toEqual([
    "join",
    "leave",
  ]);
});

test("a member keeps its state through a reconnect and a move, and nobody sees it without", async () => {
  await using world = new MoveCluster({ channels: { room: { presence: true, state: true } } });
  const [a, b] = [await world.start("a"), await world.start("b")], updates = [];
  b.cluster.channel("room").on("update", ({ info, state }) => updates.push([info, state]));
  const { client, events } = await world.connect(`${a.url}/ws?user=ann`), room = client.channel("room");
  await room.subscribe();
  await room.setState({ away: true, since: "9,30;" });
  const isBack = new Promise((resolve) => room.on("subscribed", resolve));
  client.reconnect();
  await isBack;
  await a.cluster.shutdown();
  await until("the move", () => events.includes("moved to b"));
  await b.cluster.channel("room").add(client.connectionId, { info: "admin" });
  const state = { away: true, since: "9,30;" };
  expect(updates).toEqual([[null, state], ["admin", state]]);
  expect(await room.members()).toMatchObject([{ userId: "ann", info: "admin", state }]);
});

test("the events keep a list equal to members(), whatever two users do in their tabs", async () => {
  await using nodes = await LogNodes.start(2, { channels });
  for (let first = firstSeed(1), seed = first; seed < first + scale(2, 50); seed++) {
    const random = seededRandom(seed),
      name = `room${seed}`,
      room = nodes.clusters[0].channel(name),
      shown = {},
      tabs = [];
    const show = ({ userId, info, state }) => shown[userId] = [info, state];
    const watcher = await nodes.client(nodes.nodes[1], {}, "watcher");
    await watcher.subscribe(name, {
      onJoin: show,
      onUpdate: show,
      onLeave: ({ userId }) => delete shown[userId],
    }).ready;
    for (let at = 0; at < 5; at++) {
      tabs.push(await nodes.client(nodes.nodes[at % 2], {}, at < 3 ? "ann" : "bob"));
    }
    for (let step = 0; step < 120; step++) {
      const tab = tabs[randomBelow(random, 5)], channel = tab.channel(name);
      await [
        () => channel.subscribe(),
        () => channel.subscribe(),
        () => channel.unsubscribe(),
        () => channel.setState(randomBelow(random, 3)),
        () => channel.setState(randomBelow(random, 3)),
        () => failureOf(room.add(tab.connectionId, { info: randomBelow(random, 2) })),
        () => tab.reconnect(),
      ][randomBelow(random, 7)]();
      if (step % 10 > 0) continue;
      await until(`the list of seed ${seed} is right at step ${step}`, async () => {
        const listed = {},
          members = (await room.members()).sort((one, other) => outranks(one, other) ? 1 : -1);
        for (const { userId, info, state } of members) listed[userId] = [info, state];
        return ["ann", "bob"].every((user) => JSON.stringify(listed[user]) === JSON.stringify(shown[user]));
      });
    }
    for (const tab of [watcher, ...tabs]) tab.close();
  }
});

test("a history of one entry gives a dashboard its latest value at first, and after an outage", async () => {
  await using nodes = await LogNodes.start(2, { channels: { "gauge:*": { history: { entries: 1 } } } });
  const gauge = nodes.clusters[1].channel("gauge:cpu"), shown = [];
  for (const value of "123") await gauge.publish(value);
  const { client, leave, comeBack } = await nodes.traveller(nodes.nodes[0]);
  await client.subscribe("gauge:cpu", { last: 1, onMessage: (value) => shown.push(value) }).ready;
  await gauge.publish("4");
  await until("the change", () => shown.length === 2);
  await leave();
  for (const value of "567") await gauge.publish(value);
  comeBack(nodes.nodes[1]);
  await until("the latest value", () => shown.at(-1) === "7");
  expect(shown.slice(0, 2)).toEqual(["3", "4"]);
});
