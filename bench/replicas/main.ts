/**
 * `npm run bench -- replicas`: measures what the default wait for a replica costs, beside a node with `redisReplicas: 0`
 * on the same master, which has a replica or none. Runs on Node. Options:
 *   --rounds N   rounds of each contender (default: 7)
 * A run with any option saves no results.
 */
import { loadavg } from "node:os";
import process from "node:process";
import { parseArgs } from "node:util";
import { createCluster, type ServableCluster, silentLogger } from "../../mod.ts";
import { replicate, startServer } from "../../test/store/redis/replicated.ts";
import type { Redis } from "../../test/support/redis.ts";
import { startRedisAddress } from "../../test/support/redis_address.ts";
import { wholeNumber } from "../support/arguments.ts";
import { type Timed, timeWriters } from "../support/log_loads.ts";
import { markdownTable, medianOf, medianRatio } from "../support/numbers.ts";
import { versionOf } from "../support/programs.ts";
import { provenance, ranOn, writeResults, writeSection } from "../support/results.ts";

const NAME = "replicas";
const MESSAGE_BYTES = 200;
const ROUND_MS = 1_000;
const WRITERS: readonly number[] = [1, 64, 1_024];
/** Null stands for a master without a replica. */
const LAGS_MS: readonly (number | null)[] = [null, 0, 2];

interface Result {
  readonly lagMs: number | null;
  readonly writers: number;
  readonly without: Timed[];
  readonly waiting: Timed[];
}

const { values } = parseArgs({ options: { rounds: { type: "string", default: "7" } } });
const rounds = wholeNumber("--rounds", values.rounds);
const source = provenance(), [loadBefore = 0] = loadavg(), redis = versionOf("redis-server");
const results: Result[] = [];
for (const lagMs of LAGS_MS) results.push(...await measure(lagMs));

const speed = ({ perSecond }: Timed): number => perSecond;
const rows = results.map(({ lagMs, writers, without, waiting }) => [
  `${lagMs ?? "no replica"}`,
  `${writers}`,
  ...[without, waiting].map((own) => `${Math.round(medianOf(own, speed) / 10) * 10}`),
  ...[without, waiting].map((own) => (1_000 * writers / medianOf(own, speed)).toFixed(2)),
  medianRatio(waiting, without, speed).toFixed(2),
]);
const head = ["lag ms", "writers", "off/s", "default/s", "off ms", "default ms", "× off"];
const paper = `## Waiting for a replica

Writers on one node publish ${MESSAGE_BYTES} bytes, each to a history of its own, and each waits for its answer: with \`redisReplicas: 0\`
(*off*), and with the default. *lag* is the delay of a relay between the master and its replica, and *ms* the mean time of
a publication. The contenders take turns. The table shows the median of ${rounds} rounds; ratios compare rounds that ran one
after the other.

${markdownTable(head, rows, 0)}

redis-server ${redis}, ${ranOn(source, ["node"])}; load before ${loadBefore.toFixed(1)}`;
console.log(paper);
if (process.argv.length === 2) {
  writeResults(NAME, { ...source, redis, loadBefore, results });
  writeSection(NAME, paper);
}

async function addReplica(held: AsyncDisposableStack, master: Redis, lagMs: number): Promise<void> {
  const relay = lagMs === 0
    ? master
    : Object.assign(held.use(await startRedisAddress(master.url)), { delayMs: lagMs });
  await replicate(await startServer(held), master, relay);
}

async function measure(lagMs: number | null): Promise<Result[]> {
  await using held = new AsyncDisposableStack();
  const master = await startServer(held);
  if (lagMs !== null) await addReplica(held, master, lagMs);
  const start = async (redisReplicas: number | undefined): Promise<ServableCluster> => {
    const node = createCluster({
      engine: master.url,
      redisReplicas,
      clusterName: `replicas-${redisReplicas}`,
      channels: { "*": { history: { entries: 100 } } },
      dev: true,
      logger: silentLogger,
    });
    held.defer(async () => void await node.shutdown({ force: true }));
    await node.start();
    return node;
  };
  const nodes = { without: await start(0), waiting: await start(undefined) }, found: Result[] = [];
  for (const writers of WRITERS) {
    const result: Result = { lagMs, writers, without: [], waiting: [] };
    const load = {
      names: Array.from({ length: writers }, (_, at) => `room:${at}`),
      bytes: MESSAGE_BYTES,
      ms: ROUND_MS,
    };
    // The round before the first warms up.
    for (let round = -1; round < rounds; round++) {
      for (const kind of ["without", "waiting"] as const) {
        const timed = await timeWriters(load, (name) => (data) => nodes[kind].channel(name).publish(data));
        if (round >= 0) result[kind].push(timed);
      }
    }
    found.push(result);
  }
  return found;
}
