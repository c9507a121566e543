import { expect, test } from "bun:test";
import { CAPABILITIES, LULL } from "../../../src/peers/link/capabilities.ts";
import { SimRaft } from "../../support/sim_raft.ts";
import { longTest } from "../../support/long_test.ts";
import { scale } from "../../support/scale.ts";
import { report } from "../../support/measure.ts";

/** Starts nodes that keep their usual heartbeats while they are idle. */
async function seven(seed: number) {
  const capabilities = CAPABILITIES.filter((name) => name !== LULL);
  const sim = new SimRaft(seed);
  const nodes = await sim.listed(["a", "b", "c", "d", "e", "f", "g"], { capabilities });
  await sim.led();
  await sim.clock.advance(5_000);
  const leader = await sim.led(), learners = nodes.filter(({ raft }) => raft.view().role === "learner");
  expect(learners).toHaveLength(2);
  return { sim, leader, learners };
}

longTest.each([31, 33, 34, 35])(
  "learners keep their leader through pauses that the voters bear, seed %i",
  async (seed) => {
    const { sim, leader, learners } = await seven(seed), changes: unknown[] = [];
    for (const { raft } of learners) raft.events.on("leaderchange", (change) => changes.push(change));
    for (let round = 0; round < 12; round++) {
      leader.clock.pause();
      await sim.clock.advance(350);
      leader.clock.resume();
      await sim.clock.advance(1_000 + 13 * round);
    }
    expect(changes).toEqual([]);
    await sim.stop();
  },
);

test("an idle learner gets fewer packets than an idle voter, and a write at once", async () => {
  const { sim, leader, learners: [learner] } = await seven(32);
  const voter = sim.nodes.find(({ raft }) => raft.view().role === "follower");
  const packets = () => [learner, voter].map(({ links }) => links.stats().packetsReceived);
  const before = packets();
  await sim.clock.advance(20_000);
  const [ofLearner, ofVoter] = packets().map((count, at) => count - before[at]);
  expect(ofLearner).toBeLessThan(ofVoter * 0.7);
  const earlier = learner.raft.view().commitIndex;
  await sim.settle(leader.map.set("key", "value"));
  await sim.clock.advance(50);
  expect(learner.raft.view().commitIndex).toBeGreaterThan(earlier);
  await sim.stop();
});

test(
  "an idle learner has at most 1.5 times as many packets in a large cluster as among 10 nodes",
  async () => {
    const packetsAmong = async (count: number): Promise<number> => {
      const sim = new SimRaft(36),
        nodes = await sim.listed(Array.from({ length: count }, (_, at) => `n${at}`));
      await sim.led();
      await sim.clock.advance(3_000);
      const learners = nodes.filter(({ raft }) => raft.view().role === "learner");
      const packets = (): number =>
        learners.map(({ links }) => links.stats()).reduce(
          (sum, each) => sum + each.packetsSent + each.packetsReceived,
          0,
        );
      const before = packets();
      await sim.clock.advance(10_000);
      const each = (packets() - before) / learners.length / 10;
      report(`packets a second of an idle learner among ${count} nodes`, { each });
      for (const node of nodes) await node.kill();
      return each;
    };
    expect(await packetsAmong(scale(40, 100))).toBeLessThanOrEqual(1.5 * await packetsAmong(10));
  },
  120_000,
);
