/** The hooks through changes of tokens, users and connections. */
import { expect, test } from "bun:test";
import { useState } from "react";
import { silentLogger } from "../../../mod.ts";
import {
  useChannel,
  useConnection,
  useEvents,
  useInbox,
  usePresence,
} from "../../../src/addons/react/mod.ts";
import { until } from "../../support/until.ts";
import { dataOf, start } from "./page.ts";

const LIVELY = {
  channels: {
    "room:*": { presence: true, leaveDelayMs: 0, history: { entries: 100 }, ephemeral: true, state: true },
  },
  users: { history: { entries: 100 } },
};
const statusesOf = (state) => state.messages.map(({ data, status }) => `${data} ${status}`).join(", ");

/** A token function that can hang, which keeps the page offline. */
function network(page, token = "ann") {
  let gate;
  return {
    token: async () => (await gate?.promise, token),
    async leave() {
      gate = Promise.withResolvers();
      page.seen.status.client.reconnect();
      await until("the page is offline", () => page.seen.status.status === "reconnecting");
    },
    comeBack: (as = token) => (token = as, gate.resolve()),
  };
}

test("an optimistic message shows at once, waits through an outage and in another room, and is listed once", async () => {
  await using page = await start({ onPublish: ({ data }) => data.toUpperCase() });
  const { seen } = page, { token, leave, comeBack } = network(page), props = { token };
  const room = () => useChannel("room:1", { optimistic: true });
  page.show({ room, status: useConnection }, props);
  await until("the room", () => seen.room?.status === "ready");
  await leave();
  for (const text of ["one", "two"]) seen.room.publish(text);
  await until("the messages", () => statusesOf(seen.room) === "one pending, two pending");
  page.show({ status: useConnection }, props);
  await page.cluster.channel("room:1").publish("meanwhile");
  seen.room = undefined;
  page.show({ again: room, status: useConnection }, props);
  await until("the messages again", () => seen.again && dataOf(seen.again) === "one two");
  comeBack();
  await until("the server's copies", () => dataOf(seen.again) === "meanwhile ONE TWO");
  page.renders.length = 0;
  seen.again.publish("three");
  await until("the third", () => statusesOf(seen.again).endsWith("THREE sent"));
  const lists = page.renders.filter(([name]) => name === "again").map(([, { messages }]) =>
    messages.slice(3)
  );
  expect(new Set(lists.map((list) => list.map(({ key }) => key).join())).size).toBe(1);
});

test("an optimistic message that is refused stays in the list until it is retried or discarded", async () => {
  let isOpen = false;
  await using page = await start({
    onPublish: ({ data }) => isOpen || data === "fine" || { refuse: "Not now." },
  });
  const { seen } = page;
  page.show({ room: () => useChannel("room:1", { optimistic: true }) });
  await until("the room", () => seen.room?.status === "ready");
  for (const text of ["one", "fine", "two"]) seen.room.publish(text);
  await until("the refusals", () => statusesOf(seen.room) === "fine sent, one failed, two failed");
  const [, one, two] = seen.room.messages;
  expect(one.error.message).toContain("Not now.");
  isOpen = true;
  one.retry();
  one.retry();
  two.discard();
  await until("the retry", () => statusesOf(seen.room) === "fine sent, one sent");
  expect((await page.cluster.channel("room:1").history()).length).toBe(2);
});

test("a page starts anew when its token names another user, and sends nothing of the first", async () => {
  await using page = await start(undefined, LIVELY);
  const { seen, cluster } = page, { token, leave, comeBack } = network(page);
  let changes = 0, mounts = 0;
  for (const user of ["ann", "bob"]) await cluster.user(user).publish(`for ${user}`);
  const hooks = {
    room: () => useChannel("room:1", { optimistic: true }),
    draft: () => useState(() => mounts++)[0],
    inbox: useInbox,
    status: useConnection,
  };
  page.show(hooks, { token, onUserChange: () => changes++ });
  await until("Ann's inbox", () => seen.inbox && dataOf(seen.inbox) === "for ann");
  const { draft } = seen;
  await leave();
  seen.room.publish("by Ann");
  comeBack("bob");
  await until(
    "Bob's page",
    () => seen.status.userId === "bob" && dataOf(seen.inbox) === "for bob" && seen.room.status === "ready",
  );
  expect([changes, dataOf(seen.room), seen.draft === draft]).toEqual([1, "", false]);
  expect(await cluster.channel("room:1").history()).toEqual([]);
});

test("refused hooks succeed with a later token, and do not ask for tokens without end meanwhile", async () => {
  let rooms = "none", tokens = 0;
  await using page = await start({
    authenticate: ({ url }) => ({
      userId: "ann",
      rooms: new URL(url).searchParams.get("token"),
      expiresAt: Date.now() + 1_500,
    }),
    authorize: ({ identity, name }) => identity.rooms.startsWith(name),
  });
  const { seen } = page, heard = [];
  await page.cluster.channel("room:1").publish("welcome");
  const hooks = {
    room: () => useChannel("room:1", { onMessage: (data) => heard.push(data) }),
    users: () => usePresence("room:1"),
    never: () => useChannel("room:2"),
  };
  page.show(hooks, { token: () => `${rooms} ${tokens++}` });
  await until("the refusal", () => seen.room?.status === "failed" && seen.users.status === "failed");
  rooms = "room:1";
  await until("the room", () => dataOf(seen.room) === "welcome" && seen.users.users.length === 1);
  await page.cluster.channel("room:1").publish("new");
  await until("the message", () => heard.length === 1 && dataOf(seen.room) === "welcome new");
  expect([seen.room.error, seen.never.status, tokens < 8]).toEqual([null, "failed", true]);
});

test("a hook subscribes again by itself after authorize has thrown", async () => {
  let calls = 0;
  await using page = await start({
    authorize: () => calls++ > 0 || Promise.reject(new Error("the database is down")),
  });
  page.show({ room: () => useChannel("room:1") });
  await until("the failure", () => page.seen.room?.status === "failed");
  await until("the room", () => page.seen.room.status === "ready");
});

test("typing stays out of the list, and usePresence follows the state and info of a user with two tabs", async () => {
  await using page = await start(undefined, LIVELY);
  const { seen, nodes } = page, events = [];
  page.show({
    room: () => useEvents("room:1", { onEvent: ({ event, userId }) => events.push(`${userId} ${event}`) }),
    here: () => usePresence("room:1"),
  });
  await until("the users", () => seen.here?.status === "ready");
  await seen.room.emit("typing", null, { ephemeral: true });
  await seen.room.emit("message", "hi");
  await until("the message", () => seen.room.events.length > 0);
  expect([events, seen.room.events.length]).toEqual([["ann typing", "ann message"], 1]);
  const shows = (text) =>
    until(text, () => seen.here.users.map(({ info, state }) => `${info} ${state}`).join() === text);
  await seen.here.setState("here");
  await shows("null here");
  const tab = await nodes.client(nodes.nodes);
  await tab.channel("room:1").subscribe();
  await tab.channel("room:1").setState("away");
  await shows("null away");
  await page.cluster.channel("room:1").add(tab.connectionId, { info: "admin" });
  await shows("admin away");
  tab.close();
  await shows("null here");
});

test("useInbox counts what is unread across visits and tabs, and drops what is deleted", async () => {
  await using page = await start(undefined, LIVELY);
  const { seen, cluster } = page, items = new Map(), ann = cluster.user("ann");
  const storage = { getItem: (key) => items.get(key), setItem: (key, value) => items.set(key, value) };
  const visit = (user) =>
    page.show({ inbox: useInbox }, { user, options: { storage, logger: silentLogger } });
  const shows = (text, unread) =>
    until(text, () => seen.inbox && dataOf(seen.inbox) === text && seen.inbox.unread === unread);
  const { offset } = await ann.publish("1");
  await ann.publish("2");
  visit("first");
  await shows("1 2", 2);
  seen.inbox.markRead({ type: "click" });
  await shows("1 2", 0);
  const third = await ann.publish("3");
  await ann.deleteMessage(offset);
  await shows("2 3", 1);
  visit("second");
  await ann.publish("4");
  await shows("2 3 4", 2);
  // Another tab reads the third message.
  items.set("flotilla.read.ann", third.offset);
  globalThis.dispatchEvent?.(new Event("storage")) ?? visit("third");
  await shows("2 3 4", 1);
  expect(seen.inbox.messages.map(({ isRead }) => isRead)).toEqual([true, true, false]);
});

test("what a page's user writes before the first connection is not sent as another", async () => {
  await using page = await start();
  const { seen, cluster } = page, token = Promise.withResolvers();
  let changes = 0;
  const hooks = { room: () => useChannel("room:1", { optimistic: true }), status: useConnection };
  page.show(hooks, { userId: "ann", token: () => token.promise, onUserChange: () => changes++ });
  await until("the page", () => seen.room !== undefined);
  seen.room.publish("by Ann");
  token.resolve("bob");
  await until("Bob's page", () => seen.status.userId === "bob" && seen.room.status === "ready");
  await seen.room.publish("by Bob");
  expect([(await cluster.channel("room:1").history()).map(({ data }) => data), changes]).toEqual([
    ["by Bob"],
    1,
  ]);
});

test("the children keep their state when a user signs in, and lose it when the user leaves", async () => {
  await using page = await start();
  const { seen } = page, drafts = [];
  let mounts = 0;
  for (const userId of [null, "ann", "ann", null, 7, "ann"]) {
    page.show({ draft: () => useState(() => mounts++)[0], status: useConnection }, {
      userId,
      token: userId && `${userId}`,
    });
    await until(
      "the user",
      () =>
        seen.status?.status === (userId ? "connected" : "closed") &&
        seen.status.userId === (userId && `${userId}`),
    );
    drafts.push(seen.draft);
  }
  expect(drafts.map((draft) => drafts.indexOf(draft))).toEqual([0, 0, 0, 3, 3, 5]);
});

test("reconnect() revives a page whose client has ended, with its unsent messages and for the same user only", async () => {
  await using page = await start();
  const { seen, cluster } = page;
  let token = "ann", changes = 0;
  const hooks = { room: () => useChannel("room:1", { optimistic: true }), status: useConnection };
  page.show(hooks, { token: () => token, onUserChange: () => changes++ });
  for (const [text, next] of [["one", "ann"], ["two", "bob"]]) {
    await until("the room", () => seen.room?.status === "ready");
    await cluster.user("ann").close(4001, "signed out");
    await until("the end", () => seen.status.status === "closed");
    seen.room.publish(text);
    await until("the failure", () => statusesOf(seen.room).endsWith(`${text} failed`));
    token = next;
    seen.status.reconnect();
    await until("the new client", () => seen.status.status === "connected" && seen.room.status === "ready");
    await seen.room.messages.at(-1).retry?.();
    await until("the list", () => dataOf(seen.room) === "one" && seen.room.messages[0].offset !== undefined);
  }
  expect([seen.status.userId, changes]).toEqual(["bob", 1]);
});

test("without history, an optimistic message stays in its place if only its copy was lost", async () => {
  const gate = Promise.withResolvers(), asked = Promise.withResolvers();
  await using page = await start({ onPublish: () => (asked.resolve(), gate.promise) }, { channels: {} });
  const { seen, cluster } = page, { token, leave, comeBack } = network(page), heard = [];
  cluster.channel("room:1").on("message", (data) => heard.push(data));
  page.show({ room: () => useChannel("room:1", { optimistic: true }), status: useConnection }, { token });
  await until("the room", () => seen.room?.status === "ready");
  const published = seen.room.publish("one");
  await asked.promise;
  await leave();
  gate.resolve(true);
  await until("it is published", () => heard.length === 1);
  comeBack();
  await published;
  await until("the subscription", () => seen.room.hasGap);
  await cluster.channel("room:1").publish("later");
  await until("the later one", () => dataOf(seen.room).endsWith("later"));
  expect(statusesOf(seen.room)).toBe("one sent, later undefined");
});
