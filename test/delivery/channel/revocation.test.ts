/** Tests how a client loses its rights while `authenticate` or a handshake is still in progress. */
import { describe, expect, test } from "bun:test";
import { acceptor, flotillaRoutes, type Identity } from "../../../mod.ts";
import {
  encodePublish,
  encodeRenewal,
  encodeRequest,
  encodeSubscribe,
  SUBPROTOCOL,
  TOPIC,
} from "../../../src/protocol/sdk/frames.ts";
import type { SocketEvents } from "../../../src/lib/net/socket.ts";
import type { OpenSocket } from "../../../src/server/sockets/contract.ts";
import { FakeSink } from "../../support/fake_sink.ts";
import { openClient } from "../../support/open_client.ts";
import { SimCluster, type SimClusterNode } from "../../support/sim_cluster.ts";
import { longTest } from "../../support/long_test.ts";

interface World extends AsyncDisposable {
  readonly sim: SimCluster;
  readonly a: SimClusterNode;
  readonly b: SimClusterNode;
}

async function world(): Promise<World> {
  const sim = new SimCluster(7);
  const [a, b] = [await sim.node("a"), await sim.node("b")];
  await sim.whole();
  await sim.clock.runUntil(() => a.cluster.ready && b.cluster.ready, 10_000);
  return { sim, a, b, [Symbol.asyncDispose]: () => sim.stop() };
}

/**
 * Starts the handshake of an SDK client, and resolves with a function that opens its socket. Each call of
 * `authenticate` returns the next of `identities`.
 */
async function handshake(
  node: SimClusterNode,
  ...identities: (Identity | Promise<Identity>)[]
): Promise<() => { sink: FakeSink; events: SocketEvents }> {
  const upgraded = Promise.withResolvers<OpenSocket>();
  const flotilla = {
    remote: { address: "127.0.0.1", port: 1 },
    loopbackOnly: true,
    messageBytes: 1_000,
    refusal: () => undefined,
    upgrade(open: OpenSocket): Response {
      upgraded.resolve(open);
      return new Response();
    },
  };
  const headers = { upgrade: "websocket", "sec-websocket-protocol": SUBPROTOCOL };
  await flotillaRoutes(node.cluster, {
    authenticate: () => identities.shift() ?? null,
    authorize: () => false,
  })
    .fetch(new Request("http://localhost/ws", { headers }), { flotilla });
  const open = await upgraded.promise;
  return () => {
    const sink = Object.assign(new FakeSink(node.clock), { terminate: () => {} });
    return { sink, events: open(sink) };
  };
}

describe("user().close()", () => {
  test("user().close() refuses a client whose authenticate is still running, on any node", async () => {
    await using it = await world();
    const { sim, a, b } = it;
    const eve = Promise.withResolvers<Identity>();
    const handshakes = [handshake(a, eve.promise), handshake(b, eve.promise)];
    await sim.clock.advance(1);
    expect(await sim.settle(a.cluster.user("eve").close(4_321, "banned"))).toBe(0);
    eve.resolve({ userId: "eve" });
    for (const open of await Promise.all(handshakes)) {
      expect(open().sink.closedWith).toEqual({ code: 4_321, reason: "banned" });
    }
    expect(await sim.settle(b.cluster.user("eve").connections())).toEqual([]);
  });

  test("user().close() refuses a stalled handshake, but not a later one or that of another user", async () => {
    await using it = await world();
    const { a } = it;
    const handshakes = [await handshake(a, { userId: "eve" }), await handshake(a, { userId: "ann" })];
    await it.sim.settle(a.cluster.user("eve").close());
    handshakes.push(await handshake(a, { userId: "eve" }));
    expect(handshakes.map((open) => open().sink.closedWith?.code)).toEqual([1_000, undefined, undefined]);
  });

  test("a user has to connect again if the node has forgotten a close() that arrived during the handshake", async () => {
    await using it = await world();
    const { sim, a, b } = it;
    await sim.settle(b.cluster.shutdown());
    await sim.clock.runUntil(() => a.events.includes("down b left"));
    const handshakes = [await handshake(a, { userId: "0" }), await handshake(a, {})];
    await sim.settle(Promise.all(Array.from({ length: 10_001 }, (_, id) => a.cluster.user(`${id}`).close())));
    handshakes.push(await handshake(a, { userId: "0" }));
    expect(handshakes.map((open) => open().sink.closedWith?.code)).toEqual([1_011, undefined, undefined]);
  });

  test("a slow node without connections of the user delays close() only briefly, and still applies it", async () => {
    await using it = await world();
    const { sim, a, b } = it;
    a.connect("1", Infinity, { userId: "eve" });
    const open = await handshake(b, { userId: "eve" });
    sim.hub.setFaults({ latencyMs: 1_000 });
    const start = sim.clock.now();
    expect(await sim.settle(a.cluster.user("eve").close())).toBe(1);
    expect(sim.clock.now() - start).toBeLessThan(1_000);
    await sim.clock.advance(4_000);
    expect(open().sink.closedWith?.code).toBe(1_000);
  });

  test("each call of a burst counts its own user's connections, also those that its node does not know yet", async () => {
    await using it = await world();
    const { sim, a, b } = it;
    b.connect("known", Infinity, { userId: "3" });
    await sim.clock.advance(10);
    const tabs = ["150", "7", "150"].map((userId, tab) => b.connect(`${tab}`, Infinity, { userId }));
    const closing = Array.from({ length: 200 }, (_, id) => a.cluster.user(`${id}`).close(4_000 + id));
    const counts = Object.entries(await sim.settle(Promise.all(closing))).filter(([, count]) => count > 0);
    expect(counts).toEqual([["3", 1], ["7", 1], ["150", 2]]);
    expect(tabs.map(({ closedWith }) => closedWith?.code)).toEqual([4_150, 4_007, 4_150]);
  });

  test("closing 10,000 offline users does not prevent closing a connected user", async () => {
    await using it = await world();
    const { sim, a, b } = it;
    b.connect("1", Infinity, { userId: "eve" });
    await sim.clock.advance(10);
    for (let id = 0; id < 10_000; id++) a.cluster.user(`${id}`).close().catch(() => {});
    expect(await sim.settle(a.cluster.user("eve").close())).toBe(1);
  });
});

describe("remove()", () => {
  test("a renewal that began before remove() grants all its channels except the removed ones", async () => {
    await using it = await world();
    const { sim, a } = it;
    const eve = { connectionId: "eve", expiresAt: a.clock.wallTime() + 1_000 };
    const renewed = { ...eve, expiresAt: eve.expiresAt + 9_000, channels: { old: {}, new: {}, other: {} } };
    const slow = Promise.withResolvers<Identity>();
    const { events } = (await handshake(a, { ...eve, channels: { old: {} } }, slow.promise, renewed))();
    const request = {
      ageMs: 0,
      sender: new Uint8Array(12),
      topic: TOPIC.subscribe,
      data: encodeSubscribe("old"),
    };
    let number = 0;
    /** Subscribes to `old`, and returns the number of members of each channel. */
    const counts = async (): Promise<number[]> => {
      await sim.clock.advance(10);
      events.message(encodeRequest({ ...request, number: ++number }));
      await sim.clock.advance(10);
      const lists = Object.keys(renewed.channels).map((name) => a.cluster.channel(name).members());
      return (await sim.settle(Promise.all(lists))).map(({ length }) => length);
    };
    await sim.clock.advance(800);
    events.message(encodeRenewal({}));
    for (const name of ["old", "new"]) await sim.settle(a.cluster.channel(name).remove("eve"));
    slow.resolve(renewed);
    expect(await counts()).toEqual([0, 0, 1]);
    events.message(encodeRenewal({}));
    expect(await counts()).toEqual([1, 1, 1]);
  });

  test("a renewal can grant a channel that an overlapping earlier renewal has withdrawn", async () => {
    await using it = await world();
    const { sim, a } = it;
    const eve = { connectionId: "eve", expiresAt: a.clock.wallTime() + 100_000 };
    const member = { ...eve, channels: { news: {} } };
    const slow = Promise.withResolvers<Identity>();
    const { events } = (await handshake(a, member, eve, slow.promise))();
    await sim.clock.advance(80_000);
    events.message(encodeRenewal({}));
    events.message(encodeRenewal({}));
    await sim.clock.advance(10);
    expect(await sim.settle(a.cluster.channel("news").members())).toHaveLength(0);
    slow.resolve(member);
    await sim.clock.advance(10);
    expect(await sim.settle(a.cluster.channel("news").members())).toHaveLength(1);
  });
});

longTest(
  "if authenticate answers 1,000 renewals at once, a node applies them over several turns",
  async () => {
    await using it = await world();
    const { sim, a } = it;
    const database = Promise.withResolvers<void>();
    const ids = Array.from({ length: 1_000 }, (_, index) => `${index}`);
    const clients = [];
    for (const connectionId of ids) {
      const renewed = database.promise.then(() => ({ connectionId, channels: { news: {} } }));
      clients.push((await handshake(a, { connectionId, expiresAt: a.clock.wallTime() + 1_000 }, renewed))());
    }
    await sim.clock.advance(600);
    for (const { events } of clients) events.message(encodeRenewal({}));
    const subscribers = (): number =>
      ids.filter((id) => a.cluster.node.channels.isSubscribed(id, "news")).length;
    const inFirstTurn = new Promise((resolve) => a.clock.timer(0, () => resolve(subscribers())));
    database.resolve();
    expect(await sim.settle(inFirstTurn)).toBeLessThan(700);
    await sim.clock.runUntil(() => subscribers() === 1_000);
  },
);

test("an identity whose getter throws is refused, in a handshake and in a renewal", async () => {
  await using it = await world();
  const { sim, a } = it;
  const broken = {
    get userId(): string {
      throw new Error("the token has no subject");
    },
  };
  const renewing = (await handshake(a, { userId: "eve", expiresAt: a.clock.wallTime() + 1_000 }, broken))();
  await sim.clock.advance(600);
  renewing.events.message(encodeRenewal({}));
  await sim.clock.advance(600);
  expect(renewing.sink.closedWith).toEqual({ code: 4_001, reason: "expired" });
  expect((await handshake(a, broken))().sink.closedWith?.code).toBe(1_011);
});

test("a renewal with invalid tags does not extend a client's session", async () => {
  await using it = await world();
  const { sim, a } = it;
  const expiring = { userId: "eve", expiresAt: a.clock.wallTime() + 1_000 };
  const renewing = (await handshake(a, expiring, { userId: "eve", tags: { tenant: 42 as never } }))();
  await sim.clock.advance(600);
  renewing.events.message(encodeRenewal({}));
  await sim.clock.advance(600);
  expect(renewing.sink.closedWith).toEqual({ code: 4_001, reason: "expired" });
});

test("an identity is refused if its channels are an array, a Map, a Set or a promise", async () => {
  await using it = await world();
  const news = { news: {} };
  for (
    const channels of [["news"], new Map(Object.entries(news)), new Set(["news"]), Promise.resolve(news)]
  ) {
    expect((await handshake(it.a, { channels } as never))().sink.closedWith?.code).toBe(1_011);
  }
});

test("a client cannot renew anonymously after the application has signed it out by changing its identity", async () => {
  await using it = await world();
  const { sim, a } = it;
  const session: { userId?: string; expiresAt: number } = {
    userId: "eve",
    expiresAt: a.clock.wallTime() + 1_000,
  };
  const { sink, events } = (await handshake(a, session, { expiresAt: Infinity }))();
  delete session.userId;
  await sim.clock.advance(600);
  events.message(encodeRenewal({}));
  await sim.clock.advance(600);
  expect(sink.closedWith).toEqual({ code: 4_001, reason: "user-changed" });
});

test.each<[string, () => string | undefined]>([
  ["names another user", () => "bob"],
  ["has a userId that is too long", () => "x".repeat(3_000)],
  ["throws", () => {
    throw new Error("the session has ended");
  }],
])("a client publishes under its first userId even if its identity later %s", async (_, later) => {
  await using it = await world();
  const { sim, a, b } = it;
  const senders: unknown[] = [];
  b.cluster.channel("news").on("message", (_, { userId }) => senders.push(userId));
  await sim.clock.advance(100);
  let read = (): string | undefined => "eve";
  class Login {
    get userId(): string | undefined {
      return read();
    }
  }
  const client = openClient(a.cluster, "tab", { isSdk: true, identity: new Login() as Identity });
  read = later;
  const data = encodePublish("news", "hello");
  client.message(
    encodeRequest({ number: 1, ageMs: 0, sender: new Uint8Array(12), topic: TOPIC.publish, data }),
  );
  await sim.clock.advance(100);
  expect([senders, b.events]).toEqual([["eve"], ["up a"]]);
});

test("a client can renew its credentials even if a getter of its old identity has begun to throw", async () => {
  await using it = await world();
  const { sim, a } = it;
  const sessions = new Map([["old", { name: "eve" }]]);
  const old = {
    get userId(): string {
      return (sessions.get("old") as { name: string }).name;
    },
    expiresAt: a.clock.wallTime() + 1_000,
  };
  const { sink, events } = (await handshake(a, old, { userId: "eve" }))();
  sessions.clear();
  await sim.clock.advance(600);
  events.message(encodeRenewal({}));
  await sim.clock.advance(600);
  expect(sink.closedWith).toBeUndefined();
});

test("a client connects even if a getter of its identity has begun to throw when the socket opens", async () => {
  await using it = await world();
  const { a } = it;
  let isUpgraded = false;
  const open = await handshake(a, {
    userId: "eve",
    get channels(): Record<string, never> {
      // On Deno, a getter that reads the headers of the request throws after the upgrade.
      if (isUpgraded) throw new TypeError("Request closed");
      return {};
    },
  });
  isUpgraded = true;
  open();
  expect(await it.sim.settle(a.cluster.user("eve").connections())).toHaveLength(1);
});

test("a client keeps the info that authenticate returned, even if its getter throws when the socket opens", async () => {
  await using it = await world();
  const { sim, a } = it;
  let isUpgraded = false;
  const news = {
    get info(): string {
      if (isUpgraded) throw new TypeError("Request closed");
      return "Eve";
    },
  };
  const open = await handshake(a, { channels: { news } });
  isUpgraded = true;
  open();
  expect(await sim.settle(a.cluster.channel("news").members())).toMatchObject([{ info: "Eve" }]);
});

test("a client keeps the info that authenticate returned, even if that object changes before the socket opens", async () => {
  await using it = await world();
  const { sim, a } = it;
  const info = { name: "Eve" };
  const open = await handshake(a, { channels: { news: { info } } });
  info.name = "Ann";
  open();
  expect(await sim.settle(a.cluster.channel("news").members())).toMatchObject([{ info: { name: "Eve" } }]);
});

test("a client keeps the userId and channels that authenticate returned, even if they change before its socket opens", async () => {
  await using it = await world();
  const { sim, a } = it;
  const identity = { userId: "eve", channels: { news: {} } };
  const open = await handshake(a, identity);
  identity.userId = "ann";
  Object.assign(identity.channels, { secret: {} });
  open();
  expect(await sim.settle(a.cluster.channel("news").members())).toMatchObject([{ userId: "eve" }]);
  expect(await sim.settle(a.cluster.channel("secret").members())).toEqual([]);
});

test("acceptor() closes the socket with 1011 if a getter of the identity throws", async () => {
  await using it = await world();
  const codes: number[] = [];
  const webSocket = Object.assign(new EventTarget(), {
    readyState: 1,
    send() {},
    close: (code: number) => void codes.push(code),
  });
  acceptor(it.a.cluster)(webSocket as never, { headers: {} }, {
    get connectionId(): string {
      throw new Error("the token has no subject");
    },
  });
  expect(codes).toEqual([1_011]);
});

test("acceptor() refuses a URL that has many parameters with invalid percent-encoding", async () => {
  await using it = await world();
  const accept = acceptor(it.a.cluster);
  const codesFor = (url: string): number[] => {
    const codes: number[] = [];
    const webSocket = Object.assign(new EventTarget(), {
      readyState: 1,
      bufferedAmount: 0,
      send() {},
      close: (code: number) => void codes.push(code),
    });
    accept(webSocket as never, { url, headers: {} });
    webSocket.dispatchEvent(new Event("close"));
    return codes;
  };
  const urls = ["/ws?zoom=100%", `/ws?${"%C3%A4&".repeat(100)}`, `/ws?${"%ff&".repeat(100)}`];
  expect(urls.map(codesFor)).toEqual([[], [], [4_001]]);
});

test("a renewal grants its channels even if the `channels` getter of the old identity has begun to throw", async () => {
  await using it = await world();
  const { sim, a } = it;
  const sessions = new Map([["old", {} as Identity]]);
  const old = {
    get channels() {
      return (sessions.get("old") as Identity).channels;
    },
    expiresAt: a.clock.wallTime() + 1_000,
  };
  const { events } = (await handshake(a, old as Identity, { channels: { news: {} } }))();
  sessions.clear();
  await sim.clock.advance(600);
  events.message(encodeRenewal({}));
  await sim.clock.advance(600);
  expect(await sim.settle(a.cluster.channel("news").members())).toHaveLength(1);
});

test("a client can subscribe even if the `channels` getter of its identity has begun to throw", async () => {
  await using it = await world();
  const { sim, a } = it;
  const sessions = new Map([["eve", {} as Identity]]);
  class Login {
    get channels() {
      return (sessions.get("eve") as Identity).channels;
    }
  }
  const client = openClient(a.cluster, "tab", { isSdk: true, identity: new Login() as Identity });
  sessions.clear();
  const data = encodeSubscribe("news");
  client.message(
    encodeRequest({ number: 1, ageMs: 0, sender: new Uint8Array(12), topic: TOPIC.subscribe, data }),
  );
  await sim.clock.advance(100);
  expect(await sim.settle(a.cluster.channel("news").members())).toHaveLength(1);
});
