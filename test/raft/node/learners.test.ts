import { expect, test } from "bun:test";
import { SimRaft } from "../../support/sim_raft.ts";
import { longTest } from "../../support/long_test.ts";

async function seven(seed: number) {
  const sim = new SimRaft(seed), nodes = await sim.listed(["a", "b", "c", "d", "e", "f", "g"]);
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
