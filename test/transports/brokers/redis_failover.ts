/** What the tests of Redis Cluster and of Sentinel share. */
import { expect } from "bun:test";
import { askRedis, type RedisGroup } from "../../support/redis.ts";
import { until } from "../../support/until.ts";
import { BrokerCluster } from "./broker_cluster.ts";

export const PATIENCE_MS = 40_000;

/** Starts nodes that reach each other through `url`. */
export async function connectedNodes(
  nodeIds: readonly string[],
  url: string,
  more: object = {},
): Promise<BrokerCluster> {
  const cluster = new BrokerCluster();
  for (const nodeId of nodeIds) {
    await cluster.add(nodeId, { transportType: "redis", redisConnectionString: url, ...more });
  }
  await cluster.whole();
  return cluster;
}

/** Kills the master that has the witness's record of two nodes, and expects that they go on with a new witness. */
export async function replacesWitness(redis: RedisGroup): Promise<void> {
  await using cluster = await connectedNodes(["a", "b"], redis.url, {
    raft: true,
    bootstrapExpect: 2,
    witness: redis.url,
  });
  /** Returns the keys of the records in which the witness has acknowledged an entry. */
  const usedRecords = async (): Promise<string[]> => {
    const found = await Promise.all(redis.servers.map(async ({ url }) => {
      // A server closes its connections when it becomes the master.
      const keys = await askRedis(url, "KEYS", "flotilla:*").catch(() => []) as string[];
      const values = await Promise.all(keys.map((key) => askRedis(url, "GET", key).catch(() => "")));
      return keys.filter((_, index) => /^\w+ \d+ \d+ [1-9]/.test(String(values[index])));
    }));
    return found.flat();
  };
  await until("a witness", async () => (await usedRecords()).length > 0, PATIENCE_MS);
  const [first] = await usedRecords();
  await redis.kill(await redis.masterOf(first));
  await until("a new witness", async () => (await usedRecords()).some((key) => key !== first), PATIENCE_MS);
  cluster.talk();
  await cluster.more(5);
  expect((await cluster.verdict()).wrong).toEqual([]);
  const [a, b] = cluster.nodes.map(({ cluster: node }) => node);
  await a.state.set("key", "value", { timeoutMs: PATIENCE_MS });
  expect((await b.state.get("key"))?.value).toEqual(new TextEncoder().encode("value"));
}
