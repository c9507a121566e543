/** Leases as their holders see them, on complete nodes with the embedded store, in virtual time. */
import { describe, expect, test } from "bun:test";
import { randomBelow, seededRandom } from "../../../src/lib/random.ts";
import { codeOf } from "../../support/code_of.ts";
import { firstSeed } from "../../support/measure.ts";
import { scale } from "../../support/scale.ts";
import { SimStores } from "../../support/sim_stores.ts";
import { LeaseWorkers } from "../lease_workers.ts";

const TTL_MS = 3_000;
const acquire = (sim, id, options) =>
  sim.settle(sim.nodes[id].state.acquireLease("job", { ttlMs: TTL_MS, ...options }));
const followerOf = (sim) => Object.keys(sim.nodes).find((id) => !sim.nodes[id].isLeader);

describe("a lease", () => {
  test("has one holder on one node, too, unless the calls name the same", async () => {
    await using sim = await SimStores.start("a");
    const first = await acquire(sim, "a");
    expect(await acquire(sim, "a")).toBeUndefined();
    await sim.settle(first.release());
    const named = await acquire(sim, "a", { holder: "cron" });
    const again = await acquire(sim, "a", { holder: "cron" });
    await sim.settle(again.release());
    expect([again.token, first.signal.reason.code, named.signal.aborted]).toEqual([
      named.token,
      "aborted",
      true,
    ]);
  });

  test("fires its signal within ttlMs, and later after a renewal", async () => {
    await using sim = await SimStores.start("a");
    const { signal, renew } = await acquire(sim, "a");
    await sim.clock.advance(TTL_MS / 2);
    const renewedAt = sim.clock.now();
    await sim.settle(renew());
    await sim.clock.runUntil(() => signal.aborted);
    expect((sim.clock.now() - renewedAt) / TTL_MS).toBeCloseTo(0.95, 1);
    expect(signal.reason.message).toContain("renew: true");
    expect(await sim.settle(renew())).toBe(false);
  });

  test("with renew lasts through the crash of the leader, and ends with its node", async () => {
    await using sim = await SimStores.start("abc");
    const id = followerOf(sim), { signal } = await acquire(sim, id, { renew: true, ttlMs: 10_000 });
    await sim.kill(sim.nodes[id].leaderId);
    await sim.clock.advance(60_000);
    const [other] = Object.keys(sim.nodes).filter((each) => each !== id);
    expect([signal.aborted, await acquire(sim, other)]).toEqual([false, undefined]);
    await sim.kill(id);
    expect(signal.reason.code).toBe("not-running");
  });

  test("fires its signal on a node that is cut off, before another gets it", async () => {
    await using sim = await SimStores.start("abc");
    const id = followerOf(sim), { leaderId } = sim.nodes[id];
    const { signal } = await acquire(sim, id, { renew: true });
    sim.hub.partition([[id]]);
    while (await acquire(sim, leaderId) === undefined) await sim.clock.advance(5);
    expect(signal.reason.message).toContain("not confirmed");
  });

  test("has fired its signal as soon as a paused process looks", async () => {
    await using sim = await SimStores.start("a");
    const lease = await acquire(sim, "a", { renew: true }), { clock } = sim.nodes.a.node;
    clock.pause();
    await sim.clock.advance(2 * TTL_MS);
    expect(lease.signal.aborted).toBe(true);
    clock.resume();
  });

  test("lasts its whole time if the call has waited for an election", async () => {
    await using sim = await SimStores.start("abc");
    const id = followerOf(sim);
    await sim.kill(sim.nodes[id].leaderId);
    const { signal } = await acquire(sim, id, { ttlMs: 400 });
    await sim.clock.advance(200);
    expect(signal.aborted).toBe(false);
  });

  test("is free again soon after the call that got it was aborted", async () => {
    await using sim = await SimStores.start("abc");
    const id = followerOf(sim), controller = new AbortController();
    await sim.settle(sim.nodes[id].state.set("key", "opens the session"));
    const stopTap = sim.hub.tap(() => controller.abort());
    expect(await codeOf(acquire(sim, id, { ttlMs: 3_600_000, signal: controller.signal }))).toBe("aborted");
    stopTap();
    await sim.clock.advance(1_000);
    expect(await acquire(sim, id)).toBeDefined();
  });
});

describe.each(["a", "abc"])("many holders of one lease on the nodes %s", (ids) => {
  const seeds = Array.from({ length: scale(1, 100) }, (_, index) => firstSeed(1) + index);
  test.each(seeds)("never work at once untold, among cuts, crashes and deploys (seed %i)", async (seed) => {
    await using sim = await SimStores.start(ids, { seed, disks: ids.length === 1 });
    const random = seededRandom(seed), workers = new LeaseWorkers(random, TTL_MS);
    const employ = (node) => [1, 2, 3, 4].forEach(() => void workers.work(node, node.node.clock));
    Object.values(sim.nodes).forEach(employ);
    const steps = {
      async cut(id) {
        sim.hub.partition([[id]], { cut: random.float() < 0.5 });
        await sim.clock.advance(randomBelow(random, 3 * TTL_MS));
        sim.hub.heal();
      },
      async crash(id) {
        await sim.kill(id);
        await sim.clock.advance(randomBelow(random, 2 * TTL_MS));
        employ(await sim.run(id));
      },
      async deploy(id) {
        await sim.settle(sim.nodes[id].shutdown());
        employ(await sim.run(id));
      },
    };
    for (let count = 0; count < 12; count++) {
      await sim.clock.advance(randomBelow(random, 3 * TTL_MS));
      await Object.values(steps)[randomBelow(random, 3)](ids[randomBelow(random, ids.length)]);
    }
    const { begun } = workers.counts;
    await sim.clock.runUntil(() => workers.counts.begun > begun + 3, 60_000);
    expect(workers.faults).toEqual([]);
    expect(Math.min(workers.counts.finished, 10 * workers.counts.told)).toBeGreaterThanOrEqual(10);
  });
});
