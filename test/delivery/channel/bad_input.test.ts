/** Clients that misuse channels. */
import { describe, expect, test } from "bun:test";
import { Buffer } from "node:buffer";
import { type ChannelAccess, type ClusterOptions, connect, silentLogger } from "../../../mod.ts";
import { Feeds } from "../../../src/delivery/channel/presence/feeds.ts";
import { infoOf } from "../../../src/delivery/channel/member_info.ts";
import { MemberQueries } from "../../../src/delivery/channel/member_queries.ts";
import type { StoredMember } from "../../../src/protocol/members.ts";
import {
  decodeRenewal,
  decodeToClient,
  encodePublish,
  encodeRenewal,
  encodeRequest,
  encodeSubscribe,
  type RequestFrame,
  TOPIC,
} from "../../../src/protocol/sdk/frames.ts";
import { encodeReply } from "../../../src/protocol/relayed.ts";
import type { Member } from "../../../src/protocol/values.ts";
import { SLOW_MS } from "../../../src/delivery/connection/client_memory.ts";
import type { Outbox } from "../../../src/delivery/connection/outbox.ts";
import { type Bytes, utf8 } from "../../../src/lib/bytes.ts";
import { sleep } from "../../../src/lib/clock.ts";
import { FlotillaError } from "../../../src/lib/errors.ts";
import { saltedKey } from "../../../src/lib/collections/name_map.ts";
import { Scheduler } from "../../../src/lib/load/scheduler.ts";
import { TimeShare } from "../../../src/lib/load/time_share.ts";
import { admissionOf, copyIdentity } from "../../../src/server/gateway/admission.ts";
import { SDK } from "../../../src/protocol/sdk/protocol.ts";
import { SdkChannels } from "../../support/sdk_channels.ts";
import { ClientRights, RIGHT_BYTES } from "../../../src/server/gateway/client_rights.ts";
import type { RouteOptions } from "../../../src/server/gateway/options.ts";
import { codeOf } from "../../support/code_of.ts";
import { FakeCluster } from "../../support/fake_cluster.ts";
import { FakeSink } from "../../support/fake_sink.ts";
import { longTest } from "../../support/long_test.ts";
import { openClient } from "../../support/open_client.ts";
import { serveNode } from "../../support/served_node.ts";
import { SimClock } from "../../support/sim_clock.ts";
import { SimCluster, type SimClusterNode } from "../../support/sim_cluster.ts";

// TypeScript has no types for `JSON.rawJSON()` yet.
const { rawJSON } = JSON as unknown as { rawJSON(text: string): unknown };

function request(topic: number, data: string | Uint8Array<ArrayBuffer>): RequestFrame {
  return { kind: "request", number: 1, ageMs: 0, sender: new Uint8Array(12), topic, data };
}

/** Connects a client without an identity to `node`, and returns the handler of its channel requests. */
function clientOf(node: SimClusterNode, id: string, authorize?: RouteOptions["authorize"]): SdkChannels {
  return new SdkChannels(node.cluster.node, authorize, id, node.connect(id), copyIdentity({}));
}

/** Begins a burst with one message to a client that is not reading, and waits until the burst times out. */
async function useUpBurst(sim: SimCluster, node: SimClusterNode, id: string, bytes: number): Promise<void> {
  void node.cluster.routeMessage(id, "x".repeat(bytes));
  await sim.clock.advance(SLOW_MS);
}

describe("a member's info", () => {
  test("a lone surrogate in a JSON.rawJSON() value is replaced, as it would be on the way to other nodes", () => {
    expect(infoOf({ info: rawJSON('"\ud800"') })).toBe('"\ufffd"');
  });

  // A node must forward an info as text, because a parsed one can take 8 MB on Bun. `JSON.parse` rounds this
  // number, so the next two tests fail if the node parses it.
  const DIGITS = "12345678901234567891";

  test("an info is not parsed on its way from another node into a member list", async () => {
    const sim = new SimCluster(3);
    const [a, b] = [await sim.node("a"), await sim.node("b")];
    await sim.clock.advance(2_000);
    b.connect("ann");
    await sim.settle(b.cluster.channel("room").add("ann", { info: rawJSON(DIGITS) }));
    const list = await sim.settle(a.cluster.node.channels.memberLists.forHttp("room", "", ""));
    expect(await sim.settle(new Response(list).text())).toContain(DIGITS);
    await sim.stop();
  });

  test("an info is not parsed on its way into a presence event", async () => {
    const clock = new SimClock();
    let sent = "";
    const feeds = new Feeds(Scheduler.of(clock), { used: 0, bytesMax: Infinity }, Infinity);
    const { watch, emit } = fakePresence();
    feeds.add("room", { watch }, unlimitedOutbox(clock, (bytes) => void (sent += Buffer.from(bytes))));
    emit("join", { connectionId: "ann", userId: null, info: DIGITS, nodeId: "a", joinedAt: 0 });
    await clock.advance(1);
    expect(sent).toContain(DIGITS);
  });

  test("a circular info is refused without being encoded", () => {
    let reads = 0;
    const user = { name: { toJSON: () => (reads++, "Ann") }, friends: [] as unknown[] };
    user.friends.push(user);
    expect(() => infoOf({ info: user })).toThrow("circular reference");
    expect(reads).toBe(1);
  });

  test("an info is not encoded again for each channel of an identity that shares it", () => {
    function encodings(names: string[]): number {
      let calls = 0;
      const info = { toJSON: () => (calls++, "Ann") };
      copyIdentity({ channels: Object.fromEntries(names.map((name) => [name, { info }])) });
      return calls;
    }
    expect(encodings(["a", "b", "c"])).toBe(encodings(["a"]));
  });
});

describe("a client", () => {
  test("an identity with too many channels is refused before the node encodes their `info`", async () => {
    const sim = new SimCluster(3);
    const errors: unknown[] = [];
    const logger = { ...silentLogger, error: (...entry: unknown[]) => void errors.push(entry) };
    const { node: inner } = (await sim.node("a", { logger, connectionChannelsMax: 2 })).cluster;
    let reads = 0;
    const options = { info: { toJSON: () => reads++ } };
    const admit = (...names: string[]) =>
      admissionOf({ channels: Object.fromEntries(names.map((name) => [name, options])) }, null, inner);
    expect(admit("a", "b", "c")).toMatchObject({ admitted: false, code: 1011 });
    expect(reads).toBe(0);
    expect(JSON.stringify(errors)).toContain("3 channels, but connectionChannelsMax is 2");
    expect(admit("a", "b")).toMatchObject({ admitted: true });
    await sim.stop();
  });

  test("a client may subscribe to 1,000 channels, gets an error for each further channel, and stays connected", async () => {
    await using node = await serveNode({ nodeId: "a", dev: true, raft: false, logger: silentLogger });
    const client = await connect(`${node.url}/ws`, { logger: silentLogger });
    const codes = await Promise.all(
      Array.from({ length: 1_100 }, (_, index) => codeOf(client.channel(`${index}`).subscribe())),
    );
    expect(codes.filter((code) => code === "resolved").length).toBe(1_000);
    expect(codes.filter((code) => code === "backpressure").length).toBe(100);
    expect(client.connected).toBe(true);
    client.close();
  });

  test("a channel name with a lone surrogate is rejected, not treated as if the surrogate were U+FFFD", async () => {
    await using node = await serveNode({ nodeId: "a", dev: true, raft: false, logger: silentLogger });
    await using client = await connect(`${node.url}/ws`, { logger: silentLogger });
    const [valid, broken] = [client.channel("😀\ufffd"), client.channel("😀\ud83d")];
    await valid.subscribe();
    expect(await codeOf(broken.subscribe())).toBe("invalid-option");
    expect(await codeOf(broken.publish("hi"))).toBe("invalid-option");
    expect(await codeOf(broken.members())).toBe("invalid-option");
    await broken.unsubscribe();
    expect((await valid.members()).length).toBe(1);
  });

  test("the SDK rejects a channel name that is not a string, instead of converting it to one", async () => {
    await using node = await serveNode({ nodeId: "a", dev: true, raft: false, logger: silentLogger });
    await using client = await connect(`${node.url}/ws`, { logger: silentLogger });
    for (const name of [null, 42, {}] as never[]) {
      expect(await codeOf(client.channel(name).publish("hi"))).toBe("invalid-option");
      expect(await codeOf(client.channel(name).members())).toBe("invalid-option");
    }
  });

  test("a client is refused if authorize does not answer within 10 seconds", async () => {
    const clock = new SimClock();
    const cluster = new FakeCluster();
    cluster.clock = clock.view();
    const never = (): Promise<boolean> => new Promise(() => {});
    const channels = new SdkChannels(
      cluster.node,
      never,
      "alice",
      new FakeSink(clock.view()),
      copyIdentity({}),
    );
    let code = "pending";
    void codeOf(channels.subscribe("news")).then((each) => void (code = each));
    await clock.advance(9_900);
    expect(code).toBe("pending");
    await clock.advance(200);
    expect(code).toBe("handler-failed");
  });

  test("a client that subscribes many times at once cannot block a node whose authorize removes it from its other room", async () => {
    const sim = new SimCluster(3);
    const { cluster } = await sim.node("a");
    let calls = 0;
    async function authorize({ name }: ChannelAccess): Promise<boolean> {
      // The virtual time stands still while the node is blocked, so only this limit would end an endless loop.
      if (++calls < 1_000) await cluster.channel(name === "x" ? "y" : "x").remove("ann");
      return true;
    }
    const client = openClient(cluster, "ann", { isSdk: true, handlers: { authorize } });
    for (const [number, channel] of [..."xy".repeat(20)].entries()) {
      client.message(encodeRequest({ ...request(TOPIC.subscribe, encodeSubscribe(channel)), number }));
    }
    await sim.clock.advance(1);
    await sim.stop();
    expect(calls).toBeLessThan(100);
  });

  test.each([
    ["a subscription without a space", request(TOPIC.subscribe, "news")],
    ["a name of 10,000 characters", request(TOPIC.subscribe, encodeSubscribe("x".repeat(10_000)))],
    ["a subscription with an unknown option", request(TOPIC.subscribe, "history news")],
    ["bytes in place of a name", request(TOPIC.unsubscribe, new Uint8Array([1]))],
    ["a publication as text", request(TOPIC.publish, "x")],
    ["a publication that ends within the name", request(TOPIC.publish, new Uint8Array([1, 200, 65]))],
    ["a publication of an unknown format", request(TOPIC.publish, new Uint8Array([9, 1, 65, 66]))],
    ["a name that is not UTF-8", request(TOPIC.publish, new Uint8Array([1, 1, 0xff, 66]))],
    ["a subscription without a name", request(TOPIC.subscribe, "presence ")],
  ])("a client that sends %s in a request about channels gets an error", async (_, frame) => {
    const cluster = new FakeCluster();
    const sink = new FakeSink(cluster.clock);
    const channels = new SdkChannels(cluster.node, undefined, "alice", sink, copyIdentity({}));
    expect(["malformed", "invalid-option"]).toContain(await codeOf(channels.answer(frame)));
  });

  test("a node does not use a client's error code as a property key, because keys can collide too", async () => {
    const sim = new SimCluster(3);
    const client = openClient((await sim.node("a")).cluster, "eve", { isSdk: true, handlers: {} });
    const { hasOwn } = Object;
    const keys: PropertyKey[] = [];
    try {
      Object.hasOwn = (object, key) => (keys.push(key), hasOwn(object, key));
      client.message(encodeReply(1, new FlotillaError("chosen" as "timeout", "")));
    } finally {
      Object.hasOwn = hasOwn;
    }
    expect(keys).not.toContain("chosen");
    await sim.stop();
  });

  test("a node does not pass the frames of a client to JSON.parse(), where strings could collide", async () => {
    const sim = new SimCluster(3);
    const { cluster } = await sim.node("a");
    const client = openClient(cluster, "eve", { isSdk: true, handlers: { authorize: () => true } });
    const { parse } = JSON;
    const parsed: string[] = [];
    try {
      JSON.parse = (text) => (parsed.push(text), parse(text));
      client.message(encodeRequest(request(TOPIC.subscribe, encodeSubscribe("chosen"))));
      client.message(encodeReply(1, new FlotillaError("handler-failed", "chosen")));
      decodeRenewal(encodeRenewal({ token: "chosen" }));
    } finally {
      JSON.parse = parse;
    }
    expect(parsed).toEqual([]);
    await sim.clock.advance(1);
    expect(await sim.settle(cluster.channel("chosen").members())).toHaveLength(1);
    await sim.stop();
  });

  test("a node salts the sender id of a retry and the channels of a URL before it uses them as keys", async () => {
    const sim = new SimCluster(3);
    const { cluster } = await sim.node("a");
    const handlers = { authorize: () => false };
    // A node handles a retry only if it already had clients when the original request was sent.
    openClient(cluster, "eve", { isSdk: true, handlers });
    await sim.clock.advance(2_000);
    const retrying = openClient(cluster, "mallory", { isSdk: true, handlers });
    const retry = {
      ...request(TOPIC.publish, encodePublish("room", "")),
      sender: new Uint8Array(12).fill(0xee),
      ageMs: 1,
    };
    const keys: unknown[] = [];
    const [{ set }, { add }] = [Map.prototype, Set.prototype];
    try {
      Map.prototype.set = function (key, value) {
        return keys.push(key), set.call(this, key, value);
      };
      Set.prototype.add = function (key) {
        return keys.push(key), add.call(this, key);
      };
      retrying.message(encodeRequest(retry));
      openClient(cluster, "trudy", { isSdk: false, handlers, url: "ws://a/ws?channel=chosen" });
    } finally {
      Map.prototype.set = set;
      Set.prototype.add = add;
    }
    for (const chosen of ["chosen", "\xee".repeat(12)]) {
      expect(keys).not.toContain(chosen);
      expect(keys).toContain(saltedKey(chosen));
    }
    await sim.stop();
  });

  test("no large Map or Set has keys that clients choose, because these keys could collide on Bun", async () => {
    const sim = new SimCluster(3);
    const options = { channels: { "*": { presence: true } } };
    const [a, b] = [await sim.node("a", options), await sim.node("b", options)];
    await sim.whole();
    const sender = new Uint8Array(12).fill(0xee);
    let largest = 0;
    function measure<Rest extends unknown[], Result>(insert: (key: unknown, ...rest: Rest) => Result) {
      return function (this: { size: number }, key: unknown, ...rest: Rest): Result {
        if (typeof key === "string" && /chosen|e{24}/.test(key)) largest = Math.max(largest, this.size);
        return insert.call(this, key, ...rest);
      };
    }
    const [{ set }, { add }] = [Map.prototype, Set.prototype];
    try {
      Map.prototype.set = measure(set);
      Set.prototype.add = measure(add);
      let number = 0;
      const clients = Array.from({ length: 50 }, (_, index) => {
        const client = openClient(a.cluster, `c${index}`, {
          isSdk: true,
          handlers: { authorize: () => true },
        });
        for (let count = 0; count < 10; count++) {
          const channel = `chosen ${++number}`;
          const subscribe = request(TOPIC.subscribe, encodeSubscribe(channel, true));
          client.message(encodeRequest({ ...subscribe, sender, number }));
          b.cluster.channel(channel).on("join", () => {});
          b.cluster.channel(channel).on("message", () => {});
        }
        return client;
      });
      await sim.clock.advance(1_000);
      expect(await sim.settle(b.cluster.channel("chosen 500").members())).toHaveLength(1);
      expect(await sim.settle(b.cluster.node.channels.channelList.page({ limit: 1 }))).toHaveLength(1);
      // Work for a channel waits in the scheduler under the channel's name.
      const scheduler = Scheduler.of(sim.clock);
      for (let index = 0; index < 500; index++) void scheduler.admit("request", `chosen ${index}`, 40_000);
      for (const client of clients) client.close(1006, "");
      await sim.clock.advance(10_000);
    } finally {
      Map.prototype.set = set;
      Set.prototype.add = add;
    }
    await sim.stop();
    // The tables of a single client are small here. Another test checks their keys.
    expect(largest).toBeLessThan(100);
  });

  test("a client that joins and leaves a channel 5,000 times causes few messages between the nodes", async () => {
    const sim = new SimCluster(3);
    const [a, b] = [await sim.node("a"), await sim.node("b")];
    await sim.whole();
    a.connect("alice");
    const before = a.cluster.stats().links.bytesSent;
    const room = a.cluster.channel("news");
    await sim.settle(room.add("alice"));
    for (let round = 0; round < 5_000; round++) {
      await room.remove("alice");
      await room.add("alice");
    }
    await room.remove("alice");
    expect(a.cluster.stats().links.bytesSent - before).toBeLessThan(50_000);
    await sim.clock.advance(2_000);
    expect(await sim.settle(b.cluster.node.channels.channelList.page({ limit: 10 }))).toEqual([]);
    await sim.stop();
  });

  test("a node with nodeSubscriptionsMax subscriptions lets each client subscribe to only 16 channels", async () => {
    const sim = new SimCluster(3);
    const node = await sim.node("a", { nodeSubscriptionsMax: 20 });
    const client = (id: string) => {
      const sink = new FakeSink(sim.clock);
      node.cluster.registerConnection(id, { userId: id }, sink);
      const channels = new SdkChannels(node.cluster.node, undefined, id, sink, copyIdentity({}));
      return (index: number): Promise<string> => {
        const frame = request(TOPIC.subscribe, encodeSubscribe(`${index}`));
        return sim.settle(codeOf(channels.answer(frame)));
      };
    };
    const [eve, alice] = [client("eve"), client("alice")];
    for (const [subscribe, granted] of [[eve, 20], [alice, 16]] as const) {
      for (let index = 0; index < granted; index++) expect(await subscribe(index)).toBe("resolved");
      expect(await subscribe(granted)).toBe("handler-failed");
    }
    // A repeated subscription takes no more memory, and the application is not limited.
    expect(await eve(0)).toBe("resolved");
    await sim.settle(node.cluster.channel("99").add("alice"));
    expect(await alice(99)).toBe("resolved");
    node.cluster.unregisterConnection("eve");
    expect(await alice(16)).toBe("resolved");
    await sim.stop();
  });

  test("a full node lets a client return to a channel of its identity, unless the client was removed", async () => {
    const sim = new SimCluster(3);
    const node = await sim.node("a", { nodeSubscriptionsMax: 20 });
    const names = Array.from({ length: 25 }, (_, index) => `${index}`);
    const identity = copyIdentity({ channels: Object.fromEntries(names.map((name) => [name, {}])) });
    const client = new SdkChannels(node.cluster.node, undefined, "ann", node.connect("ann"), identity);
    const subscribe = (): Promise<string> =>
      sim.settle(codeOf(client.answer(request(TOPIC.subscribe, encodeSubscribe("0")))));
    client.subscribeInitially(names, []);
    await sim.clock.advance(1);
    await client.answer(request(TOPIC.unsubscribe, "0"));
    expect(await subscribe()).toBe("resolved");
    await client.answer(request(TOPIC.unsubscribe, "0"));
    client.removedFrom("0", "application");
    expect(await subscribe()).toBe("handler-failed");
    await sim.stop();
  });

  test("subscribe requests that wait for authorize cannot exceed nodeSubscriptionsMax", async () => {
    const sim = new SimCluster(3);
    const node = await sim.node("a", { nodeSubscriptionsMax: 20 });
    const decision = Promise.withResolvers<boolean>();
    const granted = ["eve", "alice"].map(async (id) => {
      const client = clientOf(node, id, () => decision.promise);
      const names = Array.from({ length: 100 }, (_, index) => `${index}`);
      // Asks twice, because a repeated request must not bypass the limit.
      const frames = [...names, ...names].map((channel) =>
        request(TOPIC.subscribe, encodeSubscribe(channel))
      );
      const codes = await Promise.all(frames.map((frame) => codeOf(client.answer(frame))));
      expect(new Set(codes)).toEqual(new Set(["resolved", "handler-failed"]));
      return names.filter((name) => node.cluster.node.channels.isSubscribed(id, name)).length;
    });
    decision.resolve(true);
    expect(await sim.settle(Promise.all(granted))).toEqual([20, 16]);
    await sim.stop();
  });

  test("a subscription with a long info counts several times towards nodeSubscriptionsMax", async () => {
    const sim = new SimCluster(3);
    const node = await sim.node("a", { nodeSubscriptionsMax: 2 });
    const room = node.cluster.channel("room");
    const isFullWith = async (jsonLength: number): Promise<boolean> => {
      await sim.settle(room.add("eve", { info: "x".repeat(jsonLength - 2) }));
      return node.cluster.node.channels.audiences.isFull;
    };
    node.connect("eve");
    expect([await isFullWith(257), await isFullWith(256), await isFullWith(1_024)]).toEqual([
      true,
      false,
      true,
    ]);
    await sim.settle(room.remove("eve"));
    expect(await isFullWith(256)).toBe(false);
    await sim.stop();
  });

  test("twice nodeSubscriptionsMax disconnected members fill their node until they return or leave", async () => {
    const sim = new SimCluster(3);
    const options = { nodeSubscriptionsMax: 1, channels: { room: { presence: true, leaveDelayMs: 5_000 } } };
    const [a, b] = [await sim.node("a", options), await sim.node("b", options)];
    await sim.whole();
    const fullAfterVisit = async (userId: string, tabs: string[]): Promise<boolean[]> => {
      for (const id of tabs) {
        a.cluster.registerConnection(id, { userId }, new FakeSink(sim.clock));
        await sim.settle(a.cluster.channel("room").add(id));
      }
      for (const id of tabs) a.cluster.unregisterConnection(id);
      await sim.clock.advance(100);
      return [a, b].map(({ cluster }) => cluster.node.channels.audiences.isFull);
    };
    expect(await fullAfterVisit("ann", ["1", "2"])).toEqual([false, false]);
    expect(await fullAfterVisit("ann", ["3"])).toEqual([false, false]);
    expect(await fullAfterVisit("eve", ["4"])).toEqual([true, false]);
    await sim.clock.advance(5_000);
    expect(await fullAfterVisit("bob", ["5"])).toEqual([false, false]);
    await sim.stop();
  });

  test("a disconnected member still counts on its node after the user has lost a connection to another node", async () => {
    const sim = new SimCluster(3);
    const options = { nodeSubscriptionsMax: 1, channels: { "*": { presence: true, leaveDelayMs: 5_000 } } };
    const clusters = [(await sim.node("a", options)).cluster, (await sim.node("b", options)).cluster];
    await sim.whole();
    const fullAfter = async (ms: number): Promise<boolean[]> => {
      await sim.clock.advance(ms);
      return clusters.map(({ node: inner }) => inner.channels.audiences.isFull);
    };
    for (const cluster of clusters) {
      cluster.registerConnection(cluster.nodeId, { userId: "eve" }, new FakeSink(sim.clock));
      for (const name of ["x", "y"]) await sim.settle(cluster.channel(name).add(cluster.nodeId));
    }
    for (const cluster of clusters) cluster.unregisterConnection(cluster.nodeId);
    expect(await fullAfter(100)).toEqual([true, true]);
    expect(await fullAfter(5_100)).toEqual([false, false]);
    await sim.stop();
  });

  test("a client that reconnects to a full node gets all its channels back", async () => {
    const sim = new SimCluster(3);
    const { cluster } = await sim.node("a", {
      nodeSubscriptionsMax: 20,
      channels: { "*": { presence: true } },
    });
    for (const id of ["first", "second"]) {
      const sink = new FakeSink(sim.clock);
      cluster.registerConnection(id, { userId: "ann" }, sink);
      const client = new SdkChannels(cluster.node, undefined, id, sink, copyIdentity({}));
      for (let index = 0; index < 20; index++) {
        const frame = request(TOPIC.subscribe, encodeSubscribe(`${index}`));
        expect(await sim.settle(codeOf(client.answer(frame)))).toBe("resolved");
      }
      cluster.unregisterConnection(id);
    }
    await sim.stop();
  });

  test("clients share one budget for cached rights, and each client can always cache 64", async () => {
    const sim = new SimCluster(3);
    const { node: inner } = (await sim.node("a")).cluster;
    const budget = inner.channels.rightsBudget;
    let calls = 0;
    const authorize = ({ name }: { name: string }): boolean => ++calls > 0 && name !== "secret";
    /** Returns how often `authorize` is called for publications to `count` channels. */
    const callsFor = async (rights: ClientRights, count: number): Promise<number> => {
      calls = 0;
      for (let index = 0; index < count; index++) await rights.check("publish", `${index}`);
      return calls;
    };
    const eve = new ClientRights(inner, authorize, "eve", copyIdentity({}));
    const alice = new ClientRights(inner, authorize, "alice", copyIdentity({}));
    budget.add(budget.bytesMax - 100 * RIGHT_BYTES);
    const usedBefore = budget.used;
    expect([await callsFor(eve, 164), await callsFor(eve, 164)]).toEqual([164, 0]);
    expect([await callsFor(alice, 64), await callsFor(alice, 64)]).toEqual([64, 0]);
    expect([await callsFor(alice, 65), await callsFor(alice, 65)]).toEqual([1, 65]);
    eve.ended();
    await callsFor(eve, 100);
    expect(await codeOf(alice.check("publish", "secret"))).toBe("unauthorized");
    expect(budget.used).toBe(usedBefore);
    expect([await callsFor(alice, 65), await callsFor(alice, 65)]).toEqual([1, 0]);
    await sim.stop();
  });

  test("a client cannot choose the keys of the Maps that hold its rights and its waiting requests", async () => {
    const sim = new SimCluster(3);
    const eve = clientOf(await sim.node("a"), "eve", () => true);
    const { set } = Map.prototype;
    const keys: string[] = [];
    try {
      Map.prototype.set = function (key, value) {
        if (typeof key === "string") keys.push(key);
        return set.call(this, key, value);
      };
      await sim.settle(Promise.all([
        eve.answer(request(TOPIC.subscribe, encodeSubscribe("chosen"))),
        eve.answer(request(TOPIC.publish, encodePublish("chosen", "hi"))),
        eve.answer(request(TOPIC.members, "chosen")),
      ]));
      await eve.answer(request(TOPIC.unsubscribe, "chosen"));
    } finally {
      Map.prototype.set = set;
    }
    expect(keys.filter((key) => key.endsWith("chosen"))).toEqual([]);
    await sim.stop();
  });

  test("a cached right to publish or to see members does not keep the info that authorize has returned", async () => {
    const sim = new SimCluster(3);
    const { node: inner } = (await sim.node("a")).cluster;
    const rights = new ClientRights(inner, () => ({ info: "x".repeat(1e6) }), "eve", copyIdentity({}));
    for (const action of ["publish", "presence"] as const) {
      expect(Object.keys(await rights.check(action, "room"))).toEqual([]);
    }
    await sim.stop();
  });

  test("the info of a cached right counts towards the budget for cached rights", async () => {
    const sim = new SimCluster(3);
    const { node: inner } = (await sim.node("a")).cluster;
    const budget = inner.channels.rightsBudget;
    const rights = new ClientRights(inner, () => ({ info: "x".repeat(1_000) }), "eve", copyIdentity({}));
    for (let index = 0; index < 1_000; index++) await rights.check("subscribe", `${index}`);
    expect(budget.used).toBeGreaterThan(1_000 * (RIGHT_BYTES + 1_000));
    for (let index = 0; index < 1_000; index++) rights.revoke(`${index}`);
    expect(budget.used).toBe(0);
    await sim.stop();
  });

  longTest(
    "a slow member stays connected while another client joins and leaves the channel 10,000 times a second",
    async () => {
      const sim = new SimCluster(3);
      const node = await sim.node("a", { channels: { room: { presence: true } } });
      const { node: inner } = node.cluster;
      const alice = node.connect("alice", 125); // reads 1 Mbit/s
      await sim.settle(
        new SdkChannels(inner, undefined, "alice", alice, copyIdentity({})).subscribe("room", true),
      );
      const mallory = new SdkChannels(
        inner,
        undefined,
        "mallory",
        node.connect("mallory"),
        copyIdentity({}),
      );
      for (let round = 0; round < 5_000; round++) {
        void mallory.subscribe("room");
        await sim.clock.advance(round % 5 === 0 ? 1 : 0);
        await mallory.answer(request(TOPIC.unsubscribe, "room"));
      }
      expect(alice.closedWith?.code).toBeUndefined();
      await sim.settle(mallory.subscribe("room"));
      expect((await node.cluster.channel("room").members()).length).toBe(2);
      await sim.stop();
    },
  );

  test("a node refuses the members() calls of a client without rights at once, instead of queuing them", async () => {
    const sim = new SimCluster(3);
    const node = await sim.node("a");
    const channels = clientOf(node, "eve", () => false);
    const codes: string[] = [];
    for (let count = 0; count < 100; count++) {
      void codeOf(channels.answer(request(TOPIC.members, "room"))).then((code) => codes.push(code));
    }
    await sim.clock.runUntil(() => codes.length > 0);
    expect(codes).toEqual(Array(100).fill("unauthorized"));
    await sim.stop();
  });

  test.each(["on", "off"])(
    "if all clients of a room call members() at once, the node answers only a few per turn of the event loop (presence: %s)",
    async (presence) => {
      const sim = new SimCluster(3);
      const node = await sim.node("a", { channels: { room: { presence: presence === "on" } } });
      const ids = Array.from({ length: 100 }, (_, index) => `client-${index}`);
      const clients = ids.map((id) => clientOf(node, id));
      const room = node.cluster.channel("room");
      await sim.settle(Promise.all(ids.map((id) => room.add(id, { info: "x".repeat(1_000) }))));
      const lengths: number[] = [];
      for (const client of clients) {
        void client.answer(request(TOPIC.members, "room")).then((text) =>
          lengths.push(JSON.parse(text).length)
        );
      }
      await sim.clock.runUntil(() => lengths.length > 0);
      expect(lengths.length).toBeLessThan(30);
      await sim.clock.runUntil(() => lengths.length === 100);
      expect([...new Set(lengths)]).toEqual([100]);
      await sim.stop();
    },
  );

  test("watchers that are far behind cannot get all their events in one turn by calling members()", async () => {
    const sim = new SimCluster(3);
    const node = await sim.node("a", { channels: { room: { presence: true } } });
    const { node: inner } = node.cluster;
    const clients = Array.from({ length: 50 }, (_, index) => `client-${index}`)
      .map((id) => new SdkChannels(inner, undefined, id, node.connect(id), copyIdentity({})));
    await sim.settle(Promise.all(clients.map((client) => client.subscribe("room", true))));
    const mallory = node.connect("mallory");
    for (let count = 0; count < 1_000; count++) {
      void inner.connections.of("mallory", mallory).subscribe("room", {});
      inner.connections.of("mallory", mallory).unsubscribe("room");
    }
    const lists = Promise.all(clients.map((client) => client.answer(request(TOPIC.members, "room"))));
    await sim.clock.runUntil(() => true);
    expect(node.cluster.stats().messagesOut).toBeLessThan(30_000);
    await sim.settle(lists);
    expect(node.cluster.stats().messagesOut).toBeGreaterThan(100_000);
    await sim.stop();
  });

  longTest("member lists that a node spreads over several turns do not close a client as slow", async () => {
    const sim = new SimCluster(3);
    const node = await sim.node("a", { channels: { "*": { presence: true } } });
    const rooms = ["1", "2", "3", "4"];
    const ids = Array.from({ length: 1_000 }, (_, index) => `client-${index}`);
    for (const id of ids) node.connect(id);
    const info = "x".repeat(1_000);
    await sim.settle(
      Promise.all(rooms.flatMap((room) => ids.map((id) => node.cluster.channel(room).add(id, { info })))),
    );
    const sink = new FakeSink(node.clock, 0);
    const alice = openClient(node.cluster, "alice", {
      isSdk: true,
      socket: Object.assign(sink, { terminate() {} }),
    });
    sink.onDrain = () => alice.drain?.();
    await useUpBurst(sim, node, "alice", 2_000_000);
    sink.bytesPerMs = 10_000;
    rooms.forEach((room, number) =>
      alice.message(encodeRequest({ ...request(TOPIC.members, room), number }))
    );
    await sim.clock.advance(1_000);
    const lists = sink.received.filter((data) => typeof data !== "string" && data.length > 1_000_000);
    expect([sink.closedWith, lists.length]).toEqual([undefined, 4]);
    alice.close(1000, "");
    await sim.stop();
  });

  test("refused members() calls do not let a client that never reads prolong a burst", async () => {
    const sim = new SimCluster(3);
    const node = await sim.node("a", { outboxBytesMax: 1_000 });
    const sink = new FakeSink(node.clock, 0);
    const eve = openClient(node.cluster, "eve", {
      isSdk: true,
      handlers: { authorize: () => false },
      socket: Object.assign(sink, { terminate() {} }),
    });
    for (let number = 0; number < 40; number++) {
      eve.message(encodeRequest({ ...request(TOPIC.members, "room"), number }));
      await sim.clock.advance(100);
    }
    expect(sink.closedWith?.code).toBe(4008);
    eve.close(1000, "");
    await sim.stop();
  });

  test("clients that ask for the members of a channel without presence in one turn share a few queries", async () => {
    const sim = new SimCluster(3);
    const node = await sim.node("a");
    const ids = Array.from({ length: 100 }, (_, index) => `client-${index}`);
    const clients = ids.map((id) => clientOf(node, id));
    const room = node.cluster.channel("room");
    await sim.settle(Promise.all(ids.map((id) => room.add(id, { info: "x".repeat(1_000) }))));
    // Each query builds a list, which stays in memory until its clients are answered.
    const { list } = MemberQueries.prototype;
    let queries = 0;
    MemberQueries.prototype.list = function (audience) {
      queries++;
      return list.call(this, audience);
    };
    try {
      const lists: Promise<string>[] = [];
      for (const client of clients) {
        lists.push(client.answer(request(TOPIC.members, "room")));
        // Runtimes run all microtasks between the events of two sockets.
        for (let microtasks = 0; microtasks < 100; microtasks++) await Promise.resolve();
      }
      const texts = await sim.settle(Promise.all(lists));
      expect(texts.map((text) => JSON.parse(text).length)).toEqual(Array(100).fill(100));
    } finally {
      MemberQueries.prototype.list = list;
    }
    expect(queries).toBeLessThan(20);
    await sim.stop();
  });

  longTest.each(["a", "b"])(
    "a node spreads a burst of publications in a large channel over several turns, in order (publisher on %s)",
    async (nodeId) => {
      const sim = new SimCluster(3);
      const [a, b] = [await sim.node("a"), await sim.node("b")];
      await sim.whole();
      const ids = Array.from({ length: 1_000 }, (_, index) => `client-${index}`);
      const sinks = ids.map((id) => a.connect(id));
      await sim.settle(Promise.all(ids.map((id) => a.cluster.channel("room").add(id))));
      const room = (nodeId === "a" ? a : b).cluster.channel("room");
      const texts = Array.from({ length: 100 }, (_, index) => `${index}`);
      const results = Promise.all(texts.map((text) => room.publish(text)));
      const { received } = sinks.at(-1) as FakeSink;
      await sim.clock.runUntil(() => received.length > 0);
      expect(received.length).toBe(40);
      expect(await sim.settle(results)).toEqual(texts.map(() => ({ connections: 1_000, unknown: 0 })));
      expect(received).toEqual(texts);
      await sim.stop();
    },
  );

  longTest(
    "a burst of publications that a node spreads over several turns does not close subscribers as slow",
    async () => {
      const sim = new SimCluster(3);
      const node = await sim.node("a", { outboxBytesMax: 10_000 });
      const ids = Array.from({ length: 1_000 }, (_, index) => `client-${index}`);
      const [distant] = ids.map((id, index) => node.connect(id, index === 0 ? 0 : Infinity)) as [FakeSink];
      const room = node.cluster.channel("room");
      await sim.settle(Promise.all(ids.map((id) => room.add(id))));
      await useUpBurst(sim, node, "client-0", 10_000);
      distant.bytesPerMs = 100;
      await sim.settle(Promise.all(Array.from({ length: 200 }, () => room.publish("x".repeat(100)))));
      await sim.clock.advance(400);
      expect([distant.closedWith, distant.received.length]).toEqual([undefined, 1 + 200]);
      await sim.stop();
    },
  );

  test("leave events that a node spreads over several turns do not close a watcher as slow", async () => {
    const sim = new SimCluster(3);
    const channels = { room: { presence: true, leaveDelayMs: 0 } };
    const node = await sim.node("a", { channels, outboxBytesMax: 10_000 });
    const ids = Array.from({ length: 300 }, (_, index) => `client-${index}`);
    for (const id of ids) node.connect(id);
    await sim.settle(Promise.all(ids.map((id) => node.cluster.channel("room").add(id))));
    const alice = node.connect("alice", 0);
    await sim.settle(
      new SdkChannels(node.cluster.node, undefined, "alice", alice, copyIdentity({})).subscribe(
        "room",
        true,
      ),
    );
    await useUpBurst(sim, node, "alice", 10_000);
    alice.bytesPerMs = 100;
    while (ids.length > 0) {
      for (const id of ids.splice(0, 100)) node.cluster.unregisterConnection(id);
      await sim.clock.advance(1);
    }
    await sim.clock.advance(1_000);
    expect([alice.closedWith, alice.received.length]).toEqual([undefined, 1 + 300]);
    await sim.stop();
  });

  test("a node drops the rest of a burst of publications at their deadline, so that later ones need not wait", async () => {
    const sim = new SimCluster(3);
    const node = await sim.node("a");
    const ids = Array.from({ length: 1_000 }, (_, index) => `client-${index}`);
    for (const id of ids) node.connect(id);
    const room = node.cluster.channel("room");
    await sim.settle(Promise.all(ids.map((id) => room.add(id))));
    // Each turn of the event loop takes a millisecond.
    const timer = node.clock.timer.bind(node.clock);
    node.clock.timer = (delayMs, fire) => timer(delayMs || 1, fire);
    const burst = Array.from({ length: 200 }, () => room.publish("flood", { timeoutMs: 1 }));
    const results = await sim.settle(Promise.all([...burst, room.publish("later")]));
    expect(results.slice(-2)).toEqual([{ connections: 0, unknown: 1 }, { connections: 1_000, unknown: 0 }]);
    await sim.stop();
  });

  test("a node batches a client's concurrent presence subscriptions when it sends them to its peers", async () => {
    const sim = new SimCluster(3);
    const options = { channels: { "*": { presence: true } } };
    const [a, b] = [await sim.node("a", options), await sim.node("b", options)];
    await sim.whole();
    const names = Array.from({ length: 100 }, (_, index) => `${index}`);
    b.connect("bob");
    await sim.settle(Promise.all(names.slice(50).map((name) => b.cluster.channel(name).add("bob"))));
    const alice = new SdkChannels(
      a.cluster.node,
      undefined,
      "alice",
      a.connect("alice"),
      copyIdentity({}),
    );
    let packets = 0;
    sim.hub.tap(() => void packets++);
    await sim.settle(Promise.all(names.map((name) => alice.subscribe(name, true))));
    expect(packets).toBeLessThan(20);
    await sim.stop();
  });

  // Otherwise, a client could make the node read the members of all its waiting channels in one turn.
  test("a node drops the waiting subscriptions of a client that is closing, but still registered", async () => {
    const sim = new SimCluster(3);
    const node = await sim.node("a", { channels: { room: { presence: true } } });
    const { node: inner } = node.cluster;
    const identity = copyIdentity({ channels: { given: {} } });
    const eve = new SdkChannels(inner, undefined, "eve", node.connect("eve"), identity);
    const subscribing = eve.subscribe("room", true);
    eve.ended();
    await sim.settle(subscribing);
    // This request was still in the socket's backlog.
    await sim.settle(codeOf(eve.subscribe("given")));
    expect(["room", "given"].map((name) => inner.channels.isSubscribed("eve", name))).toEqual([
      false,
      false,
    ]);
    await sim.stop();
  });

  test("if clients with 1,000 channels each are replaced at once, they leave their channels over several turns", async () => {
    const sim = new SimCluster(3);
    const node = await sim.node("a", { channels: { "*": { presence: true, leaveDelayMs: 0 } } });
    const ids = Array.from({ length: 12 }, (_, index) => `client-${index}`);
    const rooms = Array.from({ length: 1_000 }, (_, index) => node.cluster.channel(`${index}`));
    const room = node.cluster.channel("999");
    for (const id of ids) {
      node.cluster.registerConnection(id, { userId: "ann" }, new FakeSink(sim.clock));
      await sim.settle(Promise.all(rooms.map((each) => each.add(id))));
    }
    const listed = async (members: Promise<Member[]>): Promise<string[]> =>
      (await members).map(({ connectionId }) => connectionId);
    for (const id of ids) node.connect(id);
    const connections = listed(node.cluster.user("ann").connections());
    // When the old connection leaves the room, the new connection with the same id must remain a member.
    await sim.settle(room.add("client-11"));
    await sim.clock.advance(100);
    expect(await connections).toEqual([]);
    expect(await listed(room.members())).toEqual(["client-11"]);
    await sim.stop();
  });

  test("a subscriber that never reads is closed, and the other subscribers get everything", async () => {
    const sim = new SimCluster(4);
    const [a, b] = [await sim.node("a"), await sim.node("b")];
    await sim.whole();
    const [stuck, alice] = [b.connect("stuck", 0), b.connect("alice")];
    const room = a.cluster.channel("news");
    await sim.settle(Promise.all([room.add("stuck"), room.add("alice")]));
    const text = "x".repeat(20_000);
    for (let round = 0; round < 200; round++) {
      await sim.settle(room.publish(text));
      await sim.clock.advance(20);
    }
    expect(stuck.closedWith?.code).toBe(4008);
    expect(alice.received.length).toBe(200);
    await sim.stop();
  });
});

describe("a node on which too many channel requests wait", () => {
  const PAYLOADS = {
    subscribe: (channel: string) => encodeSubscribe(channel),
    publish: (channel: string) => encodePublish(channel, ""),
    members: (channel: string) => channel,
  };
  const REFUSALS = { subscribe: "handler-failed", publish: "backpressure", members: "backpressure" };
  const TOPICS = ["subscribe", "publish", "members"] as const;
  const names = (count: number): string[] => Array.from({ length: count }, (_, index) => `room-${index}`);

  /** Starts a node with 512 MB. Its `authorize` grants `lobby`, and refuses other channels in `finish()`. */
  async function overloaded() {
    const sim = new SimCluster(3);
    const node = await sim.node("a", { connectionChannelsMax: 10, clientBytesMax: 130_000_000 });
    await sim.clock.runUntil(() => node.cluster.ready);
    const verdict = Promise.withResolvers<boolean>();
    const authorize = ({ name }: { name: string }) => name === "lobby" || verdict.promise;
    const client = (id: string) => {
      const sink = node.connect(id);
      const channels = new SdkChannels(node.cluster.node, authorize, id, sink, copyIdentity({}));
      const ask = (topic: keyof typeof PAYLOADS, count: number, data = PAYLOADS[topic]("room")) =>
        Promise.all(
          Array.from({ length: count }, () => codeOf(channels.answer(request(TOPIC[topic], data)))),
        );
      return { sink, channels, ask };
    };
    // These leave room for a few hundred requests of a greedy client.
    const floods = names(4).map((id) => client(id).ask("publish", 10_000));
    const finish = async <Result>(result: Promise<Result>): Promise<Result> => {
      verdict.resolve(false);
      await sim.settle(Promise.all(floods));
      return await sim.settle(result);
    };
    return { sim, node, client, finish };
  }

  longTest.each(TOPICS)(
    "an overloaded node refuses the %s requests of a client that floods it",
    async (topic) => {
      const { sim, node, client, finish } = await overloaded();
      const eve = client("eve");
      await sim.settle(eve.channels.subscribe("lobby"));
      const floods = [eve.ask(topic, 1_011), eve.ask(topic, 1, PAYLOADS[topic]("lobby"))];
      await eve.channels.answer(request(TOPIC.unsubscribe, "other"));
      const codes = await finish(Promise.all(floods));
      expect(codes.map((each) => [each.at(0), each.at(-1)]))
        .toEqual([["unauthorized", REFUSALS[topic]], [REFUSALS[topic], REFUSALS[topic]]]);
      // After a refused subscribe request, the SDK considers itself unsubscribed.
      const members = await sim.settle(node.cluster.channel("lobby").members());
      expect(members.length).toBe(topic === "subscribe" ? 0 : 1);
      expect(await sim.settle(eve.ask(topic, 1_011))).not.toContain(REFUSALS[topic]);
      await sim.stop();
    },
  );

  /** Starts a node whose only peer has just been cut off. */
  async function withSilentPeer(options: Partial<ClusterOptions> = {}) {
    const sim = new SimCluster(3);
    const node = await sim.node("a", options);
    await sim.node("b");
    await sim.whole();
    await sim.clock.runUntil(() => node.cluster.ready);
    sim.hub.partition([["b"]], { cut: true });
    return { sim, node };
  }

  /** Lets `clients` clients subscribe to `channels` while a peer is silent. Returns the number of refusals. */
  async function refusalsAfterCrash(
    nodeSubscriptionsMax: number,
    clients: number,
    channels: string[],
  ): Promise<number> {
    const { sim, node } = await withSilentPeer({ nodeSubscriptionsMax, clientBytesMax: 128_000_000 });
    const codes: Promise<string>[] = [];
    for (const id of names(clients)) {
      const client = clientOf(node, id);
      for (const name of channels) {
        codes.push(codeOf(client.answer(request(TOPIC.subscribe, PAYLOADS.subscribe(name)))));
      }
      await sim.clock.advance(1);
    }
    const refusals = (await sim.settle(Promise.all(codes))).filter((code) => code !== "resolved");
    await sim.stop();
    return refusals.length;
  }

  longTest("a node keeps accepting subscriptions while earlier ones wait for a crashed peer", async () => {
    expect(await refusalsAfterCrash(32_000, 300, names(50))).toBe(0);
  });

  longTest("a node limits repeated subscribe requests that wait for a crashed peer", async () => {
    expect(await refusalsAfterCrash(1_000, 600, names(50).fill("room"))).toBeGreaterThan(0);
  });

  test("the channels of an identity, which no limit counts, do not wait in memory for a silent peer", async () => {
    const { sim, node } = await withSilentPeer();
    const { node: inner } = node.cluster;
    const subscribe = inner.channels.memberships.subscribe.bind(inner.channels.memberships);
    const finished: string[] = [];
    inner.channels.memberships.subscribe = (connection, name, options) =>
      subscribe(connection, name, options).then(() => void finished.push(name));
    const identity = copyIdentity({ channels: { news: {} } });
    const eve = new SdkChannels(inner, () => true, "eve", node.connect("eve"), identity);
    eve.subscribeInitially(["news"], []);
    void eve.answer(request(TOPIC.subscribe, PAYLOADS.subscribe("sports")));
    await sim.clock.advance(100);
    expect(finished).toEqual(["news"]);
    await sim.stop();
  });

  test("a closed connection stops waiting for a silent peer, but its subscriptions still count as load", async () => {
    const { sim, node } = await withSilentPeer({ nodeSubscriptionsMax: 1_000, clientBytesMax: 64_000_000 });
    let answered = 0;
    for (const id of names(500)) {
      const client = clientOf(node, id);
      for (const name of names(16)) {
        void codeOf(client.answer(request(TOPIC.subscribe, PAYLOADS.subscribe(name)))).then(() => answered++);
      }
      await sim.clock.advance(1);
      client.ended();
    }
    await sim.clock.advance(1);
    expect(answered).toBe(8_000);
    expect(node.cluster.node.channels.requestBudget.used).toBeGreaterThan(20_000_000);
    await sim.clock.advance(10_000);
    expect(node.cluster.node.channels.requestBudget.used).toBe(0);
    await sim.stop();
  });

  test("a client cannot change its info while 2,000 of its subscriptions wait for a peer", async () => {
    const { sim, node } = await withSilentPeer();
    let calls = 0;
    const eve = clientOf(node, "eve", ({ action }) => action === "publish" || { info: ++calls });
    const subscribe = (): Promise<string> =>
      codeOf(eve.answer(request(TOPIC.subscribe, PAYLOADS.subscribe("home"))));
    const granted = names(2_000).map(subscribe);
    await sim.clock.advance(100);
    // Evicts the cached right, so that `authorize` runs again and returns a new `info`.
    for (const name of names(4_096)) {
      await sim.settle(eve.answer(request(TOPIC.publish, PAYLOADS.publish(name))));
    }
    expect(await sim.settle(subscribe())).toBe("handler-failed");
    expect(new Set(await sim.settle(Promise.all(granted)))).toEqual(new Set(["resolved"]));
    await sim.stop();
  });

  test("a renewal does not let a pending subscription bypass the limit on subscriptions that wait for a peer", async () => {
    const { sim, node } = await withSilentPeer();
    const eve = clientOf(
      node,
      "eve",
      ({ name }) => name === "home" || sleep(node.clock, 20).then(() => true),
    );
    const subscribe = (name: string): Promise<string> =>
      codeOf(eve.answer(request(TOPIC.subscribe, PAYLOADS.subscribe(name))));
    const granted = names(2_000).map(() => subscribe("home"));
    await sim.clock.advance(100);
    const news = subscribe("news");
    await sim.clock.advance(10);
    await sim.settle(eve.renewed(copyIdentity({ channels: { sports: {} } })));
    expect(await sim.settle(news)).toBe("handler-failed");
    const { channels } = node.cluster.node;
    const subscribed = ["home", "news", "sports"].filter((name) => channels.isSubscribed("eve", name));
    expect(subscribed).toEqual(["home", "sports"]);
    await sim.settle(Promise.all(granted));
    await sim.stop();
  });

  test("add() limits the calls that wait for a silent peer, but only beyond one for each subscription", async () => {
    const { sim, node } = await withSilentPeer();
    const add = (id: string, name: string): Promise<string> => codeOf(node.cluster.channel(name).add(id));
    const sinks = names(11).map((id) => [id, node.connect(id)] as const);
    node.connect("ann");
    const waiting = sinks.flatMap(([id]) => names(1_000).map((name) => add(id, name)));
    await sim.clock.advance(100);
    for (const [id, sink] of sinks) node.cluster.unregisterConnection(id, sink);
    await sim.clock.advance(100);
    expect(await sim.settle(add("ann", "news"))).toBe("backpressure");
    expect(new Set(await sim.settle(Promise.all(waiting)))).toEqual(new Set(["resolved"]));
    expect(await sim.settle(add("ann", "news"))).toBe("resolved");
    await sim.stop();
  });

  test("a closed connection forgets its channels, because a slow handler may keep it in memory", async () => {
    const sim = new SimCluster(3);
    const client = clientOf(await sim.node("a"), "eve", () => true);
    for (const name of ["news", "sports"]) await sim.settle(client.subscribe(name));
    const knewBefore = client.removedFrom("news", "application");
    client.ended();
    expect([knewBefore, client.removedFrom("sports", "application")]).toEqual([true, false]);
    await sim.stop();
  });

  test("a channel that a renewal adds does not wait for a silent peer", async () => {
    const sim = new SimCluster(3);
    const node = await sim.node("a");
    await sim.node("b");
    await sim.whole();
    const { node: inner } = node.cluster;
    const identity = copyIdentity({ channels: { news: {} } });
    const ann = new SdkChannels(inner, undefined, "ann", node.connect("ann"), identity);
    ann.subscribeInitially(["news"], []);
    await sim.clock.advance(100);
    sim.hub.partition([["b"]], { cut: true });
    void ann.renewed(copyIdentity({ channels: { news: {}, sports: {} } }));
    await sim.clock.advance(100);
    expect(inner.channels.isSubscribed("ann", "sports")).toBe(true);
    await sim.stop();
  });

  test("a long publication counts as several requests", async () => {
    const { sim, client, finish } = await overloaded();
    const codes = client("eve").ask("publish", 3, encodePublish("room", "x".repeat(1_000_000)));
    expect(await finish(codes)).toEqual(["unauthorized", "backpressure", "backpressure"]);
    await sim.stop();
  });

  longTest("the channels in a URL count as requests", async () => {
    const { sim, client, finish } = await overloaded();
    const eve = client("eve");
    eve.channels.subscribeInitially([], names(1_200));
    await sim.clock.advance(100);
    expect(eve.sink.closedWith?.code).toBe(1011);
    await finish(Promise.resolve());
    await sim.stop();
  });

  longTest("the checks after a renewal of credentials count as requests", async () => {
    const { sim, client, finish } = await overloaded();
    const eve = client("eve");
    for (const name of names(400)) void eve.ask("subscribe", 1, PAYLOADS.subscribe(name));
    const closes: string[] = [];
    eve.sink.close = (code, reason) => void closes.push(`${code} ${reason}`);
    void eve.channels.renewed(copyIdentity({}));
    await sim.clock.advance(100);
    // The node closes the socket once and skips the remaining checks. Refusing each channel would block the
    // node.
    expect(closes).toEqual([expect.stringMatching(/^1011 .*the node is overloaded/)]);
    await finish(Promise.resolve());
    await sim.stop();
  });
});

describe("a client that reads more slowly than members join and leave", () => {
  /** Starts a node on which Alice watches `rooms` and reads 2 Mbit/s. */
  async function watching(rooms: readonly string[], options: Partial<ClusterOptions> = {}) {
    const sim = new SimCluster(3);
    const node = await sim.node("a", { channels: { "*": { presence: true } }, ...options });
    const { cluster } = node;
    await sim.clock.runUntil(() => cluster.ready);
    const { connections } = cluster.node;
    const [alice, eve] = [node.connectSdk("alice", 250), node.connect("eve")];
    for (const room of rooms) {
      await sim.settle(connections.of("alice", alice).subscribe(room, { presence: true }));
    }
    return {
      clock: sim.clock,
      node,
      cluster,
      alice,
      eve,
      frames: () => alice.received.map((frame) => decodeToClient(frame as Bytes)),
      /** Lets Eve join and leave `room`, which causes 2 KB of events by default. */
      async visit(room: string, info = "x".repeat(1_000)): Promise<void> {
        await cluster.channel(room).add("eve", { info });
        connections.of("eve", eve).unsubscribe(room);
      },
      [Symbol.asyncDispose]: () => sim.stop(),
    };
  }

  longTest.each([1, 300])(
    "a slow watcher of %i channels stays connected and gets all events",
    async (count) => {
      const rooms = Array.from({ length: count }, (_, index) => `${index}`);
      await using it = await watching(rooms);
      for (let visits = 0; visits < 1_800; visits++) {
        await it.visit(rooms[visits % count] as string);
        await it.clock.advance(2);
      }
      expect(await it.cluster.channel("0").publish("hi")).toEqual({ connections: 1, unknown: 0 });
      await it.clock.advance(20_000);
      expect(it.alice.closedWith).toBeUndefined();
      const events = it.frames().flatMap((frame) => frame.kind === "presence" ? frame : []);
      const visits = Array.from({ length: 1_800 / count }, () => ["join", "leave"] as const).flat();
      for (const room of rooms) {
        expect(events.filter(({ channel }) => channel === room).map(({ event }) => event)).toEqual(visits);
      }
    },
  );

  test("publications and the events of a quiet channel do not wait for a slow watcher's backlog", async () => {
    await using it = await watching(["busy", "quiet"]);
    for (let visits = 0; visits < 1_800; visits++) await it.visit("busy");
    await it.visit("quiet");
    await it.cluster.channel("quiet").publish("hi");
    await it.clock.advance(1_500);
    const quiet = it.frames().filter((frame) => "channel" in frame && frame.channel === "quiet");
    expect(quiet.map(({ kind }) => kind).sort()).toEqual(["presence", "presence", "publication"]);
  });

  test("presence events do not use up the memory for clients, so that no slow watcher is evicted", async () => {
    await using it = await watching([], { clientBytesMax: 8_388_608 });
    const watchers = Array.from({ length: 40 }, (_, index) => it.node.connectSdk(`${index}`, 0));
    for (const [index, sink] of watchers.entries()) {
      await it.cluster.node.connections.of(`${index}`, sink).subscribe("room", { presence: true });
    }
    for (let visits = 0; visits < 300; visits++) {
      await it.visit("room", "");
      await it.clock.advance(10);
    }
    expect(watchers.filter(({ closedWith }) => closedWith !== undefined)).toHaveLength(0);
  });

  longTest("presence events leave a slow watcher the bandwidth that its publications need", async () => {
    await using it = await watching(["room"]);
    for (let tenths = 0; tenths < 600; tenths++) {
      void it.cluster.channel("room").publish("x".repeat(23_500)); // 94% of Alice's bandwidth
      for (let visits = 0; visits < 5; visits++) await it.visit("room");
      await it.clock.advance(100);
    }
    expect(it.cluster.stats().queuedBytes).toBeLessThan(524_288);
    expect(it.alice.closedWith).toBeUndefined();
  });

  test("presence events do not make a slow watcher's messages expire, even if its outbox is large", async () => {
    await using it = await watching(["room"], { outboxBytesMax: 16_777_216 });
    for (let visits = 0; visits < 1_800; visits++) await it.visit("room");
    const outcomes = it.cluster.deliver(["alice"], "hi");
    await it.clock.advance(6_000);
    expect((await outcomes).get("alice")).toBe("delivered");
  });

  test("presence events do not prolong the burst of a client that has stopped reading", async () => {
    await using it = await watching(["room"]);
    it.alice.bytesPerMs = 0;
    for (let seconds = 0; seconds < 15; seconds++) {
      void it.cluster.channel("room").publish("x".repeat(200_000));
      // Two events in one turn of the event loop.
      void it.cluster.node.connections.of("eve", it.eve).subscribe("room", {});
      it.cluster.node.connections.of("eve", it.eve).unsubscribe("room");
      await it.clock.advance(1_000);
    }
    expect(it.alice.closedWith?.code).toBe(4008);
  });

  test("if megabytes of events wait for a client that asks for members, it gets a `skipped` frame instead", async () => {
    const rooms = ["a", "b", "c"];
    await using it = await watching(rooms);
    for (const room of rooms) for (let visits = 0; visits < 1_000; visits++) await it.visit(room);
    for (const room of rooms) {
      await it.cluster.node.connections.of("alice", it.alice).members(
        room,
        new TimeShare(it.clock),
        () => {},
      );
    }
    await it.clock.advance(1_500);
    expect(it.cluster.stats().queuedBytes).toBe(0);
    expect(it.frames().filter(({ kind }) => kind !== "presence"))
      .toEqual(rooms.map((channel) => ({ kind: "skipped", channel })));
  });

  test("a client cannot fill its outbox with events by asking for the members of many channels", async () => {
    const rooms = Array.from({ length: 1_000 }, (_, index) => `${index}`);
    await using it = await watching(rooms);
    it.alice.bytesPerMs = 0;
    for (const room of rooms) await it.visit(room);
    const { connections } = it.cluster.node;
    const lists = Promise.all(
      rooms.map((room) => connections.of("alice", it.alice).members(room, new TimeShare(it.clock), () => {})),
    );
    await Promise.all([lists, it.clock.advance(900)]);
    expect(it.cluster.stats().queuedBytes).toBeLessThan(1_500_000);
  });

  test("a presence event does not close a watcher whose outbox is full", async () => {
    await using it = await watching(["room"]);
    it.alice.bytesPerMs = 0;
    void it.cluster.routeMessage("alice", "x".repeat(1_048_576));
    await it.clock.advance(2 * SLOW_MS);
    void it.cluster.routeMessage("alice", "x".repeat(1_048_500));
    await it.visit("room");
    it.alice.bytesPerMs = Infinity;
    await it.clock.advance(10);
    expect([it.alice.closedWith, it.alice.received.length]).toEqual([undefined, 4]);
  });

  longTest(
    "a slow watcher keeps its waiting events while other channels have many that nobody waits for",
    async () => {
      await using it = await watching(["room"], { clientBytesMax: 8_388_608 });
      const bob = it.node.connectSdk("bob");
      await it.cluster.node.connections.of("bob", bob).subscribe("busy", { presence: true });
      it.alice.bytesPerMs = 0;
      for (let visits = 0; visits < 200; visits++) await it.visit("room");
      for (let visits = 0; visits < 7_000; visits++) await it.visit("busy");
      it.alice.bytesPerMs = Infinity;
      await it.clock.advance(100);
      expect(it.frames().map(({ kind }) => kind)).toEqual(new Array(400).fill("presence"));
    },
  );

  longTest(
    "a slow watcher keeps its waiting events while another client has small backlogs in many channels",
    async () => {
      await using it = await watching(["room"], { clientBytesMax: 8_388_608 });
      const bob = it.node.connectSdk("bob", 0);
      const rooms = Array.from({ length: 900 }, (_, index) => `${index}`);
      for (const room of rooms) {
        await it.cluster.node.connections.of("bob", bob).subscribe(room, { presence: true });
      }
      it.alice.bytesPerMs = 0;
      for (let visits = 0; visits < 200; visits++) await it.visit("room");
      for (let visits = 0; visits < 8; visits++) for (const room of rooms) await it.visit(room);
      it.alice.bytesPerMs = bob.bytesPerMs = Infinity;
      await it.clock.advance(10);
      expect(it.frames().map(({ kind }) => kind)).toEqual(new Array(400).fill("presence"));
      expect(bob.received.some((frame) => decodeToClient(frame as Bytes).kind === "missed")).toBe(true);
    },
  );

  test("a watcher that has stopped reading gets a `missed` frame instead of megabytes of events", async () => {
    await using it = await watching(["room"]);
    it.alice.bytesPerMs = 0;
    for (let visits = 0; visits < 7_000; visits++) await it.visit("room");
    it.alice.bytesPerMs = Infinity;
    await it.clock.advance(10);
    expect(it.alice.closedWith).toBeUndefined();
    expect(it.frames().filter(({ kind }) => kind === "missed")).toHaveLength(1);
    expect(it.alice.received.length).toBeLessThan(7_000);
  });
});

/** Returns the parts of an outbox that `Feeds` uses. The outbox never runs out of room. */
function unlimitedOutbox(clock: SimClock, send: Outbox["send"]): Outbox {
  const options = { outboxBytesMax: Infinity, sinkBytesMax: Infinity };
  return { sink: new FakeSink(clock), protocol: SDK, options, queuedBytes: 0, send } as unknown as Outbox;
}

/** A fake `ChannelPresence`. `emit` calls the listener that was passed to `watch`. */
function fakePresence() {
  let listener: (event: "join", member: StoredMember) => void = () => {};
  const watch = (given: typeof listener) => {
    listener = given;
    return () => {};
  };
  return { watch, emit: (event: "join", member: StoredMember): void => listener(event, member) };
}

test("a watcher that falls megabytes behind a channel's presence events skips them, and gets a `missed` frame", async () => {
  const clock = new SimClock();
  const received: string[] = [];
  const feeds = new Feeds(Scheduler.of(clock), { used: 0, bytesMax: Infinity }, Infinity);
  const outbox = unlimitedOutbox(clock, (bytes) => {
    const frame = decodeToClient(bytes as Bytes);
    received.push(frame.kind === "presence" ? frame.member.connectionId : frame.kind);
  });
  const { watch, emit } = fakePresence();
  feeds.add("room", { watch }, outbox);
  const burst = async (count: number): Promise<string[]> => {
    const ids = Array.from({ length: count }, (_, index) => `${index}`);
    for (const connectionId of ids) {
      emit("join", { connectionId, userId: null, info: `"${"x".repeat(1_000)}"`, nodeId: "a", joinedAt: 0 });
    }
    await clock.advance(1);
    return ids;
  };
  const few = await burst(5_000);
  expect(received.splice(0)).toEqual(few);
  const many = await burst(20_000);
  expect(received.length).toBeLessThan(13_000);
  expect(received).toEqual(["missed", ...many.slice(many.length - received.length + 1)]);
});

test("the waiting presence events of all channels share one limit, and a watcher of many gets one `missed` frame", async () => {
  const clock = new SimClock();
  const received: string[] = [];
  const feeds = new Feeds(Scheduler.of(clock), { used: 0, bytesMax: 1 }, 1);
  const outbox = unlimitedOutbox(clock, (bytes) => void received.push(decodeToClient(bytes as Bytes).kind));
  const listeners: ((event: "join", member: StoredMember) => void)[] = [];
  const watch = (listener: (typeof listeners)[number]) => {
    listeners.push(listener);
    return () => {};
  };
  for (let room = 0; room < 10; room++) feeds.add(`${room}`, { watch }, outbox);
  const member = {
    connectionId: "x",
    userId: null,
    info: `"${"x".repeat(1_000)}"`,
    nodeId: "a",
    joinedAt: 0,
  };
  for (let count = 0; count < 2_000; count++) for (const emit of listeners) emit("join", member);
  await clock.advance(1);
  expect(received.length).toBeLessThan(13_000);
  expect(received.lastIndexOf("missed")).toBe(0);
});

longTest("the presence events of a quiet channel do not wait for the backlog of a busy channel", async () => {
  const clock = new SimClock();
  const frames = { busy: 0, quiet: 0 };
  const feeds = new Feeds(Scheduler.of(clock), { used: 0, bytesMax: Infinity }, Infinity);
  /** Adds 1,000 watchers to a channel. Returns a function that emits a `join` there. */
  const watched = (name: "busy" | "quiet"): () => void => {
    const { watch, emit } = fakePresence();
    for (let count = 0; count < 1_000; count++) {
      feeds.add(name, { watch }, unlimitedOutbox(clock, () => void frames[name]++));
    }
    return () => emit("join", { connectionId: "x", userId: null, info: "null", nodeId: "a", joinedAt: 0 });
  };
  const [joinBusy, joinQuiet] = [watched("busy"), watched("quiet")];
  const turn = async (): Promise<void> => {
    for (let count = 0; count < 50; count++) joinBusy();
    let hasEnded = false;
    clock.timer(0, () => hasEnded = true);
    await clock.runUntil(() => hasEnded);
  };
  for (let count = 0; count < 50; count++) await turn();
  joinQuiet();
  for (let count = 0; count < 3; count++) await turn();
  expect(frames.quiet).toBe(1_000);
  await clock.advance(1);
  expect(frames.busy).toBe(53 * 50 * 1_000);
});

test("the presence events of a quiet channel do not wait for all paused watchers of a busy channel", async () => {
  const clock = new SimClock();
  const memory = { used: Infinity, bytesMax: 2 ** 30 };
  const feeds = new Feeds(Scheduler.of(clock), memory, Infinity);
  const listeners: ((event: "join", member: StoredMember) => void)[] = [];
  const watch = (listener: (typeof listeners)[number]) => {
    listeners.push(listener);
    return () => {};
  };
  const unsent: ((outcome: "delivered") => void)[] = [];
  let sentBeforeQuiet = NaN;
  for (let count = 0; count < 1_000; count++) {
    feeds.add("busy", { watch }, unlimitedOutbox(clock, (_data, _bytes, done) => void unsent.push(done)));
  }
  feeds.add("quiet", { watch }, unlimitedOutbox(clock, () => void (sentBeforeQuiet = unsent.length)));
  const member = { connectionId: "x", userId: null, info: "null", nodeId: "a", joinedAt: 0 };
  for (let count = 0; count < 200; count++) listeners[0]?.("join", member);
  await clock.advance(1);
  memory.used = 0;
  for (const done of unsent.splice(0)) done("delivered");
  listeners[1]?.("join", member);
  await clock.advance(1);
  expect(unsent.length).toBeGreaterThan(150_000);
  expect(sentBeforeQuiet).toBeLessThan(25_000);
});

test("encodePublish() writes the format of the message, the length of the channel's name, the name, and the message", () => {
  expect(encodePublish("ä", "x")).toEqual(new Uint8Array([1, 2, ...utf8("äx")]));
});
