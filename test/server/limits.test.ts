/** Tests client limits, and how the server determines a client's address. */
import net from "node:net";
import { afterEach, describe, expect, test } from "bun:test";
import {
  encodeCredit,
  encodeMessage,
  encodePing,
  encodePublish,
  encodeRequest,
  SENDER_BYTES,
  SUBPROTOCOL,
  TOPIC,
} from "../../src/protocol/sdk/frames.ts";
import { utf8 } from "../../src/lib/bytes.ts";
import { sleep, systemClock } from "../../src/lib/clock.ts";
import { CLOSE } from "../../src/lib/net/close_codes.ts";
import type { Listener, RemoteAddress } from "../../src/server/sockets/contract.ts";
import { listen } from "../../src/server/sockets/listen.ts";
import type { Identity } from "../../src/server/gateway/options.ts";
import { serve, type ServeOptions } from "../../src/server/serve.ts";
import { CLOSE_TIMEOUT_MS, type ServerSocket } from "../../src/server/sockets/server_socket.ts";
import { FrameMeter, UnfinishedMessages } from "../../src/server/sockets/unfinished.ts";
import { Upload } from "../../src/server/sockets/upload.ts";
import { errorOf } from "../support/code_of.ts";
import { FakeCluster } from "../support/fake_cluster.ts";
import { serveNode } from "../support/served_node.ts";
import { SimClock } from "../support/sim_clock.ts";
import { until } from "../support/until.ts";
import { AdapterFixture, ADAPTERS, fasterClock } from "./adapter_fixture.ts";
import { OPCODE, RawClient } from "./raw_client.ts";

const PROXY = ["127.0.0.1"];
const ends: (() => unknown)[] = [];
afterEach(async () => {
  for (const end of ends.splice(0).reverse()) await end();
});

async function served(options: Partial<ServeOptions>): Promise<{ cluster: FakeCluster; listener: Listener }> {
  const cluster = new FakeCluster();
  cluster.dev = false;
  const listener = await serve(cluster, { port: 0, authenticate: () => ({}), ...options });
  ends.push(() => listener.close());
  return { cluster, listener };
}

/** Connects, and waits for the response. `client` is the address to send in X-Forwarded-For. */
async function connect({ port }: Listener, client?: string, path = "/ws"): Promise<RawClient> {
  const socket = await RawClient.connect(
    port,
    path,
    client === undefined ? {} : { "x-forwarded-for": client },
  );
  ends.push(() => socket.destroy());
  await until("the server has answered", () => socket.head !== "");
  return socket;
}

describe("trustProxy", () => {
  test.each<[string, Partial<ServeOptions>, Record<string, string>, string]>([
    [
      "the last address of X-Forwarded-For",
      { trustProxy: PROXY },
      { "x-forwarded-for": "6.6.6.6, 1.2.3.4" },
      "1.2.3.4",
    ],
    [
      "the last address that is no trusted proxy",
      { trustProxy: ["127.0.0.0/8", "10.0.0.0/8"] },
      { "x-forwarded-for": "6.6.6.6, [2001:db8::1]:99, 10.1.2.3" },
      "2001:db8::1",
    ],
    ["the address in Forwarded", { trustProxy: PROXY }, {
      forwarded: 'for=6.6.6.6, for="[::2]:80";proto=http',
    }, "::2"],
    [
      "the proxy itself if it names nobody",
      { trustProxy: PROXY },
      { "x-forwarded-for": "unknown" },
      "127.0.0.1",
    ],
    [
      "the sender if that is no trusted proxy",
      { trustProxy: ["10.0.0.1"] },
      { "x-forwarded-for": "6.6.6.6" },
      "127.0.0.1",
    ],
    [
      "the sender without the option",
      {},
      { "x-forwarded-for": "6.6.6.6", forwarded: "for=6.6.6.6" },
      "127.0.0.1",
    ],
  ])("authenticate gets %s", async (_what, options, headers, address) => {
    const seen: RemoteAddress[] = [];
    const { cluster, listener } = await served({
      ...options,
      authenticate(_request, remote) {
        seen.push(remote);
        return {};
      },
    });
    const client = await RawClient.connect(listener.port, "/ws", headers);
    ends.push(() => client.destroy());
    await until("the client is registered", () => cluster.connections.size === 1);
    expect(seen.map((remote) => remote.address)).toEqual([address]);
    expect([...cluster.connections.values()][0]?.details.remoteAddress).toContain(address);
  });
});

describe("limits", () => {
  test.each<[string, unknown]>([
    ["connections", 0],
    ["messagesPerSecond", "many"],
    ["messageBytes", false],
    ["conections", 5],
  ])("a wrong value of the limit %s is rejected, and the error names the limit", async (name, value) => {
    expect(await errorOf(served({ limits: { [name]: value } }))).toMatchObject({
      code: "invalid-option",
      message: expect.stringContaining(name),
    });
  });

  test("clients get the status 503 while the node has no memory for them", async () => {
    const { cluster, listener } = await served({});
    cluster.hasRoomForClient = false;
    expect([(await connect(listener)).status, cluster.rejected["too-many"]]).toEqual([503, 1]);
    cluster.hasRoomForClient = true;
    expect((await connect(listener)).status).toBe(101);
  });

  test("clients get the status 503 once limits.connections is reached, and authenticate is not called for them", async () => {
    let calls = 0;
    const authenticate = (): Identity => ({ tags: { call: String(calls++) } });
    const { cluster, listener } = await served({ limits: { connections: 2 }, authenticate });
    const [first] = [await connect(listener), await connect(listener)];
    const third = await connect(listener);
    expect([third.status, calls, cluster.rejected["too-many"]]).toEqual([503, 2, 1]);
    expect(third.head.toLowerCase()).toContain("retry-after: 5");
    expect((await fetch(`${listener.url}/healthz`)).status).toBe(200);
    first?.destroy();
    await until("there is room again", async () => (await connect(listener)).status === 101);
  });

  test("a handshake without a Connection header does not count towards the connection limit", async () => {
    const { listener } = await served({ limits: { connections: 1 } });
    const incomplete = await RawClient.connect(listener.port, "/ws", { connection: "" });
    ends.push(() => incomplete.destroy());
    await until("it is answered", () => incomplete.head !== "");
    incomplete.destroy();
    await until("there is room", async () => (await connect(listener)).status === 101);
  });

  test("a client that has stopped reading is disconnected to free memory for new clients", async () => {
    let laterMs = 0;
    const clock = { ...systemClock, now: () => systemClock.now() + laterMs };
    // The budget is so small that one client can fill it, including the reserve.
    const node = await serveNode({ nodeId: "a", dev: true, raft: false, clientBytesMax: 524_288, clock });
    ends.push(() => node[Symbol.asyncDispose]());
    const { cluster, listener } = node;
    const slow = await connect(listener, undefined, "/ws?id=slow");
    slow.pause();
    const part = new Uint8Array(16_384);
    const outcomes = new Set<string>();
    // The operating system buffers some megabytes before any message has to wait in the node.
    while (!outcomes.has("backpressure") && !outcomes.has("closed")) {
      void cluster.deliver(["slow"], part).then((results) => outcomes.add(results.get("slow") ?? ""));
      await sleep(systemClock, 0);
    }
    expect((await connect(listener)).status).toBe(503);
    laterMs = 1_000;
    await until(
      "the slow client has lost its connection",
      async () => (await connect(listener)).status === 101,
    );
    expect(cluster.getConnectionNodeId("slow")).toBe(undefined);
    expect(cluster.stats().rejected["slow-consumer"]).toBe(1);
  });

  test("a broadcast reaches all fast clients, even if its copies together exceed clientBytesMax", async () => {
    const node = await serveNode({ nodeId: "a", dev: true, raft: false, clientBytesMax: 524_288 });
    ends.push(() => node[Symbol.asyncDispose]());
    const { cluster, listener } = node;
    const clients = await Promise.all(Array.from({ length: 10 }, () => connect(listener)));
    const texts = ["a", "b", "c"].map((letter) => letter.repeat(60_000));
    const sent = await Promise.all(texts.map((text) => cluster.broadcast(text)));
    expect(sent.map(({ connections }) => connections)).toEqual([10, 10, 10]);
    await until(
      "all clients have the messages in order",
      () => clients.every(({ frames }) => frames.map(({ payload }) => payload[0]).join() === "97,98,99"),
    );
  });

  test.each(["connectionsPerAddress", "newConnectionsPerSecond"])(
    "clients get the status 429 once their address has reached limits.%s, and clients of other addresses can still connect",
    async (limit) => {
      const { listener } = await served({ trustProxy: PROXY, limits: { [limit]: 2 } });
      const statusOf = async (client: string): Promise<number> => (await connect(listener, client)).status;
      // All addresses of a /64 IPv6 network count as one.
      const statuses = ["2001:db8::1", "2001:db8::2", "2001:db8::3", "2001:db8:0:1::1", "1.2.3.4"].map(
        statusOf,
      );
      expect((await Promise.all(statuses)).sort()).toEqual([101, 101, 101, 101, 429]);
    },
  );

  test("per-address limits do not apply to a loopback address, which may belong to a proxy that serves many clients", async () => {
    const { listener } = await served({ limits: { connectionsPerAddress: 1, newConnectionsPerSecond: 1 } });
    expect([(await connect(listener)).status, (await connect(listener)).status]).toEqual([101, 101]);
  });

  test.each([["messagesPerSecond", 100], ["bytesPerSecond", 100_000]])(
    "a client has to wait if it sends faster than limits.%s, and other clients do not",
    async (limit, value) => {
      const clock = new SimClock();
      const fixture = await AdapterFixture.start(30_000, clock, { [limit]: value });
      ends.push(() => fixture.listener.close());
      const fast = await fixture.raw("/plain");
      const calm = await fixture.raw("/echo");
      const total = 4_000;
      for (let sent = 0; sent < total; sent++) fast.client.send(OPCODE.binary, new Uint8Array(1_000));
      for (let trips = 1; trips <= 20; trips++) {
        calm.client.send(OPCODE.text, "x");
        await until("the calm client is served", () => calm.client.frames.length === trips);
      }
      expect(fast.served.messages.length).toBeLessThan(total / 2);
      await until("the fast client is served", async () => {
        await clock.advance(10_000);
        return fast.served.messages.length === total;
      });
      expect(fast.served.closes).toEqual([]);
      for (const { client } of [fast, calm]) client.destroy();
    },
  );

  const texts = Array.from({ length: 1_000 }, (_, index) => `${index}`);
  /** The frames of all `texts`. If a client sends them in one write, the server reads them at once. */
  const burst = Uint8Array.from(
    texts.flatMap((text) => [0x81, 0x80 | text.length, 0, 0, 0, 0, ...utf8(text)]),
  );

  describe.each([...ADAPTERS])("once a turn of the event loop is too long (%s)", (adapter) => {
    /** Sends `texts` to a server that needs 1 ms for each. No timer fires until the test calls `advanceUntil()`. */
    async function flooded(isClosing = false) {
      const clock = new SimClock();
      let busyMs = 0;
      const view = Object.assign(clock.view(), { now: () => clock.now() + busyMs });
      const fixture = await AdapterFixture.start(30_000, view, {}, adapter);
      const { client, served } = await fixture.raw("/plain");
      const advanceUntil = (what: string, condition: () => boolean): Promise<void> =>
        until(what, async () => {
          await clock.advance(50);
          return condition();
        });
      ends.push(async () => {
        client.destroy();
        let isClosed = false;
        void fixture.listener.close().then(() => isClosed = true);
        await advanceUntil("the listener has closed", () => isClosed);
      });
      const work = (): void => void busyMs++;
      served.onMessage = work;
      client.sendRaw(burst);
      if (isClosing) client.sendClose(1000);
      await until("messages have arrived", () => served.messages.length > 0);
      await fixture.roundTrip();
      expect(served.messages.length).toBeLessThan(300);
      return { client, served, clock, view, advanceUntil };
    }

    test("further messages wait for later turns, in order", async () => {
      const { client, served, advanceUntil } = await flooded();
      client.send(OPCODE.text, "later");
      await advanceUntil("all messages are handled", () => served.messages.length > texts.length);
      expect(served.messages).toEqual([...texts, "later"]);
    });

    test("the close event follows the waiting messages", async () => {
      const { served, advanceUntil } = await flooded(true);
      await advanceUntil("the socket has closed", () => served.closes.length > 0);
      expect([served.messages, served.closes]).toEqual([texts, [{ code: 1000, reason: "" }]]);
    });

    test.each([CLOSE.leaving, CLOSE.replaced])(
      "waiting messages are still handled, in later turns, after the server has closed the socket with %d",
      async (code) => {
        const { served, advanceUntil } = await flooded();
        const before = served.messages.length;
        served.socket.close(code, "");
        await Promise.resolve();
        expect(served.messages.length).toBe(before);
        await advanceUntil("all messages are handled", () => served.messages.length === texts.length);
        expect(served.messages).toEqual(texts);
      },
    );

    test("the waiting messages of a replaced client are handled even if it never answers the close frame", async () => {
      const { served, clock, view, advanceUntil } = await flooded();
      served.socket.close(CLOSE.replaced, "");
      view.pause();
      await clock.advance(CLOSE_TIMEOUT_MS);
      view.resume();
      await advanceUntil("the socket has closed", () => served.closes.length > 0);
      expect(served.messages.length).toBe(texts.length);
    });

    test("the waiting messages of a client are dropped when the server throws it out", async () => {
      const { served, advanceUntil } = await flooded(true);
      const before = served.messages.length;
      served.socket.close(CLOSE.unauthorized, "");
      await advanceUntil("the socket has closed", () => served.closes.length > 0);
      expect(served.messages.length).toBe(before);
    });

    test("a socket with waiting messages reports the code with which the server has expelled it", async () => {
      const { served } = await flooded();
      (served.socket as ServerSocket).expel(CLOSE.unfinished, "");
      await until("the socket has closed", () => served.closes.length > 0);
      expect(served.closes).toEqual([{ code: CLOSE.unfinished, reason: "" }]);
    });

    test("the waiting messages are dropped after one whose handler has failed", async () => {
      const { served, advanceUntil } = await flooded(true);
      served.onMessage = (text) => {
        if (text === "50") throw new Error("thrown on purpose");
      };
      await advanceUntil("the socket has closed", () => served.closes.length > 0);
      expect(served.messages).toEqual(texts.slice(0, 51));
    });
  });

  test("after onMessage has rejected, it gets none of the messages that wait for a later turn", async () => {
    const handled: unknown[] = [];
    const cluster = new FakeCluster();
    // Each message takes a second.
    cluster.clock = { ...systemClock, now: () => systemClock.now() + handled.length * 1_000 };
    const listener = await serve(cluster, {
      port: 0,
      onMessage(_id, text) {
        handled.push(text);
        return text === "50" ? Promise.reject(new Error("rejected on purpose")) : undefined;
      },
    });
    ends.push(() => listener.close());
    const client = await connect(listener);
    client.sendRaw(burst);
    await until("the client is closed", () => client.closeFrame() !== undefined);
    expect(handled).toEqual(texts.slice(0, 51));
  });

  test("before a node shuts down, it handles the messages that its clients have sent", async () => {
    const { promise: released, resolve: release } = Promise.withResolvers<void>();
    const begun: unknown[] = [];
    const handled: unknown[] = [];
    const node = await serveNode({ nodeId: "a", dev: true, raft: false }, {
      async onMessage(_id, data) {
        begun.push(data);
        await released;
        handled.push(data);
      },
    });
    ends.push(() => node[Symbol.asyncDispose]());
    const { cluster, listener } = node;
    const client = await connect(listener);
    client.send(OPCODE.text, "one");
    client.send(OPCODE.text, "two");
    await until("the first message is being handled", () => begun.length === 1);
    const stopped = cluster.shutdown().then(() => handled.push("stopped"));
    await until("the client is closed", () => client.closeFrame() !== undefined);
    client.destroy();
    await until("the client is forgotten", () => cluster.stats().connections.a === 0);
    release();
    await stopped;
    expect(handled).toEqual(["one", "two", "stopped"]);
  });

  /** Starts a node that needs 2 ms for each message. No timer fires before `shutDown()`. */
  async function slowNode(options: Partial<ServeOptions> = {}) {
    const handled: unknown[] = [];
    const clock = new SimClock();
    const view = Object.assign(clock.view(), { now: () => clock.now() + handled.length * 2 });
    const node = await serveNode({ nodeId: "a", dev: true, raft: false, clock: view }, {
      onMessage: (_id, text) => void handled.push(text),
      ...options,
    });
    ends.push(() => node.listener.close());
    /** Resolves with the messages that were handled before the shutdown ended. */
    async function shutDown(): Promise<unknown[] | undefined> {
      let handledAtEnd: unknown[] | undefined;
      void node.cluster.shutdown().then(() => handledAtEnd = [...handled]);
      await until("the node has stopped, and the client is gone", async () => {
        await clock.advance(50);
        return handledAtEnd !== undefined && handled.length === texts.length;
      });
      return handledAtEnd;
    }
    return { cluster: node.cluster, listener: node.listener, clock, handled, shutDown };
  }

  test("a ping in the backlog of a replaced SDK client is not answered on the newer connection", async () => {
    const { cluster, listener, clock, handled, shutDown } = await slowNode();
    const headers = { "sec-websocket-protocol": SUBPROTOCOL };
    const older = await RawClient.connect(listener.port, "/ws?id=alice", headers);
    ends.push(() => older.destroy());
    await until("the server has answered", () => older.head !== "");
    const ping = [0x82, 0x81, 0, 0, 0, 0, ...encodePing()];
    const lastFrameAt = burst.lastIndexOf(0x81);
    older.sendRaw(Uint8Array.from([...burst.slice(0, lastFrameAt), ...ping, ...burst.slice(lastFrameAt)]));
    await until("messages have arrived", () => handled.length > 0);
    const newer = await connect(listener, undefined, "/ws?id=alice");
    await until("the backlog is handled", async () => {
      await clock.advance(50);
      return handled.length === texts.length;
    });
    await cluster.routeText("alice", "hello");
    await until("a message has arrived", () => newer.frames.length > 0);
    const [first] = newer.frames;
    for (const client of [older, newer]) client.destroy();
    await shutDown();
    expect(first).toEqual({ opcode: OPCODE.text, payload: utf8("hello") });
  });

  describe("the backlog of a banned user publishes nothing more", () => {
    const sender = new Uint8Array(SENDER_BYTES);
    const publications = texts.flatMap((text, number) => {
      const data = encodePublish("room", text);
      const frame = encodeRequest({ number, ageMs: 0, sender, topic: TOPIC.publish, data });
      // The plain message in front of it takes the node's time.
      return [0x81, 0x80, 0, 0, 0, 0, 0x82, 0x80 | frame.byteLength, 0, 0, 0, 0, ...frame];
    });

    /** Lets a user send `publications` behind a burst, and disconnect. Resolves once the first are published. */
    async function floodingUser() {
      let isBanned = false;
      const { cluster, listener, clock } = await slowNode({
        authenticate: () => ({ connectionId: "eve", userId: "eve" }),
        authorize: () => !isBanned,
      });
      ends.push(() => cluster.shutdown({ force: true }));
      let published = 0;
      cluster.channel("room").on("message", () => void published++);
      const client = await RawClient.connect(listener.port, "/ws", { "sec-websocket-protocol": SUBPROTOCOL });
      ends.push(() => client.destroy());
      await until("the server has answered", () => client.head !== "");
      client.sendRaw(Uint8Array.from([...burst, ...publications, 0x88, 0x80, 0, 0, 0, 0]));
      await until("the server has answered the close frame", () => client.closeFrame() !== undefined);
      await clock.runUntil(() => published > 0);
      /** Bans the user, and resolves with the number of messages that the user publishes afterwards. */
      async function ban(): Promise<number> {
        isBanned = true;
        const closed = cluster.user("eve").close(CLOSE.unauthorized);
        // Publications that were authorized before the ban may still arrive.
        await clock.advance(20);
        const before = published;
        expect(before).toBeLessThan(texts.length / 2);
        await Promise.all([closed, clock.advance(1_000)]);
        return published - before;
      }
      return { listener, clock, ban };
    }

    test("if the user has disconnected", async () => {
      const { ban } = await floodingUser();
      expect(await ban()).toBe(0);
    });

    test("if a newer connection has replaced the user's connection", async () => {
      const { listener, clock, ban } = await floodingUser();
      (await connect(listener)).destroy();
      await clock.advance(2);
      expect(await ban()).toBe(0);
    });
  });

  describe("a shutdown handles the backlog", () => {
    const burstAndClose = Uint8Array.from([...burst, 0x88, 0x80, 0, 0, 0, 0]);

    test("of a client that has already disconnected", async () => {
      const { cluster, listener, shutDown } = await slowNode();
      const client = await connect(listener, undefined, "/ws?id=alice");
      client.sendRaw(burstAndClose);
      await until("the server has answered the close frame", () => client.closeFrame() !== undefined);
      const answered = cluster.routeText("alice", "an answer");
      expect(await shutDown()).toEqual(texts);
      expect(await answered).toBe(false);
    });

    test("of an SDK client that a newer connection has replaced", async () => {
      const { cluster, listener, clock, shutDown } = await slowNode();
      const headers = { "sec-websocket-protocol": SUBPROTOCOL };
      const client = await RawClient.connect(listener.port, "/ws?id=alice", headers);
      ends.push(() => client.destroy());
      await until("the server has answered", () => client.head !== "");
      client.sendRaw(burstAndClose);
      await until("the server has answered the close frame", () => client.closeFrame() !== undefined);
      (await connect(listener, undefined, "/ws?id=alice")).destroy();
      await until("both connections are gone", async () => {
        await clock.advance(1);
        return cluster.view().connections.local === 0;
      });
      expect(await shutDown()).toEqual(texts);
    });
  });

  test("a shutdown waits until a client without the SDK has read its last messages", async () => {
    const node = await serveNode({ nodeId: "a", dev: true, raft: false });
    ends.push(() => node[Symbol.asyncDispose]());
    const { cluster, listener } = node;
    const client = await connect(listener);
    client.pause();
    // The kernel cannot buffer a message of this length.
    expect(await cluster.broadcast(new Uint8Array(12_000_000))).toEqual({ connections: 1, unknown: 0 });
    const events: string[] = [];
    const drained = new Promise((resolve) => cluster.on("drain", resolve));
    const stopped = cluster.shutdown().then(() => events.push("stopped"));
    await drained;
    // This request takes longer than the rest of a shutdown that does not wait.
    await (await fetch(`${listener.url}/healthz`)).text();
    events.push("reading");
    client.resume();
    await until("the client is closed", () => client.closeFrame() !== undefined);
    client.destroy();
    await stopped;
    expect(events).toEqual(["reading", "stopped"]);
  });

  test("the server applies backpressure to a client that sends messages faster than onMessage handles them", async () => {
    const { promise: released, resolve: release } = Promise.withResolvers<void>();
    let handled = 0;
    const { cluster, listener } = await served({
      limits: { messagesPerSecond: false, bytesPerSecond: false },
      async onMessage() {
        await released;
        handled++;
      },
    });
    const client = await RawClient.connect(listener.port, "/ws", { "sec-websocket-protocol": SUBPROTOCOL });
    await until("the socket is open", () => client.status === 101);
    const total = 2_500;
    const message = encodeMessage(new Uint8Array(16_384));
    for (let sent = 0; sent < total; sent++) {
      client.send(OPCODE.binary, message);
      client.send(OPCODE.binary, encodeCredit(1, sent, 1));
    }
    // Counts credit frames to find out how many messages the server has read. One credit frame follows each
    // message, and credit frames bypass the onMessage queue. The limit of 16 MiB is reached after 963 messages.
    const { reports } = cluster;
    await until("the server reads messages", () => reports.length >= 963);
    for (let trips = 0; trips < 10; trips++) await (await fetch(`${listener.url}/healthz`)).text();
    expect(reports.length).toBeLessThan(total / 2);
    release();
    await until("all messages were handled", () => handled === total);
    client.destroy();
  });
});

/** Returns the first fragment of a message (RFC 6455, 5.4), with a 16-bit length field. */
function beginning(bytes: number): Uint8Array {
  return new Uint8Array([0x02, 0x80 | 126, bytes >> 8, bytes & 255, 0, 0, 0, 0, ...new Uint8Array(bytes)]);
}

describe("unfinished messages", () => {
  test("a message counts as unfinished until its last fragment has arrived, however the bytes are split across reads", () => {
    const masked = (
      first: number,
      length: number,
    ): number[] => [first, 0x80 | length, 0, 0, 0, 0, ...Array(length)];
    const ping = masked(0x89, 3);
    const bytes = new Uint8Array([
      ...beginning(300),
      ...ping,
      ...masked(0x00, 0),
      ...masked(0x80, 5),
      ...ping,
    ]);
    for (const step of [1, 7, 400]) {
      const meter = new FrameMeter();
      let frames = 0;
      const unfinished: boolean[] = [];
      for (let at = 0; at < bytes.length; at += step) {
        frames += meter.read(bytes.subarray(at, at + step));
        unfinished.push(meter.unfinishedBytes > 0);
      }
      // How many `read()` calls it takes to reach the end of the message. The message ends before the ping
      // frame at the end of `bytes`.
      const end = Math.ceil((bytes.length - ping.length) / step);
      expect([step, frames, unfinished.lastIndexOf(true) + 2]).toEqual([step, 5, step === 400 ? 1 : end]);
    }
  });

  test("the oldest unfinished message is dropped when the total size of unfinished messages exceeds the limit", () => {
    const dropped: string[] = [];
    const messages = new UnfinishedMessages<string>(100_000, (client) => dropped.push(client));
    const meters = new Map(["first", "second", "third"].map((client) => [client, new FrameMeter()]));
    for (const [client, meter] of meters) {
      meter.read(beginning(40_000));
      messages.update(client, meter);
    }
    expect(dropped).toEqual(["first"]);
  });
});

// Bun does not expose partly received messages, so on Bun the server limits the number of clients instead.
if (!("Bun" in globalThis)) {
  test("a client is closed when its unfinished message exceeds limits.unfinishedBytes", async () => {
    const fixture = await AdapterFixture.start(30_000, undefined, { unfinishedBytes: 10_000 });
    ends.push(() => fixture.listener.close());
    const { client, served } = await fixture.raw("/plain");
    client.sendRaw(beginning(20_000));
    await until("it is closed", () => served.closes.length > 0 && client.ended);
    expect(client.closeFrame()?.code).toBe(1008);
    // The statistics use the close code to distinguish an eviction from a lost connection.
    expect(served.closes).toMatchObject([{ code: 1008 }]);
  });

  test("a client stays connected while a long message arrives slowly", async () => {
    const clock = new SimClock();
    const fixture = await AdapterFixture.start(1_000, clock);
    ends.push(() => fixture.listener.close());
    const { client, served } = await fixture.raw("/plain");
    const pongs = (): number => client.frames.filter(({ opcode }) => opcode === OPCODE.pong).length;
    for (let part = 1; part <= 5; part++) {
      const fragment = beginning(20_000);
      if (part > 1) fragment[0] = 0;
      client.sendRaw(fragment);
      client.send(OPCODE.ping, "");
      await until("the fragment has arrived", () => pongs() === part);
      await clock.advance(500);
    }
    client.send(0, "end");
    await until("the message has arrived", () => served.messages.length === 1);
    client.destroy();
  });

  test("a client that does not finish a message is closed, even if it answers pings", async () => {
    const fixture = await AdapterFixture.start(1_000, fasterClock(20));
    ends.push(() => fixture.listener.close());
    const [lazy, honest] = [await fixture.raw("/plain"), await fixture.raw("/plain")];
    lazy.client.sendRaw(beginning(1_000));
    await until("the lazy client is closed", () => {
      for (const { client } of [lazy, honest]) client.send(OPCODE.pong, "");
      return lazy.served.closes.length > 0;
    });
    expect(honest.served.closes).toEqual([]);
    honest.client.destroy();
  });
}

describe("input that is cheap to send but expensive to handle", () => {
  const GET = "GET /http HTTP/1.1\r\nhost: a\r\n\r\n";

  async function start(adapter: (typeof ADAPTERS)[number]): Promise<AdapterFixture> {
    const fixture = await AdapterFixture.start(undefined, systemClock, { messagesPerSecond: false }, adapter);
    ends.push(() => fixture.listener.close());
    return fixture;
  }

  test("a connection may pipeline 50 requests again and again, but is closed if it pipelines 1,000", async () => {
    const { listener } = await start("attach()");
    const tcp = net.connect(listener.port, "127.0.0.1").on("error", () => {});
    ends.push(() => tcp.destroy());
    let text = "";
    tcp.on("data", (data: unknown) => text += String(data));
    const answers = (): number => text.split("plain answer").length - 1;
    for (const total of [50, 100, 150]) {
      tcp.write(GET.repeat(50));
      await until("all are answered", () => answers() === total);
    }
    tcp.write(GET.repeat(1_000));
    await until("the connection is closed, or all are answered", () => tcp.destroyed || answers() === 1_150);
    expect(answers()).toBeLessThan(1_150);
  });

  test("timers still fire while a client pipelines requests", async () => {
    let [inTurn, most, total] = [0, 0, 0];
    const listener = await listen({
      port: 0,
      fetch() {
        if (inTurn === 0) systemClock.timer(0, () => inTurn = 0);
        most = Math.max(most, ++inTurn);
        total++;
        return new Response("");
      },
    });
    ends.push(() => listener.close());
    const tcp = net.connect(listener.port, "127.0.0.1").on("error", () => {}).resume();
    ends.push(() => tcp.destroy());
    tcp.write(GET.repeat(1_000));
    await until("the connection is closed, or all are answered", () => tcp.destroyed || total === 1_000);
    expect(most).toBeLessThan(500);
  });

  test.each(["websocket", ""])("a request with 300 headers gets 431 (upgrade: %s)", async (upgrade) => {
    const { listener } = await start("listen()");
    const headers = Object.fromEntries(Array.from({ length: 300 }, (_, index) => [`h${index}`, "1"]));
    const client = await RawClient.connect(listener.port, "/http", { ...headers, upgrade });
    ends.push(() => client.destroy());
    await until("it is answered", () => client.head !== "");
    expect(client.status).toBe(431);
  });

  test.each(["websocket", ""])("the 431 of node:http names the limit (upgrade: %s)", async (upgrade) => {
    const { listener } = await start("attach()");
    const headers = Object.fromEntries(Array.from({ length: 300 }, (_, index) => [`h${index}`, "1"]));
    const client = await RawClient.connect(listener.port, "/http", { ...headers, upgrade });
    ends.push(() => client.destroy());
    await until("the connection is closed", () => client.ended);
    expect(client.status).toBe(431);
    // Bun refuses the request itself, without a body.
    if (!("Bun" in globalThis)) expect(client.body).toContain("at most 200 headers");
  });

  test.each([...ADAPTERS])("%s answers 400 if no URL can be built from the Host header", async (adapter) => {
    const { listener } = await start(adapter);
    for (
      const host of ["1.2.3.4.5", `xn--${"9".repeat(8_000)}`].filter((host) =>
        !URL.canParse(`http://${host}`)
      )
    ) {
      const client = await RawClient.connect(listener.port, "/http", { host, upgrade: "" });
      ends.push(() => client.destroy());
      await until("it is answered", () => client.head !== "");
      expect(client.status).toBe(400);
    }
  });

  /** Sends a body in one-byte chunks, and then a second request. Returns the number of answers. */
  async function answersAfterChunks(
    head: string,
    chunks: number,
    { listener }: AdapterFixture,
  ): Promise<number> {
    const tcp = net.connect(listener.port, "127.0.0.1").on("error", () => {});
    ends.push(() => tcp.destroy());
    let text = "";
    tcp.on("data", (data: unknown) => text += String(data));
    const answers = (): number => text.split("HTTP/1.1 ").length - 1;
    tcp.write(`${head}\r\ntransfer-encoding: chunked\r\n\r\n`);
    await until("the first request is answered", () => answers() === 1);
    tcp.write(`${"1\r\nx\r\n".repeat(chunks)}0\r\n\r\n${GET}`);
    await until("the connection is closed, or both are answered", () => tcp.destroyed || answers() === 2);
    return answers();
  }

  test("the server discards an unread body of 4,000 tiny chunks, but closes the connection for 500,000", async () => {
    const fixture = await start("attach()");
    const post = "POST /http HTTP/1.1\r\nhost: a";
    expect(await answersAfterChunks(post, 4_000, fixture)).toBe(2);
    // Deno parses more than 100,000 chunks before the first one is discarded.
    expect(await answersAfterChunks(post, 500_000, fixture)).toBe(1);
  });

  test("the server gives up discarding a long body only if its chunks are smaller than 512 bytes", async () => {
    const givenUp: number[] = [];
    for (const bytes of [1, 512]) {
      let left = 5_000;
      const body = new ReadableStream<Uint8Array>({
        pull: (controller) => left-- > 0 ? controller.enqueue(new Uint8Array(bytes)) : controller.close(),
      });
      const request = new Request("http://a/", { method: "POST" });
      await new Upload(request, body, new SimClock(), () => givenUp.push(bytes)).discard();
    }
    expect(givenUp).toEqual([1]);
  });

  test("the server does not read the chunked body of a GET, or of a request with an invalid Host header", async () => {
    const fixture = await start("attach()");
    expect(await answersAfterChunks("GET /http HTTP/1.1\r\nhost: a", 10, fixture)).toBe(1);
    expect(await answersAfterChunks("POST /http HTTP/1.1\r\nhost: %ff", 10, fixture)).toBe(1);
  });

  test("a handshake with an invalid Host header gets 400", async () => {
    const { listener } = await start("listen()");
    const client = await RawClient.connect(listener.port, "/plain", { host: "%ff" });
    ends.push(() => client.destroy());
    await until("it is answered", () => client.head !== "");
    expect(client.status).toBe(400);
  });

  test.each([...ADAPTERS])("a request with an impossibly long host gets 400 (%s)", async (adapter) => {
    const { listener } = await start(adapter);
    const statusOf = async (target: string, headers: Record<string, string>): Promise<number> => {
      const client = await RawClient.connect(listener.port, target, headers);
      ends.push(() => client.destroy());
      await until("it is answered", () => client.head !== "");
      return client.status;
    };
    const longest = `${"a".repeat(63)}.`.repeat(3) + `${"a".repeat(61)}.:65535`;
    expect(await statusOf("/plain", { host: longest })).toBe(101);
    expect(await statusOf("/plain", { host: longest.replace(":", `${longest.slice(0, 64)}:`) })).toBe(400);
    expect(await statusOf("/plain", { host: "a", HOST: "a".repeat(1_000) })).toBe(400);
    expect(await statusOf("/http", { host: "a".repeat(1_000), upgrade: "none" })).toBe(400);
  });

  test("a client is refused if its URL has more than 200 parameters other than `channel`", async () => {
    const { cluster, listener } = await served({});
    await connect(listener, undefined, `/ws?${"a&".repeat(199)}a`);
    const client = await connect(listener, undefined, `/ws?${"a&".repeat(200)}a`);
    await until(
      "it is refused or admitted",
      () => client.frames.length > 0 || cluster.connections.size === 2,
    );
    expect([client.closeFrame()?.code, cluster.connections.size]).toEqual([4001, 1]);
  });

  test("a client is refused if its URL has many parameters with invalid percent-encoding", async () => {
    const { cluster, listener } = await served({});
    await connect(listener, undefined, "/ws?zoom=100%");
    await connect(listener, undefined, `/ws?${"%C3%A4&".repeat(100)}`);
    const client = await connect(listener, undefined, `/ws?${"%ff&".repeat(100)}`);
    await until(
      "it is refused or admitted",
      () => client.frames.length > 0 || cluster.connections.size === 3,
    );
    expect([client.closeFrame()?.code, cluster.connections.size]).toEqual([4001, 2]);
  });

  test.each([...ADAPTERS])(
    "%s terminates a client that sends pings and never reads the pongs",
    async (adapter) => {
      const { client, served } = await (await start(adapter)).raw("/plain");
      ends.push(() => client.destroy());
      client.pause();
      // The pongs must fill the kernel's buffers first.
      const pings = new Uint8Array(131 * 150_000);
      for (let at = 0; at < pings.length; at += 131) pings.set([0x80 | OPCODE.ping, 0x80 | 125], at);
      client.sendRaw(pings);
      client.send(OPCODE.text, "last");
      await until(
        "the socket has closed, or all pings were read",
        () => served.closes.length + served.messages.length > 0,
      );
      expect(served.messages).toEqual([]);
    },
  );
});
