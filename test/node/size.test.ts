import { describe, expect, test } from "bun:test";
import { ClusterLinks } from "../../src/peers/link/links.ts";
import { DIRECTORY_PORT } from "../../src/peers/link/ports.ts";
import { LinkSession } from "../../src/peers/link/session.ts";
import { report } from "../support/measure.ts";
import { scale } from "../support/scale.ts";
import { SimCluster } from "../support/sim_cluster.ts";
import { longTest } from "../support/long_test.ts";

describe("a large cluster", () => {
  longTest(
    "a cluster of fifty nodes routes messages between all nodes and detects a crashed node",
    async () => {
      const nodes = scale(14, 50);
      const sim = new SimCluster(50, {
        faults: { latencyMs: 1, jitterMs: 1 },
        features: ["lossless", "private"],
      });
      for (let index = 0; index < nodes; index++) await sim.node(`node ${index}`);
      await sim.whole(60_000);
      const sinks = sim.nodes.map((node, index) => node.connect(`client ${index}`));
      await sim.clock.runUntil(
        () => sim.nodes.every(({ cluster }) => cluster.view().connections.total === nodes),
        10_000,
      );

      const ids = sinks.map((_, index) => `client ${index}`);
      for (const [from, node] of sim.nodes.entries()) {
        const outcomes = await sim.settle(node.cluster.deliver(ids, `from ${from}`));
        expect(new Set(outcomes.values())).toEqual(new Set(["delivered"]));
      }
      expect(sinks.every(({ received }) => received.length === nodes)).toBe(true);

      const packets = (): number =>
        sim.nodes.reduce((sum, { cluster }) => sum + cluster.stats().links.packetsSent, 0);
      await sim.clock.advance(5_000);
      const before = packets();
      await sim.clock.advance(10_000);
      const perLinkAndSecond = (packets() - before) / (nodes * (nodes - 1) / 2) / 10;
      // On an idle link, each node sends a heartbeat every 2 s. It also sends acknowledgements and at most
      // one ping per second.
      expect(perLinkAndSecond).toBeLessThan(6);

      const gone = sim.nodes[0];
      gone?.clock.pause();
      await sim.clock.runUntil(
        () => sim.nodes.slice(1).every(({ cluster }) => cluster.view().connections.total === nodes - 1),
        10_000,
      );
      gone?.clock.resume();
      await sim.whole(60_000);
      report("fifty nodes", { seed: 50, nodes, idlePacketsPerLinkAndSecond: perLinkAndSecond });
      await sim.stop();
      expect(sim.clock.timers).toBe(0);
    },
    120_000,
  );

  test("remove() of an unknown connection looks up each node twice at most, and not once for each peer", async () => {
    const sim = new SimCluster(1);
    for (let index = 0; index < 5; index++) await sim.node(`node ${index}`);
    await sim.whole();
    const { cluster } = await sim.node("last");
    await sim.clock.runUntil(() => cluster.ready);
    const { peer } = ClusterLinks.prototype;
    let checks = 0;
    ClusterLinks.prototype.peer = function (nodeId) {
      checks++;
      return peer.call(this, nodeId);
    };
    try {
      expect(await sim.settle(cluster.channel("news").remove("nobody"))).toBe(false);
    } finally {
      ClusterLinks.prototype.peer = peer;
    }
    expect(checks).toBeLessThanOrEqual(2 * 5);
    await sim.stop();
  });

  test("a search for an unknown connection encodes one question for all peers", async () => {
    const sim = new SimCluster(1);
    const { cluster } = await sim.node("first");
    for (let index = 0; index < 3; index++) await sim.node(`node ${index}`);
    await sim.whole();
    await sim.clock.runUntil(() => cluster.ready);
    const { send } = LinkSession.prototype;
    const frames: Uint8Array[] = [];
    LinkSession.prototype.send = function (lane, port, frame, head) {
      if (port === DIRECTORY_PORT) frames.push(frame);
      return send.call(this, lane, port, frame, head);
    };
    const removed = cluster.channel("news").remove("nobody");
    LinkSession.prototype.send = send;
    expect([frames.length, new Set(frames).size]).toEqual([3, 1]);
    expect(await sim.settle(removed)).toBe(false);
    await sim.stop();
  });
});
