/** Closes and removals in virtual time: they reach nodes that return, once, and spare what is newer. */
import { describe, expect, test } from "bun:test";
import { BanList } from "../../../src/delivery/bans/ban_list.ts";
import { silentLogger } from "../../../src/lib/logger.ts";
import { codeOf } from "../../support/code_of.ts";
import { FakeSink } from "../../support/fake_sink.ts";
import { longTest } from "../../support/long_test.ts";
import { openClient } from "../../support/open_client.ts";
import { SimCluster } from "../../support/sim_cluster.ts";

const MINUTE_MS = 60_000;
/** Rare pings make hours cheap. */
const SLOW = { pingIntervalMs: 60_000, peerTimeoutMs: 180_000 };

async function world(options = {}, names = ["a", "b", "c"]) {
  const sim = new SimCluster(7), nodes = {};
  for (const name of names) nodes[name] = await sim.node(name, options);
  await sim.whole();
  await sim.clock.runUntil(() => sim.nodes.every(({ cluster }) => cluster.ready), 10_000);
  const eveOn = (node, id) => node.connect(id, Infinity, { userId: "eve" });
  const ban = (node) => sim.settle(node.cluster.node.bans.ofUser("eve", { code: 4_001, reason: "" }));
  const heal = async () => {
    sim.hub.heal();
    await sim.whole(10 * MINUTE_MS);
    await sim.clock.advance(100);
  };
  return { sim, ...nodes, eveOn, ban, heal, [Symbol.asyncDispose]: () => sim.stop() };
}

const codesOf = (...sinks) => sinks.map(({ closedWith }) => closedWith?.code);

describe("a close", () => {
  test.each([["stalled", 0, 2_000], ["down", 10_000, 10_000]])(
    "reaches a node whose links were %s, and spares who has signed in there since",
    async (_, beforeMs, afterMs) => {
      await using it = await world();
      const { sim, a, b, eveOn } = it, old = eveOn(b, "old");
      sim.hub.partition([["a", "c"], ["b"]]);
      await sim.clock.advance(beforeMs);
      expect(await it.ban(a)).toEqual({ count: 0, unknown: 1 });
      await sim.clock.advance(100);
      const newer = eveOn(b, "newer");
      await sim.clock.advance(afterMs);
      await it.heal();
      expect(codesOf(old, newer)).toEqual([4_001, undefined]);
      expect(await it.ban(a)).toMatchObject({ unknown: 0 });
    },
  );

  test("goes around a cut link", async () => {
    await using it = await world();
    const { sim, a, b } = it, old = it.eveOn(b, "old");
    sim.hub.block("a", "b");
    await it.ban(a);
    await sim.clock.advance(100);
    expect(codesOf(old)).toEqual([4_001]);
    sim.hub.heal();
  });

  test("outlasts hours, and all nodes that have seen her node vanish", async () => {
    await using it = await world(SLOW, ["a", "b"]);
    const { sim, a, b } = it, old = it.eveOn(b, "old");
    sim.hub.partition([["a", "d"], ["b"]]);
    await sim.clock.advance(120 * MINUTE_MS);
    await it.ban(a);
    await sim.clock.advance(30 * MINUTE_MS);
    const newer = it.eveOn(b, "newer");
    await sim.node("d", SLOW);
    await sim.clock.advance(1_000);
    await sim.settle(a.cluster.shutdown());
    await sim.clock.advance(30 * MINUTE_MS);
    await it.heal();
    expect(codesOf(old, newer)).toEqual([4_001, undefined]);
  });

  test("takes effect once, however often the nodes meet", async () => {
    await using it = await world();
    const { sim, a, b } = it;
    await it.ban(a);
    const newer = it.eveOn(b, "newer");
    sim.hub.partition([["a", "c"], ["b"]]);
    await sim.clock.advance(10_000);
    await it.heal();
    expect(codesOf(newer)).toEqual([undefined]);
  });

  test("of one connection reaches a node that was down", async () => {
    await using it = await world();
    const { sim, a, b } = it, sinks = [b.connect("one"), b.connect("other")];
    sim.hub.partition([["a", "c"], ["b"]]);
    await sim.clock.advance(10_000);
    expect(await sim.settle(a.cluster.closeConnection("one", 4_001))).toBe(false);
    await it.heal();
    expect(codesOf(...sinks)).toEqual([4_001, undefined]);
  });

  test("that would be lost is rejected on a guest, and logged by a node that stops", async () => {
    const lines = [], logger = { ...silentLogger, warn: (line) => lines.push(line) };
    await using it = await world({ logger }, ["a", "b"]);
    const { sim, a } = it, guest = await sim.node("guest", { guest: true });
    sim.hub.partition([["a"], ["b"], ["guest"]]);
    expect(await codeOf(it.ban(guest))).toBe("node-lost");
    await it.ban(a);
    await sim.settle(a.cluster.shutdown());
    expect(lines.filter((line) => line.includes("repeat them")).length).toBe(1);
  });

  test("does not count a node that has left as unreached", async () => {
    await using it = await world();
    const { sim, a, c } = it;
    await sim.settle(c.cluster.shutdown());
    expect(await it.ban(a)).toEqual({ count: 0, unknown: 0 });
    expect((await sim.settle(a.cluster.user("eve").connections())).unknown).toBe(0);
  });

  test("of 10,000 users at once takes a few round trips", async () => {
    await using it = await world();
    const { sim, a, b } = it, last = it.eveOn(b, "last");
    sim.hub.setFaults({ latencyMs: 5 });
    for (let id = 0; id < 10_000; id++) void a.cluster.user(`${id}`).close();
    const start = sim.clock.now();
    await it.ban(a);
    expect([codesOf(last), sim.clock.now() - start < 1_000]).toEqual([[4_001], true]);
  });
});

longTest("user().close() rejects with `backpressure` if 100,000 calls wait for a node", async () => {
  await using it = await world({}, ["a", "b"]);
  const { sim, a } = it;
  sim.hub.block("a", "b");
  for (let id = 0; id < 100_000; id++) a.cluster.user(`${id}`).close().catch(() => {});
  expect(await sim.settle(codeOf(a.cluster.user("eve").close()))).toBe("backpressure");
  sim.hub.heal();
}, 60_000);

test("the list of a user's connections says how many nodes it lacks", async () => {
  await using it = await world();
  const { sim, a, b } = it, list = () => sim.settle(a.cluster.user("eve").connections());
  it.eveOn(b, "tab");
  sim.hub.partition([["a", "c"], ["b"]]);
  await sim.clock.advance(10_000);
  expect([await list(), (await list()).unknown]).toEqual([[], 1]);
  await it.heal();
  expect([(await list()).length, (await list()).unknown]).toEqual([1, 0]);
});

describe("a late removal", () => {
  const channelsOf = ({ cluster }, id) => cluster.node.channels.channelsOf(id);

  test("ends an older membership, but not one that add() has renewed", async () => {
    await using it = await world();
    const { sim, a, b } = it, ids = ["older", "renewed"];
    for (const id of ids) b.connect(id), await sim.settle(b.cluster.channel("room").add(id));
    sim.hub.partition([["a", "c"], ["b"]]);
    await sim.clock.advance(10_000);
    for (const id of ids) await sim.settle(a.cluster.channel("room").remove(id));
    await sim.clock.advance(100);
    await sim.settle(b.cluster.channel("room").add("renewed"));
    await it.heal();
    expect(ids.map((id) => channelsOf(b, id))).toEqual([[], ["room"]]);
  });

  test("does not undo an add() that follows remove() at once, on slow links", async () => {
    await using it = await world();
    const { sim, a, b } = it, room = a.cluster.channel("room");
    b.connect("tab");
    await sim.clock.advance(10);
    sim.hub.setFaults({ latencyMs: 20, jitterMs: 100 });
    for (let round = 0; round < 10; round++) {
      await sim.settle(Promise.all([room.remove("tab"), room.add("tab")]));
    }
    await sim.clock.advance(2_000);
    expect(channelsOf(b, "tab")).toEqual(["room"]);
  });

  test("takes a channel from the identity of a handshake that was under way", async () => {
    await using it = await world();
    const { sim, a, b } = it, startedAt = b.cluster.node.bans.now();
    await sim.settle(a.cluster.channel("room").remove("tab"));
    const socket = new FakeSink(b.clock), identity = { channels: { room: {}, other: {} } };
    openClient(b.cluster, "tab", { isSdk: false, identity, socket, startedAt });
    await sim.clock.advance(10);
    expect([channelsOf(b, "tab"), socket.closedWith]).toEqual([["other"], undefined]);
  });
});

test("a flood of removals does not make a node forget a close", () => {
  const book = new BanList(), eve = { connectionId: "tab", userId: "eve" };
  const add = (id, ban) => book.add({ id, ban, issuedAt: 1, missed: [], count: 0 });
  add("ban", { userId: "eve", code: 4_001, reason: "" });
  for (let id = 0; id < 20_000; id++) add(`${id}`, { connectionId: `${id}`, channel: "room" });
  expect([book.closeOf(eve, 0)?.code, book.closeOf(eve, 2), book.all().length]).toEqual([
    4_001,
    undefined,
    10_000,
  ]);
});
