/** Tests how clusters recover from failures of Redis, in real time. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { loadRedis } from "../../../src/lib/net/redis/redis.ts";
import { BrokerCluster } from "./broker_cluster.ts";
import { type Fault, survivesElections, survivesFaults } from "./broker_faults.ts";
import { freePort } from "../../support/free_port.ts";
import { type Redis, startRedis, withoutBrokers } from "../../support/redis.ts";
import { until } from "../../support/until.ts";

const START_MS = 60_000;
const FAULT_MS = 60_000;

describe.skipIf(withoutBrokers)("Redis", () => {
  let redis: Redis;
  beforeAll(async () => {
    redis = await startRedis();
  }, START_MS);
  afterAll(async () => {
    await redis?.[Symbol.asyncDispose]();
  });

  const command = async (...words: string[]): Promise<void> => {
    const { createClient } = await loadRedis();
    const client = createClient({ url: redis.url });
    await client.connect();
    await client.sendCommand(words);
    client.destroy();
  };

  const settings = () => ({ transportType: "redis", redisConnectionString: redis.url }) as const;
  const killed: Fault = { what: "is killed and started again", harm: () => redis.server.restart() };
  survivesFaults("redis", settings, [
    killed,
    {
      what: "closes every subscriber's connection",
      harm: () => command("CLIENT", "KILL", "TYPE", "PUBSUB"),
    },
    {
      what: "closes every publisher's connection",
      harm: () => command("CLIENT", "KILL", "TYPE", "NORMAL"),
    },
    { what: "is emptied", harm: () => command("FLUSHALL") },
    {
      what: "hangs until every node has noticed it",
      async harm(cluster) {
        redis.server.pause();
        await cluster.missesBroker();
        redis.server.resume();
      },
    },
    {
      what: "closes the connections of slow readers, and takes every reader of long messages for one",
      async harm(cluster) {
        await command("CONFIG", "SET", "client-output-buffer-limit", "pubsub 4096 2048 1");
        await cluster.missesBroker(1);
        await command("CONFIG", "SET", "client-output-buffer-limit", "pubsub 32mb 8mb 60");
      },
    },
  ]);
  survivesElections("redis", settings, killed);

  test(
    "a cluster forms when Redis starts after the nodes, and each node warns once",
    async () => {
      const port = await freePort();
      await using cluster = new BrokerCluster();
      for (const nodeId of ["a", "b"]) {
        await cluster.add(nodeId, {
          transportType: "redis",
          // This test's Redis server does not require a password, so the user `default` can log in with any
          // password.
          redisConnectionString: `redis://default:hidden@127.0.0.1:${port}`,
        });
      }
      await until("both nodes to log the failure", () => cluster.nodes.every(({ said }) => said.length > 0));
      await using _late = await startRedis(port);
      await cluster.whole();
      for (const { said } of cluster.nodes) {
        expect(said).toHaveLength(1);
        expect(said[0]).toContain(`"broker":"redis://127.0.0.1:${port}"`);
        expect(said.join()).not.toContain("hidden");
      }
    },
    FAULT_MS,
  );
});
