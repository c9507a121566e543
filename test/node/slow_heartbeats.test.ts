/** Three nodes on a broker that is billed per command, in virtual time. */
import { expect, test } from "bun:test";
import { createCluster } from "../../src/create.ts";
import { silentLogger } from "../../src/lib/logger.ts";
import { seededRandom } from "../../src/lib/random.ts";
import { redisBroker } from "../../transports/brokers/redis.ts";
import { BrokerTransport } from "../../transports/brokers/transport.ts";
import { pendingCrypto } from "../support/pending_crypto.ts";
import { SimClock } from "../support/sim_clock.ts";
import { FakeBroker } from "../transports/brokers/fake_broker.ts";
import { longTest } from "../support/long_test.ts";

const IDLE_SECONDS = 30;

/** Starts a node for each entry of `options`, on a fake broker with the settings of Redis over HTTP. */
async function started(...options: object[]) {
  const clock = new SimClock({ pending: pendingCrypto }), fake = new FakeBroker(clock);
  const { open, load } = fake.broker();
  const broker = { ...redisBroker("https://:token@host"), open, load };
  const names = { clusterName: "one", secret: "only the nodes know", dev: true };
  const nodes = options.map((more, index) => {
    const context = {
      nodeId: `n${index}`,
      clock: clock.view(),
      random: seededRandom(index + 1),
      logger: silentLogger,
    };
    const transportType = new BrokerTransport(
      { name: "http", discovers: broker, carries: broker },
      names,
      context,
    );
    const cluster = createCluster({
      ...names,
      ...context,
      transportType,
      seal: "never",
      bootstrapExpect: 3,
      ...more,
    });
    void cluster.start();
    return { cluster, context, transportType };
  });
  await clock.advance(10_000);
  const changes: unknown[] = [];
  for (const { cluster } of nodes) cluster.on("leaderchange", (change) => changes.push(change));
  const leader = nodes.find(({ cluster }) => cluster.isLeader);
  expect(leader).toBeDefined();
  const before = fake.published.length;
  await clock.advance(IDLE_SECONDS * 1_000);
  expect(changes).toEqual([]);
  return { clock, nodes, leader, perSecond: (fake.published.length - before) / IDLE_SECONDS };
}

test(
  "three idle nodes send at most 15 commands a second over HTTP, and replace a crashed leader within 7 s",
  async () => {
    const { clock, nodes, leader, perSecond } = await started({}, {}, {});
    expect(perSecond).toBeLessThanOrEqual(15);
    void leader.transportType.stop();
    await clock.runUntil(() => nodes.some((node) => node !== leader && node.cluster.isLeader), 7_000);
  },
  30_000,
);

longTest.each([0, 1, 2])(
  "the leader stays when only node %d has the usual heartbeats and timeouts",
  async (usual) => {
    await started(...[0, 1, 2].map((index) => index === usual ? { electionTimeoutMs: 500 } : {}));
  },
  30_000,
);
