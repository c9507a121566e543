/** Each mistake of an application gets one line in the client's log, and correct calls get none. */
import { expect, test } from "bun:test";
import { z } from "zod";
import { createClient, silentLogger } from "../../mod.ts";
import { defineEvents, typed } from "../../src/addons/events/mod.ts";
import { channelStore, eventsStore } from "../../src/addons/stores/mod.ts";
import { LogNodes } from "../support/log_nodes.ts";
import { until } from "../support/until.ts";
import { errorOf } from "../support/code_of.ts";

const channels = {
  room: { history: { entries: 9 }, presence: true, ephemeral: true },
  gauge: { latest: true },
};
const chat = defineEvents({ events: { said: z.string() }, serverEvents: { noted: z.string() } });
const nothing = () => {};

function recorder() {
  const lines = [];
  return {
    lines,
    logger: { ...silentLogger, warn: (text, fields) => lines.push(`${text} ${JSON.stringify(fields)}`) },
  };
}

const start = () =>
  LogNodes.start(1, { channels, logs: { clients: true } }, { onRequest: () => "{}", onMessage: nothing });

async function ready(store) {
  store.subscribe(nothing);
  await until("the store", () => store.get().status === "ready");
}

test("an unknown option is refused, and an unknown event is named once, each with the right ones", async () => {
  await using nodes = await start();
  const { lines, logger } = recorder(), client = await nodes.client(nodes.nodes[0], { logger });
  const room = client.channel("room"), log = client.log("log"), timeoutMs = 9_000;
  const calls = (more) => [
    () => client.send("a", { acknowledge: true, timeoutMs, ...more }),
    () => client.request("a", { timeoutMs, ...more }),
    () => client.listen({ name: "a", onMessage: nothing, onDeleted: nothing, onCaughtUp: nothing, ...more }),
    () => room.subscribe({ last: 1, after: null, ...more }),
    () => room.publish("a", { ephemeral: true, timeoutMs, ...more }),
    () => room.members({ timeoutMs, ...more }),
    () => log.append("a", { timeoutMs, ...more }),
    () => log.last(1, { before: undefined, timeoutMs, ...more }),
    () => log.stop({ timeoutMs, ...more }),
    () =>
      ready(
        channelStore(client, "room", {
          last: 1,
          keep: 5,
          optimistic: true,
          initial: [],
          onMessage: nothing,
          ...more,
        }),
      ),
    () => ready(eventsStore(client, "room", { onEvent: nothing, ...more })),
  ];
  const listeners = (more) => [
    () => client.on(more ? "wrong" : "message", nothing),
    () => room.on(more ? "wrong" : "subscribed", nothing),
    () => typed(client, chat).channel("room").on(more ? "wrong" : "noted", nothing).ready,
  ];
  for (const call of [...calls(), ...listeners()]) await call();
  await room.subscribe(new Event("click"));
  expect(lines).toEqual([]);
  for (const call of calls({ wrong: 1 })) {
    const { code, message } = await errorOf(Promise.resolve().then(call));
    expect(`${code} ${message}`).toMatch(/^invalid-option .* has no option "wrong": use one of \w+, /);
  }
  for (const call of listeners(true)) {
    await call();
    await call();
    expect(lines.splice(0)).toEqual([
      expect.stringMatching(/has no event "wrong": use one of \w+, /),
    ]);
  }
});

test.each(["plain", "gauge"])(
  "last is named in the channel %s, unless it is a store's default",
  async (name) => {
    await using nodes = await start();
    for (
      const [subscribe, count] of [
        [(client) => client.channel(name).subscribe({ last: 5 }), 1],
        [(client) => client.subscribe(name, { last: 5 }).ready, 1],
        [(client) => ready(channelStore(client, name, { last: 5 })), 1],
        [(client) => ready(channelStore(client, name)), 0],
      ]
    ) {
      const { lines, logger } = recorder();
      await subscribe(await nodes.client(nodes.nodes[0], { logger }));
      expect(lines).toEqual(
        Array(count).fill(expect.stringMatching(new RegExp(`last has no effect.*"${name}"`))),
      );
    }
  },
);

test("a client that has never connected says so once, without its token, and one that has lost its node does not", async () => {
  await using nodes = await start();
  const [node] = nodes.nodes, wrong = recorder(), once = recorder(), lost = recorder();
  const options = { reconnectDelayMs: 1, reconnectDelayMsMax: 5, token: "hunter2", tokenIn: "url" };
  await createClient(`${node.url}/socket`, { ...options, reconnect: false, logger: once.logger }).closed;
  await using first = createClient(`${node.url}/socket`, { ...options, logger: wrong.logger });
  const proxy = await nodes.proxy(node);
  const second = await nodes.client(`ws://127.0.0.1:${proxy.port}`, { ...options, logger: lost.logger });
  const attempts = [first, second].map((client) =>
    new Promise((resolve) => client.on("reconnecting", ({ attempt }) => attempt === 8 && resolve()))
  );
  await proxy[Symbol.asyncDispose]();
  await Promise.all(attempts);
  const line = expect.stringMatching(/has never connected.*\/ws.*\/socket/);
  expect([wrong.lines, once.lines, lost.lines]).toEqual([[line], [line], []]);
  expect(wrong.lines[0]).not.toContain("hunter2");
});
