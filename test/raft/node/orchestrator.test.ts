import { describe, expect, test } from "bun:test";
import { fromUtf8 } from "../../../src/lib/bytes.ts";
import { codeOf, errorOf } from "../../support/code_of.ts";
import { SimRaft } from "../../support/sim_raft.ts";
import { longTest } from "../../support/long_test.ts";

const read = async (sim, node, key = "k") => {
  const stored = await sim.settle(node.map.get(key));
  return stored === undefined ? "absent" : fromUtf8(stored.value);
};

/** Starts nodes as an orchestrator does, and writes "v" under the key "k". */
async function started(seed, nodeIds, more = {}) {
  const sim = new SimRaft(seed), options = { bootstrapExpect: nodeIds.length, ...more }, nodes = [];
  for (const nodeId of nodeIds) nodes.push(await sim.node(nodeId, options));
  await sim.settle((await sim.led()).map.set("k", "v"));
  await sim.clock.advance(500);
  return { sim, nodes, add: (nodeId) => sim.node(nodeId, options) };
}

describe("nodes that are replaced under new names", () => {
  longTest.each([
    ["killed, then replaced", 3, false, false],
    ["replaced, then killed", 3, false, true],
    ["stopped with a disk, then replaced", 3, true, false],
    ["replaced, then stopped with a disk", 3, true, true],
    ["replaced, then stopped with a disk", 2, true, true],
    ["killed, then replaced", 5, false, false],
  ])("the state survives if nodes are %s, 13 s apart (%d nodes)", async (_how, count, disk, surge) => {
    const { sim, nodes, add } = await started(70 + count, ["a", "b", "c", "d", "e"].slice(0, count), {
      disk,
    });
    for (let round = 1; round <= 2 * count; round++) {
      if (surge) nodes.push(await add(`pod-${round}`)), await sim.clock.advance(2_000);
      await (disk ? nodes.shift().stop(true) : nodes.shift().kill());
      if (!surge) nodes.push(await add(`pod-${round}`));
      await sim.clock.advance(13_000);
      expect(await sim.settle(nodes[0].map.set("round", `${round}`))).toBe(round + 1);
    }
    expect(await read(sim, nodes.at(-1))).toBe("v");
    await sim.stop();
  });
});

describe("a lost majority", () => {
  test("the survivor and the new nodes name the remedy, and recover() on a new node brings the state back", async () => {
    const { sim, nodes: [a, b, c], add } = await started(80, ["a", "b", "c"]);
    await b.kill();
    await c.kill();
    const d = await add("d"), e = await add("e");
    await sim.clock.advance(12_000);
    for (const node of [a, d, e]) {
      expect(node.raft.warning).toMatch(/majority.*recover/);
      expect(node.complaints.join()).toMatch(/majority.*recover/);
    }
    expect((await errorOf(sim.settle(a.map.set("k", "w")))).message).toMatch("majority");
    expect(await sim.settle(e.raft.recover())).toMatchObject({ recovered: true });
    await sim.clock.advance(2_000);
    expect(await read(sim, d)).toBe("v");
    expect(a.raft.view().members.filter(({ votes }) => votes).map(({ nodeId }) => nodeId)).toEqual([
      "a",
      "d",
      "e",
    ]);
    expect(a.raft.warning).toBeUndefined();
    await sim.stop();
  });

  test("recover() continues from the best copy, even right after the crash and on a node that is behind", async () => {
    const { sim, nodes: [a, b, ...others] } = await started(81, ["a", "b", "c", "d", "e"]);
    await sim.settle(others[0].raft.transferLeadership("c"));
    a.clock.pause();
    await sim.clock.advance(6_000);
    await sim.settle(b.map.set("k", "latest"));
    for (const node of others) await node.kill();
    a.clock.resume();
    expect((await sim.settle(a.raft.recover())).recovered).toBe(true);
    expect(await read(sim, a)).toBe("latest");
    await sim.stop();
  });

  test("recover() changes nothing while the cluster has its majority", async () => {
    const { sim, nodes } = await started(82, ["a", "b", "c"]);
    const leader = await sim.led(),
      survivor = nodes.find((node) => node !== leader),
      { clusterId } = survivor;
    await leader.kill();
    expect(await sim.settle(survivor.raft.recover())).toEqual({ recovered: false, revision: 1 });
    expect(survivor.clusterId).toBe(clusterId);
    await sim.stop();
  });

  test("recover() on a node that has not met its peers yet leaves a healthy cluster alone", async () => {
    const { sim, nodes: [a, , c] } = await started(89, ["a", "b", "c"], { disk: true });
    await c.kill();
    await sim.settle(a.map.set("k", "new", { timeoutMs: 20_000 }));
    sim.hub.partition([["a", "b"], ["c"]]);
    await c.start();
    const recovery = c.raft.recover();
    await sim.clock.advance(2_000);
    sim.hub.heal();
    expect((await sim.settle(recovery)).recovered).toBe(false);
    expect(await read(sim, c)).toBe("new");
    await sim.stop();
  });

  test("a node that the others refuse does not recover, and names the refusal", async () => {
    const { sim, nodes: [a, , c] } = await started(90, ["a", "b", "c"], { recoverAfterMs: 8_000 });
    Object.defineProperty(c.links, "refusal", { value: "set the option secret" });
    sim.hub.partition([["a", "b"], ["c"]]);
    await sim.settle(a.map.set("k", "new", { timeoutMs: 20_000 }));
    await sim.clock.advance(30_000);
    expect(c.raft.warning).toBeUndefined();
    expect((await errorOf(sim.settle(c.raft.recover()))).message).toMatch("set the option secret");
    sim.hub.heal();
    await sim.clock.advance(15_000);
    expect(await read(sim, c)).toBe("new");
    await sim.stop();
  });

  test("a revision that was lost in a recovery does not match a later write", async () => {
    const { sim, nodes: [a, b, c] } = await started(91, ["a", "b", "c"], { disk: true });
    await c.kill();
    const lost = await sim.settle(a.map.set("k", "lost", { timeoutMs: 20_000 }));
    for (const node of [a, b]) await node.kill();
    await c.start();
    await sim.settle(c.raft.recover());
    await sim.settle(c.map.set("k", "later"));
    expect((await sim.settle(c.map.compareAndSet("k", lost, "stale"))).done).toBe(false);
    await sim.stop();
  });

  test("recover() rejects if no connected node has a copy", async () => {
    const sim = new SimRaft(83), node = await sim.node("a", { bootstrapExpect: 3 });
    expect(await codeOf(sim.settle(node.raft.recover()))).toBe("not-found");
    await sim.stop();
  });

  test("former members that return with their disks give way to the recovered cluster", async () => {
    const { sim, nodes: [a, b, c] } = await started(85, ["a", "b", "c"], { disk: true });
    await a.kill();
    await sim.settle((await sim.led()).map.set("k", "only on b and c"));
    await b.kill();
    await c.kill();
    await a.start();
    await sim.settle(a.raft.recover());
    await sim.settle(a.map.set("k", "recovered"));
    await a.kill();
    await b.start();
    await c.start();
    await sim.led();
    await a.start();
    await sim.clock.advance(10_000);
    for (const node of [a, b, c]) expect(await read(sim, node)).toBe("recovered");
    await sim.stop();
  });

  test("a cluster that was recovered from an empty copy gives way to former members with data", async () => {
    const sim = new SimRaft(86), [a, b, c] = await sim.listed(["a", "b", "c"], { disk: true });
    await sim.led();
    await a.kill();
    await sim.settle((await sim.led()).map.set("k", "v"));
    await b.kill();
    await c.kill();
    await a.start();
    await sim.settle(a.raft.recover());
    await b.start();
    await c.start();
    await sim.clock.advance(10_000);
    for (const node of [a, b, c]) expect(await read(sim, node)).toBe("v");
    await sim.stop();
  });

  test("with recoverAfterMs, both sides of a partition recover by themselves, and one gives way afterwards", async () => {
    const { sim, nodes } = await started(87, ["a", "b", "c", "d"], { recoverAfterMs: 10_000 });
    sim.hub.partition([["a", "b"], ["c", "d"]]);
    await sim.clock.advance(13_000);
    expect(nodes.map(({ raft }) => raft.leaderId)).toEqual([null, null, null, null]);
    await sim.clock.advance(7_000);
    await sim.settle(nodes[0].map.set("k", "left"));
    await sim.settle(nodes[3].map.set("k", "right"));
    sim.hub.heal();
    await sim.clock.advance(20_000);
    const values = new Set();
    for (const node of nodes) values.add(await read(sim, node));
    expect([["left"], ["right"]]).toContainEqual([...values]);
    await sim.stop();
  });
});

test.each([["v"], ["absent"]])(
  "a first node that restarts without a list and a disk finds back to its cluster, whose value is %s",
  async (value) => {
    const sim = new SimRaft(88), a = await sim.node("a"), b = await sim.node("b", { nodes: ["a"] });
    await sim.led();
    await sim.clock.advance(2_000);
    if (value !== "absent") await sim.settle(a.map.set("k", value));
    await a.kill();
    sim.hub.partition([["a"], ["b"]]);
    await a.start();
    await sim.led([a]);
    sim.hub.heal();
    await sim.clock.advance(15_000);
    expect([await read(sim, a), await read(sim, b)]).toEqual([value, value]);
    expect(a.clusterId).toBe(b.clusterId);
    await sim.stop();
  },
);
