import { expect, test } from "bun:test";
import { CAPABILITIES, LULL } from "../../../src/peers/link/capabilities.ts";
import { NO_KNOWLEDGE } from "../../../src/raft/contract.ts";
import { SimRaft, type SimRaftNode } from "../../support/sim_raft.ts";

const QUIET_MS = 10_000;
/** Twice the election timeout, and the time for the messages. */
const ELECTION_MS = 1_100;

async function idle(seed: number, count: number) {
  const sim = new SimRaft(seed);
  const nodes = await sim.listed([..."abcdefg"].slice(0, count));
  await sim.settle((await sim.led()).map.set("key", "first"));
  await sim.clock.advance(QUIET_MS + 137 * seed);
  const leader = await sim.led();
  return { sim, nodes, leader, others: nodes.filter((node) => node !== leader) };
}

async function timed(sim: SimRaft, work: Promise<unknown>): Promise<number> {
  const start = sim.clock.now();
  await sim.settle(work);
  return sim.clock.now() - start;
}

/** Returns the packets that `node` receives in a second, and expects that no node loses its leader meanwhile. */
async function packetRate(sim: SimRaft, node: SimRaftNode): Promise<number> {
  const changes: unknown[] = [];
  for (const { raft } of sim.nodes) raft.events.on("leaderchange", (change) => changes.push(change));
  const before = node.links.stats().packetsReceived;
  await sim.clock.advance(30_000);
  expect(changes).toEqual([]);
  return (node.links.stats().packetsReceived - before) / 30;
}

test.each([2, 3, 7])(
  "the leader of %i idle nodes hears each at most twice a second, and stays",
  async (count) => {
    const { sim, leader } = await idle(1, count);
    expect(await packetRate(sim, leader) / (count - 1)).toBeLessThanOrEqual(2.1);
    await sim.stop();
  },
);

test.each([1, 2, 3, 7])(
  "each of %i idle nodes writes and reads without waiting for a beat",
  async (count) => {
    const { sim, nodes } = await idle(2, count);
    for (const { map } of nodes) {
      expect(await timed(sim, map.set("key", "value"))).toBeLessThan(50);
      await sim.clock.advance(QUIET_MS);
      expect(await timed(sim, map.get("key"))).toBeLessThan(50);
      await sim.clock.advance(QUIET_MS);
    }
    await sim.stop();
  },
);

test("writes at any moment of a lull, or of its beginning, cause no election", async () => {
  const { sim, nodes, leader } = await idle(3, 3);
  const { term } = leader.raft;
  for (let round = 0; round < 30; round++) {
    await sim.settle(nodes[round % 3].map.set("key", `${round}`));
    await sim.clock.advance(4_600 + 47 * round);
  }
  expect(nodes.map(({ raft }) => raft.term)).toEqual([term, term, term]);
  await sim.stop();
});

test.each([4, 5, 6])(
  "a write after the crash of an idle leader waits for one usual election, seed %i",
  async (seed) => {
    const { sim, leader, others } = await idle(seed, 7);
    await leader.kill();
    expect(await timed(sim, others[seed - 1].map.set("key", "value"))).toBeLessThan(ELECTION_MS);
    await sim.stop();
  },
);

test.each([4, 5, 6])("after a lull, one write restores the usual failover, seed %i", async (seed) => {
  const { sim, leader, others } = await idle(seed, 3);
  await sim.settle(leader.map.set("key", "value"));
  await sim.clock.advance(10);
  await leader.kill();
  await sim.clock.advance(ELECTION_MS);
  expect(others.filter(({ raft }) => raft.isLeader)).toHaveLength(1);
  await sim.stop();
});

test.each([4, 5, 6])("idle nodes replace a frozen leader within 3.3 s, seed %i", async (seed) => {
  const { sim, leader, others } = await idle(seed, 3);
  leader.clock.pause();
  await sim.clock.advance(3_300);
  expect(others.filter(({ raft }) => raft.isLeader)).toHaveLength(1);
  leader.clock.resume();
  await sim.stop();
});

test.each([4, 5, 6])("an idle leader without a majority steps down within 3.3 s, seed %i", async (seed) => {
  const { sim, leader, others } = await idle(seed, 5);
  for (const node of others.slice(1)) await node.kill();
  await sim.clock.advance(3_300);
  expect(leader.raft.isLeader).toBe(false);
  await sim.stop();
});

test("a lease that outlasts the quiet time ends on time", async () => {
  const { sim, leader, others: [holder] } = await idle(7, 3);
  await sim.settle(holder.map.acquireLease("job", { ttlMs: 20_000 }));
  await holder.kill();
  await sim.clock.advance(19_900);
  expect(await sim.settle(leader.map.acquireLease("job", { ttlMs: 1_000 }))).toBeUndefined();
  await sim.clock.advance(400);
  expect(await sim.settle(leader.map.acquireLease("job", { ttlMs: 1_000 }))).toBeDefined();
  await sim.stop();
});

test.each(["leads", "follows"])(
  "a node without the capability gets the usual heartbeats when it %s",
  async (role) => {
    const sim = new SimRaft(8);
    const capabilities = CAPABILITIES.filter((name) => name !== LULL);
    const old = await sim.node("a", { nodes: ["b", "c"], capabilities });
    await sim.node("b", { nodes: ["a", "c"] });
    await sim.node("c", { nodes: ["a", "b"] });
    await sim.led();
    await sim.settle(old.raft.transferLeadership(role === "leads" ? "a" : "b"));
    await sim.clock.advance(QUIET_MS);
    expect(await packetRate(sim, old)).toBeGreaterThan(9);
    await sim.stop();
  },
);

test("two idle nodes stay quiet while their scores change", async () => {
  const { sim, leader, others: [follower] } = await idle(9, 2);
  follower.raft.knowledge = { ...NO_KNOWLEDGE, load: () => Math.floor(sim.clock.now() / 4_000) % 2 };
  expect(await packetRate(sim, leader)).toBeLessThan(3);
  await sim.stop();
});
