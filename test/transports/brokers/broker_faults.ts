/** Shared tests for all broker transports. They check that a cluster recovers from faults of its brokers. */
import { describe, expect, test } from "bun:test";
import type { ClusterOptions } from "../../../src/node/options.ts";
import { systemClock } from "../../../src/lib/clock.ts";
import { BrokerCluster } from "./broker_cluster.ts";
import { report } from "../../support/measure.ts";
import { scale } from "../../support/scale.ts";
import { until } from "../../support/until.ts";

const ROUNDS = scale(1, 10);
const ROUND_MS = 60_000;
/** How many messages must arrive in each direction before the fault (`BEFORE`) and after it (`AFTER`). */
const BEFORE: number = scale(15, 50);
const AFTER: number = scale(15, 50);
/**
 * The maximum number of broker-related lines that a node may log during one fault. No line may be logged
 * twice.
 */
const LINES_MAX = 6;

export interface Fault {
  /** Describes the fault in a test title, where it follows "its broker" or "the broker". */
  readonly what: string;
  /** Injects the fault. Resolves when the broker has recovered. */
  readonly harm: (cluster: BrokerCluster) => Promise<void>;
}

type BrokerSettings = Omit<ClusterOptions, "nodeId">;

/**
 * Registers a test for each fault. `settings` is called once the brokers are running, and returns their
 * connection settings.
 */
export function survivesFaults(name: string, settings: () => BrokerSettings, faults: readonly Fault[]): void {
  describe(`a cluster over ${name}`, () => {
    for (const { what, harm } of faults) {
      test(
        `a cluster recovers when its broker ${what}, and delivers messages once and in order`,
        async () => {
          for (let round = 0; round < ROUNDS; round++) await survive(`${name}: ${what}`, settings(), harm);
        },
        ROUND_MS * ROUNDS,
      );
    }
  });
}

async function survive(what: string, settings: BrokerSettings, harm: Fault["harm"]): Promise<void> {
  await using cluster = new BrokerCluster();
  for (const nodeId of ["a", "b", "c"]) await cluster.add(nodeId, settings);
  await cluster.whole();
  cluster.talk();
  await cluster.stream();
  await cluster.more(BEFORE);
  await harm(cluster);
  const from = systemClock.now();
  await cluster.more(AFTER);
  await cluster.whole();
  const wholeMs = Math.round(systemClock.now() - from);
  const { wrong, delivered, other, stream } = await cluster.verdict();
  report(what, { delivered, other, wholeMs, streamEnded: stream ?? "" });
  expect(wrong).toEqual([]);
  expect(delivered).toBeGreaterThan(BEFORE);
  expect(["delivered", "node-lost", "timeout"]).toContain(stream ?? "no outcome");
  for (const { said } of cluster.nodes) {
    expect(said.filter((line) => line.includes("the broker")).length).toBeLessThanOrEqual(LINES_MAX);
    expect(said.join().length).toBeLessThan(4_000);
  }
}

/** Registers a test in which the fault happens during a leader election. */
export function survivesElections(name: string, settings: () => BrokerSettings, { what, harm }: Fault): void {
  test(
    `a cluster over ${name} elects a leader and keeps its state when the broker ${what} during the election`,
    async () => {
      for (let round = 0; round < ROUNDS; round++) await elect(settings(), harm);
    },
    ROUND_MS * ROUNDS,
  );
}

async function elect(settings: BrokerSettings, harm: Fault["harm"]): Promise<void> {
  await using cluster = new BrokerCluster();
  for (const nodeId of ["a", "b", "c"]) {
    await cluster.add(nodeId, { ...settings, raft: true, bootstrapExpect: 3 });
  }
  await cluster.whole();
  const leader = () => cluster.nodes.find(({ cluster: node }) => node.view().role === "leader")?.cluster;
  await until("a leader", () => leader() !== undefined);
  await leader()?.state.set("key", Uint8Array.of(1));
  await leader()?.shutdown({ force: true });
  await harm(cluster);
  const living = cluster.nodes.filter(({ cluster: node }) => node.running);
  await until(
    "a new leader",
    () => living.some(({ cluster: node }) => node.view().role === "leader"),
  );
  expect((await living[0]?.cluster.state.get("key"))?.value).toEqual(Uint8Array.of(1));
}
