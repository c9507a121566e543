/** Tests nodes that stop or restart at inconvenient moments, sometimes with a different disk. */
import { describe, expect, test } from "bun:test";
import { fromUtf8 } from "../../../src/lib/bytes.ts";
import { seededRandom } from "../../../src/lib/random.ts";
import { STREAMS } from "../../../src/peers/link/contract.ts";
import { RAFT_PORT } from "../../../src/peers/link/ports.ts";
import { encodeFrame } from "../../../src/raft/peers/frames.ts";
import { encodeMessage } from "../../../src/raft/peers/message_codec.ts";
import { MirroredStorage } from "../../../src/raft/storage/storage.ts";
import { memberWith } from "../../../src/raft/storage/stored_member.ts";
import { SimRaft, type SimRaftNode } from "../../support/sim_raft.ts";
import { longTest } from "../../support/long_test.ts";

/**
 * A large frame addressed to another cluster, so Raft drops it. A test sends many copies to simulate streams
 * that saturate the link between two nodes.
 */
const ELSEWHERE = encodeFrame({
  kind: "message",
  clusterId: "ffffffffffffffff",
  message: encodeMessage({
    type: "propose",
    from: 1,
    to: 2,
    term: 0,
    proposals: [{ type: "normal", data: new Uint8Array(64_000) }],
  }),
});

type Three = [SimRaftNode, SimRaftNode, SimRaftNode];

async function read(sim: SimRaft, { map }: SimRaftNode, key: string): Promise<string | undefined> {
  const found = await sim.settle(map.get(key));
  return found && fromUtf8(found.value);
}

describe("a leader", () => {
  test("a leader never considers itself down, so no learner replaces it after `voterReplaceAfterMs`", async () => {
    const sim = new SimRaft(51);
    const ids = ["a", "b", "c", "d", "e", "f", "g"];
    await sim.listed(ids, { voterReplaceAfterMs: 3_000 });
    const leader = await sim.led();
    const { term } = leader.raft;
    await sim.clock.advance(15_000);
    expect([(await sim.led()).nodeId, leader.raft.term]).toEqual([leader.nodeId, term]);
    await sim.stop();
  });
});

describe("a voter whose disk fails", () => {
  test("a learner immediately replaces a voter whose disk has failed, even if that voter is still connected", async () => {
    const sim = new SimRaft(62);
    const nodes = await sim.listed(["a", "b", "c", "d", "e", "f"], { disk: true });
    const leader = await sim.led();
    const learner = nodes.find(({ raft }) => raft.view().role === "learner") as SimRaftNode;
    const victim = nodes.find((node) => node !== leader && node !== learner) as SimRaftNode;
    victim.keeper.broken = true;
    await sim.settle(leader.map.set("k", "v"));
    await sim.clock.runUntil(() => learner.raft.view().role === "follower", 10_000);
    await sim.stop();
  });
});

describe("a node that returns", () => {
  longTest(
    "a restarted node receives a large snapshot even while streams use the whole bandwidth",
    async () => {
      const faults = { latencyMs: 2, bytesPerSecond: 50_000_000 };
      const sim = new SimRaft(63, { features: ["lossless"], faults });
      const nodes = await sim.listed(["a", "b", "c"]);
      const leader = await sim.led();
      const [returning] = nodes.filter((node) => node !== leader) as [SimRaftNode];
      // Together these values do not fit into the send queue to a peer.
      for (let key = 0; key < 6; key++) {
        await sim.settle(
          leader.map.set(`k${key}`, new Uint8Array(1_000_000)),
        );
      }
      await returning.kill();
      const stream = (): void => {
        const session = leader.links.session(returning.nodeId);
        while (session !== undefined && session.live && session.pendingBytes(STREAMS) < 3_000_000) {
          if (session.send(STREAMS, RAFT_PORT, ELSEWHERE) !== "sent") break;
        }
        if (leader.runs) leader.clock.timer(1, stream);
      };
      stream();
      await returning.start();
      await sim.clock.runUntil(
        () => returning.raft.view().role === "follower" && returning.map.revision === 6,
        10_000,
      );
      await sim.stop();
    },
  );

  test("if a joining node is stopped at any moment, it can still join after a restart", async () => {
    for (let moment = 20; moment < 400; moment += 40) {
      const sim = new SimRaft(52);
      const a = await sim.node("a", { disk: true });
      await sim.led();
      const d = await sim.node("d", { nodes: ["a"], disk: true });
      await sim.clock.advance(moment);
      await d.stop();
      await sim.clock.advance(1_000);
      await d.start();
      await sim.clock.runUntil(() => d.raft.view().role === "follower" || d.raft.isLeader, 15_000);
      expect(await sim.settle(a.map.set("k", "v"))).toBe(1);
      await sim.stop();
    }
  });

  test("a node that was removed while running rejoins after it restarts with its old disk", async () => {
    const sim = new SimRaft(53);
    const [a, b, c] = await sim.listed(["a", "b", "c"], { disk: true }) as Three;
    await sim.led();
    await sim.settle(a.raft.removeNode("c"));
    await sim.clock.runUntil(() => c.raft.view().role === null, 10_000);
    await sim.clock.advance(10_000);
    expect(c.raft.view().role).toBeNull();
    await c.kill();
    await c.start();
    await sim.clock.runUntil(() => c.raft.view().role === "follower", 20_000);
    await sim.settle(b.map.set("k", "v"));
    expect(await read(sim, c, "k")).toBe("v");
    await sim.stop();
  });

  test("a node that was removed while stopped rejoins as soon as it restarts with its old disk", async () => {
    const sim = new SimRaft(54);
    const [a, b, c] = await sim.listed(["a", "b", "c"], { disk: true }) as Three;
    await sim.led();
    await c.kill();
    await sim.led([a, b]);
    await sim.settle(a.raft.removeNode("c"));
    await c.start();
    await sim.clock.runUntil(() => c.raft.view().role === "follower", 20_000);
    await sim.led();
    await sim.stop();
  });

  test("a node that restarts with a former cluster's disk logs the mismatch and does not disturb the current cluster", async () => {
    const sim = new SimRaft(55);
    const nodes = await sim.listed(["a", "b", "c"], { disk: true }) as Three;
    const [a, b, c] = nodes;
    await sim.led();
    await sim.settle(a.map.set("k", "of the former cluster"));
    await sim.settle(c.map.get("k"));
    for (const node of nodes) await node.kill();
    const disk = c.takeDisk();
    for (const node of nodes) node.wipe();
    await sim.clock.advance(1_000);
    for (const node of nodes) await node.start();
    await sim.led();
    await sim.settle(a.map.set("other", "of this one"));
    await c.kill();
    c.giveDisk(disk);
    await c.start();
    await sim.clock.advance(15_000);
    expect(await sim.settle(b.map.set("k", "of this one"))).toBe(2);
    expect(await read(sim, a, "k")).toBe("of this one");
    expect(c.raft.view().leaderId).toBeNull();
    expect(c.complaints.join()).toContain("a peer is in another cluster");
    expect(c.complaints.join()).toContain("one node probably started with an old disk");
    await sim.stop();
  });

  test("a cluster is re-formed even if one node restarts with an old copy of its disk", async () => {
    const sim = new SimRaft(56);
    const nodes = await sim.listed(["a", "b", "c"], { disk: true }) as Three;
    const [a, b, c] = nodes;
    await sim.led();
    await c.kill();
    const disk = c.takeDisk();
    await c.start();
    await sim.clock.runUntil(() => c.raft.view().role === "follower", 20_000);
    await sim.settle(a.map.set("k", "kept"));
    await sim.settle(a.map.get("k"));
    // Node b loses its disk, and node c restarts with its old disk.
    await b.kill();
    await c.kill();
    b.wipe();
    c.giveDisk(disk);
    await b.start();
    await c.start();
    await sim.led(nodes, 40_000);
    for (const node of nodes) expect(await read(sim, node, "k")).toBe("kept");
    await sim.stop();
  });

  test("the cluster recovers if a node loses its state at any point while another node is being replaced", async () => {
    for (let moment = 200; moment < 1_200; moment += 100) {
      const sim = new SimRaft(57, { features: [], faults: { latencyMs: 40 } });
      const [a, b, c] = await sim.listed(["a", "b", "c"]) as Three;
      await sim.led();
      await sim.settle(a.map.set("k", "kept"));
      await sim.settle(c.map.get("k"));
      await sim.settle(b.map.get("k"));
      await a.kill();
      await a.start();
      await sim.clock.advance(moment);
      await b.kill();
      await b.start();
      await sim.led([a, b, c], 30_000);
      expect(await read(sim, a, "k")).toBe("kept");
      await sim.stop();
    }
  });

  test("if a node's disk fails while the node leaves its cluster, the node stops taking part in Raft and reports why", async () => {
    const sim = new SimRaft(58);
    sim.hub.partition([["a"], ["b"]]);
    await sim.node("a", { disk: true });
    await sim.node("b", { disk: true });
    await sim.clock.runUntil(() => sim.nodes.every(({ raft }) => raft.isLeader), 5_000);
    for (const { keeper } of sim.nodes) keeper.broken = true;
    sim.hub.heal();
    const isReported = (): boolean =>
      sim.nodes.some(({ raft }) => raft.view().reason?.includes("the disk is broken") === true);
    await sim.clock.runUntil(isReported, 20_000);
    await sim.stop();
  });
});

describe("disks that were copied", () => {
  test("nodes with copies of one empty disk generate different raftIds and form a cluster", async () => {
    const sim = new SimRaft(60);
    const random = seededRandom(60);
    for (const nodeId of ["a", "b", "c"]) {
      const node = await sim.node(nodeId, {
        disk: true,
        nodes: ["a", "b", "c"].filter((id) => id !== nodeId),
      });
      await node.kill();
      node.giveDisk(new MirroredStorage(memberWith(7, undefined, undefined), random, undefined));
    }
    for (const node of sim.nodes) await node.start();
    await sim.led();
    expect(new Set(sim.nodes.map(({ raftId }) => raftId)).size).toBe(3);
    await sim.stop();
  });

  test("a node with a copy of a member's disk takes no part in Raft and reports why", async () => {
    const sim = new SimRaft(61);
    const [a, b, c] = await sim.listed(["a", "b", "c"], { disk: true }) as Three;
    await sim.led();
    await sim.settle(a.map.set("k", "v"));
    await sim.settle(c.map.get("k"));
    const d = await sim.node("d", { disk: true, nodes: ["a", "b", "c"] });
    await d.kill();
    const disk = c.takeDisk();
    c.giveDisk(disk);
    const first = disk.firstIndex(), { hardState } = disk.initialState();
    const copy = {
      ...memberWith(disk.raftId, disk.clusterId, disk.snapshot()),
      hardState,
      offset: first - 1,
      offsetTerm: disk.term(first - 1) ?? 0,
      entries: disk.entries(first, disk.lastIndex() + 1, Infinity) ?? [],
    };
    d.giveDisk(new MirroredStorage(copy, seededRandom(61), undefined));
    await d.start();
    const reason = (): string => d.raft.view().reason ?? "";
    await sim.clock.runUntil(() => reason().includes("is a copy of the other's"), 10_000);
    await sim.clock.advance(3_000);
    await sim.led([a, b, c]);
    expect(c.raft.view().role).not.toBeNull();
    expect(await sim.settle(b.map.set("k", "again"))).toBe(2);
    expect(await read(sim, c, "k")).toBe("again");
    await sim.stop();
  });
});

describe("nodes whose option `bootstrapExpect` is lower than the number of nodes", () => {
  test("nodes form only one cluster, even if two of them cannot reach each other but each reaches enough other nodes", async () => {
    const sim = new SimRaft(59);
    const blocked = ["ab", "ad", "be", "ed"];
    for (const [one = "", other = ""] of blocked) {
      sim.hub.block(one, other);
      sim.hub.block(other, one);
    }
    for (const nodeId of ["a", "b", "c", "d", "e"]) await sim.node(nodeId, { bootstrapExpect: 3 });
    await sim.clock.runUntil(() => sim.nodes.some(({ raft }) => raft.isLeader), 30_000);
    await sim.clock.advance(5_000);
    const clusters = (): Set<string> =>
      new Set(sim.nodes.flatMap(({ clusterId }) => clusterId === undefined ? [] : [clusterId]));
    expect(clusters().size).toBe(1);
    sim.hub.heal();
    await sim.led(sim.nodes, 60_000);
    expect(clusters().size).toBe(1);
    await sim.stop();
  });
});
