import { type AddressInfo, connect, createServer } from "node:net";
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { loadRedis } from "../../../src/lib/net/redis/redis.ts";
import { type Clock, systemClock } from "../../../src/lib/clock.ts";
import { silentLogger } from "../../../src/lib/logger.ts";
import { RedisRecords } from "../../../src/raft/witness/redis_records.ts";
import { type Redis, startRedis, withoutBrokers } from "../../support/redis.ts";
import { SimClock } from "../../support/sim_clock.ts";
import { until } from "../../support/until.ts";

const CLUSTER = "00000000000000aa";
const START_MS = 60_000;

/** Opens the witness records in the Redis at `url`. `warnings` collects the logged warnings. */
function recordsAt(
  url: string,
  name = "test",
  warnings: string[] = [],
  clock: Clock = systemClock,
): RedisRecords {
  const logger = { ...silentLogger, warn: (message: string) => void warnings.push(message) };
  return new RedisRecords({ url, clusterName: name, clock, logger });
}

/** Retries `ask` until Redis answers, and returns the answer. */
async function insist<Value>(ask: () => Promise<Value>): Promise<Value> {
  const found: Value[] = [];
  await until("Redis answers", async () => {
    const answer = await ask().then((value) => ({ value }), () => undefined);
    if (answer !== undefined) found.push(answer.value);
    return answer !== undefined;
  });
  return found[0] as Value;
}

describe.skipIf(withoutBrokers)("witness records in Redis", () => {
  let redis: Redis;
  beforeAll(async () => {
    redis = await startRedis();
  }, START_MS);
  afterAll(async () => {
    await redis?.[Symbol.asyncDispose]();
  });

  const raw = async (command: string[]): Promise<unknown> => {
    const { createClient } = await loadRedis();
    const client = createClient({ url: redis.url });
    await client.connect();
    const answer = await client.sendCommand(command);
    await client.close();
    return answer;
  };

  test(
    "a witness record in Redis is created once, and changed only by compare-and-swap",
    async () => {
      const records = recordsAt(redis.url);
      expect(await insist(() => records.create(CLUSTER, 1, "1 0 0 0 2"))).toBe(true);
      expect(await records.create(CLUSTER, 1, "9 9 9 9 2")).toBe(false);
      expect(await records.read(CLUSTER, 1)).toBe("1 0 0 0 2");
      expect(await records.swap(CLUSTER, 1, "1 0 0 0 2", "2 7 1 1 2")).toBe("2 7 1 1 2");
      expect(await records.swap(CLUSTER, 1, "1 0 0 0 2", "3 8 1 1 2")).toBe("2 7 1 1 2");
      expect(await records.swap(CLUSTER, 1, "2 7 1 1 2", "2 7 1 1 2")).toBe("2 7 1 1 2");
      expect(await records.read(CLUSTER, 2)).toBeUndefined();
      records.close();
      const refused = await records.read(CLUSTER, 1).then(() => "answered", (error) => error.code);
      expect(refused).toBe("not-running");
    },
    START_MS,
  );

  test(
    "if two callers change a witness record at the same time, one succeeds, and both get the new content",
    async () => {
      const [one, two] = [recordsAt(redis.url), recordsAt(redis.url)];
      await insist(() => two.read(CLUSTER, 3));
      await insist(() => one.create(CLUSTER, 3, "0 0 0 0 2"));
      let known = "0 0 0 0 2";
      for (let term = 1; term <= 200; term++) {
        const found = await Promise.all(
          [one, two].map((records, index) => records.swap(CLUSTER, 3, known, `${term} ${index + 1} 0 0 2`)),
        );
        expect(found[0]).toBe(found[1] as string);
        known = found[0] as string;
      }
      one.close();
      two.close();
    },
    START_MS,
  );

  test(
    "witness records in Redis are kept separate by cluster name, under hashed keys",
    async () => {
      const [one, two] = [recordsAt(redis.url, "one"), recordsAt(redis.url, "two")];
      await insist(() => two.read(CLUSTER, 4));
      await insist(() => one.create(CLUSTER, 4, "1 0 0 0 2"));
      expect(await two.read(CLUSTER, 4)).toBeUndefined();
      for (const key of await raw(["KEYS", "*"]) as string[]) expect(key).toMatch(/^flotilla:[0-9a-f]{32}$/);
      one.close();
      two.close();
    },
    START_MS,
  );

  test(
    "a node does not ask Redis for maintenance notices, because node-redis can crash when it follows them",
    async () => {
      let sent = "";
      const proxy = createServer((socket) => {
        const toRedis = connect(Number(new URL(redis.url).port), "127.0.0.1").on("error", () => {});
        socket.on("error", () => {}).on("close", () => toRedis.destroy()).on(
          "data",
          (bytes) => sent += bytes,
        );
        socket.pipe(toRedis).pipe(socket);
      });
      await new Promise<void>((listening) => proxy.listen(0, "127.0.0.1", listening));
      const records = recordsAt(`redis://127.0.0.1:${(proxy.address() as AddressInfo).port}`);
      await insist(() => records.read(CLUSTER, 10));
      records.close();
      proxy.close();
      expect([sent.includes("GET"), sent.includes("MAINT_NOTIFICATIONS")]).toEqual([true, false]);
    },
    START_MS,
  );

  test(
    "the witness's Redis may take 6 seconds to connect, as it does if the first name server is down",
    async () => {
      const [clock, warnings] = [new SimClock(), [] as string[]];
      redis.server.pause();
      const records = recordsAt(redis.url, "test", warnings, clock);
      await clock.advance(6_000);
      redis.server.resume();
      try {
        expect(warnings).toEqual([]);
        expect(await insist(() => records.create(CLUSTER, 11, "1 0 0 0 2"))).toBe(true);
      } finally {
        records.close();
      }
    },
    START_MS,
  );

  test("if Redis answers reads but refuses writes, the failure is logged once a minute", async () => {
    const warnings: string[] = [];
    const clock = new SimClock();
    const records = recordsAt(redis.url, "test", warnings, clock);
    await raw(["CONFIG", "SET", "maxmemory", "1"]);
    const counts: number[] = [];
    for (let round = 0; round < 3; round++) {
      await insist(() => records.read(CLUSTER, 9));
      await records.create(CLUSTER, 9, "1 0 0 0 2").catch(() => undefined);
      counts.push(warnings.length);
      await clock.advance(30_000);
    }
    await raw(["CONFIG", "SET", "maxmemory", "0"]);
    records.close();
    expect(counts).toEqual([1, 1, 2]);
  }, START_MS);

  test("changing a deleted or flushed witness record does not create it again", async () => {
    const records = recordsAt(redis.url);
    await insist(() => records.create(CLUSTER, 5, "1 0 0 0 2"));
    await insist(() => records.create(CLUSTER, 6, "1 0 0 0 2"));
    await records.remove(CLUSTER, 6);
    expect(await records.read(CLUSTER, 6)).toBeUndefined();
    await raw(["FLUSHALL"]);
    expect(await records.swap(CLUSTER, 5, "1 0 0 0 2", "2 0 0 0 2")).toBeUndefined();
    expect(await records.read(CLUSTER, 5)).toBeUndefined();
    records.close();
  }, START_MS);

  test(
    "a Redis restart invalidates a witness record, even if the record is restored from a dump",
    async () => {
      const records = recordsAt(redis.url);
      await insist(() => records.create(CLUSTER, 7, "1 0 0 0 2"));
      const [key] = await raw(["KEYS", "*"]) as [string];
      const value = await raw(["GET", key]) as string;
      await redis.server.restart();
      await insist(() => records.read(CLUSTER, 7));
      await raw(["SET", key, value]);
      expect(await records.read(CLUSTER, 7)).toBeUndefined();
      expect(await records.swap(CLUSTER, 7, "1 0 0 0 2", "2 0 0 0 2")).toBeUndefined();
      expect(await raw(["GET", key])).toBe(value);
      records.close();
    },
    START_MS,
  );

  test(
    "witness records can be read again after a Redis outage",
    async () => {
      const warnings: string[] = [];
      const records = recordsAt(redis.url, "test", warnings);
      await insist(() => records.create(CLUSTER, 8, "1 0 0 0 2"));
      redis.server.pause();
      const late = await records.read(CLUSTER, 8).then(() => "answered", (error) => error.code);
      expect(late).toBe("timeout");
      for (let round = 0; round < 5; round++) await records.read(CLUSTER, 8).catch(() => undefined);
      redis.server.resume();
      expect(await insist(() => records.read(CLUSTER, 8))).toBe("1 0 0 0 2");
      expect(warnings).toHaveLength(1);
      await redis.server.restart();
      expect(await insist(() => records.read(CLUSTER, 8))).toBeUndefined();
      expect(warnings.length).toBeLessThanOrEqual(2);
      records.close();
    },
    START_MS,
  );
});
