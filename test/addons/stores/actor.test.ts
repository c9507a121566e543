/** The store of an actor, and its hooks in the real React and Vue, against a real node. */
import { expect, test } from "bun:test";
import { Window } from "happy-dom";
import { createElement as h, StrictMode, useEffect } from "react";
import { createRoot } from "react-dom/client";
import { createRenderer, ref } from "vue";
import { z } from "zod";
import { silentLogger } from "../../../mod.ts";
import { Actor } from "../../../src/addons/actors/mod.ts";
import { defineEvents, InvalidDataError } from "../../../src/addons/events/mod.ts";
import * as react from "../../../src/addons/react/mod.ts";
import { actorStore } from "../../../src/addons/stores/mod.ts";
import * as vue from "../../../src/addons/vue/mod.ts";
import { connect } from "../../../src/client/mod.ts";
import { codeOf } from "../../support/code_of.ts";
import { failureOf } from "../../support/log_nodes.ts";
import { until } from "../../support/until.ts";
import { Site } from "../actors/site.ts";

class Counter extends Actor {
  static events = defineEvents({
    calls: { add: { input: z.number(), output: z.number() } },
    serverEvents: { added: z.number() },
  });
  calls = {
    add: (step) => {
      this.storage.set("count", (this.storage.get("count") ?? 0) + step);
      this.emit("added", step);
      return this.storage.get("count");
    },
  };
  view({ userId }) {
    const clients = this.getConnections().length;
    return { who: { name: this.name, userId }, clients, count: this.storage.get("count") ?? 0 };
  }
}

const serve = {
  authenticate: ({ url }) => ({ userId: new URL(url).searchParams.get("token") }),
  authorize: ({ name }) => name !== "counter/private",
};
const startSite = (count = 1) => Site.start(count, { counter: Counter }, { serve });
const propsFor = ({ nodes }) => ({
  url: nodes.map(({ url }) => `${url}/ws`),
  token: "ann",
  options: { logger: silentLogger, reconnectDelayMs: 5 },
});

test("a store has the view through a deploy, and closes its socket after its last listener", async () => {
  await using site = await startSite(3);
  const events = [];
  const store = actorStore(propsFor(site), "counter", "acme/ü 1", { onEvent: (event) => events.push(event) });
  const stop = store.subscribe(() => {});
  expect([store.get().status, await store.get().call("add", 2)]).toEqual(["connecting", 2]);
  await until("the view", () => store.get().view?.count === 2);
  const { who } = store.get().view;
  await site.stop(site.nodes.find(({ cluster }) => cluster.node.tally.actors.running > 0));
  expect(await failureOf(store.get().call("add", "x"))).toBeInstanceOf(InvalidDataError);
  await store.get().call("add", 3);
  await until("the next view", () => store.get().view.count === 5);
  expect([who, store.get().view.who === who, events]).toEqual([
    { name: "acme/ü 1", userId: "ann" },
    true,
    [{ event: "added", data: 2 }, { event: "added", data: 3 }],
  ]);
  stop();
  await until("the socket has closed", () => site.running[0].cluster.view().connections.total === 0);
});

test.each([[".", "."], ["..", ".."], ["half an emoji", "😀"[0]]])(
  "a store says that no URL can have the name %s",
  async (_, name) => {
    await using site = await startSite();
    const store = actorStore(propsFor(site), "counter", name, { onEvent() {} });
    const stop = store.subscribe(() => {});
    const { status, error, call } = store.get();
    stop();
    expect([status, error?.code]).toEqual(["closed", "invalid-option"]);
    expect(error.message).toContain("choose another name");
    expect(await failureOf(call("add", 1))).toBe(error);
  },
);

test("a store reaches actors whose names only resemble parts of a path", async () => {
  await using site = await startSite();
  for (const name of ["...", "../1", "%2e%2e", ".. ", "\\..", "?#", "😀"]) {
    const store = actorStore(propsFor(site), "counter", name);
    const stop = store.subscribe(() => {});
    await store.get().call("add", 1);
    expect(store.get().view.who.name).toBe(name);
    stop();
  }
});

test("a store drops the view of an actor that is erased", async () => {
  await using site = await startSite();
  const store = actorStore(propsFor(site), "counter", "1");
  const stop = store.subscribe(() => {});
  await store.get().call("add", 2);
  expect(store.get().view.count).toBe(2);
  await site.nodes[0].all.get("counter", "1").erase();
  await until("the close", () => store.get().status === "closed");
  expect([store.get().view, store.get().error.message]).toEqual([undefined, "the actor was erased"]);
  expect((await failureOf(store.get().call("add", 1))).code).toBe("closed");
  stop();
});

test("a store says why it was refused, and does nothing without a name or a connection", async () => {
  await using site = await startSite();
  const store = actorStore(propsFor(site), "counter", "private");
  const stop = store.subscribe(() => {});
  await until("the refusal", () => store.get().status === "closed");
  const { code, message } = store.get().error;
  expect([code, message.endsWith("not allowed in this actor")]).toEqual(["unauthorized", true]);
  stop();
  const idle = [actorStore(propsFor(site), "counter", null), actorStore(null, "counter", "1")];
  const failures = await Promise.all(idle.map((each) => failureOf(each.get().call("add", 1))));
  expect(failures.map(({ code }) => code)).toEqual(["invalid-option", "unauthorized"]);
});

test("components of React share one socket, and get a new one for a new user", async () => {
  await using site = await startSite();
  const window = globalThis.window = new Window();
  const root = createRoot(window.document.createElement("div"));
  const seen = [];
  const Probe = ({ at }) => void (seen[at] = react.useActor("counter", "1"));
  const show = (token) =>
    root.render(h(
      StrictMode,
      null,
      h(react.FlotillaProvider, { ...propsFor(site), token }, h(Probe, { at: 0 }), h(Probe, { at: 1 })),
    ));
  try {
    show("ann");
    await until("the view", () => seen[1]?.view !== undefined);
    await seen[0].call("add", 1);
    await until("the change", () => seen[1].view.count === 1);
    expect([seen[1].status, seen[1].view.clients]).toEqual(["connected", 1]);
    show("bob");
    await until("Bob is alone", () => seen[0].view?.who.userId === "bob" && seen[0].view.clients === 1);
  } finally {
    root.unmount();
    await until("the sockets have closed", () => site.nodes[0].cluster.view().connections.total === 0);
    await window.happyDOM.close();
    delete globalThis.window;
  }
});

test("a page shows no actor as another user when its token begins to name one", async () => {
  await using site = await startSite();
  const window = globalThis.window = new Window();
  const root = createRoot(window.document.createElement("div"));
  const seen = [];
  let user = "ann";
  let changes = 0;
  const Probe = ({ name }) => {
    const { userId } = react.useConnection();
    const { view } = react.useActor("counter", name);
    if (view !== undefined && userId !== null) seen.push(`${userId} sees ${view.who.userId}`);
  };
  const props = { ...propsFor(site), token: () => user, onUserChange: () => changes++ };
  props.options = { ...props.options, tokenIn: "url" };
  const show = (name) => root.render(h(react.FlotillaProvider, props, h(Probe, { name })));
  try {
    show("1");
    await until("Ann's view", () => seen.length > 0);
    user = "bob";
    show("2");
    await until("Bob's view", () => seen.at(-1).endsWith("bob"));
    expect([[...new Set(seen)], changes]).toEqual([["ann sees ann", "bob sees bob"], 1]);
  } finally {
    root.unmount();
    await until("the sockets have closed", () => site.nodes[0].cluster.view().connections.total === 0);
    await window.happyDOM.close();
    delete globalThis.window;
  }
});

/** A page of React. `show(props, name)` resolves with what `useActor()` gives in the first render. */
function reactPage(site) {
  const window = globalThis.window = new Window();
  const root = createRoot(window.document.createElement("div"));
  const page = {
    show(props, name = "1") {
      const { promise, resolve } = Promise.withResolvers();
      const provider = props && h(react.FlotillaProvider, props, h(Probe, { name, resolve }));
      root.render(h(StrictMode, null, provider));
      return promise;
    },
    closed: () =>
      until("the sockets have closed", () => site.nodes[0].cluster.view().connections.total === 0),
    async [Symbol.asyncDispose]() {
      root.unmount();
      await page.closed();
      await window.happyDOM.close();
      delete globalThis.window;
    },
  };
  function Probe({ name, resolve }) {
    const actor = page.latest = react.useActor("counter", name);
    useEffect(() => resolve(actor), [resolve]);
  }
  return page;
}

test("in React, a call keeps the name of its render, and outlives a first sign-in and a new token", async () => {
  const authenticate = ({ url }) => ({ userId: new URL(url).searchParams.get("token").split(":")[0] });
  await using site = await Site.start(1, { counter: Counter }, { serve: { ...serve, authenticate } });
  await using page = reactPage(site);
  const { call } = await page.show({ ...propsFor(site), token: null });
  await page.show({ ...propsFor(site), token: "ann:1" });
  expect(await call("add", 1)).toBe(1);
  const other = await page.show({ ...propsFor(site), token: "ann:2" }, "2");
  expect([await call("add", 1), await other.call("add", 7)]).toEqual([2, 7]);
});

test.each([
  ["a sign-out", (props) => ({ ...props, token: null })],
  ["the end of its provider", () => null],
])("in React, a call rejects after %s, and connects nothing", async (_change, change) => {
  await using site = await startSite();
  await using page = reactPage(site);
  const { call } = await page.show(propsFor(site));
  await call("add", 1);
  void page.show(change(propsFor(site)));
  await page.closed();
  const { opened } = site.nodes[0].cluster.node.tally;
  expect([await codeOf(call("add", 1)), site.nodes[0].cluster.node.tally.opened]).toEqual([
    "unauthorized",
    opened,
  ]);
});

test("a hook and a store reach an actor as the user of the application's own client, until that ends", async () => {
  await using site = await startSite();
  await using page = reactPage(site);
  const greeted = [];
  const onConnect = ({ connectionId }) => void greeted.push(connectionId);
  const client = await connect(`${site.nodes[0].url}/ws`, { token: "ann", onConnect, logger: silentLogger });
  const { call } = await page.show({ client });
  await until("the view", () => page.latest.view?.who.userId === "ann");
  expect([await actorStore({ client }, "counter", "2").get().call("add", 3), greeted.length]).toEqual([3, 1]);
  client.close();
  await page.closed();
  expect(await codeOf(call("add", 1))).not.toBe("resolved");
});

test("a store whose socket a limit refuses has that as its error, until there is room", async () => {
  await using site = await Site.start(1, { counter: Counter }, {
    serve: { ...serve, limits: { connections: 1 } },
  });
  const [first, second] = ["1", "2"].map((name) => actorStore(propsFor(site), "counter", name));
  const stopFirst = first.subscribe(() => {});
  await until("the first view", () => first.get().view !== undefined);
  const stopSecond = second.subscribe(() => {});
  await until("the refusal", () => second.get().error?.code === "unavailable");
  stopFirst();
  await until("the second view", () => second.get().view !== undefined && second.get().error === null);
  stopSecond();
});

test("the hook of Vue follows a name that changes", async () => {
  await using site = await startSite();
  const nothing = () => {};
  const host = {
    createComment: () => ({}),
    insert: nothing,
    remove: nothing,
    parentNode: nothing,
    nextSibling: nothing,
  };
  const name = ref("1");
  let counter;
  const app = createRenderer(host).createApp({
    setup() {
      vue.provideFlotilla(propsFor(site));
      counter = vue.useActor("counter", name);
      return () => null;
    },
  });
  app.mount({});
  await counter.call("add", 7);
  await until("the first view", () => counter.view.value?.count === 7);
  name.value = "2";
  expect(await counter.call("add", 1)).toBe(1);
  await until(
    "the second view",
    () => counter.view.value?.who.name === "2" && counter.view.value.count === 1,
  );
  app.unmount();
  await until("the sockets have closed", () => site.nodes[0].cluster.view().connections.total === 0);
  expect(await codeOf(counter.call("add", 1))).toBe("unauthorized");
});

test("a call resolves only with its view, also if the node has failed to deliver that", async () => {
  await using site = await startSite(2);
  const [host, other] = site.nodes;
  await site.sdk(host, "counter/1?token=bob");
  await until("the actor", () => host.cluster.node.tally.actors.running === 1);
  const store = actorStore(propsFor({ nodes: [other] }), "counter", "1");
  const stop = store.subscribe(() => {});
  await until("the view", () => store.get().view?.count === 0);
  const { deliver } = host.cluster;
  host.cluster.deliver = (ids) => {
    host.cluster.deliver = deliver;
    return Promise.resolve(new Map(ids.map((id) => [id, "timeout"])));
  };
  expect([await store.get().call("add", 2), store.get().view.count]).toEqual([2, 2]);
  stop();
});
