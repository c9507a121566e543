/** The functions of an earlier render, as timers and effects keep them. */
import { expect, test } from "bun:test";
import {
  useChannel,
  useConnection,
  useEvents,
  useInbox,
  useLog,
  usePresence,
} from "../../../src/addons/react/mod.ts";
import { codeOf } from "../../support/code_of.ts";
import { until } from "../../support/until.ts";
import { dataOf, start } from "./page.ts";

const channels = { "room:*": { presence: true, state: true, leaveDelayMs: 0, history: { entries: 100 } } };

/** A token is the user's name, and perhaps a colon and a version. */
async function startPage(serveOptions) {
  const tokens = [];
  const authenticate = ({ url }) => {
    tokens.push(new URL(url).searchParams.get("token"));
    return { userId: tokens.at(-1).split(":")[0] };
  };
  const page = await start({ authenticate, ...serveOptions }, {
    channels,
    users: { history: { entries: 9 } },
  });
  const hooks = {
    room: () => useChannel("room:1", { last: 1 }),
    events: () => useEvents("room:events"),
    here: () => usePresence("room:1"),
    log: () => useLog("answer"),
    inbox: useInbox,
    status: useConnection,
  };
  const log = page.cluster.log("answer");
  await log.append("one");
  return Object.assign(page, {
    log,
    tokens,
    /** Resolves with the hooks of the first render with these props. */
    async render(props) {
      const earlier = page.seen.status?.reconnect;
      const from = page.renders.length;
      page.show(hooks, props);
      await until("the render", () => page.seen.status?.reconnect !== earlier);
      const renders = page.renders.slice(from);
      return Object.fromEntries(
        Object.keys(hooks).map((name) => [name, renders.findLast(([each]) => each === name)[1]]),
      );
    },
    ready: () => until("the room", () => page.seen.room.status === "ready"),
  });
}

const outcomesOf = ({ room, events, here, log }) =>
  Promise.all(
    [
      room.publish("hi"),
      events.emit("said", 1),
      here.setState({ away: true }),
      log.stop(),
      room.loadEarlier(),
    ].map(codeOf),
  );

test("the functions of the first render outlive the first sign-in and a new token", async () => {
  await using page = await startPage();
  const { seen, cluster } = page;
  for (const text of ["one", "two"]) await cluster.channel("room:1").publish(text);
  await cluster.user("ann").publish("news");
  const first = await page.render({ token: null });
  await page.render({ token: "ann:1" });
  await page.ready();
  await page.render({ token: "ann:2" });
  await first.room.publish("three");
  await until("the list", () => dataOf(seen.room).endsWith("three") && seen.inbox.unread === 1);
  expect(new Set(await outcomesOf(first))).toEqual(new Set(["resolved"]));
  first.inbox.markRead();
  await until(
    "the earlier message",
    () => dataOf(seen.room).includes("two three hi") && seen.inbox.unread === 0,
  );
  await until("the state", () => seen.here.users[0]?.state?.away && page.log.stopped.aborted);
  first.status.reconnect();
  await until("the reconnect", () => page.tokens.length === 3);
  expect(page.tokens).toEqual(["ann:1", "ann:2", "ann:2"]);
});

test.each([
  ["a sign-out", {}, [{ token: null }]],
  ["a sign-out and a sign-in", {}, [{ token: null }, { token: "ann:2" }]],
  ["the token of another user", {}, [{ token: "bob" }]],
  ["another userId", { userId: "ann" }, [{ token: "bob", userId: "bob" }]],
  ["another value of user", { user: 1 }, [{ user: 2 }]],
])("after %s, the functions of an earlier render reject", async (_change, props, later) => {
  await using page = await startPage();
  const anns = await page.render(props);
  await page.ready();
  for (const each of later) await page.render(each);
  expect(new Set(await outcomesOf(anns))).toEqual(new Set(["unauthorized"]));
  expect(await page.cluster.channel("room:1").history()).toEqual([]);
});

test("an optimistic message that waits while a new token comes can be retried", async () => {
  const gate = Promise.withResolvers();
  await using page = await startPage({ onPublish: () => gate.promise });
  const { seen } = page;
  const hooks = { room: () => useChannel("room:1", { optimistic: true }), status: useConnection };
  page.show(hooks, { token: "ann:1" });
  await until("the room", () => seen.room?.status === "ready");
  seen.room.publish("hi");
  page.show(hooks, { token: "ann:2" });
  await until("the message", () => page.tokens.length === 2 && seen.room.messages[0]?.status === "failed");
  gate.resolve();
});

test("each hook has a refusal of its socket as its error, until a node accepts the client", async () => {
  await using page = await startPage({ limits: { connections: 1 } });
  const other = await page.nodes.client(page.nodes.nodes[0], { token: "bob" });
  const errors = () => Object.values(page.seen).map(({ error }) => error?.code ?? null);
  await page.render({});
  await until("the errors", () => errors().every((code) => code === "unavailable"));
  other.close();
  await page.ready();
  await until("no errors", () => errors().every((code) => code === null));
});

test("each hook has a refusal of its token as its error", async () => {
  await using page = await startPage({ authenticate: () => null });
  await page.render({});
  await until("the end", () => page.seen.status.status === "closed" && page.seen.room.status === "failed");
  expect(new Set(Object.values(page.seen).map(({ error }) => error?.code))).toEqual(
    new Set(["unauthorized"]),
  );
});
