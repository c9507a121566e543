import { systemClock } from "../../../src/lib/clock.ts";
import { silentLogger } from "../../../src/lib/logger.ts";
import { systemRandom } from "../../../src/lib/random.ts";
import { LOG_SCRIPTS } from "../../../src/store/redis/logs/scripts.ts";
import { Redis, type RedisOptions } from "../../../src/store/redis/redis.ts";
import { RedisLogStore } from "../../../src/store/redis/logs/store.ts";
import { append as plainAppend, type StorePair } from "../log/store_suite.ts";

/** With `append()` below, the first takes the full script, and the second the short one. */
export const OF_BOTH_SCRIPTS = ["log", "/channels/room"];

/** Only the full script compares a media type. */
export const append: typeof plainAppend = (store, name, texts, more) =>
  plainAppend(store, name, texts, name === "log" ? { mediaType: "text/plain", ...more } : more);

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
