import { expect, test } from "bun:test";
import { failureOf, LogNodes, numbers, record } from "../support/log_nodes.ts";
import { until } from "../support/until.ts";

const channels = { kept: { history: { entries: 1_000 } }, room: { presence: true } };

function hold(client, name, options) {
  const held = { data: [], recovered: [], errors: [] };
  held.subscription = client.subscribe(name, {
    onMessage: (data) => held.data.push(data),
    onSubscribed: ({ recovered }) => held.recovered.push(recovered),
    onRemoved: ({ code }) => held.errors.push(code),
    ...options,
  });
  return held;
}

async function untilEmpty(channel) {
  while ((await channel.members()).length > 0) await new Promise((done) => setTimeout(done, 5));
}

test("a client stays in a channel until its last subscription is closed", async () => {
  await using nodes = await LogNodes.start(1);
  const client = await nodes.client(nodes.nodes[0]), room = nodes.clusters[0].channel("room");
  const one = hold(client, "room"), two = hold(client, "room");
  await Promise.all([one.subscription.ready, two.subscription.ready]);
  await room.publish("first");
  await until("the message", () => two.data.length === 1);
  one.subscription.close();
  one.subscription.close();
  await client.channel("room").unsubscribe();
  await client.channel("room").publish("second");
  await until("the message", () => two.data.length === 2);
  expect(one.data).toEqual(["first"]);
  two.subscription.close();
  await untilEmpty(room);
  expect((await room.publish("third")).connections).toBe(0);
});

test("closing a subscription does not end that of channel()", async () => {
  await using nodes = await LogNodes.start(1);
  const client = await nodes.client(nodes.nodes[0]), seen = record(client.channel("room"));
  await seen.channel.subscribe();
  const { subscription } = hold(client, "room");
  await subscription.ready;
  subscription.close();
  await client.request("").catch(() => {});
  expect((await seen.channel.publish("still here")).connections).toBe(1);
});

test("a subscription that replaces another one causes no leave and no join", async () => {
  await using nodes = await LogNodes.start(1, { channels });
  const client = await nodes.client(nodes.nodes[0]), events = [];
  for (const event of ["join", "leave"]) {
    nodes.clusters[0].channel("room").on(event, () => events.push(event));
  }
  const { subscription } = hold(client, "room");
  await subscription.ready;
  subscription.close();
  await hold(client, "room").subscription.ready;
  await client.channel("room").publish("");
  expect(events).toEqual(["join"]);
});

test("each subscription gets its own earlier messages, without a gap or a repetition, by the right to subscribe", async () => {
  await using nodes = await LogNodes.start(2, { channels }, {
    authorize: ({ action }) => action === "subscribe",
  });
  const client = await nodes.client(nodes.nodes[1]), all = [];
  for (const text of numbers(0, 200)) {
    await nodes.clusters[0].channel("kept").publish(text);
    if (text % 20 === 10) all.push({ at: Number(text), ...hold(client, "kept", { last: 8 }) });
  }
  await until("the last message", () => all.every(({ data }) => data.at(-1) === "199"));
  for (const { data, at, recovered } of all) {
    expect(data).toEqual(numbers(Number(data[0]), 200));
    expect([data.length >= 8, data[0] >= at - 7, recovered]).toEqual([true, true, [false]]);
  }
  expect((await failureOf(client.channel("kept").history())).code).toBe("unauthorized");
});

test("subscriptions go on after a reconnect, and say whether they have missed anything", async () => {
  await using nodes = await LogNodes.start(2, { channels });
  const { client, leave, comeBack } = await nodes.traveller(nodes.nodes[0]);
  const both = ["kept", "plain"].map((name) => hold(client, name, { last: 5 }));
  await Promise.all(both.map(({ subscription }) => subscription.ready));
  await leave();
  for (const name of ["kept", "plain"]) await nodes.clusters[1].channel(name).publish("meanwhile");
  comeBack(nodes.nodes[1]);
  await until("the return", () => both.every(({ recovered }) => recovered.length === 2));
  expect(both.map(({ data, recovered }) => [data, recovered[1]])).toEqual([[["meanwhile"], true], [
    [],
    false,
  ]]);
});

test.each(["first", "together"])(
  "one that may not see the members does not end the others (they came %s)",
  async (order) => {
    await using nodes = await LogNodes.start(1, { channels }, {
      authorize: ({ action }) => action !== "presence",
    });
    const client = await nodes.client(nodes.nodes[0]), reader = hold(client, "room");
    if (order === "first") await reader.subscription.ready;
    const watchers = [hold(client, "room", { onJoin() {} }), hold(client, "room", { onLeave() {} })];
    await until("the refusal", () => watchers.every(({ errors }) => errors.length > 0));
    await client.channel("room").publish("hi");
    await until("the message", () => reader.data.length > 0);
    expect([reader, ...watchers].map(({ errors }) => errors)).toEqual([[], ["unauthorized"], [
      "unauthorized",
    ]]);
  },
);

test("all subscriptions hear when the server removes the client, and a new one can follow", async () => {
  await using nodes = await LogNodes.start(1);
  const client = await nodes.client(nodes.nodes[0]), both = [hold(client, "room"), hold(client, "room")];
  await both[1].subscription.ready;
  await nodes.clusters[0].channel("room").remove(client.connectionId);
  await until("the removal", () => both.every(({ errors }) => errors.length === 1));
  const next = hold(client, "room");
  await next.subscription.ready;
  await client.channel("room").publish("back");
  await until("the message", () => next.data.length > 0);
  expect(both.map(({ data }) => data)).toEqual([[], []]);
});

test("wrong options throw, and name the right ones", async () => {
  await using nodes = await LogNodes.start(1);
  const client = await nodes.client(nodes.nodes[0]);
  expect(() => client.subscribe("room", { onmessage() {} })).toThrow(/"onmessage".*onMessage/);
  expect(() => client.subscribe("room", () => {})).toThrow("must be an object");
  expect(() => client.subscribe("room", { last: -1 })).toThrow("last must be a whole number");
});
