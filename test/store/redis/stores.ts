import { systemClock } from "../../../src/lib/clock.ts";
import { silentLogger } from "../../../src/lib/logger.ts";
import { systemRandom } from "../../../src/lib/random.ts";
import { LOG_SCRIPTS } from "../../../src/store/redis/logs/scripts.ts";
import { Redis, type RedisOptions } from "../../../src/store/redis/redis.ts";
import { RedisLogStore } from "../../../src/store/redis/logs/store.ts";
import type { StorePair } from "../log/store_suite.ts";

/** Appends to a log take the full script, and plain ones to a history the short one. */
export const OF_BOTH_SCRIPTS = ["log", "/channels/room"];

/** Starts two stores of a new cluster on the Redis at `url`. */
export async function openRedisStores(
  url: string,
  options: Partial<RedisOptions> = {},
): Promise<StorePair & AsyncDisposable> {
  const surroundings = { clock: systemClock, random: systemRandom, logger: silentLogger };
  const all = {
    url,
    clusterName: `{${crypto.randomUUID()}`,
    bytesMax: Infinity,
    ...surroundings,
    ...options,
  };
  const a = new RedisLogStore(new Redis(all, LOG_SCRIPTS));
  const b = new RedisLogStore(new Redis(all, LOG_SCRIPTS));
  await Promise.all([a.start(), b.start()]);
  const close = async (): Promise<void> =>
    void await Promise.all([a, b].map((store) => store.redis.leave().then(() => store.stop())));
  return { a, b, close, [Symbol.asyncDispose]: close };
}
