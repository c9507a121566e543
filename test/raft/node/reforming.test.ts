import { describe, expect, test } from "bun:test";
import { fromUtf8 } from "../../../src/lib/bytes.ts";
import { SimRaft, type SimRaftNode } from "../../support/sim_raft.ts";

async function read(sim: SimRaft, { map }: SimRaftNode, key: string): Promise<string | undefined> {
  const found = await sim.settle(map.get(key));
  return found && fromUtf8(found.value);
}

describe("nodes without a disk", () => {
  test("nodes without a disk lose nothing if they restart one at a time", async () => {
    const sim = new SimRaft(11);
    const nodes = await sim.listed(["a", "b", "c"]);
    await sim.led();
    for (const [round, node] of [...nodes, ...nodes].entries()) {
      await sim.settle((nodes[(round + 1) % 3] as SimRaftNode).map.set(`k${round}`, `v${round}`));
      await node.kill();
      await node.start();
      await sim.clock.runUntil(() => nodes.every(({ raft }) => raft.view().role !== null), 30_000);
      await sim.led();
      await sim.clock.runUntil(() => nodes.every(({ raft }) => raft.view().role !== "learner"), 30_000);
    }
    for (let round = 0; round < 6; round++) {
      for (const node of nodes) expect(await read(sim, node, `k${round}`)).toBe(`v${round}`);
    }
    await sim.stop();
  });

  test("if two of three diskless nodes restart together, the cluster is re-formed from the third node's state", async () => {
    const sim = new SimRaft(12);
    const [a, b, c] = await sim.listed(["a", "b", "c"]) as [SimRaftNode, SimRaftNode, SimRaftNode];
    await sim.led();
    await sim.settle(a.map.set("k", "kept"));
    await sim.settle(c.map.get("k"));
    await a.kill();
    await b.kill();
    await a.start();
    await b.start();
    await sim.led();
    for (const node of [a, b, c]) expect(await read(sim, node, "k")).toBe("kept");
    expect(await sim.settle(a.map.set("k", "again"))).toBe(2);
    await sim.stop();
  });

  test("a cluster is not re-formed until all its nodes are connected, and the nodes report which ones are missing", async () => {
    const sim = new SimRaft(13);
    const [a, b, c] = await sim.listed(["a", "b", "c"]) as [SimRaftNode, SimRaftNode, SimRaftNode];
    await sim.led();
    await sim.settle(a.map.set("k", "kept"));
    await sim.settle(c.map.get("k"));
    await a.kill();
    await b.kill();
    await a.start();
    await sim.clock.advance(20_000);
    expect(c.raft.view().leaderId).toBeNull();
    expect(c.raft.view().reason).toContain("b");
    // Like node a, node b restarts without its state. All three nodes are then connected, so the cluster can
    // re-form from node c's state.
    await b.start();
    await sim.led();
    expect(await read(sim, b, "k")).toBe("kept");
    await sim.stop();
  });

  test("if no node has a disk and all restart at once, they form a new, empty cluster", async () => {
    const sim = new SimRaft(14);
    const nodes = await sim.listed(["a", "b", "c"]);
    await sim.led();
    await sim.settle((nodes[0] as SimRaftNode).map.set("k", "gone"));
    for (const node of nodes) await node.kill();
    for (const node of nodes) await node.start();
    await sim.led();
    expect(await read(sim, nodes[0] as SimRaftNode, "k")).toBeUndefined();
    await sim.stop();
  });

  test.each(["a", "c"])(
    "after all members have restarted, they form a new cluster together with node %s, which was removed earlier and has kept running",
    async (removed) => {
      const sim = new SimRaft(16);
      const nodes = await sim.listed(["a", "b", "c"]);
      await sim.led();
      const gone = nodes.find(({ nodeId }) => nodeId === removed) as SimRaftNode;
      const others = nodes.filter((node) => node !== gone);
      await sim.clock.advance(1_000);
      await sim.settle((others[0] as SimRaftNode).raft.removeNode(removed));
      await sim.clock.runUntil(() => gone.raft.view().role === null, 10_000);
      await sim.led(others);
      for (const node of others) await node.kill();
      for (const node of others) await node.start();
      await sim.led();
      await sim.stop();
    },
  );

  test("fencing tokens keep increasing across re-formed and new clusters", async () => {
    const sim = new SimRaft(15);
    const nodes = await sim.listed(["a", "b", "c"]);
    const [a, b, c] = nodes as [SimRaftNode, SimRaftNode, SimRaftNode];
    const tokens: number[] = [];
    const acquire = async (node: SimRaftNode, holder: string): Promise<void> => {
      const lease = await sim.settle(node.map.acquireLease(`lease of ${holder}`, { ttlMs: 1_000, holder }));
      tokens.push(lease?.token ?? 0);
    };
    await sim.led();
    await acquire(a, "first");
    await a.kill();
    await b.kill();
    await a.start();
    await b.start();
    await sim.led();
    await acquire(b, "second");
    // A new cluster derives its first fencing token from the wall clock. Advance the virtual clock, so that
    // the next cluster starts with a higher token.
    await sim.clock.advance(1);
    for (const node of nodes) await node.kill();
    for (const node of nodes) await node.start();
    await sim.led();
    await acquire(c, "third");
    expect(tokens).toEqual([...tokens].sort((x, y) => x - y));
    expect(new Set(tokens).size).toBe(3);
    expect(tokens[0]).toBeGreaterThan(0);
    await sim.stop();
  });
});

describe("nodes with a disk", () => {
  test("nodes with a disk keep their state when all are killed at once", async () => {
    const sim = new SimRaft(16);
    const nodes = await sim.listed(["a", "b", "c"], { disk: true });
    await sim.led();
    await sim.settle((nodes[1] as SimRaftNode).map.set("k", "kept"));
    for (const node of nodes) await node.kill();
    for (const node of nodes) await node.start();
    await sim.led();
    for (const node of nodes) expect(await read(sim, node, "k")).toBe("kept");
    await sim.stop();
  });

  test("nodes lose nothing if their disks are wiped one at a time", async () => {
    const sim = new SimRaft(17);
    const nodes = await sim.listed(["a", "b", "c"], { disk: true });
    await sim.led();
    for (const [round, node] of nodes.entries()) {
      await sim.settle((nodes[(round + 1) % 3] as SimRaftNode).map.set(`k${round}`, `v${round}`));
      await node.kill();
      node.wipe();
      await node.start();
      await sim.led();
      await sim.clock.runUntil(() => nodes.every(({ raft }) => raft.view().role !== null), 30_000);
      await sim.clock.runUntil(() => nodes.every(({ raft }) => raft.view().role !== "learner"), 30_000);
    }
    for (const node of nodes) {
      for (let round = 0; round < 3; round++) expect(await read(sim, node, `k${round}`)).toBe(`v${round}`);
    }
    await sim.stop();
  });

  test("if a node restarts with an old disk, its old values do not return to the replicated map", async () => {
    const sim = new SimRaft(18);
    const [a, b, c] = await sim.listed(["a", "b", "c"], { disk: true }) as [
      SimRaftNode,
      SimRaftNode,
      SimRaftNode,
    ];
    await sim.led();
    await sim.settle(a.map.set("k", "old"));
    await sim.settle(c.map.get("k"));
    // Without its disk, node c joins as a new member.
    await c.kill();
    c.options = { ...c.options, disk: false };
    const disk = c.takeDisk();
    await c.start();
    await sim.led();
    await sim.clock.runUntil(() => c.raft.view().role === "follower", 30_000);
    await sim.settle(b.map.set("k", "new"));
    await c.kill();
    c.options = { ...c.options, disk: true };
    c.giveDisk(disk);
    const { raftId } = disk;
    await c.start();
    await sim.clock.runUntil(() => c.raft.view().role === "follower" && disk.raftId !== raftId, 30_000);
    await sim.led();
    for (const node of [a, b, c]) expect(await read(sim, node, "k")).toBe("new");
    await sim.stop();
  });

  test("a node whose disk is full takes no part in Raft until space is freed, and the other nodes continue", async () => {
    const sim = new SimRaft(19);
    const nodes = await sim.listed(["a", "b", "c"], { disk: true });
    const leader = await sim.led();
    const faults: (string | null)[] = [];
    leader.raft.events.on("storagechange", ({ reason }) => void faults.push(reason));
    await sim.settle(leader.map.set("k", "u"));
    await sim.settle(leader.map.set("k", "v"));
    const changes: string[] = [];
    leader.raft.events.on(
      "statechange",
      ({ revision, value }) => void changes.push(`${revision} ${value && fromUtf8(value)}`),
    );
    leader.keeper.broken = true;
    const others = nodes.filter((node) => node !== leader);
    const [first] = others as [SimRaftNode];
    expect(await sim.settle(first.map.set("k", "w"))).toBe(3);
    expect(leader.raft.view().reason).toContain("the disk is broken");
    expect(leader.complaints.join()).toContain("the disk is broken");
    await sim.clock.advance(20_000);
    expect(leader.raft.view().role).toBe(null);
    leader.keeper.broken = false;
    await sim.clock.runUntil(() => leader.raft.view().status === "on", 10_000);
    expect(await sim.settle(leader.map.set("k", "x"))).toBe(4);
    expect([faults.map(String), leader.raft.view().storageFault]).toEqual([
      ["its storage failed: the disk is broken", "null"],
      null,
    ]);
    // The node has replayed its log without re-emitting the old changes.
    expect(changes).toEqual(["3 w", "4 x"]);
    await sim.stop();
  });

  test("a node whose disk fails while it joins does not log that it has joined", async () => {
    const sim = new SimRaft(20);
    await sim.listed(["a", "b", "c"]);
    await sim.led();
    const late = await sim.node("d", { nodes: ["a", "b", "c"], disk: true });
    late.keeper.broken = true;
    await sim.clock.runUntil(() => late.complaints.join().includes("the disk is broken"), 10_000);
    expect(late.notices).not.toContain("joined a cluster");
    late.keeper.broken = false;
    await sim.clock.runUntil(() => late.notices.includes("joined a cluster"), 30_000);
    await sim.stop();
  });

  test("a node with a full disk remains a cluster member after leave()", async () => {
    const sim = new SimRaft(20);
    const nodes = await sim.listed(["a", "b", "c"], { disk: true });
    const leader = await sim.led();
    leader.keeper.broken = true;
    const [first] = nodes.filter((node) => node !== leader) as [SimRaftNode];
    await sim.settle(first.map.set("k", "v"));
    await sim.settle(leader.raft.leave());
    await sim.clock.advance(1_000);
    expect(first.raft.view().members).toHaveLength(3);
    await sim.stop();
  });
});
