/** What a client without the right `history` gets of the messages from before it was admitted, and of those it has missed. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { createHash } from "node:crypto";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { silentLogger } from "../../../mod.ts";
import { eraOf, offsetOf, ZERO_OFFSET } from "../../../src/lib/offset.ts";
import { open } from "../../../src/delivery/channel/history/open.ts";
import { Positions } from "../../../src/delivery/channel/history/positions.ts";
import { Starts } from "../../../src/delivery/channel/history/starts.ts";
import { BanList } from "../../../src/delivery/bans/ban_list.ts";
import { systemClock } from "../../../src/lib/clock.ts";
import { keyOf, positionOf } from "../../../src/protocol/events/cursor.ts";
import { channelStore } from "../../../src/addons/stores/mod.ts";
import { sign, startSite as startCentrifugo } from "../../addons/centrifuge/site.ts";
import { codeOf } from "../../support/code_of.ts";
import { record } from "../../support/log_nodes.ts";
import { startRedis, withoutBrokers } from "../../support/redis.ts";
import { until } from "../../support/until.ts";
import { forger, pageOf, say, SECRET, startSite } from "./site.ts";

const NO_BANS = { latest: () => 0 };
const NEXT_SECRET = "the next secret of these tests";

describe("on two nodes", () => {
  const warnings = [];
  let site;
  let a;
  let b;
  let rooms = 0;
  beforeAll(async () => {
    site = await startSite(2, { logger: { ...silentLogger, warn: (line) => warnings.push(line) } }, {
      authenticate({ url }) {
        const userId = new URL(url).searchParams.get("user") || undefined;
        return { ...userId && { userId }, ...userId === "eve" && { connectionId: userId } };
      },
    });
    [a, b] = site.nodes;
  });
  afterAll(() => site[Symbol.asyncDispose]());

  async function roomWithPast() {
    const room = `room:${++rooms}`;
    const [first] = await say(site, room, "old", "older");
    return { room, first };
  }

  test("last gives earlier messages only with the right, and the node warns once", async () => {
    const { room } = await roomWithPast();
    const all = [];
    for (const user of ["guest", "guest", "member"]) {
      const seen = record((await site.client(a, {}, user)).channel(room));
      await seen.channel.subscribe({ last: 10 });
      all.push(seen.data);
    }
    await say(site, room, "new");
    await until("the new message", () => all.every((data) => data.includes("new")));
    expect(all).toEqual([["new"], ["new"], ["old", "older", "new"]]);
    expect(warnings.filter((line) => line.includes("the right history")).length).toBe(1);
  });

  test("a store with default options shows what was said since the admission, and no error", async () => {
    const { room } = await roomWithPast();
    const client = await site.client(a, {}, "guest");
    await client.channel(room).subscribe();
    await say(site, room, "new");
    const store = channelStore(client, room);
    const stop = store.subscribe(() => {});
    await until("the store is ready", () => store.get().status !== "loading");
    const shown = {
      status: "ready",
      error: null,
      hasGap: false,
      hasEarlier: false,
      messages: [{ data: "new" }],
    };
    expect(store.get()).toMatchObject(shown);
    stop();
  });

  test("a store keeps a rendered page that nothing has followed, and otherwise shows a gap", async () => {
    const { room } = await roomWithPast();
    const initial = await a.cluster.channel(room).history();
    const shown = [];
    for (const texts of [[], ["between"]]) {
      await say(site, room, ...texts);
      const store = channelStore(await site.client(a, {}, "guest"), room, { initial });
      const stop = store.subscribe(() => {});
      await until("the store is ready", () => store.get().status === "ready");
      shown.push([store.get().messages.length, store.get().hasGap]);
      stop();
    }
    expect(shown).toEqual([[2, false], [0, true]]);
  });

  test("a subscriber gets no page from before its admission, whatever position it names", async () => {
    const { room, first } = await roomWithPast();
    const channel = (await site.client(a, {}, "guest")).channel(room);
    await channel.subscribe();
    await say(site, room, "later");
    for (const after of [first, ZERO_OFFSET, offsetOf(1, 1), offsetOf(eraOf(first), 0)]) {
      const { code, firstOffset } = await channel.since(after).catch((error) => error);
      expect([code, (await channel.since(firstOffset)).entries.map(({ data }) => data)]).toEqual([
        "compacted",
        ["later"],
      ]);
    }
    const late = await channel.since(offsetOf(eraOf(first) + 1, 0)).catch((error) => error);
    expect(late.code).toBe("compacted");
    expect(await codeOf(channel.history({ after: first }))).toBe("unauthorized");
  });

  test("an offset from before the admission gives a gap, and nothing earlier", async () => {
    const { room, first } = await roomWithPast();
    for (const after of [first, ZERO_OFFSET, offsetOf(1, 1), offsetOf(eraOf(first), 0)]) {
      using guest = await forger(a, "guest", room);
      expect([(await guest.resume({ after })).isGap, guest.data]).toEqual([true, []]);
    }
  });

  test("a position that sorts late but stands for an early place gives nothing earlier", async () => {
    const { room, first } = await roomWithPast();
    using guest = await forger(a, "guest", room);
    // As after a loss, when the store takes the era of its floor for any earlier one.
    const floor = eraOf(first) + 1;
    const { store } = a.cluster.node.logs;
    const afterLoss = { read: async (...args) => ({ ...await store.read(...args), eraFloor: floor }) };
    const positions = new Positions(afterLoss, systemClock, `/channels/${room}`);
    const from = { after: offsetOf(floor, 1), limit: 1 };
    expect((await open(positions, { isComplete: true }, from)).entries.length).toBe(1);
    const guarded = await open(positions, { isComplete: true }, { ...from, notBefore: guest.first.to });
    expect([guarded.start, guarded.isGap]).toEqual([guarded.tail, true]);
  });

  test.each(["guest", ""])("the SDK of the user %j recovers on another node", async (user) => {
    const { room } = await roomWithPast();
    const { client, leave, comeBack } = await site.traveller(a, {}, user);
    const seen = record(client.channel(room));
    await seen.channel.subscribe();
    await leave();
    await say(site, room, "missed");
    comeBack(b);
    await until("the client is back", () => seen.recovered.length === 2);
    expect([seen.data, seen.recovered]).toEqual([["missed"], [false, true]]);
  });

  test("a start counts only unchanged, and for its user and its channel", async () => {
    const { room } = await roomWithPast();
    const other = await roomWithPast();
    using early = await forger(a, "guest", room);
    using elsewhere = await forger(a, "guest", other.room);
    const { to: after, start } = early.first;
    await say(site, room, "missed");
    await say(site, other.room, "missed");
    const attempts = [
      ["guest", room, start],
      ["eve", room, start],
      ["", room, start],
      ["guest", other.room, start],
      ["guest", room, elsewhere.first.start],
      ["guest", room, start.replace(/^\w+/, "0")],
    ];
    const results = [];
    for (const [user, channel, shown] of attempts) {
      using client = await forger(b, user, channel);
      await client.resume({ after, start: shown });
      results.push(client.data.join());
    }
    expect(results).toEqual(["missed", "", "", "", "", ""]);
  });

  test.each([
    ["close", () => a.cluster.user("eve").close()],
    ["removal", (room) => a.cluster.channel(room).remove("eve")],
  ])("a start from before a %s gives nothing to a user who is admitted again", async (_ban, ban) => {
    const { room } = await roomWithPast();
    using before = await forger(a, "eve", room);
    await ban(room);
    await say(site, room, "behind her back");
    using again = await forger(b, "eve", room);
    const { isGap } = await again.resume({ after: before.first.to, start: before.first.start });
    expect([isGap, again.data]).toEqual([true, []]);
  });

  test("an SDK that reauthorize() has left in its channel still recovers", async () => {
    const { room } = await roomWithPast();
    const { client, leave, comeBack } = await site.traveller(b, {}, "stays");
    const seen = record(client.channel(room));
    await seen.channel.subscribe();
    await say(site, room, "before");
    await a.cluster.user("stays").reauthorize();
    await say(site, room, "after");
    await until("the client has both", () => seen.data.length === 2);
    await leave();
    await say(site, room, "missed");
    comeBack();
    await until("the client is back", () => seen.recovered.length === 2);
    await until("the client has caught up", () => seen.data.length === 3);
    expect([seen.data, seen.recovered[1]]).toEqual([["before", "after", "missed"], true]);
  });

  test("an EventSource that reauthorize() has left in its channel still recovers", async () => {
    const { room } = await roomWithPast();
    using page = await pageOf(b, "watches", room);
    await a.cluster.user("watches").reauthorize();
    await say(site, room, "after");
    await until("the page has the message", () => page.dataOf("message").length === 1);
    const id = page.lastEventId;
    await say(site, room, "missed");
    using again = await pageOf(a, "watches", room, id);
    expect(JSON.parse(again.dataOf("subscribed")[0]).recovered).toBe(true);
  });

  test("an SDK without the capability gets no start, and a gap only if it has missed something", async () => {
    const { room } = await roomWithPast();
    using old = await forger(a, "guest", room, ["history"]);
    const after = old.first.to;
    using soon = await forger(b, "guest", room, ["history"]);
    expect([old.first.start, (await soon.resume({ after })).isGap]).toEqual(["", false]);
    await say(site, room, "missed");
    using late = await forger(b, "guest", room, ["history"]);
    expect([(await late.resume({ after })).isGap, late.data]).toEqual([true, []]);
  });

  test("a latest value needs no right", async () => {
    await a.cluster.channel("gauge").publish("7");
    const values = [];
    const client = await site.client(a, {}, "guest");
    await client.subscribe("gauge", { last: 1, onMessage: (data) => values.push(data) }).ready;
    await until("the value", () => values.length > 0);
    expect(values[0]).toBe("7");
  });

  test("an EventSource recovers by the start in its id, which a client with the right lacks", async () => {
    const { room } = await roomWithPast();
    const ids = {};
    for (const user of ["guest", "member"]) {
      using page = await pageOf(a, user, room);
      ids[user] = page.lastEventId;
    }
    expect(ids.guest.startsWith(`${ids.member}.`)).toBe(true);
    for (const text of ["missed", "missed again"]) {
      await say(site, room, text);
      using page = await pageOf(b, "guest", room, ids.guest);
      await until("the message", () => page.dataOf("message").length > 0);
      expect([page.dataOf("message"), page.dataOf("gap")]).toEqual([[text], []]);
      ids.guest = page.lastEventId;
    }
  });

  test("an EventSource with a made-up id gets a gap, and nothing earlier", async () => {
    const { room, first } = await roomWithPast();
    using page = await pageOf(a, "guest", room, positionOf(keyOf(`c${room}`), first));
    await say(site, room, "new");
    await until("the new message", () => page.dataOf("message").includes("new"));
    expect([page.dataOf("message"), page.dataOf("gap").length]).toEqual([["new"], 1]);
  });
});

describe.each(["embedded", "Redis"])(
  "a start that is shown after a restart, with the logs in %s",
  (store) => {
    const bans = {
      "close()": ({ cluster }) => cluster.user("eve").close(),
      "reauthorize()": ({ cluster }) => cluster.user("eve").reauthorize(),
      "remove()": ({ cluster }, connectionId) => cluster.channel("room:1").remove(connectionId),
      "a removal from another channel": async ({ cluster }, connectionId) => {
        await cluster.channel("room:2").add(connectionId);
        await cluster.channel("room:2").remove(connectionId);
      },
      "a close of another user": ({ cluster }) => cluster.user("ann").close(),
    };
    test.skipIf(store === "Redis" && withoutBrokers).each(Object.keys(bans))("and after %s", async (ban) => {
      await using redis = store === "Redis" ? await startRedis() : undefined;
      const dataDir = mkdtempSync(join(tmpdir(), "past-"));
      using _removal = { [Symbol.dispose]: () => rmSync(dataDir, { recursive: true }) };
      const options = { clusterName: "past", dataDir, ...redis && { logs: { store: redis.url } } };
      const first = await startSite(1, options);
      await say(first, "room:1", "old");
      const opened = Promise.withResolvers();
      first.clusters[0].on("connectionopen", ({ connectionId }) => opened.resolve(connectionId));
      using before = await forger(first.nodes[0], "eve", "room:1");
      if (!ban.includes("remov")) {
        before[Symbol.dispose]();
        await until(
          "she has left",
          async () => (await first.clusters[0].user("eve").connections()).length === 0,
        );
      }
      await bans[ban](first.nodes[0], await opened.promise);
      await say(first, "room:1", "meanwhile");
      await first[Symbol.asyncDispose]();

      await using second = await startSite(1, options);
      using again = await forger(second.nodes[0], "eve", "room:1");
      await again.resume({ after: before.first.to, start: before.first.start });
      expect(again.data).toEqual(ban.endsWith("()") ? [] : ["meanwhile"]);
    });
  },
);

test("a node that takes a start signs it again with its own secret", async () => {
  await using site = await startSite(1, { secret: [SECRET, NEXT_SECRET] });
  using early = await forger(site.nodes[0], "guest", "room:1");
  await say(site, "room:1", "missed");
  const node = await site.add("b", { secret: [NEXT_SECRET, SECRET] });
  await until("the node is ready", () => node.cluster.ready);
  using client = await forger(node, "guest", "room:1");
  const { start } = await client.resume({ after: early.first.to, start: early.first.start });
  expect([client.data, (await verified(start, { secret: NEXT_SECRET }))?.offset]).toEqual([
    ["missed"],
    early.first.to,
  ]);

  function verified(text, options) {
    const starts = new Starts({ ...site.options, ...options }, systemClock, new BanList(), NO_BANS);
    return starts.verify(text, "croom:1", { connectionId: "any", userId: "guest" });
  }
});

test.each([
  ["counts on a node with the same secret", { secret: SECRET }, { secret: SECRET }, true],
  ["counts between nodes with dev", { dev: true }, { dev: true }, true],
  ["does not count with another secret", { secret: SECRET }, { secret: NEXT_SECRET }, false],
  ["does not count in another cluster", { secret: SECRET }, { secret: SECRET, clusterName: "other" }, false],
  ["cannot be computed for a node without a secret", {}, {}, false],
])("a start %s", async (_title, ofSigner, ofVerifier, counts) => {
  const [signer, verifier] = [ofSigner, ofVerifier].map((options) =>
    new Starts({ clusterName: "flotilla", dev: false, ...options }, systemClock, new BanList(), NO_BANS)
  );
  const start = { offset: offsetOf(7, 3), time: Date.now() };
  const text = signer.sign(start, "croom", "ann");
  expect(await verifier.verify(text, "croom", { connectionId: "any", userId: "ann" })).toEqual(
    counts ? start : undefined,
  );
});

test("a start expires before the store forgets a ban", async () => {
  const starts = new Starts({ clusterName: "flotilla", dev: true }, systemClock, new BanList(), NO_BANS);
  const text = starts.sign({ offset: offsetOf(7, 3), time: Date.now() - 29.5 * 86_400_000 }, "croom", "ann");
  expect(await starts.verify(text, "croom", { connectionId: "any", userId: "ann" })).toBeUndefined();
});

test("the time of a ban has its stored form", async () => {
  await using site = await startSite(1);
  const before = Date.now();
  await site.clusters[0].user("eve").close();
  const digest = createHash("sha256").update('["eve",""]').digest("hex");
  const query = { direction: "backward", limit: 0, bytesMax: 0, isFresh: true };
  const { version } = await site.clusters[0].node.logs.store.read(`./bans/1/${digest}`, query);
  expect(version).toMatch(/^[0-9a-f]{12}$/);
  expect(parseInt(version, 16)).toBeGreaterThanOrEqual(before - 2);
  expect(parseInt(version, 16)).toBeLessThanOrEqual(Date.now() + 2);
});

test("recovering asks authorize nothing about the history, and reading earlier waits while it fails", async () => {
  let asked = 0;
  await using site = await startSite(1, {}, {
    authorize({ action }) {
      if (action === "history" && ++asked === 1) throw new Error("the database is away");
      return true;
    },
  });
  await say(site, "room:1", "old");
  const { client, leave, comeBack } = await site.traveller(site.nodes[0]);
  const seen = record(client.channel("room:1"));
  await seen.channel.subscribe();
  await leave();
  await say(site, "room:1", "missed");
  comeBack();
  await until("the client is back", () => seen.recovered.length === 2);
  expect([seen.data, asked]).toEqual([["missed"], 0]);
  const reader = record((await site.client(site.nodes[0])).channel("room:1"));
  await reader.channel.subscribe({ last: 5 });
  expect([reader.data, asked]).toEqual([["old", "missed"], 2]);
});

describe("a client of Centrifugo", () => {
  const only = (...actions) => ({ channels: { "*": actions } });
  const token = { getToken: () => sign({ sub: "ann", channel: "room:1" }) };

  test.each([
    ["does not recover if authorize has granted only subscribe", only("subscribe"), {}, false],
    ["recovers with the right history", only("subscribe", "history"), {}, true],
    ["recovers if a token has granted the subscription", only(), token, true],
    ["recovers if the server has subscribed it", { channels: ["room:1"] }, undefined, true],
  ])("%s", async (_title, claims, options, isRecovered) => {
    await using site = await startCentrifugo(1, { electionTimeoutMs: 150 });
    await say(site, "room:1", "0");
    const ann = await site.visitor("json", site.nodes[0], claims).connect();
    const seen = options === undefined ? ann.seen : await ann.join("room:1", options);
    ann.client.disconnect();
    await say(site, "room:1", "1");
    await ann.connect();
    await seen.has(2, "subscribed");
    await say(site, "room:1", "2");
    await until("the new message", () => seen.data.includes(2));
    expect([seen.data, seen.subscribed[1].recovered]).toEqual([isRecovered ? [1, 2] : [2], isRecovered]);
  });
});
