/** What subscribers can rely on in channels with history and in inboxes, with either store. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { createCluster, silentLogger } from "../../../mod.ts";
import { Line } from "../../alarms/line.ts";
import { failureOf, LogNodes, numbers, record } from "../../support/log_nodes.ts";
import { until } from "../../support/until.ts";

const CHANNELS = {
  "room:*": { presence: true, history: { entries: 5_000, ageMs: 60_000 } },
  "short:*": { history: { entries: 3 } },
};

async function publishAll(target, texts) {
  return await Promise.all(texts.map((text) => target.publish(text)));
}

/** `storeOf` returns the option `logs.store`. */
export function historySuite(storeOf) {
  let all, a, b, count = 0;
  const start = (nodes, more = {}) =>
    LogNodes.start(nodes, {
      logs: { store: storeOf() },
      channels: CHANNELS,
      users: { history: { entries: 5 } },
      ...more,
    }, {
      authorize: ({ name, action }) => !name.endsWith(`:no-${action}`),
    });
  const subscribed = async (client, name, options) => {
    const seen = record(client.channel(name));
    await seen.channel.subscribe(options);
    return seen;
  };
  const get = async (path) => await (await fetch(`${all.nodes[1].listener.url}/api/${path}`)).json();
  beforeAll(async () => {
    all = await start(2);
    [a, b] = all.clusters;
  });
  afterAll(() => all[Symbol.asyncDispose]());

  test("clients, plain sockets and listeners on all nodes see the publications of all nodes in one order", async () => {
    const name = `room:${++count}`, heard = [], plain = [];
    // A listener needs a read to find its position, which another node's publication could overtake.
    const stop = a.channel(name).on("message", (data, { offset }) => heard.push([data, offset]));
    const clients = await Promise.all(all.nodes.map((node) => all.client(node)));
    const seen = await Promise.all(clients.map((client) => subscribed(client, name)));
    const socket = new WebSocket(`${all.nodes[1].url}/ws?channel=${name}`);
    socket.onmessage = ({ data }) => plain.push(data);
    await until("the socket to be a member", async () => (await b.channel(name).members()).length === 3);
    const publishers = [a.channel(name), b.channel(name), ...seen.map(({ channel }) => channel)];
    await Promise.all(publishers.map((each, at) => publishAll(each, numbers(at * 300, (at + 1) * 300))));
    await until(
      "all messages",
      () => [heard, plain, ...seen.map(({ data }) => data)].every(({ length }) => length === 1_200),
    );
    expect([seen[1].data, plain, heard.map(([data]) => data)]).toEqual(Array(3).fill(seen[0].data));
    expect(heard.map(([, offset]) => offset)).toEqual(seen[0].offsets);
    expect(plain.filter((text) => text >= 900)).toEqual(numbers(900, 1_200));
    stop();
    socket.close();
  });

  test("a listener on a busy node hears the node's next publication, although the node's clock is ahead", async () => {
    const channel = a.channel(`room:${++count}`), heard = [], { now } = Date;
    await channel.publish("before");
    // The time of Redis has whole milliseconds, so the same one could count as later.
    await new Promise((resolve) => setTimeout(resolve, 20));
    using undo = new DisposableStack();
    undo.defer(() => Date.now = now);
    Date.now = () => now() + 200;
    undo.defer(channel.on("message", (data) => heard.push(data)));
    const published = channel.publish("after");
    for (const end = performance.now() + 30; performance.now() < end;);
    await published;
    await until("the publication", () => heard.length > 0);
    expect(heard).toEqual(["after"]);
  });

  test.each([["had messages", 2], ["was still empty", 0]])(
    "a client that left when the channel %s gets all that it has missed at another node, once",
    async (_, before) => {
      const name = `room:${++count}`, { client, leave, comeBack } = await all.traveller(all.nodes[0]);
      const seen = await subscribed(client, name);
      await publishAll(a.channel(name), numbers(0, before));
      await until("the first messages", () => seen.data.length === before);
      await leave();
      await publishAll(a.channel(name), numbers(before, 2_500));
      comeBack(all.nodes[1]);
      await until("the client to subscribe again", () => seen.recovered.length === 2);
      expect([seen.recovered, seen.data]).toEqual([[false, true], numbers(0, 2_500)]);
    },
  );

  test("a client that has missed more than is kept gets the rest, and is told", async () => {
    const name = `short:${++count}`, { client, leave, comeBack } = await all.traveller(all.nodes[0]);
    const seen = await subscribed(client, name);
    await leave();
    await publishAll(a.channel(name), numbers(0, 10));
    comeBack();
    await until("the client to subscribe again", () => seen.recovered.length === 2);
    expect([seen.recovered, seen.data]).toEqual([[false, false], numbers(7, 10)]);
  });

  test("a burst that is longer than the history reaches all who are listening, and is not kept", async () => {
    const name = `short:${++count}`, heard = [], plain = [];
    const seen = await subscribed(await all.client(all.nodes[1]), name);
    const stop = a.channel(name).on("message", (data) => heard.push(data));
    const socket = new WebSocket(`${all.nodes[1].url}/ws?channel=${name}`);
    socket.onmessage = ({ data }) => plain.push(data);
    await until("the socket to be a member", async () => (await b.channel(name).members()).length === 2);
    await a.channel(name).history();
    for (const end of [1_500, 3_000]) {
      await publishAll(a.channel(name), numbers(end - 1_500, end));
      await until("the burst", () => [heard, plain, seen.data].every((got) => got.at(-1) === `${end - 1}`));
    }
    expect([heard, plain, seen.data]).toEqual(Array(3).fill(numbers(0, 3_000)));
    expect(seen.recovered).toEqual([false]);
    const late = await subscribed(await all.client(all.nodes[0]), name, { last: 50 });
    const kept = (await b.channel(name).history()).map(({ data }) => data);
    expect([late.data, kept]).toEqual(Array(2).fill(numbers(2_997, 3_000)));
    stop();
    socket.close();
  });

  test("after a real gap, a client without the SDK is closed, and the node warns of its listeners", async () => {
    const warnings = [], heard = [];
    await using one = await start(1, { logger: { ...silentLogger, warn: (text) => warnings.push(text) } });
    const [cluster] = one.clusters, room = cluster.channel("short:x");
    const socket = new WebSocket(`${one.nodes[0].url}/ws?channel=short:x`);
    const closed = new Promise((resolve) => socket.onclose = resolve);
    const received = new Promise((resolve) => socket.onmessage = resolve);
    room.on("message", (data) => heard.push(data));
    await until("the socket to be a member", async () => (await room.members()).length === 1);
    await room.history();
    await room.publish("0");
    await received;
    await until("the first message", () => heard.length === 1);
    const { store } = cluster.node.logs, name = "/channels/short:x";
    await Promise.all([room.publish("lost"), store.write(name, { kind: "delete" }), room.publish("1")]);
    expect((await closed).code).toBe(4008);
    await until("the warning", () => warnings.some((text) => text.includes("missed")));
  });

  test("subscribe() begins with the last messages or after an offset, and history() pages backwards", async () => {
    const name = `room:${++count}`, published = await publishAll(a.channel(name), numbers(0, 10));
    const [first, second, third] = await Promise.all([0, 1, 0].map((at) => all.client(all.nodes[at])));
    const last = await subscribed(first, name, { last: 3 }), now = await subscribed(third, name);
    const after = await subscribed(second, name, { after: published[4].offset, last: 1 });
    expect([last.data, after.data, after.recovered, now.data]).toEqual([numbers(7, 10), numbers(5, 10), [
      true,
    ], []]);
    await now.channel.publish(Uint8Array.of(1));
    const page = await after.channel.history({ last: 2 });
    expect(page).toMatchObject([{ data: "9", userId: null }, { data: Uint8Array.of(1), userId: "ann" }]);
    const older = await b.channel(name).history({ before: page[0].offset });
    expect(older.map(({ data }) => data)).toEqual(numbers(0, 9));
  });

  test("a subscription after unsubscribe() begins anew, and an invented offset is not recovered", async () => {
    const name = `room:${++count}`, seen = await subscribed(await all.client(all.nodes[0]), name);
    await seen.channel.unsubscribe();
    await a.channel(name).publish("unwanted");
    await seen.channel.subscribe();
    await seen.channel.unsubscribe();
    expect((await failureOf(seen.channel.subscribe({ after: "5" }))).code).toBe("invalid-option");
    await seen.channel.subscribe({ after: "8000000000000000_0000000000000001" });
    await a.channel(name).publish("wanted");
    await until("the message", () => seen.data.length > 0);
    expect([seen.data, seen.recovered]).toEqual([["wanted"], [false, false, false]]);
  });

  test("history() needs its own right and the option, and earlier messages need the right to subscribe", async () => {
    const client = await all.client(all.nodes[0]);
    await a.channel("room:no-subscribe").publish("secret");
    const secret = record(client.channel("room:no-subscribe"));
    const calls = [
      client.channel("room:no-history").history(),
      client.channel("plain").history(),
      a.channel("plain").history(),
      secret.channel.subscribe({ last: 5 }),
    ];
    expect((await Promise.all(calls.map(failureOf))).map(({ code }) => code).join(" "))
      .toBe("unauthorized unsupported unsupported unauthorized");
    expect(secret.data).toEqual([]);
  });

  test("except leaves a connection out, live and in its pages", async () => {
    const name = `room:${++count}`,
      client = await all.client(all.nodes[1]),
      seen = await subscribed(client, name);
    await Promise.all([
      a.channel(name).publish("not for you", { except: client.connectionId }),
      a.channel(name).publish("hi"),
    ]);
    await until("the second message", () => seen.data.length > 0);
    expect([seen.data, (await seen.channel.history()).map(({ data }) => data)]).toEqual([["hi"], ["hi"]]);
  });

  test("a client that the server adds again after a reconnect gets what it has missed", async () => {
    const name = `room:${++count}`, { client, leave, comeBack } = await all.traveller(all.nodes[0]);
    const seen = record(client.channel(name));
    await a.channel(name).add(client.connectionId);
    await a.channel(name).publish("0");
    await until("the first message", () => seen.data.length === 1);
    await leave();
    await a.channel(name).publish("1");
    comeBack(all.nodes[1]);
    await until("the client to be back", () => client.connected);
    await b.channel(name).add(client.connectionId);
    await b.channel(name).publish("2");
    await until("all messages", () => seen.data.length === 3);
    expect(seen.data).toEqual(numbers(0, 3));
  });

  test("a subscriber that stalls falls behind and catches up, instead of being closed", async () => {
    const name = `room:${++count}`, proxy = await all.proxy(all.nodes[1]);
    const client = await all.client(`ws://127.0.0.1:${proxy.port}`), { connectionId } = client;
    const seen = await subscribed(client, name), filler = "x".repeat(100_000);
    proxy.apply("stall", 0, 1_500);
    for (const text of numbers(0, 250)) await a.channel(name).publish(`${text} ${filler}`);
    await until("all messages", () => seen.data.length === 250);
    expect([client.connectionId, seen.data.map((text) => text.split(" ")[0])]).toEqual([
      connectionId,
      numbers(0, 250),
    ]);
  }, 20_000);

  test("publications whose replies are lost with their connection are kept once and in order", async () => {
    const name = `room:${++count}`, { client, leave, comeBack } = await all.traveller(all.nodes[0]);
    const room = client.channel(name), published = [];
    await room.publish("0");
    for (let round = 0; round < 4; round++) {
      published.push(publishAll(room, numbers(1 + round * 50, 51 + round * 50)));
      await new Promise((resolve) => setTimeout(resolve, round));
      await leave();
      comeBack(all.nodes[(round + 1) % 2]);
      await until("the client to be back", () => client.connected);
    }
    await Promise.all(published);
    expect((await a.channel(name).history({ last: 999 })).map(({ data }) => data)).toEqual(numbers(0, 201));
  });

  test("publications that a client repeats to the same node are kept once", async () => {
    await using line = await Line.open(() => Number(new URL(all.nodes[0].url).port));
    const name = `room:${++count}`, room = (await all.client(`ws://127.0.0.1:${line.port}`)).channel(name);
    const kept = () => a.channel(name).history({ last: 999 });
    line.stall(true);
    const published = Promise.all(numbers(0, 20).map((text) => room.publish(text)));
    await until("the publications", async () => (await kept()).length === 20);
    line.cut();
    line.stall(false);
    const [results, messages] = [await published, await kept()];
    expect(messages.map(({ data }) => data)).toEqual(numbers(0, 20));
    // The history alone knows only the latest offset, and forgets producers in a large room.
    expect(results.map(({ offset }) => offset)).toEqual(messages.map(({ offset }) => offset));
  });

  test("a refused publication does not hold up the client's later ones", async () => {
    const name = `room:${++count}`, room = (await all.client(all.nodes[0])).channel(name);
    const results = await Promise.all(
      ["0", "x".repeat(2_000_000), "1"].map((text) => failureOf(room.publish(text))),
    );
    expect(results.map((error) => error?.code)).toEqual([undefined, "too-large", undefined]);
    expect((await room.history()).map(({ data }) => data)).toEqual(["0", "1"]);
  });

  test("an inbox reaches its user now or later, once for each storage, and says if messages are gone", async () => {
    const stored = new Map(),
      storage = {
        getItem: async (key) => stored.get(key),
        setItem: (key, value) => stored.set(key, value),
      };
    const visit = async (user, during = () => {}) => {
      const client = await all.client(all.nodes[1], { storage }, user), got = [];
      client.on("message", (data) => got.push(data));
      const { recovered } = await new Promise((resolve) => client.on("inbox", resolve));
      await during(got);
      await client[Symbol.asyncDispose]();
      return [got, recovered];
    };
    await a.user("bob").publish("0");
    const live = async (got) => {
      await a.user("bob").publish("1");
      await until("the live message", () => got.length === 2);
    };
    expect(await visit("bob", live)).toEqual([["0", "1"], true]);
    expect(await visit("eve")).toEqual([[], true]);
    await a.user("bob").publish("2");
    expect(await visit("bob")).toEqual([["2"], true]);
    await publishAll(a.user("bob"), numbers(3, 10));
    expect(await visit("bob")).toEqual([numbers(5, 10), false]);
  });

  test("an inbox waits while the client has no listener for messages", async () => {
    const stored = new Map(), user = `user${++count}`, got = [];
    const storage = { getItem: (key) => stored.get(key), setItem: (key, value) => stored.set(key, value) };
    const roundTrips = async (client) => {
      for (let trip = 0; trip < 5; trip++) await client.channel("room:any").history();
    };
    await publishAll(a.user(user), numbers(0, 3));
    const deaf = await all.client(all.nodes[0], { storage }, user);
    await roundTrips(deaf);
    await deaf[Symbol.asyncDispose]();
    const client = await all.client(all.nodes[0], { storage }, user);
    await roundTrips(client);
    const stop = client.on("message", (data) => (got.push(data), stop()));
    await until("the first message", () => got.length === 1);
    await a.user(user).publish("3");
    await roundTrips(client);
    client.on("message", (data) => got.push(data));
    await until("all messages", () => got.length >= 4);
    expect(got).toEqual(numbers(0, 4));
  });

  test("a listener that is added before start() hears the messages", async () => {
    const heard = [], { clusterName, logs } = all.options, nodes = all.nodes.map(({ url }) => url);
    await using late = createCluster({
      clusterName,
      logs,
      nodes,
      channels: CHANNELS,
      guest: true,
      dev: true,
      logger: silentLogger,
    });
    const room = late.channel(`room:${++count}`);
    room.on("message", (data) => heard.push(data));
    await late.start();
    await room.publish("first");
    await until("the message", () => heard.length > 0);
    expect(heard).toEqual(["first"]);
  });

  test("options that would have no effect are refused", async () => {
    const client = await all.client(all.nodes[0]), room = client.channel(`room:${++count}`);
    const read = async () => client.log("x").read({ signal: new AbortController().signal });
    const subscribe = async () => await room.subscribe({ since: "x" });
    const calls = [room.history({ after: "x" }), room.history(2), read(), subscribe()];
    expect((await Promise.all(calls.map(failureOf))).map((error) => error?.code))
      .toEqual(Array(4).fill("invalid-option"));
  });

  test("the HTTP API pages through a history, and goes on after an offset", async () => {
    const name = `short:${++count}`, [first, second] = await publishAll(b.channel(name), numbers(0, 4));
    const { offset } = await b.channel(name).publish(Uint8Array.of(255));
    expect((await get(`channels/${name}/history?last=2`)).messages).toMatchObject([{ text: "3" }, {
      base64: "/w==",
      offset,
    }]);
    expect(await get(`channels/${name}/history?after=${second.offset}&limit=1`))
      .toMatchObject({ messages: [{ text: "2" }], recovered: true, more: true });
    expect(await get(`channels/${name}/history?after=${first.offset}`)).toMatchObject({
      recovered: false,
      more: false,
      offset,
    });
    expect((await get(`channels/${name}`)).history).toMatchObject({ entries: 3, lastOffset: offset });
    expect((await get(`channels/${name}/history?after=x`)).error.code).toBe("invalid-option");
    expect(await get("users/nobody/history")).toEqual({ messages: [] });
  });

  test("a rolling restart under traffic loses and repeats nothing", async () => {
    await using three = await start(3);
    const clients = await Promise.all(three.nodes.map((node) => three.client(node)));
    const seen = await Promise.all(clients.map((client) => subscribed(client, "room:x")));
    let sent = 0, isOver = false;
    const traffic = (async () => {
      while (!isOver) await seen[0].channel.publish(String(sent++));
    })();
    for (const old of three.clusters) {
      await old.shutdown();
      const { cluster } = await three.add(`${old.nodeId}2`);
      await until("the new node to be ready", () => cluster.ready);
    }
    isOver = true;
    await traffic;
    await until("all messages", () => seen.every(({ data }) => data.length >= sent));
    for (const { data, recovered } of seen) {
      expect([data, recovered.slice(1).includes(false)]).toEqual([numbers(0, sent), false]);
    }
  }, 30_000);

  test("while only some nodes have the option, everybody gets each publication once, and all are kept", async () => {
    await using mixed = await start(1);
    const without = await mixed.add("b", { channels: {}, users: {} });
    await until("the node to be ready", () => without.cluster.ready);
    const seen = await Promise.all(
      mixed.nodes.map(async (node) => await subscribed(await mixed.client(node), "short:x")),
    );
    for (const cluster of [...mixed.clusters, ...mixed.clusters]) {
      await cluster.channel("short:x").publish(cluster.nodeId);
    }
    await until("all messages", () => seen.every(({ data }) => data.length >= 4));
    expect(seen.map(({ data }) => data.toSorted().join(""))).toEqual(["aabb", "aabb"]);
    expect((await without.cluster.channel("short:x").history()).map(({ data }) => data)).toEqual([
      "b",
      "a",
      "b",
    ]);
  });
}
