import { describe, expect, test } from "bun:test";
import { fromUtf8 } from "../../../src/lib/bytes.ts";
import { decodeFrame } from "../../../src/raft/peers/frames.ts";
import type { RaftNode } from "../../../src/raft/raft_node.ts";
import { SimRaft, type SimRaftNode } from "../../support/sim_raft.ts";

function reasonAt(node: SimRaftNode): string {
  return node.raft.view().reason ?? "";
}

/** Starts nodes without lists. Each looks for running nodes for the given time, as it would at a broker. */
async function discovering(sim: SimRaft, durationsMs: Record<string, number>): Promise<SimRaftNode[]> {
  const start = sim.clock.now();
  for (const [nodeId, ms] of Object.entries(durationsMs)) {
    await sim.node(nodeId, { isDiscovering: () => sim.clock.now() < start + ms });
  }
  return [...sim.nodes];
}

describe("forming a cluster", () => {
  test("nodes that have each other in their node lists elect one leader and share one replicated map", async () => {
    const sim = new SimRaft(1);
    const [a, b, c] = await sim.listed(["a", "b", "c"]) as [SimRaftNode, SimRaftNode, SimRaftNode];
    await sim.led();
    expect(await sim.settle(a.map.set("greeting", "hello"))).toBe(1);
    expect(await sim.settle(b.map.set("greeting", "hello again"))).toBe(2);
    const found = await sim.settle(c.map.get("greeting"));
    expect(fromUtf8(found?.value ?? new Uint8Array())).toBe("hello again");
    expect(found?.revision).toBe(2);
    await sim.stop();
    expect(sim.clock.timers).toBe(0);
  });

  test("Raft stays off until all listed nodes are connected, and reports which nodes are missing", async () => {
    const sim = new SimRaft(2);
    const a = await sim.node("a", { nodes: ["b", "c"] });
    await sim.clock.advance(0);
    expect(a.raft.view()).toEqual({
      role: null,
      leaderId: null,
      term: null,
      commitIndex: null,
      status: "off",
      reason: "waiting for b, c",
      storageFault: null,
      members: [],
    });
    await sim.node("b", { nodes: ["a", "c"] });
    await sim.clock.advance(5_000);
    for (const node of sim.nodes) expect(reasonAt(node)).toBe("waiting for c");
    await sim.node("c", { nodes: ["a", "b"] });
    await sim.led();
    await sim.stop();
  });

  test("nodes without lists that discover each other at the same time form only one cluster", async () => {
    for (let seed = 1; seed <= 10; seed++) {
      const sim = new SimRaft(seed);
      const [a] = await discovering(sim, { a: 3_000, b: 3_000, c: 4_000 });
      await sim.led();
      expect(a?.raft.view().members.length).toBe(3);
      expect(sim.nodes.flatMap(({ complaints }) => complaints)).toEqual([]);
      await sim.stop();
    }
  });

  test("a node without a list forms the cluster itself if the node that it waits for dies", async () => {
    const sim = new SimRaft(1);
    const [a, b] = await discovering(sim, { a: Infinity, b: 3_000 }) as [SimRaftNode, SimRaftNode];
    await sim.clock.advance(4_000);
    expect(reasonAt(b)).toBe("waiting for a to form the cluster");
    await a.kill();
    await sim.led([b]);
    await sim.stop();
  });

  test("a node with an empty node list forms a cluster alone at once, and other nodes can join by listing it", async () => {
    const sim = new SimRaft(3);
    const a = await sim.node("a");
    await sim.led([a], 1_000);
    await sim.settle(a.map.set("k", "v"));
    const b = await sim.node("b", { nodes: ["a"] });
    const c = await sim.node("c", { nodes: ["a", "b"] });
    await sim.led();
    expect((await sim.settle(c.map.get("k")))?.revision).toBe(1);
    await sim.clock.runUntil(() => [b, c].every(({ raft }) => raft.view().role === "follower"), 10_000);
    await a.kill();
    await sim.led([...sim.nodes].slice(1));
    expect((await sim.settle(c.map.get("k")))?.revision).toBe(1);
    await sim.stop();
  });

  test("nodes with the option `bootstrapExpect` form no cluster while they are still discovering others", async () => {
    const sim = new SimRaft(4);
    let isDiscovering = true;
    for (const id of ["a", "b", "c"]) {
      await sim.node(id, {
        bootstrapExpect: 3,
        isDiscovering: () => isDiscovering,
      });
    }
    await sim.clock.advance(3_000);
    for (const { raft } of sim.nodes) expect(raft.view().status).toBe("off");
    isDiscovering = false;
    await sim.led();
    await sim.stop();
  });

  test("a node that is still discovering others does not agree to form a cluster", async () => {
    const sim = new SimRaft(4);
    let isDiscovering = true;
    await sim.node("a", { bootstrapExpect: 2 });
    await sim.node("b", { bootstrapExpect: 2, isDiscovering: () => isDiscovering });
    await sim.clock.advance(3_000);
    for (const { raft } of sim.nodes) expect(raft.view().status).toBe("off");
    isDiscovering = false;
    await sim.led(sim.nodes, 2_000);
    await sim.stop();
  });

  test("the time that a new node spends on discovery does not use up the default timeout of a write", async () => {
    const sim = new SimRaft(4);
    const end = sim.clock.now() + 5_000;
    const options = { bootstrapExpect: 3, isDiscovering: () => sim.clock.now() < end };
    const a = await sim.node("a", options);
    for (const id of ["b", "c"]) await sim.node(id, options);
    const written = a.map.set("k", "v");
    await sim.clock.advance(3_000);
    expect(reasonAt(a)).toBe("this node is still looking for running nodes");
    expect(await sim.settle(written)).toBe(1);
    await sim.stop();
  });

  test("nodes with the option `bootstrapExpect` form a cluster as soon as that many nodes are connected", async () => {
    const sim = new SimRaft(4);
    await sim.node("a", { bootstrapExpect: 3 });
    await sim.node("b", { bootstrapExpect: 3 });
    await sim.clock.advance(3_000);
    for (const node of sim.nodes) expect(reasonAt(node)).toBe("found 2 of 3 nodes");
    await sim.node("c", { bootstrapExpect: 3 });
    await sim.led();
    await sim.node("d", { bootstrapExpect: 3 });
    await sim.led();
    await sim.stop();
  });
});

describe("node lists that differ", () => {
  const lists: [string, Record<string, string[]>][] = [
    ["one list is longer", { a: ["b"], b: ["a", "c"] }],
    ["the lists overlap", { a: ["b", "x"], b: ["a", "y"] }],
    ["each node lists the next one", { a: ["b"], b: ["c"], c: ["a"] }],
    ["one node expects a number", { a: ["b"], b: [] }],
  ];
  for (const [name, nodes] of lists) {
    test(`nodes with different node lists form no cluster, and report both lists: ${name}`, async () => {
      const sim = new SimRaft(5);
      const counts = name === "one node expects a number" ? { b: 2 } as Record<string, number> : {};
      for (const [id, others] of Object.entries(nodes)) {
        const bootstrapExpect = counts[id];
        await sim.node(id, { nodes: others, ...bootstrapExpect === undefined ? {} : { bootstrapExpect } });
      }
      await sim.clock.advance(10_000);
      for (const node of sim.nodes) {
        expect(node.raft.view().leaderId).toBeNull();
        expect(reasonAt(node)).toContain("node lists differ: ");
        expect(reasonAt(node)).toContain(`${node.nodeId} expects `);
        const write = node.map.set("k", "v", { timeoutMs: 1_000 });
        expect(await sim.settle(write.then(() => "written", (error) => error.code))).toBe("no-leader");
        expect(node.complaints.filter((line) => line.includes("node lists differ"))).toHaveLength(1);
      }
      await sim.stop();
    });
  }

  test("a node that lists one without a list joins it without a complaint, also if both start together", async () => {
    const sim = new SimRaft(6), until = sim.clock.now() + 500;
    await sim.node("a", { isDiscovering: () => sim.clock.now() < until });
    const b = await sim.node("b", { nodes: ["a"] });
    await sim.led();
    expect(b.complaints).toEqual([]);
    await sim.stop();
  });

  test("a node joins an existing cluster even if its node list includes non-members", async () => {
    const sim = new SimRaft(6);
    await sim.node("a", { nodes: ["b"] });
    await sim.node("b", { nodes: ["a"] });
    await sim.led();
    await sim.node("c", { nodes: ["a", "b", "d"] });
    await sim.led();
    await sim.stop();
  });

  test("two single-node clusters merge if neither has data", async () => {
    const sim = new SimRaft(7);
    sim.hub.partition([["a"], ["b"]]);
    await sim.node("a");
    await sim.node("b");
    await sim.clock.runUntil(() => sim.nodes.every(({ raft }) => raft.isLeader), 5_000);
    sim.hub.heal();
    await sim.led();
    await sim.stop();
  });

  test("when two old single-node clusters with data discover each other, one of them stops accepting writes and reports why", async () => {
    const sim = new SimRaft(8);
    sim.hub.partition([["a"], ["b"]]);
    const a = await sim.node("a");
    const b = await sim.node("b");
    await sim.clock.runUntil(() => sim.nodes.every(({ raft }) => raft.isLeader), 5_000);
    for (const { map, nodeId } of sim.nodes) await sim.settle(map.set("k", nodeId));
    for (const { clock } of sim.nodes) clock.skewMs = 601_000;
    sim.hub.heal();
    await sim.clock.runUntil(() => sim.nodes.some(({ raft }) => raft.view().status === "off"), 20_000);
    const [refusing, serving] = a.raft.view().status === "off" ? [a, b] : [b, a];
    expect(reasonAt(refusing)).toContain("set nodes or bootstrapExpect");
    const nothing = { role: null, leaderId: null, term: null, commitIndex: null };
    expect(refusing.raft.view()).toMatchObject(nothing);
    const write = refusing.map.set("k", "again", { timeoutMs: 1_000 });
    expect(await sim.settle(write.then(() => "written", (error) => error.code))).toBe("no-leader");
    await sim.settle(serving.map.set("k", "again"));
    // The node refuses writes, but still answers stale reads.
    const kept = await refusing.map.get("k", { stale: true });
    expect(fromUtf8(kept?.value ?? new Uint8Array())).toBe(refusing.nodeId);
    await sim.stop();
  });

  /** Forms two clusters that cannot see each other, writes to the smaller one, and then lets them meet. */
  async function meeting(sim: SimRaft, withData: string[], empty: string[]) {
    sim.hub.partition([withData, empty]);
    const smaller = await sim.listed(withData), larger = await sim.listed(empty);
    await sim.settle((await sim.led(smaller)).map.set("k", "v"));
    await sim.led(larger);
    await sim.clock.advance(2_000);
    sim.hub.heal();
    await sim.clock.advance(20_000);
    return { smaller, larger };
  }

  test.each(["a b c", "a"])(
    "the nodes of a larger, empty cluster join the cluster %s, which has data",
    async (nodeIds) => {
      const sim = new SimRaft(9);
      const { larger } = await meeting(sim, nodeIds.split(" "), ["w", "x", "y", "z"]);
      expect(await sim.settle((await sim.led()).map.set("k", "again"))).toBe(2);
      for (const node of larger) expect((await sim.settle(node.map.get("k")))?.revision).toBe(2);
      await sim.stop();
    },
  );
});

test("if a node proposes a cluster and crashes, the others form a cluster with the node that replaces it", async () => {
  const sim = new SimRaft(1);
  const options = { bootstrapExpect: 3 };
  const [a, b] = [await sim.node("a", options), await sim.node("b", options)];
  let isProposed = false;
  const raft = b.raft as RaftNode;
  const receive = raft.frame.bind(raft);
  raft.frame = (session, lane, payload) => {
    isProposed ||= decodeFrame(payload).kind === "propose";
    // Node a, which proposed the cluster, never learns that node b has agreed.
    if (isProposed) sim.hub.block("b", "a");
    receive(session, lane, payload);
  };
  await sim.node("c", options);
  await sim.clock.runUntil(() => isProposed);
  await a.kill();
  await sim.node("d", options);
  await sim.led();
  expect(await sim.settle(b.map.set("key", "value"))).toBe(1);
  await sim.stop();
});
