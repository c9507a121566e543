/** The hooks in the real React, under StrictMode, against real nodes. */
import { expect, test } from "bun:test";
import { createElement as h, useEffect } from "react";
import { hydrateRoot } from "react-dom/client";
import { renderToString } from "react-dom/server";
import {
  FlotillaProvider,
  useChannel,
  useConnection,
  useEvents,
  useLatest,
  useLog,
  usePresence,
} from "../../../src/addons/react/mod.ts";
import { failureOf, numbers } from "../../support/log_nodes.ts";
import { until } from "../../support/until.ts";
import { dataOf, start, usersOf } from "./page.ts";

test("components share one connection and one subscription, and each sees the history once", async () => {
  await using page = await start();
  const { seen, cluster } = page, room = cluster.channel("room:1"), events = [];
  for (const event of ["join", "leave"]) room.on(event, () => events.push(event));
  for (const text of numbers(0, 4)) await room.publish(text);
  const one = () => useChannel("room:1", { last: 3 }), two = () => useChannel("room:1", { last: 2 });
  page.show({ one, status: useConnection });
  await until("the history", () => seen.one?.status === "ready");
  page.show({ one, two, status: useConnection });
  await until("the second history", () => seen.two?.status === "ready");
  await seen.one.publish("4");
  await until("the message", () => dataOf(seen.one) === "1 2 3 4" && dataOf(seen.two) === "2 3 4");
  page.show({ two, status: useConnection });
  await seen.two.publish("5");
  await until("the next message", () => dataOf(seen.two) === "2 3 4 5");
  expect([page.handshakes, events, seen.status.status]).toEqual([["ann"], ["join"], "connected"]);
  page.show({ status: useConnection });
  await until("the client to leave", () => events.length === 2);
});

test("a deleted message leaves the list, and so do all of a cleared history", async () => {
  await using page = await start();
  const { seen, cluster } = page, room = cluster.channel("room:1");
  const [, { offset }] = await Promise.all(numbers(0, 3).map((text) => room.publish(text)));
  page.show({ one: () => useChannel("room:1", { last: 3 }) });
  await until("the history", () => dataOf(seen.one) === "0 1 2");
  await room.deleteMessage(offset);
  await until("the deletion", () => dataOf(seen.one) === "0 2");
  await room.clearHistory();
  await room.publish("3");
  await until("the clearing", () => dataOf(seen.one) === "3");
  expect(seen.one).toMatchObject({ hasGap: false, hasEarlier: false });
});

test("a change of the channel or the user never shows the earlier one's messages", async () => {
  await using page = await start({
    authorize: ({ identity, name }) => identity.userId === "ann" || name === "room:1",
  });
  const { seen, cluster } = page;
  for (const name of ["room:1", "room:2"]) await cluster.channel(name).publish(name);
  const show = (name, token) =>
    page.show({ room: () => ({ ...useChannel(name), name, token }), status: useConnection }, { token });
  for (const name of ["room:1", "room:2"]) {
    show(name, "ann");
    await until("the room", () => dataOf(seen.room) === name);
  }
  const { client } = seen.status;
  show("room:2", "bob");
  await until("the refusal", () => seen.room.status === "failed");
  expect([seen.room.error.code, (await client.closed).code, page.handshakes]).toEqual(["unauthorized", 1000, [
    "ann",
    "bob",
  ]]);
  const wrong = page.renders.filter(([name, state]) =>
    name === "room" && dataOf(state) !== "" && (dataOf(state) !== state.name || state.token !== "ann")
  );
  expect(wrong).toEqual([]);
});

test("presence lists each user once, and is current after joins, leaves and a reconnect", async () => {
  await using page = await start();
  const { seen, nodes } = page;
  const enter = async (user) => {
    const client = await nodes.client(nodes.nodes[0], {}, user);
    await client.channel("room:1").subscribe();
    return client;
  };
  const bobs = [await enter("bob"), await enter("bob")];
  const gate = {};
  page.show({ here: () => usePresence("room:1"), status: useConnection }, {
    token: async () => (await gate.promise, "ann"),
  });
  await until("the list", () => usersOf(seen.here) === "bob ann");
  const cat = await enter("cat");
  await until("the join", () => usersOf(seen.here) === "bob ann cat");
  for (const bob of bobs) bob.close();
  await until("the leave", () => usersOf(seen.here) === "ann cat");
  Object.assign(gate, Promise.withResolvers());
  seen.status.client.reconnect();
  await until("the page to be away", () => seen.status.status === "reconnecting");
  await cat.channel("room:1").unsubscribe();
  await enter("dan");
  gate.resolve();
  await until("the new list", () => usersOf(seen.here).split(" ").sort().join(" ") === "ann dan");
});

test("the list is bounded, pages back to the beginning, and tells of a gap", async () => {
  await using page = await start();
  const { seen, cluster } = page;
  page.show({
    room: () => useChannel("room:1", { last: 2, keep: 3 }),
    plain: () => useChannel("plain"),
    status: useConnection,
  });
  await until("the subscriptions", () => seen.room?.status === "ready" && seen.plain.status === "ready");
  for (const text of numbers(0, 6)) await cluster.channel("room:1").publish(text);
  await until("the messages", () => dataOf(seen.room) === "3 4 5" && seen.room.hasEarlier);
  for (let pages = 0; pages < 3; pages++) {
    await Promise.all([seen.room.loadEarlier(), seen.room.loadEarlier()]);
  }
  await until("the beginning", () => dataOf(seen.room) === "0 1 2 3 4 5" && !seen.room.hasEarlier);
  seen.status.client.reconnect();
  await until("the gap", () => seen.plain.hasGap);
  expect(seen.room.hasGap).toBe(false);
  seen.plain.clearGap();
  await until("the gap to be cleared", () => !seen.plain.hasGap);
});

test("a component can publish as it mounts, and listen without rendering", async () => {
  await using page = await start();
  const heard = [], published = [], calls = [];
  page.cluster.channel("moves").on("message", (data) => published.push(data));
  page.show({
    moves() {
      const channel = useChannel("moves", { keep: 0, onMessage: (data) => heard.push(data) });
      useEffect(() => void calls.push(channel.publish("mounted")), [channel.publish]);
      return channel;
    },
  });
  await until("the subscription", () => page.seen.moves?.status === "ready" && published.length === 2);
  await Promise.all(calls);
  const { length } = page.renders;
  await page.cluster.channel("moves").publish("later");
  await until("the message", () => heard.includes("later"));
  expect([page.renders.length, heard.filter((data) => data === "later").length]).toEqual([length, 1]);
});

test("events are parsed, and other messages are left out", async () => {
  await using page = await start();
  await page.cluster.channel("room:1").publish("no event");
  page.show({ room: () => useEvents("room:1") });
  await until("the subscription", () => page.seen.room?.status === "ready");
  await page.seen.room.emit("message", { text: "hi" });
  await until("the event", () => page.seen.room.events.length > 0);
  expect(page.seen.room.events).toMatchObject([{ event: "message", data: { text: "hi" }, userId: "ann" }]);
});

test("a log is followed, stopped, and shown as failed", async () => {
  await using page = await start();
  const { seen, cluster } = page, log = cluster.log("answer");
  await log.append("one");
  page.show({ log: () => useLog("answer") });
  await log.append(" two");
  await until("the text", () => seen.log?.text === "one two" && seen.log.status === "open");
  await seen.log.stop();
  await until("the request to stop", () => log.stopped.aborted);
  await log.close({ failure: "no credit" });
  await until("the failure", () => seen.log.status === "failed");
  expect([seen.log.error.code, seen.log.entries.length]).toEqual(["producer-failed", 2]);
});

test("nothing connects while nobody is signed in, and a refused token closes the connection", async () => {
  await using page = await start();
  const { seen } = page,
    hooks = { room: () => useChannel("room:1"), none: () => usePresence(null), status: useConnection };
  page.show(hooks, { token: null });
  await until("the render", () => seen.status?.status === "closed");
  expect([(await failureOf(seen.room.publish("hi"))).code, page.handshakes]).toEqual(["unauthorized", []]);
  page.show(hooks, { token: "eve" });
  await until("the refusal", () => seen.status.close?.code === 4001 && seen.room.status === "failed");
  const { client } = seen.status;
  page.show(hooks, { token: "expired" });
  await until("the next refusal", () => seen.status.client !== client && seen.status.close?.code === 4001);
  page.show(hooks, { token: "ann" });
  await until("the room", () => seen.room.status === "ready");
  expect(seen.none.status).toBe("loading");
});

test("on the server, the hooks are loading and nothing connects", () => {
  let sockets = 0;
  const options = {
    WebSocket: class {
      _ = sockets++;
    },
  };
  const Page = () =>
    [useConnection(), useChannel("a"), usePresence("a"), useLog("a")].map(({ status }) => status).join(" ");
  expect(renderToString(h(FlotillaProvider, { url: "/ws", options }, h(Page)))).toBe(
    "connecting loading loading loading",
  );
  expect(sockets).toBe(0);
  expect(() => renderToString(h(Page))).toThrow("need a <FlotillaProvider>");
});

test("a page that the server has rendered is hydrated without a mismatch, and goes on", async () => {
  await using page = await start();
  const room = page.cluster.channel("room:1"),
    errors = [],
    element = globalThis.window.document.createElement("div");
  for (const text of numbers(0, 3)) await room.publish(text);
  const json = JSON.stringify(await room.history({ last: 2 }));
  const Room = () => h("p", null, dataOf(useChannel("room:1", { initial: JSON.parse(json) })));
  const app = h(FlotillaProvider, { url: `${page.nodes.nodes[0].listener.url}/ws`, token: "ann" }, h(Room));
  element.innerHTML = renderToString(app);
  expect([element.textContent, page.handshakes]).toEqual(["1 2", []]);
  await room.publish("3");
  const root = hydrateRoot(element, app, { onRecoverableError: (error) => errors.push(error) });
  await until("the message in between", () => element.textContent === "1 2 3");
  await room.publish("4");
  await until("the next message", () => element.textContent === "1 2 3 4");
  root.unmount();
  await until("the client to leave", async () => (await room.members()).length === 0);
  expect(errors).toEqual([]);
});

test("useLatest keeps the values that it has when a name is added", async () => {
  await using page = await start({}, { channels: { "gauge:*": { latest: true } } });
  const { seen, cluster, renders } = page;
  for (const name of ["gauge:a", "gauge:b"]) await cluster.channel(name).publish(name);
  page.show({ values: () => useLatest(["gauge:a"]) });
  await until("the first value", () => seen.values?.size === 1);
  renders.length = 0;
  page.show({ values: () => useLatest(["gauge:a", "gauge:b"]) });
  await until("the second value", () => seen.values.get("gauge:b") === "gauge:b");
  expect(renders.filter(([, values]) => values.get("gauge:a") !== "gauge:a")).toEqual([]);
});

test("the provider and the hooks refuse an unknown option, but no attribute of a build tool", () => {
  const Room = ({ options }) => useChannel("plain", options).status;
  const render = (props, options) => () =>
    renderToString(h(FlotillaProvider, { url: "/ws", ...props }, h(Room, { options })));
  expect(render({ tokenin: "frame" })).toThrow('the provider has no option "tokenin"');
  expect(render({}, { optimistik: true })).toThrow('has no option "optimistik"');
  expect(render({ "data-component": "App" })()).toBe("loading");
});
