import { afterAll, expect, test } from "bun:test";
import { removeFolders } from "../../raft/storage/folders.ts";
import { failureOf, numbers } from "../../support/log_nodes.ts";
import { SimStores } from "../../support/sim_stores.ts";

afterAll(removeFolders);

const texts = (count, size) => numbers(0, count).map((text) => text.padEnd(size));
const newcomer = (id) => ({ id, epoch: 0, sequence: 0, previous: -1, checksum: 0 });

test("a full store takes room from the largest histories, alike on a node that has restarted and on a new one", async () => {
  await using sim = await SimStores.start("abc", { disks: true, logs: { bytesMax: 200_000 } });
  await sim.publish("a", "team", texts(10, 100));
  for (const name of ["huge", "vast"]) await sim.publish("b", name, texts(60, 5_000));
  await sim.restart("c");
  await sim.run("d");
  await sim.inService();
  for (const name of numbers(0, 40)) await sim.publish("c", name, texts(2, 500));
  await sim.publish("a", "team", texts(90, 100));
  await sim.settle(sim.nodes.a.log("answer").append("x".repeat(10_000)));
  const lists = await sim.settle(
    Promise.all(Object.values(sim.nodes).map((node) => node.histories({ order: "bytes" }))),
  );
  expect(lists).toEqual(Array(4).fill(lists[0]));
  expect(lists[0].map(({ entries }) => entries)).toEqual([13, 13, 100, ...Array(40).fill(2)]);
  expect(await sim.kept("d", "huge")).toEqual(texts(60, 5_000).slice(-13));
  expect(sim.nodes.a.node.logs.fullness).toBeLessThanOrEqual(1);
  expect(sim.nodes.a.warnings).toEqual([expect.stringContaining("logs.bytesMax")]);
});

test("a large message or log gets no room from small histories, and a full store can be cleared", async () => {
  await using sim = await SimStores.start("a", { logs: { bytesMax: 20_000 } });
  const { a } = sim.nodes;
  for (const name of numbers(0, 18)) await sim.publish("a", name, texts(2, 500));
  const before = await sim.settle(a.histories()), large = "x".repeat(5_000);
  for (
    const call of [a.channel("new").publish(large), a.channel("0").publish(large), a.log("log").append(large)]
      .map(failureOf)
  ) {
    expect((await sim.settle(call)).code).toBe("store-full");
  }
  expect(await sim.settle(a.histories())).toEqual(before);
  for (const name of numbers(0, 9)) await sim.settle(a.channel(name).clearHistory());
  await sim.settle(a.channel("new").publish(large));
  expect(a.warnings).toEqual([]);
});

test("thousands of equal histories give up their oldest messages evenly", async () => {
  await using sim = await SimStores.start("a", { logs: { bytesMax: 1_500 * 3 * 117 } });
  for (const text of texts(5, 100)) {
    await sim.settle(Promise.all(numbers(0, 1_500).map((name) => sim.nodes.a.channel(name).publish(text))));
  }
  const list = await sim.settle(sim.nodes.a.histories({ limit: 2_000 }));
  expect(list.filter(({ entries }) => entries >= 2 && entries <= 4).length).toBe(1_500);
});

test("with too many histories, existing rooms take new publishers, and each remedy of the warning works", async () => {
  await using sim = await SimStores.start("a", { disks: true, logs: { countMax: 20 } });
  for (const name of numbers(0, 16)) await sim.publish("a", name, ["hi"]);
  expect(sim.nodes.a.warnings).toEqual([]);
  for (const name of numbers(16, 20)) await sim.publish("a", name, ["hi"]);
  await sim.clock.advance(3_000);
  const remedy = expect.stringContaining("logs.countMax");
  expect([sim.nodes.a.warnings, sim.warnings, sim.nodes.a.node.logs.fullness]).toEqual([
    [remedy],
    [remedy],
    1,
  ]);
  const { code, message } = await failureOf(sim.publish("a", "new", ["hi"]));
  expect([code, message]).toEqual(["store-full", remedy]);
  for (const name of ["1", "2"]) await sim.settle(sim.nodes.a.channel(name).clearHistory());
  await sim.publish("a", "new", ["hi"]);
  for (const id of numbers(0, 100)) await sim.publish("a", "0", ["hi"], id, newcomer(id));
  expect([(await sim.kept("a", "0")).length, sim.nodes.a.node.logs.fullness]).toEqual([101, 1.25]);
  await sim.restart("a", { logs: { countMax: 40 } });
  await sim.publish("a", "newer", ["hi"]);
  expect(sim.nodes.a.warnings).toEqual([]);
});

test("quiet histories and inboxes get a new retention once all nodes have it", async () => {
  const keeping = (history) => ({ channels: { "*": { history } }, users: { history } });
  await using sim = await SimStores.start("abc", { disks: true, ...keeping({ entries: 9 }) });
  const counts = async () => (await sim.settle(sim.nodes.a.histories())).map(({ entries }) => entries);
  await sim.publish("a", "quiet", numbers(0, 5));
  await sim.settle(sim.nodes.a.user("ann").publish("hi"));
  for (const nodeId of "abc") {
    expect(await counts()).toEqual([5, 1]);
    await sim.restart(nodeId, keeping({ entries: 2, ageMs: 50_000 }));
    await sim.clock.advance(8_000);
  }
  expect(await counts()).toEqual([2, 1]);
  await sim.clock.advance(35_000);
  expect(await counts()).toEqual([]);
});
