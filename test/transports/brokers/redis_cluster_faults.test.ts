/** The transport and the witness on a Redis Cluster of six processes. */
import { describe, expect, test } from "bun:test";
import { utf8 } from "../../../src/lib/bytes.ts";
import { slotOf } from "../../../src/lib/net/redis/redis_shards.ts";
import { redisBroker } from "../../../transports/brokers/redis.ts";
import { askRedis, type RedisGroup, startRedisCluster, withoutBrokers } from "../../support/redis.ts";
import { until } from "../../support/until.ts";
import { connectedNodes, PATIENCE_MS, replacesWitness } from "./redis_failover.ts";

async function shardedChannels({ servers }: RedisGroup): Promise<string[]> {
  return (await Promise.all(servers.map(({ url }) => askRedis(url, "PUBSUB", "SHARDCHANNELS"))))
    .flat() as string[];
}

/** Returns how often all servers together have run `command`. */
async function calls({ servers }: RedisGroup, command: string): Promise<number> {
  const stats = await Promise.all(servers.map(({ url }) => askRedis(url, "INFO", "commandstats")));
  return stats.reduce<number>(
    (sum, text) => sum + Number(new RegExp(`_${command}:calls=(\\d+)`).exec(String(text))?.[1] ?? 0),
    0,
  );
}

describe.skipIf(withoutBrokers)("Redis Cluster", () => {
  test("nodes use sharded pub/sub, and go on when a master is killed or a server hangs", async () => {
    await using redis = await startRedisCluster();
    // A node that subscribes only to plain messages, as earlier releases do, must get those of a current node.
    const heard: string[] = [];
    const { signal } = new AbortController();
    const events = { message: (_: string, bytes: Uint8Array) => void heard.push(String(bytes)), lost() {} };
    const plain = await redisBroker(redis.servers[4].url).open(["plain"], events, signal);
    const current = await redisBroker(redis.url).open(["own"], events, signal, ["own"]);
    let sent = 0;
    await until("an attempt at a sharded message", async () => {
      await current.publish("plain", utf8(`${sent++}`));
      return await calls(redis, "spublish") > 0;
    });
    await until("all messages", () => new Set(heard).size === sent);
    await Promise.all([plain.close(), current.close()]);

    await using cluster = await connectedNodes(["a", "b", "c"], redis.url);
    cluster.talk();
    const counts = () => Promise.all([calls(redis, "publish"), calls(redis, "spublish")]);
    const staysInShards = () =>
      until("the messages to stay in their shards", async () => {
        const before = await counts();
        await cluster.more(5);
        const [plain, sharded] = (await counts()).map((count, index) => count - before[index]);
        return sharded > 5 * plain && (await shardedChannels(redis)).length === 3;
      }, PATIENCE_MS);
    await staysInShards();
    // The only server that the URL names.
    await redis.kill(redis.servers[0]);
    await staysInShards();
    // A server to which a node has turned for plain messages.
    const plainChannels = await Promise.all(
      redis.servers.map(({ url }) => askRedis(url, "PUBSUB", "CHANNELS")),
    );
    const hanging = redis.servers[plainChannels.findIndex((channels) => channels.length > 0)];
    hanging.server.pause();
    await cluster.more(10).finally(() => hanging.server.resume());
    await cluster.whole();
    expect((await cluster.verdict()).wrong).toEqual([]);
  }, 3 * PATIENCE_MS);

  test("two nodes replace their witness when the master with its record is killed", async () => {
    await using redis = await startRedisCluster();
    await replacesWitness(redis);
  }, 3 * PATIENCE_MS);
});

test("keys have the hash slots that the specification of Redis Cluster gives them", () => {
  expect(slotOf("123456789")).toBe(0x31c3);
  expect(["a{123456789}{b}", "{}{123456789}"].map((key) => slotOf(key) === 0x31c3)).toEqual([true, false]);
});
