import { describe, expect, test } from "bun:test";
import { SimRaft, type SimRaftNode } from "../../support/sim_raft.ts";

const roles = (nodes: readonly SimRaftNode[]): string[] =>
  nodes.filter(({ runs }) => runs).map(({ raft }) => raft.view().role ?? "none").sort();

const codeOf = (call: Promise<void>): Promise<string> => call.then(() => "done", (error) => error.code);

const LEARNERS = (count: number) => (role: string): boolean => role === "learner" && count > 0;

describe("members", () => {
  test("a learner replaces a voter that is down", async () => {
    const sim = new SimRaft(21);
    const ids = ["a", "b", "c", "d", "e", "f", "g"];
    const nodes = await sim.listed(ids);
    await sim.led();
    expect(roles(nodes).filter(LEARNERS(2))).toHaveLength(2);
    const victim = nodes.find(({ raft }) => raft.view().role === "follower") as SimRaftNode;
    await victim.kill();
    await sim.clock.runUntil(() => roles(nodes).filter(LEARNERS(1)).length === 1, 7_000);
    // Without a disk, the killed node returns as a new member. New members are learners at first.
    await victim.start();
    await sim.clock.runUntil(() => roles(nodes).filter(LEARNERS(2)).length === 2, 30_000);
    await sim.stop();
  });

  test("a cluster keeps a leader while its nodes crash one by one and are replaced under new nodeIds", async () => {
    const sim = new SimRaft(20);
    const options = { voterReplaceAfterMs: 5_000 };
    let nodes = await sim.listed(["a", "b", "c"], options);
    await sim.led();
    for (const nodeId of ["d", "e", "f", "g"]) {
      const [oldest, ...others] = nodes as [SimRaftNode, ...SimRaftNode[]];
      await oldest.kill();
      await sim.led(others);
      const next = await sim.node(nodeId, { ...options, nodes: others.map((node) => node.nodeId) });
      nodes = [...others, next];
      await sim.clock.runUntil(() => next.raft.view().role === "follower", 30_000);
      await sim.clock.advance(10_000);
    }
    await sim.led(nodes);
    await sim.stop();
  });

  test("a removed node takes no part in Raft until it is restarted", async () => {
    const sim = new SimRaft(22);
    const [a, b, c] = await sim.listed(["a", "b", "c"]) as [SimRaftNode, SimRaftNode, SimRaftNode];
    await sim.led();
    await sim.settle(a.raft.removeNode("c"));
    await sim.clock.runUntil(() => c.raft.view().role === null, 30_000);
    await sim.clock.advance(10_000);
    expect(c.raft.view().reason).toContain("this node was removed from the cluster");
    expect(await sim.settle(b.map.set("k", "v"))).toBe(1);
    await c.kill();
    await c.start();
    await sim.led();
    await sim.clock.runUntil(() => c.raft.view().role === "follower", 30_000);
    await sim.stop();
  });

  test("a removed leader does not join again by itself, even if it was removed soon after the first election", async () => {
    // `servedMs` is the time from the leader's election to its removal. The test tries several durations, to
    // cover the case where the leader learns of its removal before a successor is elected.
    for (const servedMs of [0, 50, 1_000, 3_000]) {
      const sim = new SimRaft(39 + servedMs);
      const nodes = await sim.listed(["a", "b", "c"]);
      const leader = await sim.led();
      const other = nodes.find((node) => node !== leader) as SimRaftNode;
      await sim.clock.advance(servedMs);
      await sim.settle(other.raft.removeNode(leader.nodeId));
      await sim.clock.advance(5_000);
      expect(leader.raft.view().reason).toContain("this node was removed from the cluster");
      await sim.stop();
    }
  });

  test("every node reports each member's status, incarnation and whether it is a voter", async () => {
    const sim = new SimRaft(28);
    const [a, b, c] = await sim.listed(["a", "b", "c"]) as [SimRaftNode, SimRaftNode, SimRaftNode];
    await sim.led();
    a.raft.knowledge = {
      describe: (nodeId) => ({ publicUrl: `ws://${nodeId}`, draining: false }),
      load: () => 0,
    };
    await sim.settle(a.raft.transferLeadership("a"));
    await c.kill();
    const statuses = (): string[] => b.raft.view().members.map(({ nodeId, status }) => `${nodeId} ${status}`);
    await sim.clock.runUntil(() => statuses().includes("c down"), 20_000);
    expect(
      b.raft.view().members.map((
        { nodeId, votes, witness, publicUrl },
      ) => [nodeId, votes, witness, publicUrl]),
    )
      .toEqual([["a", true, false, "ws://a"], ["b", true, false, "ws://b"], ["c", true, false, "ws://c"]]);
    expect(b.raft.view().members[0]?.incarnation).toBe(a.links.incarnation);
    await c.start();
    await sim.clock.runUntil(() => statuses().join() === "a up,b up,c up", 20_000);
    expect(b.raft.view().members[2]?.incarnation).toBe(c.links.incarnation);
    await sim.stop();
  });

  test("removeNode() rejects a nodeId that is not a member", async () => {
    const sim = new SimRaft(23);
    const [a] = await sim.listed(["a", "b"]) as [SimRaftNode];
    await sim.led();
    const refused = await sim.settle(a.raft.removeNode("z").then(() => undefined, (error) => error));
    expect([refused.code, refused.message]).toEqual([
      "not-found",
      'cannot remove "z": it is not a member of the cluster',
    ]);
    await sim.stop();
  });

  test("removeNode() and transferLeadership() reject an invalid timeoutMs and an aborted signal", async () => {
    const sim = new SimRaft(29);
    const [a, b] = await sim.listed(["a", "b"]) as [SimRaftNode, SimRaftNode];
    await sim.led();
    await b.kill();
    await sim.clock.advance(100);
    const codes: string[] = [];
    for (const options of [{ timeoutMs: NaN }, { timeoutMs: 0 }, { signal: AbortSignal.abort() }]) {
      for (
        const call of [a.raft.removeNode("b", options), a.raft.transferLeadership("a", options)].map(codeOf)
      ) {
        codes.push(await sim.settle(call));
      }
    }
    expect(codes).toEqual([...new Array(4).fill("invalid-option"), "aborted", "aborted"]);
    await sim.stop();
  });

  test("on a node without a cluster, removeNode() and transferLeadership() reject and say why there is no cluster", async () => {
    const sim = new SimRaft(30);
    const a = await sim.node("a", { nodes: ["b"] });
    await sim.clock.advance(1_000);
    for (const act of [() => a.raft.removeNode("b"), () => a.raft.transferLeadership()]) {
      const refused = await sim.settle(act().then(() => undefined, (error) => error));
      expect([refused.code, refused.message]).toEqual([
        "no-leader",
        expect.stringContaining("waiting for b"),
      ]);
    }
    await sim.stop();
  });

  test("transferLeadership() makes the given node the leader", async () => {
    const sim = new SimRaft(24);
    const nodes = await sim.listed(["a", "b", "c"]);
    for (const target of ["b", "c", "a"]) {
      await sim.led();
      await sim.settle((nodes[0] as SimRaftNode).raft.transferLeadership(target));
      expect((await sim.led()).nodeId).toBe(target);
    }
    await sim.settle((nodes[0] as SimRaftNode).raft.transferLeadership());
    expect((await sim.led()).nodeId).not.toBe("a");
    const refused = await sim.settle(
      (nodes[0] as SimRaftNode).raft.transferLeadership("z").then(() => undefined, (error) => error),
    );
    expect(refused.code).toBe("not-found");
    await sim.stop();
  });

  test("a node without a disk leaves its cluster when it stops, unless it is the last voter", async () => {
    const sim = new SimRaft(25);
    const [a, b, c] = await sim.listed(["a", "b", "c"]) as [SimRaftNode, SimRaftNode, SimRaftNode];
    await sim.led();
    await c.stop(true);
    await b.stop(true);
    // Node a is now the only voter.
    expect(await sim.settle(a.map.set("k", "v"))).toBe(1);
    await a.stop(true);
    expect(sim.clock.timers).toBe(0);
  });

  test("if all nodes but one leave at the same time, the remaining node keeps the state", async () => {
    const sim = new SimRaft(11), nodes = await sim.listed(["a", "b", "c", "d", "e"]);
    await sim.led();
    await sim.settle(nodes[0]?.map.set("k", "v") ?? Promise.resolve(0));
    const last = nodes.pop() as SimRaftNode;
    // This node begins to leave before it has finished joining.
    nodes.push(await sim.node("f", { nodes: [last.nodeId] }));
    await sim.clock.advance(200);
    await sim.settle(Promise.all(nodes.map(({ raft }) => raft.leave())));
    for (const node of nodes) await node.stop();
    await sim.led([last]);
    expect(await sim.settle(last.map.set("k", "w"))).toBe(2);
    await sim.stop();
  });

  test("a node without disk storage hands the replicated state over to a new node when it shuts down", async () => {
    const sim = new SimRaft(29), a = await sim.node("a");
    await sim.led();
    await sim.settle(a.map.set("k", "v"));
    const b = await sim.node("b", { nodes: ["a"] });
    await sim.clock.advance(100);
    await a.stop(true);
    await sim.led([b]);
    expect(await sim.settle(b.map.set("k", "w"))).toBe(2);
    await sim.stop();
  });

  test("a node with a disk stays a member when it stops, and gives up its vote only if the others need that", async () => {
    const sim = new SimRaft(26);
    const nodes = await sim.listed(["a", "b", "c"], { disk: true });
    await sim.led();
    const [a, b, c] = nodes as [SimRaftNode, SimRaftNode, SimRaftNode];
    await c.stop(true);
    const votes = () => a.raft.view().members.map((member) => member.votes).join();
    expect(votes()).toBe("true,true,true");
    await b.stop(true);
    await sim.settle(a.map.set("k", "alone"));
    expect(votes()).toBe("true,false,false");
    await b.start();
    await sim.clock.runUntil(() => votes() === "true,true,false");
    await sim.led([a, b]);
    expect((await sim.settle(a.map.set("k", "v"))) > 0).toBe(true);
    await sim.stop();
  });

  test("after a long disconnection, a node catches up with a snapshot", async () => {
    const sim = new SimRaft(27);
    const nodes = await sim.listed(["a", "b", "c"], { disk: true });
    await sim.led();
    const [a, b, c] = nodes as [SimRaftNode, SimRaftNode, SimRaftNode];
    await sim.settle(a.map.set("gone", "v"));
    await sim.settle(c.map.get("gone"));
    const cached = new Map([["gone", 1]]);
    c.raft.events.on("statechange", ({ key, value, revision }) => {
      if (value === null) cached.delete(key);
      else cached.set(key, revision);
    });
    c.clock.pause();
    sim.hub.partition([["c"], ["a", "b"]], { cut: true });
    await sim.led([a, b]);
    await sim.settle(a.map.delete("gone"));
    const value = new Uint8Array(700_000);
    for (let round = 0; round < 12; round++) await sim.settle(a.map.set(`k${round % 4}`, value));
    sim.hub.heal();
    c.clock.resume();
    await sim.led();
    expect((await sim.settle(c.map.get("k3")))?.value.byteLength).toBe(700_000);
    expect(c.map.revision).toBe(14);
    // The node has emitted an event for every key that the snapshot changed.
    expect([...cached].sort()).toEqual([["k0", 11], ["k1", 12], ["k2", 13], ["k3", 14]]);
    await sim.stop();
  });
});
