/** Tests a client's channel permissions when `authorize` is slow and credentials change. */
import { describe, expect, test } from "bun:test";
import { type ChannelAccess, type Identity, silentLogger } from "../../../mod.ts";
import {
  encodePublish,
  encodeRenew,
  encodeSubscribe,
  type RequestFrame,
  TOPIC,
} from "../../../src/protocol/sdk/frames.ts";
import { admissionOf, copyIdentity } from "../../../src/server/gateway/admission.ts";
import { SdkChannels } from "../../support/sdk_channels.ts";
import { Expiry } from "../../../src/server/gateway/expiry.ts";
import { sleep } from "../../../src/lib/clock.ts";
import { codeOf } from "../../support/code_of.ts";
import { FakeSink } from "../../support/fake_sink.ts";
import { SimClock } from "../../support/sim_clock.ts";
import { SimCluster, type SimClusterNode } from "../../support/sim_cluster.ts";
import { longTest } from "../../support/long_test.ts";

interface World extends AsyncDisposable {
  readonly sim: SimCluster;
  readonly node: SimClusterNode;
  readonly sink: FakeSink;
  readonly channels: SdkChannels;
  /** The errors that the node has logged. */
  readonly errors: string[];
  request(topic: number, data: string | Uint8Array): Promise<string>;
  members(name: string): Promise<string[]>;
}

/** A node with one client, `alice`. */
async function world(
  authorize: (access: ChannelAccess) => boolean | { info: unknown } | Promise<boolean>,
  identity: Identity = {},
): Promise<World> {
  const sim = new SimCluster(5);
  const errors: string[] = [];
  const logger = { ...silentLogger, error: (message: string) => void errors.push(message) };
  const node = await sim.node("a", { logger, channels: { "room:*": { presence: true } } });
  await sim.clock.runUntil(() => node.cluster.ready);
  const sink = node.connect("alice");
  const channels = new SdkChannels(node.cluster.node, authorize, "alice", sink, copyIdentity(identity));
  return {
    sim,
    node,
    sink,
    channels,
    errors,
    request(topic, data) {
      const frame: RequestFrame = {
        kind: "request",
        number: 1,
        ageMs: 0,
        sender: new Uint8Array(12),
        topic,
        data: data instanceof Uint8Array ? new Uint8Array(data) : data,
      };
      return channels.answer(frame);
    },
    async members(name) {
      const members = await sim.settle(node.cluster.channel(name).members());
      return members.map(({ connectionId }) => connectionId);
    },
    [Symbol.asyncDispose]: () => sim.stop(),
  };
}

const queryOf = (parameters: Record<string, string>): string => `${new URLSearchParams(parameters)}`;

/** Makes the credentials of the client `alice` expire in one second. Each renewal calls `authenticate`. */
function expiryOf(
  { node, sink, channels }: World,
  authenticate: (request: Request) => Identity | Promise<Identity>,
): Expiry {
  const { node: parts } = node.cluster;
  return new Expiry(Object.assign(sink, { terminate: () => {} }), {
    identity: copyIdentity({ connectionId: "alice", expiresAt: node.clock.wallTime() + 1_000 }),
    url: "ws://node.test/ws?app=1&app=2&token=first",
    headers: new Headers(),
    request: encodeRenew(),
    identify: async (request) => admissionOf(await authenticate(request), null, parts),
    renewed: (identity) => void channels.renewed(identity),
  }, parts);
}

describe("a client", () => {
  test.each([["handler-failed", 3_000], ["unauthorized", 3_000], ["handler-failed", 1]])(
    "gets `%s` over several turns if 3,000 requests for %d channels are refused at the same time",
    async (code, channels) => {
      const { promise: answer, resolve } = Promise.withResolvers<boolean>();
      await using it = await world(() => answer);
      const turns: number[] = [];
      let count = 0;
      const codes = Array.from({ length: 3_000 }, async (_, index) => {
        const refusal = await codeOf(it.channels.subscribe(`news:${index % channels}`));
        if (count++ === 0) it.node.clock.timer(0, () => void (turns.push(count), count = 0));
        return refusal;
      });
      await it.sim.clock.advance(1_000);
      if (code === "unauthorized") resolve(false);
      expect(new Set(await it.sim.settle(Promise.all(codes)))).toEqual(new Set([code]));
      await it.sim.clock.advance(1);
      expect(turns.length).toBeGreaterThan(1);
    },
  );

  test("authorize can read identity.userId even if userId is a getter", async () => {
    class Login {
      readonly #name = "eve";
      get userId(): string {
        return this.#name;
      }
    }
    await using it = await world(({ identity }) => identity.userId !== "eve", new Login());
    expect(await it.sim.settle(codeOf(it.channels.subscribe("news")))).toBe("unauthorized");
  });

  test("authorize can use the getters and methods that an application has added to an identity", async () => {
    class Login {
      readonly userId = "eve";
      readonly #roles = ["banned"];
      get banned(): boolean {
        return this.#roles.includes("banned");
      }
      has(role: string): boolean {
        return this.#roles.includes(role);
      }
    }
    const eve = Object.freeze(new Login());
    const refusals: ((login: Login) => boolean)[] = [
      (login) => login.banned,
      (login) => login.has("banned"),
      (login) => login instanceof Login && "banned" in login && "connectionId" in login,
    ];
    for (const refuses of refusals) {
      await using it = await world(({ identity }) => !refuses(identity as unknown as Login), eve);
      expect(await it.sim.settle(codeOf(it.channels.subscribe("news")))).toBe("unauthorized");
    }
  });

  test.each(["the identity", "the answer of authorize"])(
    "a client gets `handler-failed`, and not the application's error, if a getter of %s throws",
    async (where) => {
      const broken = {
        get info(): never {
          throw new Error("a secret");
        },
      };
      await using it =
        await (where === "the identity" ? world(() => true, broken as Identity) : world(() => broken));
      expect(await it.sim.settle(codeOf(it.channels.subscribe("news")))).toBe("handler-failed");
      expect(it.errors).toEqual(["refused a client: authorize failed"]);
    },
  );

  test("a client that unsubscribes while authorize is pending is not subscribed afterwards", async () => {
    const answer = Promise.withResolvers<boolean>();
    await using it = await world(() => answer.promise);
    const subscribing = it.request(TOPIC.subscribe, encodeSubscribe("news"));
    await it.request(TOPIC.unsubscribe, "news");
    answer.resolve(true);
    await it.sim.settle(subscribing);
    expect(await it.members("news")).toEqual([]);
  });

  // After a reconnect, the SDK sends its queued publications before its subscribe requests are answered.
  test.each<[string, boolean, string[]]>([
    ["a client receives its own publications if it sends them right after a subscribe request", true, [
      "1",
      "2",
    ]],
    ["a client can publish right after a subscribe request that authorize refuses", false, []],
  ])("%s", async (_, maySubscribe, received) => {
    await using it = await world(({ action }) => action === "publish" || maySubscribe);
    void codeOf(it.request(TOPIC.subscribe, encodeSubscribe("room:1", true)));
    const published = ["1", "2"].map((text) => it.request(TOPIC.publish, encodePublish("room:1", text)));
    await it.sim.settle(Promise.all(published));
    expect(it.sink.received).toEqual(received);
  });

  test("a publication and a member list do not overtake subscribe requests that are throttled", async () => {
    await using it = await world(() => true);
    for (let leaves = 0; leaves < 10; leaves++) {
      await it.sim.settle(it.channels.subscribe("room:1"));
      await it.request(TOPIC.unsubscribe, "room:1");
    }
    void it.request(TOPIC.subscribe, encodeSubscribe("room:1"));
    const published = it.request(TOPIC.publish, encodePublish("room:1", "1"));
    void it.request(TOPIC.subscribe, encodeSubscribe("room:1", true));
    const [list] = await it.sim.settle(Promise.all([it.request(TOPIC.members, "room:1"), published]));
    expect([it.sink.received.includes("1"), list.includes("alice")]).toEqual([true, true]);
  });

  // The SDK sends the second subscribe request when the application adds its first `join` listener.
  test("a member list does not overtake an earlier request for presence events, so that no `join` is lost", async () => {
    await using it = await world(({ action }) =>
      sleep(it.node.clock, action === "subscribe" ? 20 : 1).then(() => true)
    );
    await it.sim.settle(it.channels.subscribe("room:1"));
    void it.channels.renewed(copyIdentity({}));
    void it.request(TOPIC.subscribe, encodeSubscribe("room:1", true));
    const list = it.request(TOPIC.members, "room:1");
    await it.sim.clock.advance(10);
    it.node.connect("bob");
    await it.sim.settle(it.node.cluster.channel("room:1").add("bob"));
    await it.sim.clock.advance(100);
    expect(it.sink.received).toEqual([]);
    expect(await list).toContain("bob");
  });

  test("a subscribe request that fails late does not cancel the subscription made by a newer request", async () => {
    const answers = [new Promise<boolean>(() => {})];
    await using it = await world(() => answers.shift() ?? true);
    const first = codeOf(it.channels.subscribe("news"));
    await it.sim.settle(it.channels.renewed(copyIdentity({})));
    await it.sim.settle(it.channels.subscribe("news"));
    expect([await it.sim.settle(first), await it.members("news")]).toEqual(["handler-failed", ["alice"]]);
  });

  test("removing a client from a channel invalidates the authorization of its pending subscribe request", async () => {
    const maySee = Promise.withResolvers<boolean>();
    const mayReturn = Promise.withResolvers<boolean>();
    const answers = [true];
    await using it = await world(({ action }) =>
      action === "presence" ? maySee.promise : answers.shift() ?? mayReturn.promise
    );
    const first = it.channels.subscribe("room:1", true);
    await it.sim.clock.advance(1);
    it.channels.removedFrom("room:1", "application");
    const second = codeOf(it.channels.subscribe("room:1"));
    maySee.resolve(true);
    await it.sim.settle(first);
    expect(await it.members("room:1")).toEqual([]);
    mayReturn.resolve(false);
    expect(await second).toBe("unauthorized");
  });

  test.each<[string, Identity]>([
    ["authorize", {}],
    ["the identity", { channels: { "room:1": { info: "host" } } }],
  ])(
    "asking for presence events does not replace the `info` of add() with an older one from %s",
    async (_, identity) => {
      await using it = await world(() => ({ info: "host" }), identity);
      const room = it.node.cluster.channel("room:1");
      await it.sim.settle(it.channels.subscribe("room:1"));
      await it.sim.settle(room.add("alice", { info: "guest" }));
      await it.sim.settle(it.request(TOPIC.subscribe, encodeSubscribe("room:1", true)));
      expect(await room.members()).toMatchObject([{ info: "guest" }]);
      await it.sim.settle(it.channels.renewed(copyIdentity(identity)));
      expect(await room.members()).toMatchObject([{ info: "host" }]);
    },
  );

  test("a client loses its subscription if it requests presence events without permission", async () => {
    await using it = await world(({ action }) => action === "subscribe");
    await it.sim.settle(it.request(TOPIC.subscribe, encodeSubscribe("room:1")));
    expect(await codeOf(it.request(TOPIC.subscribe, encodeSubscribe("room:1", true)))).toBe(
      "unauthorized",
    );
    expect(await it.members("room:1")).toEqual([]);
  });

  longTest(
    "a node answers all concurrent requests of a client, even if the cache of `authorize` results overflows",
    async () => {
      const asked: string[] = [];
      await using it = await world(async ({ name }) => {
        asked.push(name);
        await sleep(it.node.clock, 10);
        return true;
      });
      const frames = Array.from({ length: 5_000 }, (_, index) => it.request(TOPIC.members, `${index}`));
      let answered = 0;
      for (const each of frames) void each.then(() => void answered++);
      await it.sim.clock.advance(5_000);
      expect([answered, asked.length]).toEqual([5_000, 5_000]);
    },
  );

  test("removals from another channel do not fail a client's requests if the cache of `authorize` results overflows", async () => {
    let calls = 0;
    await using it = await world(() => sleep(it.node.clock, 10).then(() => ++calls > 0));
    const { rightsBudget } = it.node.cluster.node.channels;
    rightsBudget.add(rightsBudget.bytesMax); // The client can now cache only 64 rights.
    const codes = Promise.all(Array.from({ length: 65 }, (_, n) => codeOf(it.channels.subscribe(`${n}`))));
    for (let removal = 0; removal < 30; removal++) {
      await it.sim.clock.advance(5);
      it.channels.removedFrom("other", "application");
    }
    expect([new Set(await it.sim.settle(codes)), calls]).toEqual([new Set(["resolved"]), 65]);
  });
});

test.each<[string, unknown]>([
  ["an empty array", []],
  ["an empty object", {}],
  ["a Response", new Response(null, { status: 403 })],
  ["an Error with the property info", Object.assign(new Error("no"), { info: 1 })],
  ["an object with more properties than info", { allowed: false, info: "banned" }],
])("a client is refused, and the node logs an error, if authorize returns %s", async (_, answer) => {
  await using it = await world(() => answer as boolean);
  expect(await codeOf(it.sim.settle(it.channels.subscribe("news")))).toBe("unauthorized");
  expect(it.errors).toEqual(["refused a client: authorize must return true, false or { info }"]);
});

test("a client cannot subscribe if the server has neither authorize nor the option `dev`", async () => {
  await using it = await world(() => true);
  const parts = { ...it.node.cluster.node, options: { ...it.node.cluster.node.options, dev: false } };
  const channels = new SdkChannels(parts, undefined, "alice", it.sink, copyIdentity({}));
  expect(await codeOf(it.sim.settle(channels.subscribe("news")))).toBe("unauthorized");
  expect(await it.members("news")).toEqual([]);
});

test("copyIdentity() stores an `info` only once if several channels have the same one", () => {
  const info = { name: "Eve" };
  const { channels } = copyIdentity({ channels: { a: { info }, b: { info: 1 }, c: { info }, d: {} } });
  const text = JSON.stringify(info);
  expect(channels).toEqual({ a: { info: text }, b: { info: "1" }, c: { info: text }, d: {} });
  expect(channels?.["c"]).toBe(channels?.["a"]);
});

describe("new credentials", () => {
  test.each<[string, () => Promise<boolean>]>([
    ["throws", () => Promise.reject(new Error("the database is down"))],
    ["hangs", () => new Promise(() => {})],
  ])(
    "a subscriber is closed with 1011 if authorize %s, however often it renews its credentials",
    async (_, fail) => {
      const answers = [true];
      await using it = await world(() => answers.shift() ?? fail());
      await it.sim.settle(it.channels.subscribe("news"));
      for (let renewal = 0; renewal < 3; renewal++) {
        void it.channels.renewed(copyIdentity({}));
        await it.sim.clock.advance(4_000);
      }
      expect(it.sink.closedWith?.code).toBe(1011);
    },
  );

  test("a late refusal from authorize for a closed connection does not affect the client's next connection", async () => {
    const answers = [Promise.resolve(true)];
    await using it = await world(() => answers.shift() ?? Promise.resolve(false));
    await it.sim.settle(it.channels.subscribe("news"));
    const late = Promise.withResolvers<boolean>();
    answers.push(late.promise);
    const renewing = it.channels.renewed(copyIdentity({}));
    it.node.cluster.unregisterConnection("alice", it.sink);
    late.resolve(false);
    expect(await codeOf(renewing)).toBe("resolved");
    answers.push(Promise.resolve(true));
    const next = it.node.connect("alice");
    await it.sim.settle(it.node.cluster.channel("news").add("alice"));
    await it.sim.settle(it.channels.renewed(copyIdentity({})));
    expect([await it.members("news"), next.closedWith]).toEqual([["alice"], undefined]);
  });

  test("a renewal updates a client's subscriptions to match the channels listed in the new credentials", async () => {
    await using it = await world(() => false, { channels: { old: {}, both: {} } });
    for (const name of ["old", "both"]) await it.sim.settle(it.channels.subscribe(name));
    await it.sim.settle(it.channels.renewed(copyIdentity({ channels: { both: {}, new: { info: 1 } } })));
    expect([await it.members("old"), await it.members("both"), await it.members("new")]).toEqual([
      [],
      ["alice"],
      ["alice"],
    ]);
  });

  test("a renewal subscribes the client to a new channel even if authenticate reuses its `channels` object", async () => {
    const channels = { removed: {} };
    await using it = await world(() => false, { channels });
    it.channels.removedFrom("removed", "application");
    it.channels.removedFrom("new", "application");
    await it.sim.settle(
      it.channels.renewed(copyIdentity({ channels: Object.assign(channels, { new: {} }) })),
    );
    expect([await it.members("new"), await it.members("removed")]).toEqual([["alice"], []]);
  });

  test("a client loses a forbidden subscription without waiting for authorize to check its other channels", async () => {
    await using it = await world(({ identity, name }) =>
      identity.tags === undefined || sleep(it.node.clock, 1_000).then(() => name !== "secret")
    );
    for (const name of ["a", "b", "secret"]) await it.sim.settle(it.channels.subscribe(name));
    void it.channels.renewed(copyIdentity({ tags: {} }));
    await it.sim.clock.advance(1_500);
    expect(await it.members("secret")).toEqual([]);
  });

  test.each([1, 2])(
    "%i concurrent renewals can replace one channel with another even if the client is at its channel limit",
    async (length) => {
      await using it: World = await world(({ identity, name }) =>
        identity.channels === undefined || name !== "0" || sleep(it.node.clock, 100).then(() => false)
      );
      await it.sim.settle(
        Promise.all(Array.from({ length: 1_000 }, (_, index) => it.channels.subscribe(`${index}`))),
      );
      const renew = (): Promise<void> => it.channels.renewed(copyIdentity({ channels: { new: {} } }));
      await it.sim.settle(Promise.all(Array.from({ length }, renew)));
      expect(await it.members("new")).toEqual(["alice"]);
    },
  );

  test("a node logs an error if renewed credentials list a channel that exceeds the client's channel limit", async () => {
    await using it = await world(() => true);
    await it.sim.settle(
      Promise.all(Array.from({ length: 1_000 }, (_, index) => it.channels.subscribe(`${index}`))),
    );
    await it.sim.settle(it.channels.renewed(copyIdentity({ channels: { new: {} } })));
    expect(await it.members("new")).toEqual([]);
    expect(it.errors).toEqual(["cannot subscribe a client to a channel of its renewed identity"]);
  });

  test("a node logs an error if a renewal ends a subscription because authorize returns an invalid info", async () => {
    let info = "Alice";
    await using it = await world(() => ({ info }));
    await it.sim.settle(it.channels.subscribe("room:1"));
    info = "x".repeat(2_000);
    await it.sim.settle(it.channels.renewed(copyIdentity({})));
    expect(await it.members("room:1")).toEqual([]);
    expect(it.errors).toEqual(["refused a client: authorize returned an invalid info"]);
  });

  test("a channel that exceeded the client's limit is not subscribed later, when no credentials list it", async () => {
    await using it = await world(() => true);
    await it.sim.settle(
      Promise.all(Array.from({ length: 1_000 }, (_, index) => it.channels.subscribe(`${index}`))),
    );
    await it.sim.settle(it.channels.renewed(copyIdentity({ channels: { old: {} } })));
    await it.request(TOPIC.unsubscribe, "0");
    await it.sim.settle(it.channels.renewed(copyIdentity({ channels: { new: {} } })));
    expect([await it.members("old"), await it.members("new")]).toEqual([[], ["alice"]]);
  });

  test("a channel that exceeded the client's limit is subscribed by a later renewal that still lists it", async () => {
    await using it = await world(() => true);
    await it.sim.settle(
      Promise.all(Array.from({ length: 1_000 }, (_, index) => it.channels.subscribe(`${index}`))),
    );
    const identity = copyIdentity({ channels: { new: {} } });
    await it.sim.settle(it.channels.renewed(identity));
    await it.request(TOPIC.unsubscribe, "0");
    await it.sim.settle(it.channels.renewed(identity));
    expect(await it.members("new")).toEqual(["alice"]);
  });

  test("a channel that exceeded the client's limit is subscribed by the renewal that revokes another channel", async () => {
    await using it: World = await world(({ identity, name }) =>
      identity.tags === undefined || name !== "0" || sleep(it.node.clock, 100).then(() => false)
    );
    await it.sim.settle(
      Promise.all(Array.from({ length: 1_000 }, (_, index) => it.channels.subscribe(`${index}`))),
    );
    await it.sim.settle(it.channels.renewed(copyIdentity({ channels: { new: {} } })));
    await it.sim.settle(it.channels.renewed(copyIdentity({ channels: { new: {} }, tags: {} })));
    expect(await it.members("new")).toEqual(["alice"]);
  });

  test("a client cannot use another user's credentials to postpone the expiry of its connection", async () => {
    const clock = new SimClock();
    const sink = Object.assign(new FakeSink(clock), { terminate: () => {} });
    const renewed: unknown[] = [];
    let userId = "ann";
    const identity = () => copyIdentity({ userId, expiresAt: clock.wallTime() + 200_000 });
    const expiry = new Expiry(sink, {
      identity: identity(),
      url: "ws://node.test/ws",
      headers: new Headers(),
      request: encodeRenew(),
      identify: async () => ({ admitted: true, connectionId: "2", ownId: false, identity: identity() }),
      renewed: ({ userId }) => void renewed.push(userId),
    }, { clock, tally: { countRejection: () => {} } });
    await clock.advance(150_000);
    void expiry.renew(queryOf({}));
    await clock.advance(150_000);
    expect([renewed, sink.closedWith]).toEqual([["ann"], undefined]);
    userId = "bob";
    void expiry.renew(queryOf({}));
    await clock.advance(60_000);
    expect([renewed.length, sink.closedWith?.code]).toEqual([1, 4001]);
  });

  /**
   * Answers every renewal request until the first credentials have expired. `gainMs` returns how far a renewal moves
   * the expiry, and `query` returns its credentials. The result lists how many ms were left at each renewal that the
   * node accepted.
   */
  async function acceptedRenewals(
    lifetimeMs: number,
    gainMs: (leftMs: number) => number,
    query: (leftMs: number) => Record<string, string> = () => ({ token: "unchanged" }),
  ): Promise<number[]> {
    const clock = new SimClock();
    const sink = Object.assign(new FakeSink(clock), {
      terminate: () => {},
      send() {
        clock.timer(0, () => expiry.renew(queryOf(query(firstExpiresAt - clock.wallTime()))));
        return true;
      },
    });
    const firstExpiresAt = clock.wallTime() + lifetimeMs;
    const accepted: number[] = [];
    const expiry: Expiry = new Expiry(sink, {
      identity: copyIdentity({ expiresAt: firstExpiresAt }),
      url: "ws://node.test/ws",
      headers: new Headers(),
      request: encodeRenew(),
      identify: async () => {
        const expiresAt = firstExpiresAt + gainMs(firstExpiresAt - clock.wallTime());
        return { admitted: true, connectionId: "1", ownId: false, identity: copyIdentity({ expiresAt }) };
      },
      renewed: () => void accepted.push(firstExpiresAt - clock.wallTime()),
    }, { clock, tally: { countRejection: () => {} } });
    await clock.advance(lifetimeMs);
    return accepted;
  }

  test("in the last 5 seconds, a node ignores renewals that do not change the expiry", async () => {
    expect(await acceptedRenewals(120_000, () => 0)).toEqual([60_000, 30_000, 15_000, 7_500]);
    // A client may also reconnect shortly before its credentials expire.
    expect(await acceptedRenewals(2_000, () => 0)).toEqual([]);
  });

  test("in the last 5 seconds, a node ignores renewals whose expiry differs only by rounding", async () => {
    expect(await acceptedRenewals(16_000, (leftMs) => leftMs < 5_000 ? 999 : 0)).toEqual([8_000]);
  });

  test("a node authenticates a client only once in the 5 seconds before the expiry, even if its query keeps changing", async () => {
    const calls: number[] = [];
    const query = (leftMs: number) => ({ nonce: `${leftMs}` });
    await acceptedRenewals(120_000, (leftMs) => (calls.push(leftMs), 0), query);
    expect(calls).toEqual([60_000, 30_000, 15_000, 7_500, 3_500]);
  });

  test("a client can renew a session that is extended less than 5 seconds before the expiry, even with the same token", async () => {
    const accepted = await acceptedRenewals(120_000, (leftMs) => leftMs < 5_000 ? 120_000 : 0);
    expect(accepted.at(-1)).toBe(3_500);
  });

  // If `authenticate` rounds the expiry to seconds, the request must still come within the token's last 5 seconds.
  test("for credentials that last 35 seconds or more, the last renewal request comes 3.5 seconds before the expiry", async () => {
    for (const lifetimeMs of [35_000, 39_900, 40_000, 56_000, 79_000]) {
      const accepted = await acceptedRenewals(lifetimeMs, (leftMs) => leftMs < 4_000 ? 120_000 : 0);
      expect(accepted.at(-1)).toBe(3_500);
    }
  });

  test("a client can renew credentials that last less than a second", async () => {
    expect(await acceptedRenewals(800, (leftMs) => 800 - leftMs)).toEqual([400, 0]);
  });

  test("credentials are renewed and expire on time after the system's clock has jumped forward", async () => {
    const clock = new SimClock();
    const view = clock.view();
    const sink = Object.assign(new FakeSink(view), { terminate: () => {} });
    new Expiry(sink, {
      identity: copyIdentity({ expiresAt: view.wallTime() + 3_601_000 }),
      url: "ws://node.test/ws",
      headers: new Headers(),
      request: encodeRenew(),
      identify: () => new Promise(() => {}),
      renewed: () => {},
    }, { clock: view, tally: { countRejection: () => {} } });
    view.skewMs = 3_000_000;
    await clock.advance(540_999);
    expect(sink.received.length).toBe(0);
    await clock.advance(1);
    expect([sink.received.length, sink.closedWith]).toEqual([1, undefined]);
    await clock.advance(60_000);
    expect(sink.closedWith?.code).toBe(4001);
  });

  test("a client loses a forbidden subscription even if it renews its credentials faster than authorize() answers", async () => {
    let isAllowed = true;
    await using it = await world(() => isAllowed || sleep(it.node.clock, 10).then(() => false));
    await it.sim.settle(it.channels.subscribe("news"));
    const expiry = expiryOf(
      it,
      () => ({ connectionId: "alice", expiresAt: it.node.clock.wallTime() + 1_000 }),
    );
    const keepRenewing = async (pauseMs: number): Promise<void> => {
      for (let renewal = 0; renewal < 30; renewal++) {
        await it.sim.clock.advance(pauseMs);
        void expiry.renew(queryOf({}));
      }
    };
    await keepRenewing(990);
    expect(it.sink.closedWith).toBeUndefined();
    isAllowed = false;
    await keepRenewing(8);
    expect(await it.members("news")).toEqual([]);
  });

  test.each(["subscribe", "presence"])(
    "a client that has lost the right `%s` is closed even if it renews its credentials faster than authorize answers",
    async (lost) => {
      await using it = await world(({ identity, action }) =>
        identity.tags === undefined || sleep(it.node.clock, 1_500).then(() => action !== lost)
      );
      await it.sim.settle(it.channels.subscribe("room:1", true));
      for (let renewal = 0; renewal < 20; renewal++) {
        void it.channels.renewed(copyIdentity({ tags: {} }));
        await it.sim.clock.advance(1_000);
      }
      expect(it.sink.closedWith?.code).toBe(1011);
    },
  );

  test.each([["a&", 300], ["%ff&", 100], ["channel=a&", 500]])(
    "a renewal that repeats %s too often is ignored before it is parsed",
    async (part, count) => {
      await using it = await world(() => true);
      const urls: string[] = [];
      const expiry = expiryOf(it, ({ url }) => (urls.push(url), {}));
      await it.sim.clock.advance(800);
      void expiry.renew(part.repeat(count));
      await it.sim.clock.advance(1);
      expect([urls, it.sink.closedWith]).toEqual([[], undefined]);
    },
  );

  test("a signed-in client cannot extend its session by renewing with anonymous credentials", async () => {
    await using it = await world(() => true);
    const expiry = expiryOf(it, () => ({}));
    await it.sim.clock.advance(600);
    void expiry.renew(queryOf({}));
    await it.sim.clock.advance(600);
    expect(it.sink.closedWith?.code).toBe(4001);
  });

  test("a late result of authenticate for older credentials does not overwrite newer credentials", async () => {
    await using it = await world(() => false);
    const old = Promise.withResolvers<Identity>();
    const answers = [old.promise];
    const expiry = expiryOf(it, () => answers.shift() ?? { connectionId: "alice", channels: { new: {} } });
    await it.sim.clock.advance(800);
    void expiry.renew(queryOf({ token: "old" }));
    void expiry.renew(queryOf({ token: "new" }));
    await it.sim.clock.advance(1);
    old.resolve({ connectionId: "alice", channels: { old: {} } });
    await it.sim.clock.advance(1);
    expect([await it.members("old"), await it.members("new")]).toEqual([[], ["alice"]]);
  });

  test("if credentials are renewed while a subscribe request is pending, the member keeps the `info` of the new credentials", async () => {
    const old = Promise.withResolvers<boolean>();
    const answers = [old.promise];
    await using it = await world(() => answers.shift() ?? true, {
      channels: { "room:1": { info: "admin" } },
    });
    const subscribing = it.channels.subscribe("room:1", true);
    await it.sim.clock.advance(1);
    await it.sim.settle(it.channels.renewed(copyIdentity({ channels: { "room:1": { info: "reader" } } })));
    old.resolve(true);
    await it.sim.settle(subscribing);
    expect(await it.node.cluster.channel("room:1").members()).toMatchObject([{ info: "reader" }]);
  });

  test("a late refusal from authorize does not end a newer subscription made with add()", async () => {
    const late = Promise.withResolvers<boolean>();
    const answers = [true];
    await using it = await world(() => answers.shift() ?? late.promise);
    await it.sim.settle(it.channels.subscribe("news"));
    const renewing = it.channels.renewed(copyIdentity({}));
    await it.request(TOPIC.unsubscribe, "news");
    await it.sim.settle(it.node.cluster.channel("news").add("alice"));
    late.resolve(false);
    await it.sim.settle(renewing);
    expect(await it.members("news")).toEqual(["alice"]);
  });

  test("a refusal of older credentials does not revoke a channel that newer ones grant in the same turn", async () => {
    for (let microtasks = 0; microtasks < 20; microtasks++) {
      const granting = { channels: { news: {} } };
      await using it = await world(() => false, granting);
      Object.assign(it.sink, { removedFrom: it.channels.removedFrom.bind(it.channels) });
      await it.sim.settle(it.channels.subscribe("news"));
      const refused = it.channels.renewed(copyIdentity({}));
      for (let passed = 0; passed < microtasks; passed++) await Promise.resolve();
      await it.sim.settle(Promise.all([refused, it.channels.renewed(copyIdentity(granting))]));
      expect(await it.members("news")).toEqual(["alice"]);
    }
  });

  test("a client cannot keep a refused right to presence by renewing its credentials again and again", async () => {
    let mayWatch = true;
    await using it: World = await world(async ({ action }) => {
      await sleep(it.node.clock, action === "subscribe" ? 300 : 200);
      return action === "subscribe" || mayWatch;
    });
    Object.assign(it.sink, { removedFrom: it.channels.removedFrom.bind(it.channels) });
    await it.sim.settle(it.channels.subscribe("room:1", true));
    mayWatch = false;
    // Each renewal arrives while `authorize` decides on `presence` for the previous one.
    for (let renewals = 0; renewals < 100; renewals++) {
      void it.channels.renewed(copyIdentity({}));
      await it.sim.clock.advance(400);
    }
    expect(await it.members("room:1")).toEqual([]);
  });

  test("a client that loses the right to presence may still subscribe to a channel that its identity lists", async () => {
    let mayWatch = true;
    const identity = { channels: { "room:1": {} } };
    await using it = await world(({ action }) => action === "presence" && mayWatch, identity);
    Object.assign(it.sink, { removedFrom: it.channels.removedFrom.bind(it.channels) });
    await it.sim.settle(it.channels.subscribe("room:1", true));
    mayWatch = false;
    await it.sim.settle(it.channels.renewed(copyIdentity(identity)));
    expect(await it.members("room:1")).toEqual([]);
    await it.sim.settle(it.channels.subscribe("room:1"));
    expect(await it.members("room:1")).toEqual(["alice"]);
  });

  test("a refused subscribe request does not undo a channel that newer credentials grant in the same turn", async () => {
    for (let microtasks = 0; microtasks < 20; microtasks++) {
      await using it = await world(() => false);
      const request = codeOf(it.channels.subscribe("news"));
      for (let passed = 0; passed < microtasks; passed++) await Promise.resolve();
      await it.sim.settle(
        Promise.all([request, it.channels.renewed(copyIdentity({ channels: { news: {} } }))]),
      );
      expect(await it.members("news")).toEqual(["alice"]);
    }
  });

  test("renewing credentials clears the `info` that came from the old credentials, but keeps an `info` that add() has set", async () => {
    await using it = await world(() => true, { channels: { "room:1": { info: "admin" } } });
    const room = it.node.cluster.channel("room:1");
    await it.sim.settle(it.channels.subscribe("room:1"));
    await it.sim.settle(it.channels.renewed(copyIdentity({})));
    expect(await room.members()).toMatchObject([{ info: null }]);
    await it.sim.settle(room.add("alice", { info: "guest" }));
    await it.sim.settle(it.channels.renewed(copyIdentity({})));
    expect(await room.members()).toMatchObject([{ info: "guest" }]);
  });

  test.each<[string, unknown]>([["too long", "i".repeat(1_024)], ["not JSON", 1n]])(
    "if the `info` granted for renewed credentials is %s, the client is removed from the channel",
    async (_, info) => {
      await using it = await world(() => ({ info }), { channels: { news: { info: "admin" } } });
      await it.sim.settle(it.channels.subscribe("news"));
      await it.sim.settle(it.channels.renewed(copyIdentity({})));
      expect(await it.members("news")).toEqual([]);
    },
  );

  test("if a client renews its credentials while subscribing, a late refusal of the old credentials is ignored", async () => {
    const old = Promise.withResolvers<boolean>();
    const answers = [old.promise];
    await using it = await world(() => answers.shift() ?? Promise.resolve(true));
    const subscribing = it.request(TOPIC.subscribe, encodeSubscribe("news"));
    await it.sim.clock.advance(1);
    const renewing = it.channels.renewed(copyIdentity({}));
    await it.sim.settle(renewing);
    old.resolve(false);
    expect(await codeOf(it.sim.settle(subscribing))).toBe("resolved");
    expect(await it.members("news")).toEqual(["alice"]);
  });

  test("a client is removed from a channel if it loses the presence right by renewing its credentials", async () => {
    let maySee = true;
    await using it = await world(({ action }) => action !== "presence" || maySee);
    await it.sim.settle(it.request(TOPIC.subscribe, encodeSubscribe("room:1", true)));
    await it.sim.settle(it.channels.renewed(copyIdentity({ channels: { "room:1": {} } })));
    maySee = false;
    await it.sim.settle(it.channels.renewed(copyIdentity({})));
    expect(await it.members("room:1")).toEqual([]);
  });

  test("a client cannot evade the recheck of its presence permission by subscribing again without presence", async () => {
    let maySee = true;
    await using it = await world(({ action }) => action !== "presence" || maySee);
    await it.sim.settle(it.channels.subscribe("room:1", true));
    await it.sim.settle(it.channels.subscribe("room:1", false));
    maySee = false;
    await it.sim.settle(it.channels.renewed(copyIdentity({})));
    expect(await it.members("room:1")).toEqual([]);
  });

  test("repeated removals from one channel do not stop `authorize` from revoking a subscription to another channel", async () => {
    const answers = [true];
    await using it = await world(() => answers.shift() ?? sleep(it.node.clock, 10).then(() => false));
    await it.sim.settle(it.channels.subscribe("news"));
    void it.channels.renewed(copyIdentity({}));
    for (let removal = 0; removal < 10; removal++) {
      it.channels.removedFrom("other", "application");
      await it.sim.clock.advance(4);
    }
    expect(await it.members("news")).toEqual([]);
  });

  test("publications keep their order if new credentials arrive while authorize is pending", async () => {
    await using it = await world(async () => {
      await sleep(it.node.clock, 10);
      return true;
    });
    await it.sim.settle(it.node.cluster.channel("news").add("alice"));
    const first = it.request(TOPIC.publish, encodePublish("news", "1"));
    await it.channels.renewed(copyIdentity({}));
    const second = it.request(TOPIC.publish, encodePublish("news", "2"));
    await it.sim.settle(Promise.all([first, second]));
    expect(it.sink.received).toEqual(["1", "2"]);
  });

  test("new credentials do not bring the client back to a channel that it has left", async () => {
    await using it = await world(() => false, { channels: { news: {} } });
    await it.sim.settle(it.channels.subscribe("news"));
    await it.request(TOPIC.unsubscribe, "news");
    await it.sim.settle(it.channels.renewed(copyIdentity({ channels: { news: {} } })));
    expect(await it.members("news")).toEqual([]);
  });
});

describe("a user's presence", () => {
  const fail = (): never => {
    throw new Error("the database is down");
  };

  test("continues in other channels if authorize throws for one channel during a renewal", async () => {
    let isRenewed = false;
    await using it = await world(async ({ name }) => {
      if (!isRenewed) return true;
      if (name === "room:1") fail();
      await sleep(it.node.clock, 10);
      return true;
    });
    for (const room of ["room:1", "room:2"]) await it.sim.settle(it.channels.subscribe(room, true));
    isRenewed = true;
    // Simulates a client that has not answered the close frame yet, so that its connection stays registered.
    it.sink.close = () => {};
    await it.sim.settle(it.channels.renewed(copyIdentity({})));
    expect(await it.members("room:2")).toEqual(["alice"]);
  });

  test.each([["handler-failed", fail, ["alice"]], ["unauthorized", () => false, []]])(
    "has a grace period if authorize throws, but not if it refuses: %s",
    async (code, authorize, members) => {
      await using it = await world(authorize, { channels: { "room:1": {} } });
      await it.sim.settle(it.channels.subscribe("room:1"));
      expect(await it.sim.settle(codeOf(it.channels.subscribe("room:1", true)))).toBe(code);
      expect(it.node.cluster.node.channels.isSubscribed("alice", "room:1")).toBe(false);
      expect(await it.members("room:1")).toEqual(members);
      await it.sim.clock.advance(6_000);
      expect(await it.members("room:1")).toEqual([]);
    },
  );

  test("has a grace period on a full node only if the identity lists the channel", async () => {
    const authorize = ({ action }: ChannelAccess) => action === "subscribe" || fail();
    await using it = await world(authorize, { channels: { "room:1": {} } });
    Object.defineProperty(it.node.cluster.node.channels.audiences, "isFull", { value: true });
    for (const room of ["room:1", "room:2"]) {
      await it.sim.settle(it.channels.subscribe(room));
      expect(await it.sim.settle(codeOf(it.channels.subscribe(room, true)))).toBe("handler-failed");
    }
    expect([await it.members("room:1"), await it.members("room:2")]).toEqual([["alice"], []]);
  });

  test("has a grace period if an overloaded node ends the subscription", async () => {
    await using it = await world(() => true, { channels: { "room:1": {} } });
    await it.sim.settle(it.channels.subscribe("room:1"));
    void it.request(TOPIC.members, "room:1");
    it.node.cluster.node.channels.requestBudget.add(2 ** 32);
    expect(await codeOf(it.request(TOPIC.subscribe, encodeSubscribe("room:1")))).toBe("handler-failed");
    expect(await it.members("room:1")).toEqual(["alice"]);
  });
});

test("the log names the channel if an identity has an invalid info", async () => {
  await using it = await world(() => true);
  const logged: unknown[] = [];
  const logger = { ...silentLogger, error: (...entry: unknown[]) => void logged.push(...entry) };
  const identity = { channels: { news: {}, "room:1": { info: "x".repeat(2_000) } } };
  expect(admissionOf(identity, null, { ...it.node.cluster.node, logger }).admitted).toBe(false);
  expect(logged[0]).toBe("refused a client: its identity is invalid");
  expect(JSON.stringify(logged[1])).toMatch(/room:1.*at most 1024 bytes/);
});
