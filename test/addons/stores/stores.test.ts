/** The stores, against real nodes. */
import { expect, test } from "bun:test";
import { channelStore, connectionStore, latestStore, presenceStore } from "../../../src/addons/stores/mod.ts";
import { failureOf, LogNodes, numbers } from "../../support/log_nodes.ts";
import { firstSeed } from "../../support/measure.ts";
import { until } from "../../support/until.ts";

const channels = {
  "room:*": { presence: true, leaveDelayMs: 0, history: { entries: 500 } },
  brief: { history: { ageMs: 1_000 } },
  short: { history: { entries: 5 } },
  "gauge:*": { latest: true },
};
const dataOf = (store) => store.get().messages.map(({ data }) => data);
const isReady = (store) => until("the store", () => store.get().status === "ready");

async function start(authorize = () => true) {
  const nodes = await LogNodes.start(1, { channels }, { authorize }), [cluster] = nodes.clusters;
  const client = await nodes.client(nodes.nodes[0], {}, "ann");
  return {
    cluster,
    client,
    publish: (name, texts) => Promise.all(texts.map((text) => cluster.channel(name).publish(text))),
    render: async (name, last) => JSON.parse(JSON.stringify(await cluster.channel(name).history({ last }))),
    [Symbol.asyncDispose]: () => nodes[Symbol.asyncDispose](),
  };
}

test("a store calls its listener at once, and is in the channel only while it has listeners", async () => {
  await using site = await start();
  const heard = [], values = [], room = site.cluster.channel("room:1");
  const store = channelStore(site.client, "room:1", { onMessage: (data) => heard.push(data) });
  const here = presenceStore(site.client, "room:1");
  expect([store.get() === store.get(), await room.members()]).toEqual([true, []]);
  const stops = [
    store.subscribe((value) => values.push(value)),
    store.subscribe(() => {}),
    here.subscribe(() => {}),
  ];
  expect(values).toEqual([store.get()]);
  await isReady(store);
  stops[1](), stops[1]();
  await store.get().publish("hi");
  await until("the message", () => values.at(-1).messages.length === 1 && here.get().users.length === 1);
  expect(heard).toEqual(["hi"]);
  for (const stop of stops) stop();
  await until("the client to leave", async () => (await room.members()).length === 0);
});

test("without a client, the stores keep the values with which a browser begins", async () => {
  await using site = await start();
  await site.publish("room:1", ["text", Uint8Array.of(1, 2)]);
  const initial = await site.render("room:1", 5);
  for (const client of [null, site.client]) {
    const stores = [
      channelStore(client, "room:1", { initial }),
      connectionStore(client),
      latestStore(client, ["gauge:a"]),
    ];
    const values = [];
    for (const store of stores) store.subscribe((value) => values.push(value))();
    expect(values[0].messages.map(({ data }) => data)).toEqual(["text", Uint8Array.of(1, 2)]);
    expect([values[0].status, values[1].status, values[2].size]).toEqual(["loading", "connecting", 0]);
  }
  expect(() => channelStore(null, "room:1", { initial: ["text"] })).toThrow(
    "the array that history() has returned",
  );
  expect(() => latestStore(null, "gauge:a")).toThrow("an array of names");
});

test.each([[0, 0], [0, 120], [2, 3], [30, 50], [30, 120]])(
  "a list goes on after a page of a history with %d messages, which %d have followed, while more arrive",
  async (before, between) => {
    await using site = await start();
    await site.publish("room:1", numbers(0, before));
    const initial = await site.render("room:1", 10), end = before + between, from = Math.max(before - 10, 0);
    await site.publish("room:1", numbers(before, end));
    // Another part of the page is in the channel already.
    await site.client.subscribe("room:1").ready;
    const store = channelStore(site.client, "room:1", { initial }), lists = [];
    const stop = store.subscribe(() => lists.push(dataOf(store)));
    for (const text of numbers(end, end + 10)) await site.publish("room:1", [text]);
    await until("the last message", () => dataOf(store).at(-1) === `${end + 9}`);
    expect(lists[0]).toEqual(numbers(from, before));
    expect(lists).toEqual(lists.map(({ length }) => numbers(from, from + length)));
    expect(store.get()).toMatchObject({ hasGap: false, hasEarlier: from > 0 });
    stop();
  },
);

test("a message that was deleted since the page was rendered leaves the list, and is no gap", async () => {
  await using site = await start();
  const [, , { offset }] = await site.publish("room:1", numbers(0, 3));
  const store = channelStore(site.client, "room:1", { initial: await site.render("room:1", 10) });
  await site.cluster.channel("room:1").deleteMessage(offset);
  await site.publish("room:1", ["3"]);
  store.subscribe(() => {});
  await isReady(store);
  expect([dataOf(store), store.get().hasGap]).toEqual([["0", "1", "3"], false]);
});

test.each([[0, false], [2, false], [0, true], [2, true]])(
  "a page of %d messages has a gap if the history has dropped some that followed it, unless it is empty (subscribed already: %j)",
  async (count, isShared) => {
    await using site = await start();
    await site.publish("short", numbers(0, count));
    const old = await site.render("short", 10);
    await site.publish("short", numbers(count, 300));
    if (isShared) await site.client.subscribe("short").ready;
    for (const [initial, hasGap] of [[old, count > 0], [await site.render("short", 10), false]]) {
      const store = await opened(site, "short", initial);
      expect([dataOf(store), store.get().hasGap]).toEqual([numbers(295, 300), hasGap]);
    }
  },
);

/** Resolves with the store that goes on after the page, when it is ready. */
async function opened(site, name, initial) {
  const store = channelStore(site.client, name, { initial });
  store.subscribe(() => {});
  await isReady(store);
  return store;
}

test.each([
  ["publish clear render publish", ["1"]],
  ["publish clear render publish publish delete", ["1"]],
  ["publish render delete", []],
  ["publish render delete publish", ["1"]],
  ["publish render clear", []],
  ["publish render publish clear publish", ["2"]],
])("a deletion is no gap: %s", async (steps, list) => {
  await using site = await start();
  const room = site.cluster.channel("room:1");
  let initial, offset, count = 0;
  for (const step of steps.split(" ")) {
    if (step === "publish") ({ offset } = await room.publish(`${count++}`));
    else if (step === "render") initial = await site.render("room:1", 10);
    else await (step === "clear" ? room.clearHistory() : room.deleteMessage(offset));
  }
  presenceStore(site.client, "room:1").subscribe(() => {});
  const store = await opened(site, "room:1", initial);
  expect([dataOf(store), store.get().hasGap]).toEqual([list, false]);
});

test("an empty page of a history whose messages were deleted has no gap", async () => {
  await using site = await start();
  const [{ offset }] = await site.publish("room:1", ["oops"]);
  await site.cluster.channel("room:1").deleteMessage(offset);
  const initial = await site.render("room:1", 10);
  await site.publish("room:1", ["0"]);
  const store = await opened(site, "room:1", initial);
  expect([dataOf(store), store.get().hasGap]).toEqual([["0"], false]);
});

test.each([false, true])(
  "a page leaves a channel without history as it is (subscribed already: %j)",
  async (isShared) => {
    await using site = await start();
    if (isShared) await site.client.subscribe("plain").ready;
    const store = await opened(site, "plain", []);
    await site.publish("plain", ["0"]);
    await until("the message", () => dataOf(store).length === 1);
    expect(store.get()).toMatchObject({ hasGap: false, hasEarlier: false });
  },
);

test.each([[[], false], [["lost"], true]])(
  "after a page and %j have aged out, hasGap is %j",
  async (later, hasGap) => {
    await using site = await start();
    await site.publish("brief", ["0"]);
    const initial = await site.render("brief", 10);
    await site.publish("brief", later);
    await until("the history to age out", async () => (await site.render("brief", 10)).length === 0);
    const store = await opened(site, "brief", initial);
    expect([dataOf(store), store.get().hasGap]).toEqual([hasGap ? [] : ["0"], hasGap]);
  },
);

test.each([[1, false, false], [40, false, false], [1, true, false], [1, false, true], [1, true, true]])(
  "a page that is larger than one read stays when %d messages follow (subscribed already: %j, a deletion: %j)",
  async (count, isShared, deletes) => {
    await using site = await start();
    const room = site.cluster.channel("room:1"), all = numbers(0, 50 + count);
    const publish = async (texts) => {
      for (const text of texts) await room.publish(text.padEnd(30_000));
    };
    await publish(all.slice(0, 50));
    const initial = await site.render("room:1", 50);
    await publish(all.slice(50));
    if (deletes) await room.deleteMessage(initial[3].offset);
    if (isShared) await site.client.subscribe("room:1", { last: 1 }).ready;
    const store = await opened(site, "room:1", initial), list = dataOf(store).map((text) => text.trim());
    expect(list).toEqual(all.filter((text) => !deletes || text !== "3"));
    expect(store.get()).toMatchObject({ hasGap: false, hasEarlier: false });
  },
);

test.each(["a visible tab", "a hidden tab", "a runtime without frames"])(
  "the latest values change together, and end with the newest, in %s",
  async (where) => {
    await using site = await start();
    const frames = new Map(), names = ["gauge:a", "gauge:b"], seen = [];
    let count = 0, arrived = 0;
    if (where.endsWith("tab")) {
      globalThis.requestAnimationFrame = (callback) => (frames.set(++count, callback), count);
      globalThis.cancelAnimationFrame = (id) => frames.delete(id);
    }
    try {
      const store = latestStore(site.client, [...names, "gauge:none"]);
      const stop = store.subscribe((values) => seen.push([...values.values()].join()));
      for (const name of names) {
        site.client.subscribe(name, { onMessage: (data) => arrived += data === "49" });
      }
      for (const text of numbers(40, 50)) await Promise.all(names.map((name) => site.publish(name, [text])));
      await until("the values to arrive", () => arrived === 2);
      if (where === "a visible tab") { for (const callback of frames.values()) callback(); }
      else await until("the newest values", () => seen.at(-1) === "49,49");
      expect([seen[0], seen.at(-1)]).toEqual(["", "49,49"]);
      if (where.endsWith("tab")) expect(seen.length).toBe(1 + count);
      expect(latestStore(site.client, ["gauge:b", "gauge:c"]).get()).toEqual(new Map([["gauge:b", "49"]]));
      stop();
    } finally {
      delete globalThis.requestAnimationFrame;
      delete globalThis.cancelAnimationFrame;
    }
  },
);

test("a value leaves the map when the server ends its subscription", async () => {
  await using site = await start();
  await site.publish("gauge:a", ["1"]);
  const store = latestStore(site.client, ["gauge:a"]);
  store.subscribe(() => {});
  await until("the value", () => store.get().get("gauge:a") === "1");
  await site.cluster.channel("gauge:a").remove(site.client.connectionId);
  await until("the value to go", () => store.get().size === 0);
});

test.each([false, true])(
  "a page that ends with a message from before a loss in the store has no gap (subscribed already: %j)",
  async (isShared) => {
    await using lost = await start();
    await using site = await start();
    await lost.publish("room:1", numbers(0, 3));
    await site.cluster.restore(lost.cluster.backup());
    if (isShared) await site.client.subscribe("room:1").ready;
    const initial = await site.render("room:1", 10), store = channelStore(site.client, "room:1", { initial });
    const resumed = await failureOf(
      site.cluster.channel("room:1").messages({ after: initial[2].offset }).next(),
    );
    store.subscribe(() => {});
    await isReady(store);
    await site.publish("room:1", ["3"]);
    await until("the next message", () => dataOf(store).length === 4);
    expect([resumed.code, dataOf(store), store.get().hasGap]).toEqual(["compacted", numbers(0, 4), false]);
  },
);

test("in random sequences, a list that began as a page ends as the history, without a gap", async () => {
  await using site = await start();
  let seed = firstSeed(1) + 1, count = 0;
  const below = (limit) => (seed = seed * 48_271 % 2_147_483_647) % limit;
  for (const name of numbers(0, 12).map((each) => `room:${each}`)) {
    const room = site.cluster.channel(name), offsets = [];
    const steps = async () => {
      for (let left = below(4); left > 0; left--) {
        const kind = below(4);
        if (kind === 0) site.client.reconnect();
        else if (kind === 1 && offsets.length > 0) {
          await room.deleteMessage(offsets.splice(below(offsets.length), 1)[0]);
        } else {offsets.push(
            ...(await site.publish(name, numbers(count, count += below(40)))).map(({ offset }) => offset),
          );}
      }
    };
    await steps();
    const initial = await site.render(name, 1 + below(20));
    await steps();
    if (below(2) === 0) await site.client.subscribe(name).ready;
    const store = channelStore(site.client, name, { initial }), stop = store.subscribe(() => {});
    await steps();
    await site.publish(name, ["end"]);
    await until("the last message", () => dataOf(store).at(-1) === "end");
    const kept = (await site.render(name, 500)).filter(({ offset }) => offset >= (initial[0]?.offset ?? ""));
    expect([name, dataOf(store), store.get().hasGap]).toEqual([name, kept.map(({ data }) => data), false]);
    stop();
  }
});
