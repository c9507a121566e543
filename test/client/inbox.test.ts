/** Several parts of an application read one inbox. */
import { expect, test } from "bun:test";
import { typed } from "../../src/addons/events/mod.ts";
import { randomBelow, seededRandom } from "../../src/lib/random.ts";
import { LogNodes, numbers } from "../support/log_nodes.ts";
import { firstSeed } from "../support/measure.ts";
import { scale } from "../support/scale.ts";
import { until } from "../support/until.ts";

function storageOf(items = new Map()) {
  return { getItem: async (key) => items.get(key), setItem: (key, value) => items.set(key, value) };
}

test("a typed event waits in the inbox until its name has a listener, also in a later visit", async () => {
  await using nodes = await LogNodes.start(1, { users: { history: { entries: 9 } } });
  const storage = storageOf(), seen = [], ann = nodes.clusters[0].user("ann");
  const emit = (event) => ann.publish(JSON.stringify({ event, data: event }));
  for (const event of ["invite", "gift", "mention"]) await emit(event);
  const first = await nodes.client(nodes.nodes, { storage });
  typed(first).on("mention", (data) => seen.push(data));
  await until("the mention", () => seen.length === 1);
  typed(first).on("invite", (data) => seen.push(data));
  await until("the invite", () => seen.length === 2);
  await first[Symbol.asyncDispose]();
  await emit("mention");
  const second = typed(await nodes.client(nodes.nodes, { storage }));
  for (const event of ["mention", "invite", "gift"]) second.on(event, (data) => seen.push(data));
  await until("the rest", () => seen.length >= 4);
  expect(seen).toEqual(["mention", "invite", "gift", "mention"]);
});

test("only the reader that has missed expired messages is told so", async () => {
  await using nodes = await LogNodes.start(1, { users: { history: { entries: 2 } } });
  const client = await nodes.client(nodes.nodes), early = [], late = [];
  const stop = client.listen({ name: "late", onMessage: (data) => late.push(data) });
  client.on("message", (data) => early.push(data));
  client.on("inbox", ({ recovered }) => early.push(recovered));
  await until("the inbox is open", () => early.length === 1);
  await nodes.clusters[0].user("ann").publish("0");
  await until("the first message", () => late.length === 1);
  stop();
  await nodes.clusters[0].user("ann").clearHistory();
  for (const text of numbers(1, 6)) await nodes.clusters[0].user("ann").publish(text);
  await until("the messages", () => early.length === 7);
  client.listen({
    name: "late",
    onMessage: (data) => late.push(data),
    onCaughtUp: (event) => late.push(event),
  });
  await until("the late reader has caught up", () => late.at(-1).recovered !== undefined);
  expect([early, late.at(-2), late.at(-1).recovered]).toEqual([
    [true, ...numbers(0, 6)],
    "5",
    late.includes("1"),
  ]);
});

test("each reader gets each message once and in order, whenever readers, connections and visits begin and end", async () => {
  await using nodes = await LogNodes.start(1, { users: { history: { entries: 1_000 } } });
  for (let first = firstSeed(1), seed = first; seed < first + scale(4, 100); seed++) {
    const random = seededRandom(seed), storage = storageOf(), user = `user${seed}`;
    const got = { "": [], a: [], b: [] }, stops = new Map();
    let client = await nodes.client(nodes.nodes, { storage }, user), sent = 0;
    const listen = (name) => {
      const onMessage = (data) => got[name].push(data);
      stops.set(name, name === "" ? client.on("message", onMessage) : client.listen({ name, onMessage }));
    };
    // A named reader without a position would begin at that of the event `message`.
    await nodes.clusters[0].user(user).publish(`${sent++}`);
    for (const name of ["a", "b"]) listen(name);
    await until("the first message", () => got.a.length + got.b.length === 2);
    for (let step = 0; step < 150; step++) {
      const choice = randomBelow(random, 20), name = Object.keys(got)[randomBelow(random, 3)];
      if (choice < 9) await nodes.clusters[0].user(user).publish(`${sent++}`);
      else if (choice < 17 && stops.has(name)) stops.get(name)(), stops.delete(name);
      else if (choice < 17) listen(name);
      else if (choice < 19) client.reconnect();
      else {
        await client[Symbol.asyncDispose]();
        stops.clear();
        client = await nodes.client(nodes.nodes, { storage }, user);
      }
    }
    for (const name in got) if (!stops.has(name)) listen(name);
    await until(
      `all messages of seed ${seed}`,
      () => Object.values(got).every(({ length }) => length >= sent),
    );
    const all = numbers(0, sent);
    expect({ seed, ...got }).toEqual({ seed, "": all, a: all, b: all });
  }
});

test("a part that first listens in a later visit gets what only the client's listener has had", async () => {
  await using nodes = await LogNodes.start(1, { users: { history: { entries: 9 } } });
  const ann = nodes.clusters[0].user("ann"),
    seen = [],
    { offset } = await ann.publish("read with release 0.3");
  const storage = storageOf(new Map([["flotilla.inbox.ann", offset]]));
  await ann.publish("one");
  const first = await nodes.client(nodes.nodes, { storage });
  await new Promise((resolve) => first.on("message", resolve));
  await first[Symbol.asyncDispose]();
  await ann.publish("two");
  (await nodes.client(nodes.nodes, { storage })).listen({
    name: "late",
    onMessage: (data) => seen.push(data),
  });
  await until("the second", () => seen.includes("two"));
  expect(seen).toEqual(["one", "two"]);
});
