import { describe, expect, test } from "bun:test";
import { QUIET_LINKS } from "../../../src/peers/link/capabilities.ts";
import { MESSAGES } from "../../../src/peers/link/contract.ts";
import type { LinkOptions } from "../../../src/peers/link/options.ts";
import type { MemoryHubOptions } from "../../../transports/memory.ts";
import { SimCluster, type SimClusterNode } from "../../support/sim_cluster.ts";
import { met, numbered, numberOf, SimLinks, type SimNode, TEST_PORT } from "../../support/sim_links.ts";

type Network = Omit<MemoryHubOptions, "clock" | "random">;
/** Without hints, a crash closes no path, as when a machine loses its power. */
const LOSSLESS: Network = { features: ["lossless"], faults: { latencyMs: 1 }, hints: false };
const LOSSY: Network = { faults: { latencyMs: 1, lossProbability: 0.02 }, hints: false };
const NETWORKS = [["lossless", LOSSLESS], ["lossy", LOSSY]] as const;

const idOf = (node: SimNode): string => node.links.nodeId;

class Fleet extends SimLinks {
  readonly all: SimNode[] = [];
  readonly downs: { by: string; of: string; at: number; silentMs: number }[] = [];

  /** Adds nodes, and waits until all are connected and idle. The first `older` of them lack the capability. */
  async grow(count: number, older = 0, options: Partial<LinkOptions> = {}): Promise<SimNode[]> {
    const added = Array.from({ length: count }, (_, index) => {
      const by = `n${this.nextSeed()}`, node = this.node(by, { seal: "never", ...options });
      if (index < older) node.links.greeting.capabilities.delete(QUIET_LINKS);
      node.links.register(TEST_PORT + 1, {
        down: ({ nodeId }, _, silentMs) =>
          this.downs.push({ by, of: nodeId, at: this.clock.now(), silentMs }),
      });
      return node;
    });
    this.all.push(...added);
    await this.start(...added);
    await this.clock.runUntil(() => met(this.all), 60_000);
    await this.clock.advance(6_000);
    return added;
  }

  /** Returns how many packets a node sends and receives in a second, on average over `ms`. */
  async packets(ms: number): Promise<number> {
    let count = 0;
    const untap = this.hub.tap(() => void count++);
    await this.clock.advance(ms);
    untap();
    return 2 * count / this.all.length / (ms / 1_000);
  }

  /** Returns two nodes that have sent each other nothing for four seconds. */
  async strangers(): Promise<[SimNode, SimNode]> {
    const [one, ...others] = this.all as [SimNode, ...SimNode[]], partners = new Set<string>();
    const untap = this.hub.tap(({ from, to, broadcast }) => {
      if (!broadcast && from === idOf(one)) partners.add(to);
    });
    await this.clock.advance(4_000);
    untap();
    return [one, others.find((other) => !partners.has(idOf(other))) as SimNode];
  }

  /**
   * Expects that each of `nodes`, and only for `lost`, ends its session within `withinMs` from now, and not before
   * 5 s of silence. The silence began at most 1.5 s ago, unless the network has dropped the peer's last packets.
   */
  async expectLoss(nodes: SimNode[], lost: SimNode[], withinMs: number): Promise<void> {
    const from = this.clock.now(), ids = nodes.map(idOf);
    await this.clock.advance(withinMs);
    const downs = this.downs.filter(({ by, at }) => at > from && ids.includes(by));
    expect(downs.map(({ by, of }) => `${by} ${of}`).sort())
      .toEqual(ids.flatMap((by) => lost.map((of) => `${by} ${idOf(of)}`)).sort());
    expect(Math.min(...downs.map(({ silentMs }) => silentMs))).toBeGreaterThanOrEqual(5_000);
    if (!this.hub.features.has("lossless")) return;
    expect(Math.min(...downs.map(({ at }) => at - from))).toBeGreaterThanOrEqual(3_400);
  }

  async crash(count: number, withinMs: number): Promise<void> {
    const lost = this.all.splice(0, count);
    for (const node of lost) await node.kill();
    await this.expectLoss(this.all, lost, withinMs);
  }
}

describe.each(NETWORKS)("quiet links on a %s transport", (_, network) => {
  test("all nodes notice a crash after about peerTimeoutMs, and know how long the peer was silent", async () => {
    const fleet = new Fleet(100, network);
    await fleet.grow(16);
    for (let round = 0; round < 3; round++) await fleet.crash(1, 5_600);
    for (const { silentMs } of fleet.downs) expect(Math.abs(silentMs - 5_000)).toBeLessThan(100);
    await fleet.stop();
  });

  test("all survivors notice when most nodes crash together", async () => {
    const fleet = new Fleet(200, network);
    await fleet.grow(16);
    await fleet.crash(13, 7_000);
    await fleet.stop();
  });

  test.each([1, 8])(
    "both sides notice a partition that cuts off %d of 16 nodes, and reunite",
    async (count) => {
      const fleet = new Fleet(300, network), nodes = await fleet.grow(16);
      const [few, rest] = [nodes.slice(0, count), nodes.slice(count)];
      fleet.hub.partition([few.map(idOf)]);
      await fleet.expectLoss(rest, few, 7_000);
      expect(fleet.downs).toHaveLength(2 * few.length * rest.length);
      fleet.hub.heal();
      await fleet.clock.runUntil(() => met(nodes), 30_000);
      await fleet.stop();
    },
  );

  test("a one-way cut between two idle nodes shows by itself, and ends no other session", async () => {
    const fleet = new Fleet(400, network);
    await fleet.grow(14);
    const [a, b] = await fleet.strangers();
    fleet.hub.block(idOf(a), idOf(b));
    await fleet.clock.advance(40_000);
    expect(fleet.downs.map(({ by }) => by).sort()).toEqual([idOf(a), idOf(b)].sort());
    const others = fleet.all.filter((node) => node !== a && node !== b);
    expect(others.map((node) => node.count("suspect"))).toEqual(others.map(() => 0));
    await fleet.stop();
  });

  test("a frame into a cut ends the session after about peerTimeoutMs", async () => {
    const fleet = new Fleet(500, network);
    await fleet.grow(14);
    const [a, b] = await fleet.strangers();
    fleet.hub.block(idOf(a), idOf(b));
    fleet.hub.block(idOf(b), idOf(a));
    a.links.session(idOf(b))?.send(MESSAGES, TEST_PORT, numbered(1));
    await fleet.expectLoss([a], [b], 5_100);
    await fleet.stop();
  });

  test("a node that pauses again and again loses no session, and causes less traffic than pings to all", async () => {
    const fleet = new Fleet(600, network), [paused] = await fleet.grow(20) as [SimNode];
    // Up to 1.5 s of silence precede a pause, and more if the network drops a ping. Together they must stay below 5 s.
    const pauseMs = network === LOSSLESS ? 3_400 : 2_700;
    for (let round = 0; round < 3; round++) {
      paused.clock.pause();
      const during = await fleet.packets(pauseMs);
      paused.clock.resume();
      expect((during + await fleet.packets(3_400)) / 2).toBeLessThan(19 * 1.5);
    }
    expect(fleet.downs).toEqual([]);
    await fleet.stop();
  });

  test("a node that resumes after a long pause rejoins all peers, and no other session ends", async () => {
    const fleet = new Fleet(700, network), [paused, ...others] = await fleet.grow(12) as [SimNode];
    paused.clock.pause();
    await fleet.expectLoss(others, [paused], 12_000);
    paused.clock.resume();
    await fleet.clock.runUntil(() => met(fleet.all), 10_000);
    expect(fleet.downs.filter(({ by, of }) => by !== idOf(paused) && of !== idOf(paused))).toEqual([]);
    await fleet.stop();
  });

  test("crashes are noticed while a cluster grows beyond eight nodes and shrinks again", async () => {
    const fleet = new Fleet(800, network);
    await fleet.grow(8);
    await fleet.crash(1, 5_600);
    await fleet.grow(4);
    while (fleet.all.length > 6) await fleet.crash(1, 5_600);
    await fleet.stop();
  });

  test("nodes with and without the capability notice each other's crashes", async () => {
    const fleet = new Fleet(900, network);
    await fleet.grow(14, 3);
    await fleet.crash(1, 5_600);
    fleet.all.reverse();
    await fleet.crash(1, 5_600);
    await fleet.stop();
  });

  test("the only peer of a node notices its crash", async () => {
    const fleet = new Fleet(1_000, network), [peer] = await fleet.grow(14) as [SimNode];
    const lonely = fleet.node("lonely");
    fleet.hub.tap(({ from, to }) => ![from, to].includes("lonely") || [from, to].includes(idOf(peer)));
    await fleet.meet(lonely);
    await fleet.clock.runUntil(() => met([lonely, peer]), 30_000);
    await fleet.clock.advance(3_000);
    await lonely.kill();
    await fleet.expectLoss([peer], [lonely], 5_100);
    await fleet.stop();
  });

  test("a node that misses a peer's farewell still notices that the peer is gone", async () => {
    const fleet = new Fleet(1_100, network);
    await fleet.grow(14);
    const [a, b] = await fleet.strangers();
    fleet.hub.block(idOf(a), idOf(b));
    await fleet.settle(a.links.stop());
    await fleet.expectLoss([b], [a], 5_600);
    await fleet.stop();
  });
});

describe("acknowledgements between quiet peers", () => {
  const NEAR = [["lossless", LOSSLESS], ["lossy", { ...LOSSY, faults: { latencyMs: 1 } }]] as const;

  test.each(NEAR)(
    "travel with later frames on a %s transport, and do not count as latency",
    async (_, network) => {
      const fleet = new Fleet(1_200, network);
      await fleet.grow(14);
      const [a, b] = await fleet.strangers();
      const { retransmits } = a.links.stats();
      let packets = 0;
      fleet.hub.tap(({ from, to }) => void (from === idOf(b) && to === idOf(a) && packets++));
      for (let number = 0; number < 100; number++) {
        a.links.session(idOf(b))?.send(MESSAGES, TEST_PORT, numbered(number));
        await fleet.clock.advance(10);
      }
      await fleet.clock.advance(110);
      expect(b.frames().map(numberOf)).toEqual(Array.from({ length: 100 }, (_, number) => number));
      expect(packets).toBeLessThan(20);
      expect(a.links.session(idOf(b))?.pendingBytes(MESSAGES)).toBe(0);
      expect(a.links.peer(idOf(b))?.latencyMs).toBeCloseTo(2, 1);
      expect(a.links.stats().retransmits).toBe(retransmits);
      await fleet.stop();
    },
  );

  test.each(NEAR)("do not hold up a sender with a small window on a %s transport", async (_, network) => {
    const fleet = new Fleet(1_300, network);
    await fleet.grow(14, 0, { laneWindowBytes: 1_000 });
    const [a, b] = await fleet.strangers();
    for (const bytes of [8, 70_000, 8, 900, 900, 8, 70_000]) {
      a.links.session(idOf(b))?.send(MESSAGES, TEST_PORT, numbered(1, bytes));
    }
    await fleet.clock.advance(50);
    expect(b.frames()).toHaveLength(7);
    await fleet.stop();
  });
});

test("the latency of an idle link follows the network", async () => {
  const fleet = new Fleet(1_400, LOSSLESS);
  await fleet.grow(12);
  const [a, b] = await fleet.strangers();
  fleet.hub.setFaults({ latencyMs: 40 });
  await fleet.clock.advance(60_000);
  expect(a.links.peer(idOf(b))?.latencyMs).toBeGreaterThan(15);
  await fleet.stop();
});

test("all nodes of a large cluster and its guests notice the crash of a node or a guest", async () => {
  const sim = new SimCluster(1_500, { ...LOSSLESS, hints: true });
  for (let count = 0; count < 14; count++) await sim.node(`n${count}`, { guest: count >= 11 });
  await sim.clock.advance(10_000);
  for (const lost of [sim.nodes.shift(), sim.nodes.pop()] as SimClusterNode[]) {
    const downs: string[] = [];
    for (const { cluster } of sim.nodes) cluster.on("nodedown", () => void downs.push(cluster.nodeId));
    lost.clock.pause();
    await sim.clock.advance(5_600);
    expect(downs.sort()).toEqual(sim.nodes.map(({ cluster }) => cluster.nodeId).sort());
  }
  await sim.stop();
});

test("the latency of quiet links recovers from a slow time within one rotation", async () => {
  const sim = new SimCluster(1);
  sim.hub.setFaults({ latencyMs: 200 });
  while (sim.nodes.length < 12) await sim.node(`n${sim.nodes.length}`);
  await sim.clock.advance(10_000);
  sim.hub.setFaults({ latencyMs: 1 });
  await sim.clock.advance(50_000);
  expect(Math.max(...sim.nodes[0].cluster.view().nodes.map(({ latencyMs }) => latencyMs))).toBeLessThan(50);
  await sim.stop();
});
