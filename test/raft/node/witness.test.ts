import { describe, expect, test } from "bun:test";
import { type Random, randomBelow } from "../../../src/lib/random.ts";
import { CONTROL } from "../../../src/peers/link/contract.ts";
import { RAFT_PORT } from "../../../src/peers/link/ports.ts";
import { encodeFrame } from "../../../src/raft/peers/frames.ts";
import { Leaders, written } from "../../support/leaders.ts";
import { report } from "../../support/measure.ts";
import { scale } from "../../support/scale.ts";
import { SimRaft, type SimRaftNode, type SimRaftOptions } from "../../support/sim_raft.ts";
import { survive } from "./two_disturbed.ts";
import { longTest } from "../../support/long_test.ts";

type Three = [SimRaftNode, SimRaftNode, SimRaftNode];

/**
 * Starts the nodes a and b with the witness w. Resolves when there is a leader and the witness is a voter.
 */
async function witnessed(
  seed: number,
  options: SimRaftOptions = {},
): Promise<{ sim: SimRaft; nodes: Three }> {
  const sim = new SimRaft(seed);
  const nodes: SimRaftNode[] = [];
  for (const id of ["a", "b", "w"]) {
    const others = ["a", "b", "w"].filter((other) => other !== id);
    nodes.push(await sim.node(id, { ...options, nodes: others, witness: "w" }));
  }
  await sim.led();
  await voting(sim, nodes.slice(0, 2));
  return { sim, nodes: nodes as Three };
}

/** Waits until all `nodes` report that w is the only witness, is a voter and has the given status. */
async function voting(sim: SimRaft, nodes: readonly SimRaftNode[], wanted = "up"): Promise<void> {
  const reportsWitness = ({ raft }: SimRaftNode): boolean => {
    const [first, second] = raft.view().members.filter(({ witness }) => witness);
    return first?.nodeId === "w" && first.votes && first.status === wanted && second === undefined;
  };
  await sim.clock.runUntil(() => nodes.every(reportsWitness), 20_000);
}

describe("a witness process", () => {
  test("if one of two nodes with a witness process crashes, the other continues with all acknowledged writes", async () => {
    const { sim, nodes: [a, b, w] } = await witnessed(31);
    expect(w.raft.view()).toMatchObject({ role: "witness", status: "off", commitIndex: null });
    for (let round = 1; round <= 20; round++) {
      expect(await sim.settle(b.map.set(`k${round}`, "v"))).toBe(round);
    }
    const leader = await sim.led();
    const other = leader === a ? b : a;
    await leader.kill();
    expect(await sim.led([other, w])).toBe(other);
    expect(await written(sim, other)).toBe("written");
    expect((await sim.settle(other.map.get("k20")))?.revision).toBe(20);
    // Without a disk, the killed node returns as a new member.
    await leader.start();
    await sim.led();
    expect((await sim.settle(leader.map.get("k20")))?.revision).toBe(20);
    await sim.stop();
  });

  test("a witness process refuses `map` and transferLeadership() with the error `unsupported`", async () => {
    const { sim, nodes: [, , w] } = await witnessed(32);
    let thrown: unknown;
    try {
      void w.map;
    } catch (error) {
      thrown = error;
    }
    expect(thrown).toMatchObject({
      code: "unsupported",
      message: expect.stringContaining('state of node "w": it is a witness'),
    });
    const refused = await w.raft.transferLeadership().then(() => "", (error) => error.code);
    expect(refused).toBe("unsupported");
    await sim.stop();
    expect(sim.clock.timers).toBe(0);
  });

  const cuts: [string, string[][]][] = [
    ["the leader", [["a", "w"], ["b"]]],
    ["the other node", [["a"], ["b", "w"]]],
    ["neither", [["a"], ["b"], ["w"]]],
  ];
  test.each(cuts)(
    "when two nodes are partitioned, a node accepts writes only if it reaches the witness (reached by: %s)",
    async (_, cut) => {
      const { sim, nodes: [a, b, w] } = await witnessed(33, { disk: true });
      if ((await sim.led()) !== a) await sim.settle(a.raft.transferLeadership("a"));
      await sim.led();
      await sim.settle(a.map.set("before", "v"));
      const leaders = new Leaders(sim, [a, b]);
      sim.hub.partition(cut);
      await sim.clock.advance(10_000);
      const beside = cut.find((group) => group.includes("w")) ?? [];
      for (let round = 0; round < 5; round++) {
        for (const node of [a, b]) {
          const continues = beside.includes(node.nodeId) && beside.length > 1;
          expect(`${node.nodeId} ${await written(sim, node, 2_000)}`).toBe(
            `${node.nodeId} ${continues ? "written" : "no-leader"}`,
          );
        }
        await sim.clock.advance(6_000);
      }
      sim.hub.heal();
      await sim.led([a, b, w]);
      expect(await written(sim, a)).toBe("written");
      expect(await written(sim, b)).toBe("written");
      expect(leaders.fault).toBeUndefined();
      expect(leaders.byTerm.size).toBeGreaterThan(0);
      await sim.stop();
    },
  );

  test("a witness process does not vote for a node that lacks an acknowledged entry", async () => {
    const { sim, nodes: [a, b, w] } = await witnessed(34, { disk: true });
    const leader = await sim.led();
    const other = leader === a ? b : a;
    sim.hub.partition([[leader.nodeId, "w"], [other.nodeId]]);
    await sim.clock.advance(8_000);
    expect(await written(sim, leader)).toBe("written");
    await leader.kill();
    sim.hub.heal();
    await sim.clock.advance(20_000);
    expect(other.raft.leaderId).toBeNull();
    expect(await written(sim, other)).toBe("no-leader");
    await leader.start();
    await sim.led([a, b, w]);
    expect(await written(sim, other)).toBe("written");
    await sim.stop();
  });

  test("a leader cannot be removed while it is the only node with all entries", async () => {
    const { sim, nodes: [a, b, w] } = await witnessed(39, { disk: true });
    if ((await sim.led()) !== a) await sim.settle(a.raft.transferLeadership("a"));
    await sim.led();
    sim.hub.partition([["a", "w"], ["b"]]);
    await sim.clock.advance(8_000);
    expect(await written(sim, a)).toBe("written");
    const removed = a.raft.removeNode("a", { timeoutMs: 5_000 }).then(() => "removed", (error) => error.code);
    expect(await sim.settle(removed)).toBe("timeout");
    sim.hub.heal();
    await sim.led([a, b, w]);
    await sim.settle(a.raft.removeNode("a"));
    await sim.clock.runUntil(() => a.raft.view().role === null, 10_000);
    await sim.led([b]);
    expect((await sim.settle(b.map.get("k")))?.revision).toBe(1);
    expect(await written(sim, b)).toBe("written");
    await sim.stop();
  });

  test.each([["with", true], ["without", false]])(
    "a witness process votes again after it was restarted %s a disk",
    async (_, disk) => {
      const { sim, nodes: [a, b, w] } = await witnessed(35, { disk });
      await w.kill();
      await sim.led([a, b]);
      expect(await written(sim, a)).toBe("written");
      await voting(sim, [a, b], "down");
      await w.start();
      await voting(sim, [a, b]);
      const leader = await sim.led();
      await leader.kill();
      const other = leader === a ? b : a;
      expect(await sim.led([other, w])).toBe(other);
      expect(await written(sim, other)).toBe("written");
      await sim.stop();
    },
  );

  test("a witness process has no vote while three nodes hold the state, and regains its vote when two are left", async () => {
    const { sim, nodes: [a, b, w] } = await witnessed(36, { disk: true });
    const c = await sim.node("c", { nodes: ["a", "b", "w"], disk: true, witness: "w" });
    await sim.clock.runUntil(() => c.raft.view().role === "follower", 20_000);
    await sim.clock.advance(3_000);
    // The witness has no vote now. The voters are the nodes a, b and c, so node a has no majority alone.
    if ((await sim.led()) !== a) await sim.settle(a.raft.transferLeadership("a"));
    await b.kill();
    await c.kill();
    await sim.clock.advance(10_000);
    expect(await written(sim, a)).toBe("no-leader");
    await b.start();
    await sim.led([a, b]);
    await sim.settle(a.raft.removeNode("c"));
    await sim.clock.advance(5_000);
    const leader = await sim.led([a, b, w]);
    await leader.kill();
    const other = leader === a ? b : a;
    expect(await sim.led([other, w])).toBe(other);
    expect(await written(sim, other)).toBe("written");
    await sim.stop();
  });

  test("a two-node cluster with a witness stays writable when its nodes are replaced one at a time with new nodeIds", async () => {
    const options = { voterReplaceAfterMs: 5_000, witness: "w" };
    const { sim, nodes: [a, b, w] } = await witnessed(42, options);
    let [oldest, other] = [a, b];
    for (const nodeId of ["c", "d", "e"]) {
      await oldest.kill();
      await sim.led([other, w]);
      const next = await sim.node(nodeId, { ...options, nodes: [other.nodeId, "w"] });
      await sim.clock.runUntil(() => next.raft.view().role === "follower", 30_000);
      await sim.clock.advance(15_000);
      [oldest, other] = [other, next];
    }
    expect(await written(sim, other)).toBe("written");
    await sim.stop();
  });

  test("a witness process becomes a voter in the new cluster that two nodes form after losing their state", async () => {
    const { sim, nodes: [a, b, w] } = await witnessed(37);
    await a.kill();
    await b.kill();
    await a.start();
    await b.start();
    await sim.led([a, b, w], 60_000);
    await sim.clock.advance(5_000);
    const leader = await sim.led();
    await leader.kill();
    const other = leader === a ? b : a;
    expect(await sim.led([other, w])).toBe(other);
    await sim.stop();
  });

  test("a witness process ignores removal notices (`retire` frames) and keeps its vote", async () => {
    const { sim, nodes: [a, b, w] } = await witnessed(41, { disk: true });
    const leader = await sim.led();
    const other = leader === a ? b : a;
    await leader.kill();
    const { clusterId = "", raftId } = other;
    for (const named of [raftId, leader.raftId, w.raftId + 1]) {
      const retirement = { clusterId, lineage: [], raftId: named, index: 1_000, again: true };
      const frame = encodeFrame({ kind: "retire", ...retirement });
      expect(other.links.session("w")?.send(CONTROL, RAFT_PORT, frame)).toBe("sent");
    }
    expect(await sim.led([other])).toBe(other);
    expect(await written(sim, other)).toBe("written");
    await sim.stop();
  });

  test("a witness process does not vote while its disk is full, and votes again when there is room", async () => {
    const { sim, nodes: [a, b, w] } = await witnessed(38, { disk: true });
    w.keeper.broken = true;
    expect(await written(sim, a)).toBe("written");
    await sim.clock.runUntil(() => w.raft.view().reason?.startsWith("its storage failed") === true, 5_000);
    await (await sim.led([a, b])).kill();
    await sim.clock.advance(10_000);
    const left = a.runs ? a : b;
    expect(left.raft.isLeader).toBe(false);
    w.keeper.broken = false;
    expect(await sim.led([left], 30_000)).toBe(left);
    await sim.stop();
  });
});

describe("two witness processes", () => {
  test("only one witness votes if two nodes are configured with different witnesses", async () => {
    const sim = new SimRaft(40), ids = ["a", "b", "v", "w"];
    for (const nodeId of ids) {
      const nodes = ids.filter((other) => other !== nodeId && other !== "v" && other !== "w");
      await sim.node(nodeId, { disk: true, nodes, witness: nodeId === "a" || nodeId === "v" ? "v" : "w" });
    }
    const [a, b, ...witnesses] = sim.nodes as [SimRaftNode, SimRaftNode, SimRaftNode, SimRaftNode];
    const votes = (): number => a.raft.view().members.filter(({ witness, votes }) => witness && votes).length;
    await sim.led([a, b]);
    await sim.clock.runUntil(() => votes() === 1, 20_000);
    for (const to of [b, a, b, a]) {
      if ((await sim.led([a, b])) !== to) await sim.settle(to.raft.transferLeadership(to.nodeId));
      await sim.clock.advance(5_000);
      expect(votes()).toBe(1);
    }
    for (const node of witnesses) await node.kill();
    await sim.clock.advance(10_000);
    for (const node of [a, b]) expect(await written(sim, node)).toBe("written");
    await sim.stop();
  });
});

/** Injects or heals one random fault. */
async function disturb(sim: SimRaft, [a, b, w]: Three, random: Random): Promise<void> {
  const node = random.float() < 0.5 ? a : b;
  switch (randomBelow(random, 8)) {
    case 0:
      return sim.hub.partition([["a"], ["b"], ["w"]]);
    case 1:
    case 2:
      return sim.hub.partition([[node.nodeId], ["a", "b", "w"].filter((id) => id !== node.nodeId)]);
    case 3:
      return sim.hub.heal();
    case 4:
      return node.runs ? await node.kill() : await node.start();
    case 5:
      return w.runs ? await w.kill() : await w.start();
    case 6:
      await w.kill();
      if (random.float() < 0.5) w.wipe();
      return await w.start();
    case 7:
      if (!node.runs) await node.start();
  }
}

longTest(
  "under random faults of nodes, network and witness process, no term has two leaders and no acknowledged write is lost",
  async () => {
    let terms = 0, writes = 0;
    for (let seed = 1; seed <= scale(3, 40); seed++) {
      const { sim, nodes } = await witnessed(seed * 1_000, { disk: true });
      const [a, b, w] = nodes;
      const found = await survive(seed, {
        sim,
        nodes: [a, b],
        disturb: (random) => disturb(sim, nodes, random),
        calm: async () => w.runs ? undefined : await w.start(),
      });
      terms += found.terms;
      writes += found.writes;
    }
    expect(terms).toBeGreaterThan(scale(5, 90));
    expect(writes).toBeGreaterThan(scale(30, 400));
    report("two nodes and a witness process disturbed", { seeds: scale(3, 40), terms, writes });
  },
  80_000,
);
