import { describe, expect, test } from "bun:test";
import * as v from "valibot";
import { z } from "zod";
import { FlotillaError } from "../../../mod.ts";
import { defineEvents, InvalidDataError, typed } from "../../../src/addons/events/mod.ts";
import { failureOf, LogNodes, numbers, record } from "../../support/log_nodes.ts";
import { until } from "../../support/until.ts";

const pause = async (text) => (await new Promise((done) => setTimeout(done, text % 2 === 0 ? 5 : 0)), true);
const LIBRARIES = {
  zod: {
    message: z.object({ text: z.string().trim().max(5) }),
    text: z.string(),
    number: z.number(),
    slow: z.string().refine(pause),
    list: z.array(z.number()),
  },
  valibot: {
    message: v.object({ text: v.pipe(v.string(), v.trim(), v.maxLength(5)) }),
    text: v.string(),
    number: v.number(),
    slow: v.pipeAsync(v.string(), v.checkAsync(pause)),
    list: v.array(v.number()),
  },
};

describe.each(Object.keys(LIBRARIES))("events with %s", (library) => {
  const { message, text, number, slow, list } = LIBRARIES[library];
  const chat = defineEvents({
    events: { message, slow, list },
    serverEvents: { notice: text },
    calls: { price: { input: text, output: number }, ping: {} },
  });

  async function start(options) {
    const called = [];
    // The handlers do not depend on a cluster, and these nodes do not exist yet.
    const handlers = typed({ routeMessage() {} }, chat).handlers({
      price: (item, { userId }) => (called.push([item, userId]), item === "tea" ? 3 : "no price"),
      ping() {},
    });
    const nodes = await LogNodes.start(2, options, handlers);
    const ann = await nodes.client(nodes.nodes[0]), bob = await nodes.client(nodes.nodes[1], {}, "bob");
    return Object.assign(nodes, { called, ann, bob, server: typed(nodes.clusters[0], chat) });
  }

  test("an event reaches clients and servers as its schema has cleaned it, with its sender", async () => {
    await using all = await start();
    const seen = [], plain = record(all.bob.channel("room"));
    all.server.channel("room").on("message", (data, { userId }) => seen.push(["server", data, userId]));
    await typed(all.bob).channel("room").on("message", (data, { userId }) => seen.push(["bob", data, userId]))
      .ready;
    await all.server.channel("room").emit("notice", "other name");
    await typed(all.ann, chat).channel("room").emit("message", { text: " hi ", isAdmin: true });
    await until("the event", () => seen.length === 2);
    expect(seen.sort()).toEqual([["bob", { text: "hi" }, "ann"], ["server", { text: "hi" }, "ann"]]);
    expect(plain.data[1]).toBe('{"event":"message","data":{"text":"hi"}}');
  });

  test("nothing invalid from a client reaches anybody, and the sender gets the issues", async () => {
    await using all = await start({ channels: { room: { history: { entries: 10 } } } });
    const plain = record(all.bob.channel("room")), room = typed(all.ann).channel("room");
    await plain.channel.subscribe();
    const error = await failureOf(room.emit("message", { text: "much too long" }));
    expect([error instanceof InvalidDataError, error instanceof FlotillaError, error.code]).toEqual([
      true,
      true,
      "malformed",
    ]);
    expect(error.issues).toEqual([{ path: ["text"], message: expect.stringContaining("5") }]);
    expect((await failureOf(room.emit("list", numbers(0, 5_000)))).issues.length).toBe(10);
    for (const event of ["notice", "unknown", "constructor", "__proto__"]) {
      expect((await failureOf(room.emit(event, "hi"))).message).toContain(
        "is not an event that you may emit",
      );
    }
    for (const raw of ["hi", "null", '{"event":["message"]}', '{"event":"message"}', Uint8Array.of(1)]) {
      expect((await failureOf(all.ann.channel("room").publish(raw))).code).toBe("unauthorized");
    }
    await room.emit("message", { text: "fine" });
    await until("the event", () => plain.data.length > 0);
    expect(plain.data).toEqual(['{"event":"message","data":{"text":"fine"}}']);
  });

  test("events keep their order while an asynchronous schema checks them", async () => {
    await using all = await start();
    for (const [name, side] of [["one", all.server], ["two", typed(all.ann)]]) {
      const plain = record(all.bob.channel(name)), room = side.channel(name);
      await plain.channel.subscribe();
      await Promise.all(
        numbers(0, 12).map((text) => text % 3 ? room.emit("slow", text) : room.emit("list", [+text])),
      );
      await until("the events", () => plain.data.length === 12);
      expect(plain.data.map((each) => String(JSON.parse(each).data))).toEqual(numbers(0, 12));
    }
  });

  test("a server emits to a user and to a connection, and its own mistakes reject", async () => {
    await using all = await start();
    const seen = [];
    typed(all.ann).on("notice", (data) => seen.push(data));
    await all.server.user("ann").emit("notice", "one");
    expect(await all.server.connection(all.ann.connectionId).emit("notice", "two")).toBe(true);
    expect((await failureOf(all.server.user("ann").emit("notice", 3))).issues.length).toBe(1);
    await until("the events", () => seen.length === 2);
    expect(seen).toEqual(["one", "two"]);
  });

  test("a call is checked in both directions", async () => {
    await using all = await start();
    const app = typed(all.ann);
    expect([await app.call("price", "tea"), await app.call("ping")]).toEqual([3, undefined]);
    expect((await failureOf(app.call("price", 7))).issues).toEqual([{
      path: [],
      message: expect.any(String),
    }]);
    expect((await failureOf(app.call("toString"))).message).toBe('the server has no call "toString"');
    expect((await failureOf(app.call("price", "gold"))).code).toBe("handler-failed");
    expect(all.called).toEqual([["tea", "ann"], ["gold", "ann"]]);
  });
});

test("mistakes in the definition are named", () => {
  expect(() => defineEvents({ message: z.string() })).toThrow(
    'the keys are events, serverEvents, calls and serverCalls, not "message"',
  );
  expect(() => defineEvents({ events: { message: { text: z.string() } } })).toThrow(
    '"message" needs a Standard Schema',
  );
  expect(() => defineEvents({ calls: { price: z.string() } })).toThrow("must be like { input, output }");
  expect(() => typed({ routeMessage() {} }, { calls: { price: {} } }).handlers({})).toThrow(
    'the call "price"',
  );
  expect(() => typed(Promise.resolve())).toThrow("takes a client");
});
