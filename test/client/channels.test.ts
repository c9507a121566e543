/** Tests SDK channels under disconnects and late replies. Uses in-memory sockets. */
import { describe, expect, test } from "bun:test";
import {
  decodeSubscribe,
  encodeGoodbye,
  encodeHello,
  encodeMissed,
  encodePong,
  encodePresence,
  encodeRemoved,
  encodeSkipped,
  type RequestFrame,
  TOPIC,
} from "../../src/protocol/sdk/frames.ts";
import { encodePublicationHead, encodeReply } from "../../src/protocol/relayed.ts";
import type { Member } from "../../src/protocol/values.ts";
import { ORIGINS_MAX } from "../../src/client/seen_publications.ts";
import { concatBytes, utf8 } from "../../src/lib/bytes.ts";
import { every } from "../../src/lib/clock.ts";
import { FlotillaError } from "../../src/lib/errors.ts";
import { systemRandom } from "../../src/lib/random.ts";
import { codeOf } from "../support/code_of.ts";
import { SimClock } from "../support/sim_clock.ts";
import { until } from "../support/until.ts";
import { connected, FakeNode, type FakeSocket, welcome } from "./fake_node.ts";

function subscriptions(socket: FakeSocket | undefined): RequestFrame[] {
  return (socket?.frames ?? []).filter((frame): frame is RequestFrame =>
    frame.kind === "request" && frame.topic === TOPIC.subscribe
  );
}

/** Makes the node accept the latest subscription. */
async function accept(socket: () => FakeSocket | undefined, count = 1): Promise<void> {
  await until("a subscription", () => subscriptions(socket()).length === count);
  socket()?.say(encodeReply(subscriptions(socket()).at(-1)?.number ?? 0, ""));
}

/** Returns a client that has subscribed to `news` and has just lost its connection. */
async function disconnected() {
  const clock = new SimClock();
  const node = new FakeNode();
  const client = await node.connect({ clock, reconnect: true });
  await clock.advance(1);
  const room = client.channel("news");
  await Promise.all([room.subscribe(), accept(() => node.sockets[0])]);
  node.sockets[0]?.lose(1006);
  return { clock, node, client, room };
}

describe("subscribe()", () => {
  test("if subscribe() is called while the client is disconnected, it takes effect on the next connection", async () => {
    const node = new FakeNode();
    const client = await node.connect({ reconnect: true, reconnectDelayMs: 1 });
    const disconnected = new Promise((resolve) => client.on("disconnect", resolve));
    node.sockets[0]?.lose(1006);
    await disconnected;
    const subscribed = codeOf(client.channel("news").subscribe());
    await accept(() => node.sockets[1]);
    expect(await subscribed).toBe("resolved");
    client.close();
  });

  test("if subscribe() is called while the node shuts down, it takes effect on the next node", async () => {
    const node = new FakeNode();
    const client = await node.connect({ reconnect: true, reconnectDelayMs: 1 });
    const [first] = node.sockets;
    const reply = client.request("what the client waits for");
    first?.say(encodeGoodbye(null));
    await new Promise((resolve) => setTimeout(resolve, 5));
    const subscribed = codeOf(client.channel("news").subscribe());
    first?.say(encodeReply(1, "done"));
    expect(await reply).toBe("done");
    await accept(() => node.sockets[1]);
    expect(await subscribed).toBe("resolved");
    client.close();
  });

  test("pending and later calls of subscribe() reject once the client has closed", async () => {
    const { client } = await connected();
    const room = client.channel("news");
    const subscribed = codeOf(room.subscribe());
    client.close();
    await client.closed;
    expect(await subscribed).toBe("node-lost");
    expect(await codeOf(room.subscribe())).toBe("closed");
  });

  test.each([
    ["invalid-option", "cut in half: \ud83d"],
    ["too-large", "x".repeat(2_000)],
  ])(
    "a `removed` listener that subscribes again after `%s` does not freeze the client",
    async (code, name) => {
      const node = new FakeNode((socket) => {
        socket.open();
        socket.say(encodeHello("alice", "n1", 1_000));
      });
      const client = await node.connect();
      const room = client.channel(name);
      let removals = 0;
      const stop = room.on("removed", () => ++removals < 1_000 && room.subscribe().catch(() => {}));
      expect(await codeOf(room.subscribe())).toBe(code);
      await new Promise((resolve) => setTimeout(resolve, 0));
      stop();
      client.close();
      expect(removals).toBeLessThan(1_000);
    },
  );

  test("subscribe() waits longer than the node's 10-second timeout for authorize()", async () => {
    const clock = new SimClock();
    const node = new FakeNode();
    const client = await node.connect({ clock });
    const subscribed = codeOf(client.channel("news").subscribe());
    await clock.advance(10_100);
    const [first] = subscriptions(node.sockets[0]);
    node.sockets[0]?.say(encodeReply(first?.number ?? 0, new FlotillaError("handler-failed", "no answer")));
    await clock.advance(1);
    client.close();
    expect(await subscribed).toBe("handler-failed");
  });

  test("subscribe() accepts a late reply, and does not add requests to the backlog of a throttled connection", async () => {
    const clock = new SimClock();
    const node = new FakeNode();
    const client = await node.connect({ clock, heartbeatTimeoutMs: 600_000 });
    const subscribed = codeOf(client.channel("news").subscribe());
    await clock.advance(100_000);
    expect(subscriptions(node.sockets[0]).length).toBe(1);
    await accept(() => node.sockets[0]);
    expect(await subscribed).toBe("resolved");
    client.close();
  });
});

test("a reconnected client retries its subscription after a pause if the node answers `handler-failed`", async () => {
  const clock = new SimClock();
  const node = new FakeNode();
  const client = await node.connect({ clock, reconnect: true });
  await clock.advance(1);
  const room = client.channel("news");
  const events: string[] = [];
  room.on("subscribed", () => void events.push("subscribed"));
  room.on("removed", ({ code }) => void events.push(code));
  const subscribed = room.subscribe();
  await accept(() => node.sockets[0]);
  await subscribed;
  node.sockets[0]?.lose(1006);
  await clock.advance(1_000);
  const [first] = subscriptions(node.sockets[1]);
  node.sockets[1]?.say(encodeReply(first?.number ?? 0, new FlotillaError("handler-failed", "no database")));
  await clock.advance(100);
  expect(subscriptions(node.sockets[1])).toHaveLength(1);
  await clock.advance(10_000);
  await accept(() => node.sockets[1], 2);
  await until("the second subscription", () => events.length === 2);
  expect(events).toEqual(["subscribed", "subscribed"]);
  client.close();
});

test("the pause before a subscription is retried doubles with each failure, up to a limit, until it is granted", async () => {
  const clock = new SimClock();
  const node = new FakeNode();
  const random = { ...systemRandom, float: () => 0.5 };
  const client = await node.connect({ clock, random, reconnect: true });
  await clock.advance(1);
  const subscribed = client.channel("news").subscribe();
  await accept(() => node.sockets[0]);
  await subscribed;
  const pauses: number[] = [];
  for (const failures of [6, 1]) {
    node.sockets.at(-1)?.lose(1006);
    await clock.advance(1_000);
    const socket = node.sockets.at(-1);
    for (let count = 1; count <= failures; count++) {
      const failedAt = clock.now();
      const number = subscriptions(socket).at(-1)?.number ?? 0;
      socket?.say(encodeReply(number, new FlotillaError("handler-failed", "no database")));
      await clock.runUntil(() => subscriptions(socket).length > count);
      pauses.push(clock.now() - failedAt);
    }
    await accept(() => socket, failures + 1);
    await clock.advance(1);
  }
  client.close();
  expect(pauses).toEqual([3_000, 6_000, 12_000, 24_000, 48_000, 48_000, 3_000]);
});

test("adding a `join` listener to a subscribed channel does not emit `subscribed` again", async () => {
  const { client, socket } = await connected();
  const room = client.channel("news");
  let count = 0;
  room.on("subscribed", () => void count++);
  const subscribed = room.subscribe();
  await accept(() => socket);
  await subscribed;
  room.on("join", () => {});
  await accept(() => socket, 2);
  await new Promise((resolve) => setTimeout(resolve, 1));
  expect(count).toBe(1);
  client.close();
});

test("if `authorize` fails after a `join` listener was added, the client retries and emits `subscribed` again", async () => {
  const clock = new SimClock();
  const node = new FakeNode();
  const client = await node.connect({ clock });
  await clock.advance(1);
  const [socket] = node.sockets;
  const room = client.channel("news");
  const subscribed = room.subscribe();
  await accept(() => socket);
  await subscribed;
  const events: string[] = [];
  room.on("subscribed", () => void events.push("subscribed"));
  room.on("removed", ({ code }) => void events.push(code));
  room.on("join", () => {});
  socket?.say(encodeReply(2, new FlotillaError("handler-failed", "no database")));
  await clock.runUntil(() => subscriptions(socket).length === 3);
  await accept(() => socket, 3);
  await clock.advance(1);
  client.close();
  expect(events).toEqual(["subscribed"]);
});

test("a late reply causes no `subscribed` event if the node has refused a newer subscribe request", async () => {
  const { clock, node, client, room } = await disconnected();
  let events = 0;
  room.on("subscribed", () => void events++);
  await clock.runUntil(() => subscriptions(node.sockets[1]).length === 1);
  const socket = node.sockets[1];
  room.on("join", () => {});
  socket?.say(encodeReply(3, new FlotillaError("handler-failed", "the node is overloaded")));
  socket?.say(encodeReply(2, ""));
  await clock.runUntil(() => subscriptions(socket).length === 3);
  const eventsBeforeRetry = events;
  await accept(() => socket, 3);
  await clock.advance(1);
  client.close();
  expect([eventsBeforeRetry, events]).toEqual([0, 1]);
});

test("a client unsubscribes if one of two concurrent subscribe requests for a channel fails", async () => {
  const { client, socket } = await connected();
  const room = client.channel("news");
  const subscribed = codeOf(room.subscribe());
  room.on("join", () => {});
  socket.say(encodeReply(1, new FlotillaError("handler-failed", "no database")));
  expect(await subscribed).toBe("handler-failed");
  client.close();
  expect((socket.frames.at(-1) as RequestFrame).topic).toBe(TOPIC.unsubscribe);
});

test("publish() rejects and sends nothing if the channel name is too long", async () => {
  const { client, socket } = await connected();
  expect(await codeOf(client.channel("x".repeat(300)).publish("hi"))).toBe("invalid-option");
  expect(socket.frames).toEqual([]);
  client.close();
});

describe("repeated publications", () => {
  function broadcast(socket: FakeSocket, origin: number, number: number): void {
    const info = { connectionId: null, userId: null, time: 0 };
    const head = encodePublicationHead({ origin, number, channel: "", info }, true);
    socket.say(concatBytes(head, utf8(`${origin}/${number}`)));
  }

  test("a client drops duplicate and out-of-order publications from the same node", async () => {
    const { client, socket, messages } = await connected();
    for (const number of [5, 5, 4, 9]) broadcast(socket, 1, number);
    broadcast(socket, 2, 1);
    expect(messages).toEqual(["1/5", "1/9", "2/1"]);
    client.close();
  });

  test("a client tracks a limited number of publishing nodes, and forgets the one that has been silent longest", async () => {
    const { client, socket, messages } = await connected();
    for (let origin = 1; origin <= ORIGINS_MAX; origin++) broadcast(socket, origin, 1);
    broadcast(socket, 1, 2);
    broadcast(socket, ORIGINS_MAX + 1, 1);
    messages.length = 0;
    for (const origin of [1, 3, 2]) broadcast(socket, origin, 1);
    expect(messages).toEqual(["2/1"]);
    client.close();
  });
});

test("members() and publish() refuse invalid options with `invalid-option`", async () => {
  const { client, socket } = await connected();
  const room = client.channel("news");
  const codes = [null, { signal: 1 }, { signal: false }].flatMap((options) => [
    codeOf(room.members(options as never)),
    codeOf(room.publish("hi", options as never)),
  ]);
  expect([await Promise.all(codes), socket.frames]).toEqual([new Array(6).fill("invalid-option"), []]);
  client.close();
});

test("a publication that is neither text nor a Uint8Array is refused", async () => {
  const { client, socket } = await connected();
  const codes = [new Uint8Array([1, 2]).buffer, { text: "hi" }].map((data) =>
    codeOf(client.channel("news").publish(data as never))
  );
  client.close();
  expect([await Promise.all(codes), socket.frames]).toEqual([["invalid-option", "invalid-option"], []]);
});

test("a `missed` frame causes no `subscribed` event while the subscription is still pending", async () => {
  const { client, socket } = await connected();
  const room = client.channel("news");
  let count = 0;
  room.on("subscribed", () => void count++);
  void room.subscribe();
  const arrived = new Promise((resolve) => client.on("message", resolve));
  socket.say(encodeMissed());
  socket.say("the earlier frame has arrived");
  await arrived;
  expect(count).toBe(0);
  client.close();
});

describe("a `skipped` frame", () => {
  /** Returns a subscribed client, whose `subscribed` listener calls `members()` `loads` times. */
  async function watching(loads: number) {
    const clock = new SimClock();
    // The node accepts only the first connection.
    const node: FakeNode = new FakeNode((socket) => void (node.sockets.length === 1 && welcome(socket)));
    const client = await node.connect({ clock, reconnect: true });
    await clock.advance(1);
    const socket = node.sockets[0] as FakeSocket;
    const room = client.channel("room");
    const times: number[] = [];
    room.on("subscribed", () => {
      times.push(clock.now());
      for (let count = 0; count < loads; count++) room.members().catch(() => {});
    });
    await Promise.all([room.subscribe(), accept(() => socket)]);
    return { clock, socket, room, times, [Symbol.dispose]: () => client.close() };
  }

  test("causes no `subscribed` event while the listener of the last one waits for its first list", async () => {
    using it = await watching(1);
    it.socket.say(encodeSkipped("room"));
    it.socket.say(encodeReply(2, "[]"));
    await it.clock.advance(5_000);
    expect(it.times).toHaveLength(1);
  });

  test("causes a `subscribed` event if it follows that first list", async () => {
    using it = await watching(2);
    it.socket.say(encodeReply(2, "[]"));
    it.socket.say(encodeSkipped("room"));
    await it.clock.advance(1);
    expect(it.times).toHaveLength(2);
  });

  test("causes a `subscribed` event if the list was not requested by a `subscribed` listener", async () => {
    using it = await watching(0);
    it.room.members().catch(() => {});
    it.socket.say(encodeSkipped("room"));
    await it.clock.advance(1);
    expect(it.times).toHaveLength(2);
  });

  test("causes no `subscribed` event once the connection is lost", async () => {
    using it = await watching(0);
    for (let count = 0; count < 2; count++) {
      it.socket.say(encodeSkipped("room"));
      await it.clock.advance(1);
    }
    // The second reload is still waiting.
    it.socket.lose(1006);
    await it.clock.advance(10_000);
    expect(it.times).toHaveLength(2);
  });

  test("causes `subscribed` events at growing intervals, and at once again after a quiet time", async () => {
    using it = await watching(0);
    for (let seconds = 0; seconds < 120; seconds++) {
      it.socket.say(encodeSkipped("room"));
      await it.clock.advance(1_000);
    }
    const pongs = every(it.clock, 1_000, () => it.socket.say(encodePong()));
    const lastFrameAt = it.clock.now() - 1_000;
    await it.clock.advance(300_000);
    pongs.cancel();
    expect(it.times.length).toBeLessThan(12);
    expect(it.times.at(-1)).toBeGreaterThanOrEqual(lastFrameAt);
    it.times.length = 0;
    for (const ms of [1, 5_000]) {
      it.socket.say(encodeSkipped("room"));
      await it.clock.advance(ms);
    }
    expect(it.times).toHaveLength(2);
  });
});

describe("members() ignores a `join` whose `leave` the node may have dropped", () => {
  const ann: Member = { connectionId: "ann", userId: null, info: null, nodeId: "n1", joinedAt: 0 };
  const join = encodePresence("room", "join", JSON.stringify(ann));

  /** Returns a client that has subscribed to `room` with its first request. */
  async function subscriber() {
    const { client, socket } = await connected();
    const room = client.channel("room");
    await Promise.all([room.subscribe(), accept(() => socket)]);
    return { client, socket, room };
  }

  test.each([
    ["missed", encodeMissed()],
    ["skipped", encodeSkipped("room")],
    ["removed", encodeRemoved("room")],
    ["goodbye", encodeGoodbye(null)],
  ])("if a `%s` frame follows", async (_kind, frame) => {
    const { client, socket, room } = await subscriber();
    const members = room.members();
    for (const each of [join, frame, encodeReply(2, "[]")]) socket.say(each);
    expect(await members).toEqual([]);
    client.close();
  });

  test("if the client has unsubscribed, even if the node confirms that after 15 seconds", async () => {
    const clock = new SimClock();
    const node = new FakeNode();
    await using client = await node.connect({ clock });
    const room = client.channel("room");
    void room.unsubscribe();
    await clock.advance(15_000);
    const members = room.members();
    for (const each of [join, encodeReply(1, ""), encodeReply(2, "[]")]) node.sockets[0]?.say(each);
    await clock.advance(1);
    expect(await members).toEqual([]);
  });

  test.each(["unauthorized", "handler-failed"] as const)(
    "if a subscribe request fails with `%s`",
    async (code) => {
      const { client, socket, room } = await subscriber();
      // The first listener causes another subscribe request.
      room.on("join", () => {});
      const members = room.members();
      const refusal = encodeReply(2, new FlotillaError(code, "no"));
      for (const each of [join, refusal, encodeReply(3, "[]")]) socket.say(each);
      expect(await members).toEqual([]);
      client.close();
    },
  );
});

test("after a reconnect, a `missed` frame causes no `subscribed` event until the client has resubscribed", async () => {
  const clock = new SimClock();
  const node = new FakeNode();
  const client = await node.connect({ clock, reconnect: true });
  await clock.advance(1);
  const room = client.channel("news");
  const subscribed = room.subscribe();
  await accept(() => node.sockets[0]);
  await subscribed;
  let count = 0;
  room.on("subscribed", () => void count++);
  const countAfterMissed = async (): Promise<number> => {
    await clock.advance(1);
    node.sockets[1]?.say(encodeMissed());
    await clock.advance(1);
    return count;
  };
  node.sockets[0]?.lose(1006);
  await clock.advance(1_000);
  const inFlight = await countAfterMissed();
  const [first] = subscriptions(node.sockets[1]);
  node.sockets[1]?.say(encodeReply(first?.number ?? 0, new FlotillaError("handler-failed", "no database")));
  const inPause = await countAfterMissed();
  await clock.advance(5_000);
  await accept(() => node.sockets[1], 2);
  const granted = await countAfterMissed();
  client.close();
  expect({ inFlight, inPause, granted }).toEqual({ inFlight: 0, inPause: 0, granted: 2 });
});

test("the result of members() reflects the joins and leaves that arrive together with the node's reply", async () => {
  const { client, socket } = await connected();
  const member = (connectionId: string, userId: string | null): Member => (
    { connectionId, userId, info: null, nodeId: "n1", joinedAt: 0 }
  );
  const ann = [member("a1", "ann"), member("a2", "ann")] as const;
  const bob = [member("b1", "bob"), member("b2", "bob")] as const;
  const [guest, newcomer] = [member("bob", null), member("n", null)];
  const members = client.channel("room").members();
  socket.say(encodePresence("room", "leave", JSON.stringify(ann[0])));
  socket.say(encodePresence("room", "join", JSON.stringify(ann[0])));
  socket.say(encodeReply(1, JSON.stringify([...ann, ...bob, guest])));
  socket.say(encodePresence("room", "leave", JSON.stringify(bob[0])));
  socket.say(encodePresence("room", "join", JSON.stringify(newcomer)));
  expect(await members).toEqual([...ann, guest, newcomer]);
  client.close();
});

test.each([1, 2, 3, 4])(
  "a list from members() does not lose a `join` that arrives %d microtasks after the reply, as on Deno",
  async (microtasks) => {
    const { client, socket } = await connected();
    const ann: Member = { connectionId: "ann", userId: null, info: null, nodeId: "n1", joinedAt: 0 };
    const room = client.channel("room");
    const load = async (): Promise<Member[]> => await room.members();
    let shown: Member[] = [];
    room.on("join", (member) => shown = [...shown, member]);
    const loaded = load().then((members) => shown = members);
    socket.say(encodeReply(1, "[]"));
    for (let count = 0; count < microtasks; count++) await Promise.resolve();
    socket.say(encodePresence("room", "join", JSON.stringify(ann)));
    await loaded;
    expect(shown).toEqual([ann]);
    client.close();
  },
);

test.each([
  ["the reply to unsubscribe() comes just before", [encodeReply(1, "")], []],
  ["a `goodbye` comes just after", [], [encodeGoodbye(null)]],
])("members() applies a `join` that follows its reply, even if %s them", async (_case, before, after) => {
  const { client, socket } = await connected();
  const ann: Member = { connectionId: "ann", userId: null, info: null, nodeId: "n1", joinedAt: 0 };
  const room = client.channel("room");
  void room.unsubscribe();
  const members = room.members();
  // Node delivers all frames of a TCP chunk without running microtasks in between.
  for (
    const frame of [
      ...before,
      encodeReply(2, "[]"),
      encodePresence("room", "join", JSON.stringify(ann)),
      ...after,
    ]
  ) {
    socket.say(frame);
  }
  expect(await members).toEqual([ann]);
  client.close();
});

test("pending calls of members() do not each process every presence event", async () => {
  const { client, socket } = await connected();
  const room = client.channel("room");
  let leaves = 0;
  let reads = 0;
  room.on("leave", (member) => {
    const { userId } = member;
    Object.defineProperty(member, "userId", { get: () => (reads++, userId) });
    room.members().catch(() => {});
    leaves++;
  });
  // Such a burst occurs when a node dies.
  for (let index = 0; index < 100; index++) {
    const member = { connectionId: `${index}`, userId: `${index}`, info: null, nodeId: "a", joinedAt: 0 };
    socket.say(encodePresence("room", "leave", JSON.stringify(member)));
  }
  await until("all events", () => leaves === 100);
  client.close();
  expect(reads).toBeLessThan(1_000);
});

test("members() waits as long as timeoutMs for a list that arrives slowly", async () => {
  const clock = new SimClock();
  const node = new FakeNode();
  await using client = await node.connect({ clock });
  const members = codeOf(client.channel("room").members({ timeoutMs: 60_000 }));
  await clock.advance(40_000);
  node.sockets[0]?.say(encodeReply(1, "[]"));
  await clock.advance(0);
  expect(await members).toBe("resolved");
});

test("members() ignores presence events from before a reconnect", async () => {
  const clock = new SimClock();
  const node = new FakeNode();
  const client = await node.connect({ clock, reconnect: true });
  await clock.advance(1);
  const ann: Member = { connectionId: "ann", userId: null, info: null, nodeId: "n1", joinedAt: 0 };
  const members = client.channel("room").members();
  node.sockets[0]?.say(encodePresence("room", "leave", JSON.stringify(ann)));
  node.sockets[0]?.say(encodePresence("room", "join", JSON.stringify({ ...ann, connectionId: "bob" })));
  node.sockets[0]?.lose(1006);
  await clock.advance(1_000);
  node.sockets[1]?.say(encodeReply(1, JSON.stringify([ann])));
  await clock.advance(0);
  expect(await members).toEqual([ann]);
  client.close();
});

test("a list from members() omits somebody who left just before a reconnect", async () => {
  const clock = new SimClock();
  // Holds back the timer with which members() waits for the next turn, as a browser does in a hidden tab.
  let slackMs = 0;
  const timer: SimClock["timer"] = (ms, call) => clock.timer(ms + slackMs, call);
  const node = new FakeNode();
  const slack = { now: () => clock.now(), wallTime: () => clock.wallTime(), timer };
  const client = await node.connect({ clock: slack, reconnect: true });
  await clock.advance(1);
  const ann: Member = { connectionId: "ann", userId: null, info: null, nodeId: "n1", joinedAt: 0 };
  const members = client.channel("room").members();
  slackMs = 1_000;
  node.sockets[0]?.say(encodeReply(1, JSON.stringify([ann])));
  node.sockets[0]?.say(encodePresence("room", "leave", JSON.stringify(ann)));
  await clock.advance(0);
  slackMs = 0;
  node.sockets[0]?.lose(1006);
  await clock.advance(1_000);
  expect([node.sockets.length, await members]).toEqual([2, []]);
  client.close();
});

test("a client's limit on pending requests does not block resubscribing or unsubscribing", async () => {
  const { clock, node, client, room } = await disconnected();
  for (let count = 0; count < 10_000; count++) void codeOf(room.publish("x"));
  expect(await codeOf(room.publish("x"))).toBe("backpressure");
  await clock.advance(1_000);
  expect(subscriptions(node.sockets[1])).toHaveLength(1);
  void room.unsubscribe();
  expect(node.sockets[1]?.frames.at(-1)).toMatchObject({ topic: TOPIC.unsubscribe });
  client.close();
});

describe("while 20,000 requests are waiting", () => {
  /** Returns a client that is subscribed to `news`, and has reached its limit on pending requests. */
  async function overloaded(): ReturnType<typeof connected> {
    const { client, socket, ...rest } = await connected();
    await Promise.all([client.channel("news").subscribe(), accept(() => socket)]);
    for (let count = 0; count < 20_000; count++) void client.channel(`room:${count}`).subscribe();
    return { client, socket, ...rest };
  }

  test("unsubscribe() still reaches the node", async () => {
    const { client, socket } = await overloaded();
    void client.channel("news").unsubscribe();
    client.close();
    expect(socket.frames.at(-1)).toMatchObject({ topic: TOPIC.unsubscribe, data: "news" });
  });

  test("a client that emits `removed` because it cannot ask for presence also unsubscribes", async () => {
    const { client, socket } = await overloaded();
    const room = client.channel("news");
    room.on("join", () => {});
    const { code } = await new Promise<FlotillaError>((resolve) => room.on("removed", resolve));
    client.close();
    expect(code).toBe("backpressure");
    expect(socket.frames.at(-1)).toMatchObject({ topic: TOPIC.unsubscribe, data: "news" });
  });

  test("a client that emits `removed` because it cannot retry a subscription also unsubscribes", async () => {
    const { clock, node, client, room } = await disconnected();
    await clock.advance(1_000);
    const socket = node.sockets[1];
    socket?.say(encodeReply(2, new FlotillaError("handler-failed", "no database")));
    // Adding a `join` listener sends a new subscribe request. The node accepts it before the retry is due.
    room.on("join", () => {});
    await accept(() => socket, 2);
    const codes: string[] = [];
    room.on("removed", ({ code }) => void codes.push(code));
    for (let count = 0; count < 20_000; count++) void client.channel(`room:${count}`).subscribe();
    await clock.runUntil(() => codes.length > 0);
    client.close();
    expect(codes).toEqual(["backpressure"]);
    expect(socket?.frames.at(-1)).toMatchObject({ topic: TOPIC.unsubscribe, data: "news" });
  });
});

test("subscribe() no longer asks for presence after the `join` listener is removed", async () => {
  const { client, socket } = await connected();
  const room = client.channel("news");
  const stop = room.on("join", () => {});
  const subscribed = codeOf(room.subscribe());
  socket.say(encodeReply(1, new FlotillaError("unauthorized", "no presence")));
  expect(await subscribed).toBe("unauthorized");
  stop();
  void room.subscribe();
  client.close();
  expect(subscriptions(socket).map(({ data }) => decodeSubscribe(String(data)).presence)).toEqual([
    true,
    false,
  ]);
});

test("a client that has removed its `join` listener does not ask for presence after a reconnect", async () => {
  const clock = new SimClock();
  const node = new FakeNode();
  const client = await node.connect({ clock, reconnect: true });
  await clock.advance(1);
  const room = client.channel("news");
  const stop = room.on("join", () => {});
  await Promise.all([room.subscribe(), accept(() => node.sockets[0])]);
  stop();
  node.sockets[0]?.lose(1006);
  await clock.advance(1_000);
  // Adding a `join` listener makes the client request presence events again.
  room.on("join", () => {});
  client.close();
  const requests = subscriptions(node.sockets[1]);
  expect(requests.map(({ data }) => decodeSubscribe(String(data)).presence)).toEqual([false, true]);
});

test("clients and channels do not look like plain objects, which Vue's ref() would wrap in a Proxy", async () => {
  const { client } = await connected();
  const types = [client, client.channel("room")].map((each) => Object.prototype.toString.call(each));
  client.close();
  expect(types).toEqual(["[object FlotillaClient]", "[object ClientChannel]"]);
});
