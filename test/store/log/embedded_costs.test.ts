/** What a publication with a history costs the embedded store, in packets and in virtual time. */
import { afterAll, expect, test } from "bun:test";
import { removeFolders } from "../../raft/storage/folders.ts";
import { SimStores } from "../../support/sim_stores.ts";

afterAll(removeFolders);

const HOP_MS = 1;
const ROUNDS = 5;

test.each([
  ["the leader takes 4 packets", { leads: true, disks: false, packets: 4, hops: 2 }],
  ["a follower takes 5 packets", { leads: false, disks: false, packets: 5, hops: 3 }],
  ["the leader with a disk takes 6 packets", { leads: true, disks: true, packets: 6, hops: 2 }],
  ["a follower with a disk takes 7 packets", { leads: false, disks: true, packets: 7, hops: 3 }],
])(
  "among three nodes, a publication on %s, and is answered after one round trip",
  async (_, { leads, disks, packets, hops }) => {
    await using sim = await SimStores.start("abc", { disks });
    const nodes = Object.values(sim.nodes), sender = nodes.find((node) => node.isLeader === leads);
    const arrivals = [], sent = () => nodes.reduce((sum, node) => sum + node.stats().links.packetsSent, 0);
    for (const node of nodes) node.channel("room").on("message", () => arrivals.push(sim.clock.now()));
    await sim.settle(sender.channel("room").publish("first"));
    sim.hub.setFaults({ latencyMs: HOP_MS });
    await sim.clock.advance(1_000);
    const counts = [];
    for (let round = 0; round < ROUNDS; round++) {
      const before = sent(), startedAt = sim.clock.now();
      arrivals.length = 0;
      const repliedAt = sender.channel("room").publish("hi").then(() => sim.clock.now());
      await sim.clock.advance(7 * HOP_MS);
      expect(await repliedAt - startedAt).toBeCloseTo(2 * HOP_MS);
      expect(arrivals.length).toBe(3);
      expect(Math.max(...arrivals) - startedAt).toBeCloseTo(hops * HOP_MS);
      counts.push(sent() - before);
    }
    // Heartbeats fall into some rounds.
    expect(Math.min(...counts)).toBe(packets);
  },
);

test("a follower sends its acknowledgement before it serves its subscribers", async () => {
  await using sim = await SimStores.start("ab");
  const nodes = Object.values(sim.nodes), follower = nodes.find((node) => !node.isLeader);
  const leader = nodes.find((node) => node.isLeader), sent = () => follower.stats().links.packetsSent;
  let sentAtArrival;
  follower.channel("room").on("message", () => sentAtArrival = sent());
  await sim.settle(leader.channel("room").publish("first"));
  await sim.clock.advance(1_010);
  const before = sent();
  await sim.settle(leader.channel("room").publish("hi"));
  expect(sentAtArrival).toBe(before + 1);
});
