/**
 * Notices that Redis evicts keys, which it does without refusing any write. The _canaries_ are empty keys that expire soon
 * and that nobody reads, so they are among the first to go under each `volatile-*` policy.
 */
import type { RedisAccess, RunStep } from "./access.ts";
import { clusterPrefix } from "./keys.ts";
import { plainStep } from "./step.ts";

const CANARIES = 32;
const LIFE_MS = 86_400_000;
/** The name of the hash ends in the version of its format. */
const KEYS: readonly string[] = ["flock:1", ...Array.from({ length: CANARIES }, (_, at) => `canary:${at}`)];

const LUA = `
function steps.count()
  local endsAt, losses = unpack(redis.call('HMGET', OWN[1], 'endsAt', 'losses'))
  endsAt, losses = tonumber(endsAt or 0), tonumber(losses or 0)
  if now < endsAt then
    if redis.call('EXISTS', unpack(OWN, 2)) == ${CANARIES} then return losses end
    losses = losses + 1
  end
  for at = 2, #OWN do redis.pcall('SET', OWN[at], '', 'PX', ${LIFE_MS}) end
  redis.pcall('HSET', OWN[1], 'endsAt', whole(now + ${LIFE_MS - 60_000}), 'losses', whole(losses))
  return losses
end
`;

export class Canaries {
  readonly #run: RunStep;
  #losses = Infinity;

  constructor(access: Pick<RedisAccess, "open">, clusterName: string) {
    this.#run = access.open({ prefix: `${clusterPrefix(clusterName)}{canaries}:`, keys: KEYS, lua: LUA });
  }

  /** Resolves with whether any node has missed a canary since the previous call. */
  async wereEvicted(): Promise<boolean> {
    const before = this.#losses;
    this.#losses = await this.#run(plainStep(undefined, { kind: "count" }, Number));
    return this.#losses > before;
  }
}
