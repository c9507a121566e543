/** What users see of the index: who is disturbed, who is found, and what survives when nodes come and go. */
import { expect, test } from "bun:test";
import { FOLLOWED_NAMES_MAX } from "../../../src/peers/circle/circles.ts";
import { longTest } from "../../support/long_test.ts";
import { MemoryIndex } from "../../support/memory_index.ts";
import { SimCluster } from "../../support/sim_cluster.ts";

const ROOMS = { channels: { "room:*": { presence: true } } };
const range = (count) => Array.from({ length: count }, (_, at) => `${at}`);

async function world(ids = "abc") {
  const sim = new SimCluster(1), index = sim.index = new MemoryIndex(sim.clock), nodes = {};
  index.delayMs = () => 1;
  sim.hub.setFaults({ latencyMs: 1 });
  for (const id of ids) nodes[id] = await sim.node(id, ROOMS);
  await sim.whole();
  await sim.clock.advance(1_000);
  const member = async (node, id, channel, userId = id) => {
    const sink = node.connect(id, Infinity, { userId });
    await sim.settle(node.cluster.channel(channel).add(id));
    return sink;
  };
  const timed = async (promise) => {
    const since = sim.clock.now();
    await sim.settle(promise);
    return sim.clock.now() - since;
  };
  return { sim, index, ...nodes, member, timed, [Symbol.asyncDispose]: () => (sim.hub.heal(), sim.stop()) };
}

test("a node that shares nothing hears nothing, and its silence delays nobody", async () => {
  await using it = await world();
  const { sim, a, b, c, member, timed } = it;
  const bytesAtC = async (work) => {
    const before = c.cluster.stats().links.bytesReceived;
    await Promise.all([sim.clock.advance(2_000), work()]);
    return c.cluster.stats().links.bytesReceived - before;
  };
  const visits = () =>
    Promise.all(
      range(400).map((id) => {
        const node = id % 2 === 0 ? a : b;
        node.connect(id, Infinity, { userId: id });
        return node.cluster.channel(`room:${id >> 1}`).add(id);
      }),
    );
  expect(await bytesAtC(visits)).toBeLessThan(1_000);
  expect(c.cluster.stats()).toMatchObject({ index: { names: 0 }, connections: { a: 200, b: 200 } });
  sim.hub.partition([["c"]]);
  expect(await timed(Promise.resolve().then(() => a.cluster.channel("room:7").add("0")))).toBeLessThan(20);
  await member(b, "late", "room:new");
  expect(await sim.settle(a.cluster.channel("room:new").publish("hi"))).toEqual({
    connections: 1,
    unknown: 0,
  });
  expect(a.events).not.toContain("down c timeout");
});

test("a name is followed while it is used, and nothing stays after that", async () => {
  await using it = await world();
  const { sim, index, a, b, member } = it,
    bob = await member(b, "bob", "room:1"),
    room = a.cluster.channel("room:1");
  const steps = index.steps;
  for (const text of range(30)) {
    await sim.settle(Promise.all([room.publish(text), a.cluster.routeText("bob", text)]));
    await sim.clock.advance(1_000);
  }
  expect([bob.received.length, index.steps - steps, a.cluster.getConnectionNodeId("bob")]).toEqual([
    60,
    3,
    "b",
  ]);
  b.cluster.unregisterConnection("bob");
  await sim.clock.advance(13_000);
  expect([index.entries, a.cluster.stats().index.names, b.cluster.stats().index.names]).toEqual([0, 0, 0]);
});

test("publications keep their order behind a slow index, wait briefly for a hanging one, and survive a shutdown", async () => {
  await using it = await world();
  const { sim, index, a, b, member, timed } = it, bob = await member(b, "bob", "known");
  await member(a, "ann", "known");
  for (const name of ["cold:1", "cold:2", "cold:3"]) await sim.settle(b.cluster.channel(name).add("bob"));
  const publish = (...names) => Promise.all(names.map((name) => a.cluster.channel(name).publish(name)));
  index.delayMs = () => 100;
  await sim.settle(publish("cold:1", "known"));
  const last = publish("cold:2");
  index.trouble.set("a", "hang");
  expect(await timed(last)).toBeLessThan(700);
  await sim.clock.advance(700);
  expect(await timed(publish("cold:3"))).toBeLessThan(20);
  index.trouble.clear();
  await sim.clock.runUntil(() => a.cluster.stats().index.isFilled);
  a.cluster.unregisterConnection("ann");
  void a.cluster.user("bob").publish("last");
  await sim.settle(a.cluster.shutdown());
  expect(bob.received).toEqual(["cold:1", "known", "cold:2", "cold:3", "last"]);
});

test("a shutdown sends the messages that still wait for the index", async () => {
  await using it = await world();
  const { sim, index, a, b } = it, bob = b.connect("bob");
  await sim.clock.advance(100);
  index.delayMs = () => 100;
  void a.cluster.routeText("bob", "last");
  await sim.settle(a.cluster.shutdown());
  expect(bob.received).toEqual(["last"]);
});

test("a long message to thousands of connections that were never used travels a few times, in order", async () => {
  await using it = await world();
  const { sim, a, b } = it,
    ids = range(3_000),
    sinks = ids.map((id) => b.connect(id)),
    text = "x".repeat(50_000);
  await sim.clock.advance(100);
  const before = a.cluster.stats().links.bytesSent;
  const results = await sim.settle(
    Promise.all([a.cluster.deliver(ids, text), a.cluster.deliver(ids, "next")]),
  );
  expect(new Set(results.flatMap((outcomes) => [...outcomes.values()]))).toEqual(new Set(["delivered"]));
  expect(sinks.filter(({ received }) => received.length !== 2 || received[1] !== "next")).toEqual([]);
  expect(a.cluster.stats().links.bytesSent - before).toBeLessThan(30 * text.length);
});

test("a connection is found before the index has it", async () => {
  await using it = await world();
  const { sim, index, a, b } = it;
  index.trouble.set("b", "hang");
  const bob = b.connect("bob");
  expect([await sim.settle(a.cluster.routeText("bob", "hi")), bob.received]).toEqual([true, ["hi"]]);
  b.cluster.unregisterConnection("bob");
  await sim.clock.advance(10);
  expect(a.cluster.getConnectionNodeId("bob")).toBeUndefined();
  index.trouble.clear();
});

test("the newer connection keeps an id and its place in a room, although its node's clock is behind", async () => {
  await using it = await world();
  const { sim, a, b, c, member } = it;
  b.clock.skewMs = -3_600_000;
  const old = await member(a, "ann", "room:1"), fresh = await member(b, "ann", "room:1");
  await sim.clock.advance(100);
  expect([old.closedWith?.code, fresh.closedWith]).toEqual([4409, undefined]);
  expect(await sim.settle(c.cluster.channel("room:1").members())).toMatchObject([{ nodeId: "b" }]);
});

test("a new listener hears only of later members, whatever the clocks say, and of those who do not come back", async () => {
  await using it = await world();
  const { sim, a, b, c, member } = it, room = c.cluster.channel("room:1"), events = [];
  a.clock.skewMs = 3_600_000;
  b.clock.skewMs = -3_600_000;
  for (const id of ["stays", "returns", "goes"]) await member(a, id, "room:1");
  await member(b, "other", "room:1");
  b.connect("new", Infinity, { userId: "new" });
  for (const id of ["returns", "goes"]) a.cluster.unregisterConnection(id);
  await sim.clock.advance(1_000);
  for (const event of ["join", "leave"]) room.on(event, ({ userId }) => events.push(`${event} ${userId}`));
  await sim.settle(b.cluster.channel("room:1").add("new"));
  expect((await sim.settle(room.members())).length).toBe(5);
  await member(b, "back", "room:1", "returns");
  await sim.clock.advance(4_100);
  expect(events).toEqual(["join new", "leave goes"]);
});

test("the list of channels has those of all nodes, page by page", async () => {
  await using it = await world();
  const { sim, a, b, c, member } = it;
  for (const id of range(6)) await member(id % 2 === 0 ? a : b, id, `room:${id % 5}`);
  const list = (query) => sim.settle(c.cluster.node.channels.channelList.page({ limit: 3, ...query }));
  expect(
    [...await list(), ...await list({ after: "room:2" })].map(({ name, members }) => name + "=" + members),
  )
    .toEqual(["room:0=2", "room:1=1", "room:2=1", "room:3=1", "room:4=1"]);
});

test("one rolling restart switches the index on, and another off, while every member is reached", async () => {
  await using it = await world("");
  const { sim, index, member } = it, nodes = {}, sinks = {};
  let number = 0;
  for (const mode of [undefined, index, undefined]) {
    sim.index = mode;
    for (const id of "abc") {
      if (nodes[id]) await sim.settle(nodes[id].cluster.shutdown({ force: true }));
      nodes[id] = await sim.node(id, ROOMS);
      await sim.whole();
      sinks[id] = await member(nodes[id], id, "room:1");
      for (const { cluster } of Object.values(nodes)) {
        const text = `${number++}`, ids = Object.keys(nodes), room = cluster.channel("room:1");
        await sim.settle(Promise.all([room.publish(text), cluster.routeTexts(ids, text)]));
        expect(Object.values(sinks).map(({ received }) => received.slice(-2))).toEqual(
          ids.map(() => [text, text]),
        );
        expect((await sim.settle(room.members())).length).toBe(ids.length);
      }
    }
  }
});

longTest("a client that publishes to ever new channels makes its node follow only so many", async () => {
  await using it = await world("ab");
  const { sim, a, b, member } = it, bob = await member(b, "bob", "last");
  const twice = (name) => [a.cluster.channel(name).publish("x"), a.cluster.channel(name).publish("x")];
  await sim.settle(Promise.all([...range(FOLLOWED_NAMES_MAX + 5_000), "last"].flatMap(twice)));
  expect([a.cluster.stats().index.followed, bob.received]).toEqual([FOLLOWED_NAMES_MAX, ["x", "x"]]);
});

test("idle nodes seldom renew their leases, and still hear of a new count within two seconds", async () => {
  await using site = await world();
  const { sim, index, a, b, c } = site;
  await sim.clock.advance(15_000);
  const before = index.renewals;
  await sim.clock.advance(60_000);
  expect(index.renewals - before).toBe(18);
  // The pauses reach each moment of a rest, and of its beginning.
  for (let count = 1; count <= 40; count++) {
    a.connect(`id${count}`);
    await sim.clock.advance(2_000);
    expect([b, c].map(({ cluster }) => cluster.view().connections.total)).toEqual([count, count]);
    await sim.clock.advance(6_000 + 430 * count);
  }
});

test("a history's message arrives once although its node returns while the index is asked", async () => {
  const sim = new SimCluster(1), index = sim.index = new MemoryIndex(sim.clock);
  await using _sim = { [Symbol.asyncDispose]: () => (sim.hub.heal(), sim.stop()) };
  const start = (id, entries, raft = false) =>
    sim.node(id, { raft, channels: { room: { history: { entries } } } });
  // While the nodes' options differ, a publication is also sent to those that do not follow its history.
  const a = await start("a", 10), c = await start("c", 10, true);
  await start("b", 20);
  await sim.whole();
  const ann = a.connect("ann");
  await sim.settle(a.cluster.channel("room").add("ann"));
  sim.hub.setFaults({ latencyMs: 5 });
  sim.hub.partition([["a"]]);
  await sim.clock.runUntil(() => c.events.includes("down a timeout"), 30_000);

  index.delayMs = () => 200;
  const published = c.cluster.channel("room").publish("hi");
  await sim.clock.advance(50);
  // The link is up again, but the greeting is late.
  const stopBlocking = c.cluster.on("nodeup", () => sim.hub.block("a", "c"));
  sim.hub.heal();
  await sim.clock.advance(600);
  stopBlocking();
  sim.hub.heal();
  await sim.settle(published);
  await sim.clock.advance(2_000);
  expect(ann.received.length).toBe(1);
});
