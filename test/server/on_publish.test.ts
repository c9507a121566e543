import { expect, test } from "bun:test";
import { silentLogger } from "../../mod.ts";
import { failureOf, LogNodes, numbers, record } from "../support/log_nodes.ts";
import { until } from "../support/until.ts";

const channels = { "kept:*": { history: { entries: 100 } } };

async function listening(nodes, name) {
  const seen = record((await nodes.client(nodes.nodes.at(-1), {}, "bob")).channel(name));
  await seen.channel.subscribe();
  return seen;
}

test.each(["room", "kept:1"])(
  "onPublish passes, changes or refuses what a client publishes in %s",
  async (name) => {
    const verdicts = {
      pass: true,
      change: "changed",
      bytes: Uint8Array.of(7),
      no: false,
      slow: { refuse: "wait 5 s" },
    };
    const asked = new Set();
    await using nodes = await LogNodes.start(2, { channels }, {
      onPublish: (
        { identity, channel, data },
      ) => (asked.add(`${identity.userId} ${channel}`), verdicts[data]),
    });
    const seen = await listening(nodes, name), room = (await nodes.client(nodes.nodes[0])).channel(name);
    const errors = await Promise.all(
      ["no", "pass", "slow", "change", "bytes"].map((text) => failureOf(room.publish(text))),
    );
    await nodes.clusters[0].channel(name).publish("no");
    await until("the messages", () => seen.data.length === 4);
    expect(seen.data).toEqual(["pass", "changed", Uint8Array.of(7), "no"]);
    expect(errors.map((error) => error?.code)).toEqual([
      "unauthorized",
      undefined,
      "unauthorized",
      undefined,
      undefined,
    ]);
    expect(errors[2].message).toMatch(/: wait 5 s$/);
    expect([...asked]).toEqual([`ann ${name}`]);
  },
);

test("publications keep their order, however long onPublish takes for each", async () => {
  const onPublish = async (
    { data },
  ) => (await new Promise((done) => setTimeout(done, data % 3 === 0 ? 5 : 0)), true);
  await using nodes = await LogNodes.start(1, {}, { onPublish });
  const seen = await listening(nodes, "room"), room = (await nodes.client(nodes.nodes[0])).channel("room");
  await Promise.all(numbers(0, 30).map((text) => room.publish(text)));
  await until("the messages", () => seen.data.length === 30);
  expect(seen.data).toEqual(numbers(0, 30));
});

test("an onPublish that throws or returns nothing lets nothing through, and only the server's log says why", async () => {
  const logged = [], logger = { ...silentLogger, error: (_, { reason }) => logged.push(reason) };
  const onPublish = ({ data }) =>
    data === "throw" ? Promise.reject(new Error("secret")) : data === "fine" || undefined;
  await using nodes = await LogNodes.start(1, { logger }, { onPublish });
  const seen = await listening(nodes, "room"), room = (await nodes.client(nodes.nodes[0])).channel("room");
  const errors = await Promise.all(
    ["throw", "forgotten", "fine"].map((text) => failureOf(room.publish(text))),
  );
  await until("the message", () => seen.data.length > 0);
  expect(seen.data).toEqual(["fine"]);
  expect(errors.map((error) => error?.code)).toEqual(["handler-failed", "handler-failed", undefined]);
  expect(errors[0].message).not.toContain("secret");
  expect(logged).toEqual(["secret", expect.stringContaining("must return true, false")]);
});

test("a publication has the same id when it is repeated through another node, and each other one has its own", async () => {
  const calls = [], stalled = Promise.withResolvers();
  const onPublish = ({ id }) => calls.push(id) > 1 || stalled.promise;
  await using nodes = await LogNodes.start(2, { channels: { ...channels, typing: { ephemeral: true } } }, {
    onPublish,
  });
  const { client, leave, comeBack } = await nodes.traveller(nodes.nodes[0]);
  const published = client.channel("kept:1").publish("ok");
  await until("the first call", () => calls.length === 1);
  await leave();
  comeBack(nodes.nodes[1]);
  await published;
  stalled.resolve(true);
  for (const sender of [client, await nodes.client(nodes.nodes[0])]) {
    for (const name of ["kept:1", "kept:2", "kept:1", "room", "typing", "typing"]) {
      await sender.channel(name).publish("ok", name === "typing" ? { ephemeral: true } : {});
    }
  }
  expect([calls[1], calls.length, new Set(calls).size]).toEqual([calls[0], 14, 13]);
  expect(calls.join("\n")).toMatch(/^([\w-]{1,64}(\n|$))+$/);
});

test("a client that copies another user's frames does not get that user's ids", async () => {
  const ids = [], frames = [];
  await using nodes = await LogNodes.start(2, { channels }, { onPublish: ({ id }) => (ids.push(id), false) });
  let socket;
  class Tapped extends WebSocket {
    send(frame) {
      socket = this;
      frames.push(frame.slice());
      super.send(frame);
    }
  }
  const ann = await nodes.client(nodes.nodes[0], { WebSocket: Tapped });
  await failureOf(ann.channel("kept:1").publish("ok"));
  const copied = frames.at(-1);
  await (await nodes.client(nodes.nodes[1], { WebSocket: Tapped }, "eve")).channel("room").subscribe();
  socket.send(copied);
  await until("the copy", () => ids.length === 2);
  expect(ids[1]).not.toBe(ids[0]);
});

test("a node without onMessage does not acknowledge a message", async () => {
  await using nodes = await LogNodes.start(1);
  const client = await nodes.client(nodes.nodes[0]);
  expect([await client.send("an order", { acknowledge: true }), client.connected]).toEqual([
    "unsupported",
    true,
  ]);
});
