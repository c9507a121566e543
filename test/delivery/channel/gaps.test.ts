/** A gap stays until the application has heard it, and time alone causes none. */
import { describe, expect, test } from "bun:test";
import { EMPTY_RENEWAL_MS } from "../../../src/delivery/channel/history/positions.ts";
import { HistoryRules } from "../../../src/delivery/channel/history/rules.ts";
import { systemClock } from "../../../src/lib/clock.ts";
import { Line } from "../../alarms/line.ts";
import { LogNodes, numbers, record } from "../../support/log_nodes.ts";
import { someRedis, withoutBrokers } from "../../support/redis.ts";
import { until } from "../../support/until.ts";

const SHORT = { history: { entries: 60 } }, WAIT_MS = 20_000;
const flood = (target) => Promise.all(numbers(0, 100).map((text) => target.publish(text.padEnd(3_000))));
const lineTo = (node) => Line.open(() => Number(new URL(node.url).port));

test("a page that closes before it has heard of a gap in its inbox leaves the gap to the next page", async () => {
  await using all = await LogNodes.start(1, { users: SHORT });
  await using line = await lineTo(all.nodes[0]);
  const ann = all.clusters[0].user("ann"), items = new Map(), heard = [], got = [];
  const storage = {
    getItem: (key) => items.get(key) ?? null,
    setItem: (key, value) => items.set(key, value),
  };
  const page = async (options) => {
    const client = await all.client(`ws://127.0.0.1:${line.port}`, { storage, ...options });
    client.on("inbox", ({ recovered }) => heard.push(recovered));
    client.on("message", (text) => got.push(text));
    return client;
  };
  await ann.publish("first");
  const first = await page();
  await until("the first message", () => heard.length === 1);
  await first.close();
  // On Deno, the socket outlives close() for a moment, and would be the one that breaks.
  line.cut();
  await flood(ann);
  line.breaksAfterBytes = 100_000;
  const second = await page({ reconnectDelayMs: 60_000, reconnectDelayMsMax: 60_000 });
  second.on("message", () => line.isAway = true);
  await until("a part of the inbox", () => got.length > 1 && !second.connected);
  await second.close();
  line.isAway = false;
  await page();
  await until("the next page to catch up", () => heard.length === 2);
  expect(heard).toEqual([true, false]);
});

test("a client that the server has added to a channel hears of a gap there", async () => {
  await using all = await LogNodes.start(1, { channels: { room: SHORT } });
  const { client, leave, comeBack } = await all.traveller(all.nodes[0]),
    seen = record(client.channel("room"));
  const room = all.clusters[0].channel("room");
  await room.add(client.connectionId);
  await room.publish("first");
  await until("the first message", () => seen.data.length === 1);
  await leave();
  await flood(room);
  comeBack();
  await until("the return", () => client.connected);
  await room.add(client.connectionId);
  await until("the gap", () => seen.recovered.length > 0);
  expect([seen.recovered, seen.data.length]).toEqual([[false], 61]);
});

test("a client that has been connected to an empty history for days recovers", async () => {
  let skippedMs = 0, renew;
  const clock = {
    ...systemClock,
    wallTime: () => Date.now() + skippedMs,
    timer: (ms, fire) => (ms === EMPTY_RENEWAL_MS && (renew = fire), systemClock.timer(ms, fire)),
  };
  await using all = await LogNodes.start(1, { channels: { room: { history: { ageMs: 60_000 } } }, clock });
  const { client, leave, comeBack } = await all.traveller(all.nodes[0]),
    seen = record(client.channel("room"));
  await seen.channel.subscribe();
  for (let period = 0; period < 8; period++) {
    const { offset } = seen.channel.follower;
    skippedMs += EMPTY_RENEWAL_MS;
    renew();
    await until("a newer position", () => seen.channel.follower.offset > offset);
  }
  await leave();
  comeBack();
  await until("the return", () => seen.recovered.length === 2);
  expect(seen.recovered).toEqual([false, true]);
});

test("a peer whose greeting is late causes no alarm and gets no copies", async () => {
  let skippedMs = 0;
  const clock = { ...systemClock, now: () => systemClock.now() + skippedMs };
  const greeting = { capabilities: new Set(), settings: new Map() },
    links = { nodeId: "a", greeting, register() {} };
  const rules = new HistoryRules(links, clock, { channels: { room: SHORT }, users: {} }, {
    isApart: () => false,
  });
  const [late, lost] = ["b", "c"].map((nodeId) => ({ nodeId, capabilities: new Set() }));
  for (const session of [late, lost]) rules.up(session);
  skippedMs += 2_000;
  const known = rules.greetings(), wasComplete = rules.isComplete;
  rules.down(lost);
  rules.greeted(Object.assign(late, greeting));
  await known;
  expect([wasComplete, known === undefined, rules.isComplete, rules.follows("b", "croom")])
    .toEqual([true, false, true, true]);
});

describe.skipIf(withoutBrokers)("with Redis", () => {
  test("a reader that lags gets several megabytes in a few reads", async () => {
    await using redis = await someRedis();
    const channels = { room: { history: { entries: 2_000 } } };
    await using all = await LogNodes.start(1, { logs: { store: redis.url }, channels });
    const [cluster] = all.clusters, room = cluster.channel("room"), { offset } = await room.publish("first");
    const texts = numbers(0, 1_500).map((text) => text.padEnd(4_000));
    await Promise.all(texts.map((text) => room.publish(text)));
    const { store } = cluster.node.logs, { read } = store, got = [];
    let reads = 0;
    store.read = (...args) => (reads++, read(...args));
    void (async () => {
      for await (const { data } of room.messages({ after: offset })) got.push(data);
    })();
    await until("all messages", () => got.length === texts.length, WAIT_MS);
    expect([got.join() === texts.join(), reads < 15]).toEqual([true, true]);
  });
});
