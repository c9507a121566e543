/**
 * `npm run bench -- rooms`: measures a room whose clients are connected to three servers, and compares this
 * library with a bare loop and with Socket.IO. The contenders take turns. Runs on Node. Options:
 *   --runtimes LIST     runtimes of the servers (default: bun,deno,node)
 *   --contenders LIST   what to measure (default: all; a partial run saves no results)
 *   --rounds N          measured rounds of each contender (default: 3)
 *   --clients N         number of clients (default: 10,000)
 *   --profile FOLDER    profile this library instead of measuring; write CPU profiles to FOLDER
 */
import { loadavg } from "node:os";
import process from "node:process";
import { parseArgs } from "node:util";
import { startRedis } from "../../test/support/redis.ts";
import type { Runtime } from "../../test/support/runtimes.ts";
import { runtimesNamed, wholeNumber } from "../support/arguments.ts";
import { provenance, ranOn, readResults, writeResults, writeSection } from "../support/results.ts";
import { makeFolder, printProfiles } from "../support/start.ts";
import { type Contender, CONTENDERS } from "./contenders.ts";
import { type RuntimeResult, table } from "./summary.ts";
import { type Plan, type Round, Trial } from "./trial.ts";

const NAME = "rooms";
/** Rounds that let the JIT compilers warm up. They are not counted. */
const WARM_UP_ROUNDS = 1;
const PROFILED_MS = 5_000;

const { values } = parseArgs({
  options: {
    runtimes: { type: "string", default: "bun,deno,node" },
    contenders: { type: "string", default: CONTENDERS.join() },
    rounds: { type: "string", default: "3" },
    clients: { type: "string", default: "10000" },
    profile: { type: "string" },
  },
});
const roundsWanted = wholeNumber("--rounds", values.rounds);
const runtimes = runtimesNamed("--runtimes", values.runtimes);
const contenders = CONTENDERS.filter((name) => values.contenders.split(",").includes(name));
const plan: Plan = {
  clients: wholeNumber("--clients", values.clients),
  payloadBytes: 200,
  perTurn: [1, 10],
  window: 2,
  ms: 1_000,
  pacedTurns: 3,
  pacedIntervalMs: 100,
};

await using redis = await startRedis();
if (values.profile === undefined) await measureAll();
else for (const runtime of runtimes) await profile(runtime, values.profile);

async function measureAll(): Promise<void> {
  const earlier = (readResults(NAME) ?? []) as RuntimeResult[];
  const results = new Map(earlier.map((result) => [result.runtime, result]));
  const isWhole = contenders.length === CONTENDERS.length;
  for (const runtime of runtimes) {
    const [loadBefore = 0] = loadavg();
    const rounds = await measure(runtime);
    results.set(runtime, { runtime, ...provenance(), plan, loadBefore, rounds });
    say(`\n${table([results.get(runtime) as RuntimeResult])}\n`);
    if (!isWhole) continue;
    writeResults(NAME, [...results.values()]);
    writeSection(NAME, paper([...results.values()]));
  }
  if (!isWhole) say("the results were not saved, because not all contenders ran");
}

async function measure(runtime: Runtime): Promise<RuntimeResult["rounds"]> {
  await using started = new AsyncDisposableStack();
  const trials = new Map<Contender, Trial>();
  for (const contender of contenders) {
    const options = { contender, runtime, plan, redisUrl: redis.url, profileIn: undefined };
    trials.set(contender, started.use(await Trial.start(options)));
  }
  const all: Record<string, Partial<Record<Contender, Round[]>>> = {};
  for (const perTurn of plan.perTurn) {
    const rounds: Partial<Record<Contender, Round[]>> = all[perTurn] = {};
    for (let number = -WARM_UP_ROUNDS; number < roundsWanted; number++) {
      for (const [contender, trial] of trials) {
        const round = await trial.round(perTurn);
        if (number >= 0) (rounds[contender] ??= []).push(round);
        const { deliveriesPerSecond, cpuUs, latencyMs } = round;
        const speed = `${Math.round(deliveriesPerSecond)} deliveries/s, ${cpuUs.servers.toFixed(1)} µs each`;
        const name = `${runtime}, ${contender}, ${perTurn} in a turn${number < 0 ? " (warming up)" : ""}`;
        say(`${name}: ${speed}, p99 ${latencyMs.p99.toFixed(1)} ms`);
      }
    }
  }
  return all;
}

async function profile(runtime: Runtime, folder: string): Promise<void> {
  makeFolder(folder);
  for (const perTurn of plan.perTurn) {
    {
      const busy = { ...plan, ms: PROFILED_MS };
      const options = { contender: "flotilla", runtime, plan: busy, redisUrl: redis.url } as const;
      await using trial = await Trial.start({ ...options, profileIn: folder });
      const { deliveriesPerSecond } = await trial.round(perTurn);
      say(`${runtime}, ${perTurn} in a turn: ${Math.round(deliveriesPerSecond)} deliveries/s when profiled`);
    }
    printProfiles(folder, `rooms-${runtime}-flotilla-`);
  }
}

function paper(all: readonly RuntimeResult[]): string {
  const { clients, payloadBytes, window, pacedIntervalMs } = plan;
  const runs = all.map((result) => {
    const load = `load before ${result.loadBefore.toFixed(1)}`;
    return `- ${result.runtime}: ${ranOn(result, [result.runtime, "bun"])}; ${load}`;
  });
  return `## Rooms

How fast a message reaches everybody in a room. ${clients} clients are connected to three servers and subscribed to one
channel. The first server publishes texts of ${payloadBytes} bytes. The servers and the clients are separate processes on one
machine; the clients run on Bun.

- *bare* is a loop over the sockets of the runtime (ws on Node, \`Bun.serve\`, \`Deno.serve\`). The first server sends
  each text to the other two, which have the same loop. Nothing handles failures or slow clients.
- *socket.io* is Socket.IO with its Redis adapter.
- *in a turn* is how many texts are published in one turn of the event loop. Up to ${window} turns are ahead of the clients.
- *servers µs* and *clients µs* are processor time per delivery, of all three servers and of the clients.
- *p50* and *p99* are the times from a publication to its arrivals, with one turn of publications every
  ${pacedIntervalMs} ms.

The contenders take turns. The table shows the median of all rounds; ratios compare rounds that ran one after
the other.

${table(all)}

${runs.join("\n")}`;
}

function say(line: string): void {
  process.stdout.write(`${line}\n`);
}
