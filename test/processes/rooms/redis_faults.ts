/** What happens to the Redis Cluster that has the index. */
import { setTimeout as sleep } from "node:timers/promises";
import { expect } from "bun:test";
import { askRedis, type RedisGroup, reshard, untilWhole } from "../../support/redis.ts";

const PAUSE_MS = 3_000;
/** The master of the first slot also has the nodes' leases. */
const KEY_OF_FIRST_SLOT = "3560";

const FAULTS = {
  async reshard(group: RedisGroup): Promise<void> {
    expect(await reshard(group, KEY_OF_FIRST_SLOT)).toContainEqual(expect.stringMatching(/:index:\{\d+\}:/));
  },
  async flush(group: RedisGroup): Promise<void> {
    await askRedis((await group.masterOf(KEY_OF_FIRST_SLOT)).url, "FLUSHALL");
  },
  async kill(group: RedisGroup): Promise<void> {
    await group.kill(await group.masterOf(KEY_OF_FIRST_SLOT));
    await untilWhole(group);
  },
};

export type RedisFault = keyof typeof FAULTS;

/** Causes each of `faults`, and repeats them until the time `end`. Resolves with how often each has happened. */
export async function disturbRedis(
  group: RedisGroup,
  faults: readonly RedisFault[],
  end: number,
): Promise<Record<string, number>> {
  const counts: Record<string, number> = {};
  // The master that takes over has no replica, so only one is killed.
  for (
    let round = faults;
    round === faults || Date.now() < end;
    round = round.filter((each) => each !== "kill")
  ) {
    for (const fault of round) {
      await sleep(PAUSE_MS);
      await FAULTS[fault](group);
      counts[fault] = (counts[fault] ?? 0) + 1;
    }
  }
  return counts;
}
