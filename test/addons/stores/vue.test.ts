/** The hooks in the real Vue, against a real node. */
import { expect, test } from "bun:test";
import { createRenderer, createSSRApp, h, nextTick, reactive, ref } from "vue";
import { renderToString } from "vue/server-renderer";
import { silentLogger } from "../../../mod.ts";
import {
  provideFlotilla,
  useChannel,
  useConnection,
  useLatest,
  usePresence,
} from "../../../src/addons/vue/mod.ts";
import { LogNodes } from "../../support/log_nodes.ts";
import { codeOf } from "../../support/code_of.ts";
import { until } from "../../support/until.ts";

const channels = {
  "room:*": { presence: true, state: true, leaveDelayMs: 0, history: { entries: 9 } },
  "gauge:*": { latest: true },
};
const nothing = () => {};
/** Mounts components that render nothing. */
const { createApp } = createRenderer({
  createComment: () => ({}),
  insert: nothing,
  remove: nothing,
  parentNode: nothing,
  nextSibling: nothing,
});

async function start() {
  const handshakes = [];
  const nodes = await LogNodes.start(1, { channels }, {
    authenticate({ url }) {
      handshakes.push(new URL(url).searchParams.get("token"));
      return { userId: handshakes.at(-1) };
    },
  });
  const props = reactive({
    url: `${nodes.nodes[0].listener.url}/ws`,
    token: "ann",
    options: { logger: silentLogger },
  });
  return {
    cluster: nodes.clusters[0],
    handshakes,
    props,
    [Symbol.asyncDispose]: () => nodes[Symbol.asyncDispose](),
  };
}

test("the hooks of Vue follow a name and a token that change, and end with their component", async () => {
  await using site = await start();
  const { cluster, props } = site, name = ref("room:1"), names = reactive(["gauge:a"]), seen = {};
  for (const each of ["room:1", "room:2", "gauge:a", "gauge:b"]) await cluster.channel(each).publish(each);
  const Child = {
    setup:
      () => (Object.assign(seen, useChannel(name), { values: useLatest(names), here: usePresence(name) }),
        () => null),
  };
  const app = createApp({
    setup: () => (provideFlotilla(props), seen.connection = useConnection(), () => h(Child)),
  });
  const text = () => seen.messages.value.map(({ data }) => data).join(" ");
  app.mount({});
  await until("the first room", () => text() === "room:1" && seen.values.value.size === 1);
  name.value = "room:2";
  names.push("gauge:b");
  await nextTick();
  expect([text(), [...seen.values.value.values()]]).toEqual(["", ["gauge:a"]]);
  await seen.publish("hi");
  await until("the second room", () => text() === "room:2 hi" && seen.values.value.size === 2);
  const anns = seen.connection.client.value;
  props.token = "bob";
  await anns.closed;
  await until("the other user", () => seen.here.users.value.map(({ userId }) => userId).join() === "bob");
  const bobs = seen.connection.client.value;
  app.unmount();
  await bobs.closed;
  expect(site.handshakes).toEqual(["ann", "bob"]);
});

test("the functions of Vue's hooks read their ref when they are called", async () => {
  await using site = await start();
  const { cluster, props } = site;
  const name = ref("room:1");
  const seen = {};
  const app = createApp({
    setup() {
      provideFlotilla(props);
      Object.assign(seen, useChannel(name), { here: usePresence(name) });
      return () => null;
    },
  });
  app.mount({});
  await until("the first room", () => seen.status.value === "ready");
  name.value = "room:2";
  await Promise.all([seen.publish("by ann"), seen.here.setState({ away: true })]);
  await until("the state", () => seen.here.users.value[0]?.state?.away === true);
  props.token = "bob";
  await seen.publish("by bob");
  const historyOf = async (room) => (await cluster.channel(room).history()).map(({ userId }) => userId);
  expect([await historyOf("room:1"), await historyOf("room:2")]).toEqual([[], ["ann", "bob"]]);
  app.unmount();
});

test("the functions of a component that is gone do not act for the next user", async () => {
  await using site = await start();
  const { cluster, props } = site, hooks = [];
  const Room = { setup: () => (hooks.push(useChannel("room:1")), () => null) };
  const app = createApp({
    setup() {
      provideFlotilla(props);
      return () => h(Room, { key: props.token });
    },
  });
  app.mount({});
  await until("ann's room", () => hooks[0].status.value === "ready");
  props.token = "bob";
  await until("bob's room", () => hooks[1]?.status.value === "ready");
  expect(await codeOf(hooks[0].publish("ann's draft"))).toBe("unauthorized");
  expect(await cluster.channel("room:1").history()).toEqual([]);
  app.unmount();
});

test("on the server, Vue renders the initial page and connects nowhere", async () => {
  await using site = await start();
  await site.cluster.channel("room:1").publish("hi");
  const initial = await site.cluster.channel("room:1").history();
  const app = createSSRApp({
    setup() {
      provideFlotilla({ url: "/ws" });
      const { messages } = useChannel("room:1", { initial }), { status } = useConnection();
      return () => h("p", `${status.value} ${messages.value[0].data}`);
    },
  });
  expect(await renderToString(app)).toBe("<p>connecting hi</p>");
});
