import { describe, expect, test } from "bun:test";
import * as v from "valibot";
import { z } from "zod";
import { acceptor, createCluster, FlotillaError, flotillaRoutes, serve, silentLogger } from "../../../mod.ts";
import { defineEvents, InvalidDataError, typed } from "../../../src/addons/events/mod.ts";
import { codeOf } from "../../support/code_of.ts";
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

describe("a node with typed events", () => {
  const chat = defineEvents({ events: { message: z.string() } });
  const create = () => createCluster({ secret: "s".repeat(32), allowInMemory: true, logger: silentLogger });
  const options = { authenticate: () => ({}), authorize: () => true };

  test("does not serve clients who may publish unchecked, whichever call comes first", async () => {
    const first = create();
    typed(first, chat);
    expect(await codeOf(serve(first, { port: 0, ...options }))).toBe("invalid-option");
    expect(() => acceptor(first, { authorize: options.authorize })).toThrow("handlers()");
    const second = create();
    flotillaRoutes(second, options);
    expect(() => typed(second, chat)).toThrow("handlers()");
  });

  test("that runs already with such clients emits to users, and has no typed channels", async () => {
    await using all = await LogNodes.start(1);
    const server = typed(all.clusters[0], chat);
    await server.user("ann").emit("message", "hi");
    expect(() => server.channel("room")).toThrow("handlers()");
  });

  test("serves clients with handlers(), with an onPublish, or without any right to publish", () => {
    const cluster = create();
    flotillaRoutes(cluster, { ...options, ...typed(cluster, chat).handlers() });
    flotillaRoutes(cluster, { ...options, onPublish: () => true });
    flotillaRoutes(cluster, { authenticate: options.authenticate });
  });
});

describe("a server's listener", () => {
  let time = 1;
  const chat = defineEvents({
    events: {
      message: z.object({ text: z.string(), count: z.coerce.number().default(1) }),
      tags: z.string().transform((text) => text.split(",")),
      escaped: z.string().transform((text) => text.replaceAll("&", "&amp;")),
      slow: z.string().refine(pause),
      stamped: z.object({}).transform(() => ({ time })),
    },
    serverEvents: { closing: z.date() },
  });

  /** Clients publish unchecked in "open". The listener is on the other node. */
  async function start() {
    const onPublish = (publication, cluster) =>
      publication.channel === "open" || typed(cluster, chat).handlers().onPublish(publication, cluster);
    const all = await LogNodes.start(2, {}, { onPublish });
    const heard = [];
    for (const name of ["open", "checked"]) {
      for (const event of ["message", "tags", "escaped", "slow", "stamped", "closing"]) {
        typed(all.clusters[1], chat).channel(name).on(event, (data) => heard.push(data));
      }
      const room = all.clusters[0].channel(name);
      await until(
        "the listener",
        async () => (await room.publish('{"event":"slow","data":"1"}'), heard.length > 0),
      );
      await room.publish('{"event":"slow","data":"end"}');
      await until("the last probe", () => heard.at(-1) === "end");
      heard.length = 0;
    }
    return Object.assign(all, { heard, ann: await all.client(all.nodes[0]) });
  }

  test("gets nothing against its schema from a backend, or past the application's own onPublish", async () => {
    await using all = await start();
    const wrong = [
      { event: "message", data: { text: 7 } },
      { event: "slow", data: 7 },
      { event: "tags", data: [7], proof: "0".repeat(32) },
      { event: "tags", data: [7], proof: 7 },
    ];
    for (const channel of [all.ann.channel("open"), all.clusters[0].channel("open")]) {
      for (const each of wrong) await channel.publish(JSON.stringify(each));
      await channel.publish(
        JSON.stringify({ event: "message", data: { text: "hi", count: "2", isAdmin: true } }),
      );
    }
    await until("the valid events", () => all.heard.length >= 2);
    expect(all.heard).toEqual([{ text: "hi", count: 2 }, { text: "hi", count: 2 }]);
  });

  test("gets the time that a transform has added at the sender, and not a later one", async () => {
    await using all = await start();
    const emitted = typed(all.clusters[0], chat).channel("checked").emit("stamped", {});
    time++;
    await emitted;
    await until("the event", () => all.heard.length === 1);
    expect(all.heard).toEqual([{ time: time - 1 }]);
  });

  test("gets the output of a schema once and in order, also if that is no valid input", async () => {
    await using all = await start();
    const server = typed(all.clusters[0], chat).channel("checked");
    for (const room of [typed(all.ann).channel("checked"), server]) {
      await Promise.all([
        room.emit("tags", "a,b"),
        room.emit("slow", "2"),
        room.emit("escaped", "&"),
        room.emit("message", { text: "hi" }),
      ]);
    }
    await server.emit("closing", new Date(0));
    await until("the events", () => all.heard.length === 9);
    const outputs = [["a", "b"], "2", "&amp;", { text: "hi", count: 1 }];
    expect(all.heard).toEqual([...outputs, ...outputs, "1970-01-01T00:00:00.000Z"]);
  });
});

test("issues reach the sender although they are in a subclass of Array, as those of arktype 2.1", async () => {
  class Errors extends Array {
    toJSON() {
      return this.map((each) => each.toJSON());
    }
  }
  const issues = Errors.of({ message: "must be text", path: ["text"] });
  const events = { message: { "~standard": { validate: () => ({ issues }) } } };
  await using all = await LogNodes.start(1, {}, typed({ routeMessage() {} }, { events }).handlers());
  const error = await failureOf(typed(await all.client(all.nodes[0])).channel("room").emit("message", 7));
  expect(error.issues).toEqual([{ message: "must be text", path: ["text"] }]);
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

test("messages(event) yields that event's data, and emit() takes messageId and userId", async () => {
  await using all = await LogNodes.start(1, { channels: { "*": { history: { entries: 10 } } } }, {
    onPublish: () => false,
  });
  const events = defineEvents({ serverEvents: { price: z.number(), note: z.string() } });
  const room = typed(all.clusters[0], events).channel("room"), prices = room.messages("price");
  const start = await prices.position, first = await room.emit("price", 1, { messageId: "a", userId: "ann" });
  expect((await room.emit("price", 1, { messageId: "a", userId: "ann" })).offset).toBe(first.offset);
  await room.emit("note", "another event");
  await all.clusters[0].channel("room").publish('{"event":"price","data":"no number"}');
  await room.emit("price", 2);
  const read = async (reader) =>
    (await Promise.all([reader.next(), reader.next()])).map(({ value }) => value);
  const expected = [{ data: 1, userId: "ann", offset: first.offset }, { data: 2, userId: null }];
  expect(await read(prices)).toMatchObject(expected);
  expect(await read(room.messages("price", { after: start }))).toMatchObject(expected);
  const pending = prices.next();
  await prices.return();
  expect((await pending).done).toBe(true);
  expect(() => room.messages("prize")).toThrow(/"prize".*price, note/);
});
