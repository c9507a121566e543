/** Lets contenders take turns. Each keeps its servers and pages for all rounds, and is idle in those of the others. */
import { mkdtempSync, rmSync } from "node:fs";
import { cpus, tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { freePort } from "../../test/support/free_port.ts";
import { startRedis } from "../../test/support/redis.ts";
import { ROOT } from "../../test/support/runtimes.ts";
import { cpuMsOf } from "../support/programs.ts";
import { startOn, startTogether } from "../support/start.ts";
import { cpuMsOfAll, untilReady } from "../support/worker.ts";
import { type Contender, LOAD, type NodeOrder, type Typed } from "./contract.ts";

const FOLDER = `${ROOT}/bench/documents`;
/** Hocuspocus stores a busy document every ten seconds, so each round has one save of each document on each node. */
export const ROUND_MS = 10_000;
const RUN_UP_MS = 2_000;
/** Other programs multiply the delays. So a round waits until they take less than this many cores, for at most so many s. */
const QUIET = { cores: 0.25, secondsMax: 60 } as const;

export interface Round extends Typed {
  /** The processor time of all nodes and Redis for an edit, in microseconds. */
  readonly cpuUs: number;
  /** Redis's part of `cpuUs`. */
  readonly redisUs: number;
  /** How many cores all other processes have used meanwhile, including the pages. */
  readonly otherCores: number;
}

/** Returns the rounds of each contender. Those with the same index are comparable. Rejects if an edit is missing. */
export async function race(
  contenders: readonly Contender[],
  rounds: number,
  profiles: string | undefined,
): Promise<Round[][]> {
  await using held = new AsyncDisposableStack();
  const runs: (() => Promise<Round>)[] = [], results = contenders.map((): Round[] => []);
  for (const contender of contenders) runs.push(await start(held, contender, profiles));
  // The two rounds before the first warm up.
  for (let number = -2; number < rounds; number++) {
    for (const [at, run] of runs.entries()) {
      if (number >= 0) await untilQuiet();
      const round = await run();
      if (number >= 0) results[at]?.push(round);
      console.log(
        `${contenders[at]}: ${Math.round(round.cpuUs)} µs, p50 ${round.p50Ms.toFixed(2)} ms, beside ${
          round.otherCores.toFixed(2)
        } cores`,
      );
    }
  }
  return results;
}

/** Starts a contender's servers and pages. Returns the function that runs a round. */
async function start(
  held: AsyncDisposableStack,
  contender: Contender,
  profiles: string | undefined,
): Promise<() => Promise<Round>> {
  const redis = contender === "disks" ? undefined : held.use(await startRedis());
  const folder = mkdtempSync(join(tmpdir(), "flotilla-bench-documents-")), ports: number[] = [];
  held.defer(() => rmSync(folder, { recursive: true, force: true }));
  while (ports.length < LOAD.nodes) ports.push(await freePort());
  const nodes = await startTogether(
    held,
    ports.map((port, at) => {
      const order: NodeOrder = {
        contender,
        port,
        ports,
        redisUrl: redis?.url,
        dataDir: join(folder, `${port}`),
      };
      const profile = profiles === undefined ? undefined : { folder: profiles, name: `${contender}-${at}` };
      return startOn({ runtime: "node", file: `${FOLDER}/node.ts`, args: [JSON.stringify(order)], profile });
    }),
  );
  await untilReady(nodes);
  const pages = held.use(
    await startOn({ runtime: "bun", file: `${FOLDER}/pages.ts`, args: [JSON.stringify(ports)] }),
  );
  const sample = async (): Promise<{ nodesMs: number; redisMs: number; busyMs: number; at: number }> => ({
    nodesMs: await cpuMsOfAll(nodes),
    redisMs: redis === undefined ? 0 : cpuMsOf(redis.server),
    busyMs: busyMs(),
    at: performance.now(),
  });
  return async () => {
    await pages.ask("begin", RUN_UP_MS);
    const before = await sample(),
      typed = await pages.ask("measure", ROUND_MS) as Typed,
      after = await sample();
    await pages.ask("finish");
    const ms = after.at - before.at, edits = typed.editsPerSecond * ms / 1_000;
    const redisMs = after.redisMs - before.redisMs, serversMs = after.nodesMs - before.nodesMs + redisMs;
    const otherCores = (after.busyMs - before.busyMs - serversMs) / ms;
    return { ...typed, cpuUs: 1_000 * serversMs / edits, redisUs: 1_000 * redisMs / edits, otherCores };
  };
}

/** Returns the processor time of the whole machine. */
function busyMs(): number {
  return cpus().reduce((sum, { times }) => sum + times.user + times.nice + times.sys, 0);
}

async function untilQuiet(): Promise<void> {
  for (let second = 0; second < QUIET.secondsMax; second++) {
    const before = busyMs();
    await sleep(1_000);
    if (busyMs() - before < QUIET.cores * 1_000) return;
  }
}
