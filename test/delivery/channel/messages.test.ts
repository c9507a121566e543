import { describe, expect, test } from "bun:test";
import { createCluster, FlotillaError, silentLogger } from "../../../mod.ts";
import { failureOf, LogNodes, numbers } from "../../support/log_nodes.ts";
import { until } from "../../support/until.ts";
import { dataOf, DONE, messagesSuite, publishAll, take } from "./messages_suite.ts";
import { codeOf } from "../../support/code_of.ts";

const OPTIONS = { channels: { "room:*": { history: { entries: 10_000 } } } };
const OFFSET = "1000000000000000_0000000000000001";

/** Counts the feeds that watch the store of `cluster`. */
function watchesOf(cluster) {
  const { store } = cluster.node.logs, watch = store.watch, counted = { open: 0 };
  store.watch = (...args) => {
    const stop = watch.apply(store, args);
    counted.open++;
    return () => (counted.open--, stop());
  };
  return counted;
}

describe("messages() with history in the embedded store", () => messagesSuite(() => "embedded"));

describe.each(["room:1", "live"])("messages() of %s", (name) => {
  test("ends on its signal, on return() and on shutdown, also while next() is pending", async () => {
    await using all = await LogNodes.start(1, OPTIONS);
    const [cluster] = all.clusters, room = cluster.channel(name), controller = new AbortController();
    const readers = [room.messages({ signal: controller.signal }), room.messages(), room.messages()];
    const pending = readers.map((reader) => reader.next());
    controller.abort();
    expect([await pending[0], await readers[1].return(), await pending[1]]).toEqual([DONE, DONE, DONE]);
    expect(await room.messages({ signal: controller.signal }).next()).toEqual(DONE);
    await room.publish("for the survivor");
    expect((await pending[2]).value.data).toBe("for the survivor");
    const last = readers[2].next();
    await cluster.shutdown();
    expect([await last, await room.messages().next()]).toEqual([DONE, DONE]);
  });

  test("with gaps does not end as if it were complete when its node stops", async () => {
    await using all = await LogNodes.start(1, OPTIONS);
    const [cluster] = all.clusters, room = cluster.channel(name);
    const pending = codeOf(room.messages({ gaps: true }).next());
    await cluster.shutdown();
    const late = room.messages({ gaps: true });
    expect([await pending, await codeOf(late.next()), await codeOf(late.position)])
      .toEqual(Array(3).fill("not-running"));
  });

  test("gets what another node publishes once its position has resolved", async () => {
    await using all = await LogNodes.start(2, OPTIONS);
    for (const text of numbers(0, 20)) {
      const reader = all.clusters[1].channel(name + text).messages();
      await reader.position;
      await all.clusters[0].channel(name + text).publish(text);
      expect(dataOf(await take(reader, 1))).toEqual([text]);
      await reader.return();
    }
  });

  test("for a user ends when she is closed, before what is published then, and for nobody else", async () => {
    await using all = await LogNodes.start(2, OPTIONS);
    const [a, b] = all.clusters;
    const [ann, bob] = ["ann", "bob"].map((userId) => b.channel(name).messages({ userId }));
    await Promise.all([ann.position, bob.position]);
    const refusal = failureOf(ann.next());
    await Promise.all([a.user("ann").close(4001, "banned"), a.channel(name).publish("secret")]);
    expect(await refusal).toMatchObject({ code: "unauthorized", message: expect.stringContaining("banned") });
    expect(dataOf(await take(bob, 1))).toEqual(["secret"]);
    const again = b.channel(name).messages({ userId: "ann" });
    await again.position;
    await a.channel(name).publish("welcome back");
    for await (const { data } of again) if (data === "welcome back") break;
  });

  test("for a user waits for authorize after reauthorize(), and goes on only if that allows it", async () => {
    const asked = [], answer = Promise.withResolvers();
    async function authorize({ identity: { userId }, name, action }) {
      asked.push([userId, name, action]);
      await answer.promise;
      if (userId === "eve") throw new Error("the database is down");
      return userId === "ann";
    }
    await using all = await LogNodes.start(1, OPTIONS, { authorize });
    const [cluster] = all.clusters, users = ["ann", "bob", "eve"], room = cluster.channel(name);
    const readers = users.map((userId) => room.messages({ userId })), witness = room.messages();
    const firsts = readers.map((reader) => reader.next().then(({ value }) => value.data, ({ code }) => code));
    const asking = Promise.all(users.map((userId) => cluster.user(userId).reauthorize()));
    await room.publish("meanwhile");
    await witness.next();
    answer.resolve();
    await asking;
    expect(await Promise.all(firsts)).toEqual(["meanwhile", "unauthorized", "handler-failed"]);
    expect(asked).toEqual(users.map((userId) => [userId, name, "subscribe"]));
  });

  test("for a user ends after reauthorize() on a node that has no authorize", async () => {
    const cluster = createCluster({ ...OPTIONS, allowInMemory: true, logger: silentLogger });
    await cluster.start();
    const first = codeOf(cluster.channel(name).messages({ userId: "ann" }).next());
    await cluster.user("ann").reauthorize();
    expect(await first).toBe("unauthorized");
    await cluster.shutdown();
  });

  test("that is not read for a minute ends, and says so", async () => {
    await using all = await LogNodes.start(1, OPTIONS);
    const [cluster] = all.clusters, { clock } = cluster.node, { timer } = clock, minutes = [];
    const watches = watchesOf(cluster);
    clock.timer = (ms, fire) => timer.call(clock, ms === 60_000 ? (minutes.push(ms), 5) : ms, fire);
    const forgotten = cluster.channel(name).messages(), read = cluster.channel(name).messages();
    clock.timer = timer;
    const first = read.next();
    await new Promise((resolve) => setTimeout(resolve, 20));
    await cluster.channel(name).publish("late");
    expect([minutes.length, (await first).value.data]).toEqual([2, "late"]);
    await read.return();
    expect([watches.open, await codeOf(forgotten.next())]).toEqual([0, "timeout"]);
  });
});

test("readers share one feed, which exists until the last reader ends", async () => {
  await using all = await LogNodes.start(1, OPTIONS);
  const [cluster] = all.clusters, watches = watchesOf(cluster), room = cluster.channel("room:1");
  const readers = numbers(0, 50).map(() => room.messages());
  const firsts = readers.map((reader) => reader.next());
  await room.publish("x");
  expect([dataOf((await Promise.all(firsts)).map(({ value }) => value)), watches.open])
    .toEqual([Array(50).fill("x"), 1]);
  await Promise.all(readers.map((reader) => reader.return()));
  expect(watches.open).toBe(0);
});

test("a reader goes on after an outage of the store", async () => {
  await using all = await LogNodes.start(1, OPTIONS);
  const [cluster] = all.clusters, room = cluster.channel("room:1"), { store } = cluster.node.logs;
  const { offset } = await room.publish("start"), early = room.messages(), first = early.next();
  await room.publish("0");
  await first;
  const read = store.read;
  let failures = 0;
  store.read = () => (failures++, Promise.reject(new FlotillaError("unavailable", "out of service")));
  const late = room.messages({ after: offset }), taken = Promise.all([take(early, 1), take(late, 2)]);
  await room.publish("1");
  await until("both readers to fail twice", () => failures >= 4);
  store.read = read;
  expect((await taken).map(dataOf)).toEqual([["1"], ["0", "1"]]);
});

test("without history, readers get the publications of all nodes, and one that is too slow is told", async () => {
  await using all = await LogNodes.start(2);
  const [a, b] = all.clusters, slow = b.channel("live").messages(), fast = b.channel("live").messages();
  const firsts = Promise.all([slow.next(), fast.next()]);
  let hasBegun = false;
  void firsts.then(() => hasBegun = true);
  await until(
    "the other node to know the readers",
    async () => (await a.channel("live").publish("hi"), hasBegun),
  );
  const texts = numbers(0, 12).map((text) => text.padEnd(1_000_000)), got = [];
  const collect = async (reader, into) => {
    for await (const { data } of reader) if (data !== "hi" && into.push(data.trim()) === 12) break;
  };
  const reading = collect(fast, got), gotLate = [];
  for (const text of texts) await a.channel("live").publish(text);
  await reading;
  expect([(await failureOf(collect(slow, gotLate))).code, gotLate, got])
    .toEqual(["backpressure", numbers(0, 9), numbers(0, 12)]);
});

test("without history and with gaps, a slow reader gets a gap for what was dropped, and goes on", async () => {
  await using all = await LogNodes.start(1);
  const room = all.clusters[0].channel("live"), reader = room.messages({ gaps: true });
  for (const text of numbers(0, 12)) await room.publish(text.padEnd(1_000_000));
  const got = await take(reader, 10);
  await room.publish("later");
  expect([...got, ...await take(reader, 1)].map(({ gap, data }) => gap ?? data.trim()))
    .toEqual([...numbers(0, 9), true, "later"]);
});

test("a user without an inbox is read live, and is not online for that", async () => {
  await using all = await LogNodes.start(1);
  const user = all.clusters[0].user("ann"), reader = user.messages(), taken = take(reader, 2);
  await publishAll(user, ["0", "1"]);
  expect([dataOf(await taken), await user.connections()]).toEqual([["0", "1"], []]);
});

test("messages() refuses a wrong offset, and any offset without history", async () => {
  await using all = await LogNodes.start(1, OPTIONS);
  const [cluster] = all.clusters;
  expect(() => cluster.channel("room:1").messages({ after: "7" })).toThrow(/after must be the offset.*"7"/);
  expect(() => cluster.channel("live").messages({ after: OFFSET })).toThrow(/"live".*set the option history/);
  expect(await cluster.channel("live").messages({ after: null }).return()).toEqual(DONE);
});

test("a reader ends if its node stops without having started", async () => {
  const cluster = createCluster({ ...OPTIONS, dev: true, logger: silentLogger });
  const next = cluster.channel("room:1").messages().next();
  await cluster.shutdown();
  expect(await next).toEqual(DONE);
});

test("a reader that falls out of the history gets what it has read ahead, and then a CompactedError", async () => {
  await using all = await LogNodes.start(1, { channels: { "*": { history: { entries: 2 } } } });
  const room = all.clusters[0].channel("short"), reader = room.messages(), first = reader.next(), got = [];
  // More than lingers for live readers.
  for (const text of numbers(0, 40)) await room.publish(text.padEnd(900_000));
  got.push((await first).value.data.trim());
  const error = await failureOf((async () => {
    for await (const { data } of reader) if (got.push(data.trim()) === 40) break;
  })());
  expect([error.code, got]).toEqual(["compacted", numbers(0, got.length)]);
});

test("messages() of a history may begin long before the node starts", async () => {
  const cluster = createCluster({ ...OPTIONS, allowInMemory: true, logger: silentLogger });
  const room = cluster.channel("room:1"), first = room.messages({ after: OFFSET.replace(/1/g, "0") }).next();
  await new Promise((resolve) => setTimeout(resolve, 20));
  await cluster.start();
  await room.publish("hello");
  expect((await first).value.data).toBe("hello");
  await cluster.shutdown();
});
