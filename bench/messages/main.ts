/**
 * `npm run bench -- messages`: measures messages between two servers, and compares this library with a
 * minimal relay and with Socket.IO. The contenders take turns, so that other work on the machine slows all of
 * them equally. Runs on Node. Options:
 *   --pairs LIST        runtimes of sender and owner, such as `bun,node>bun` (default: see PAIRS)
 *   --contenders LIST   what to measure (default: all; a partial run saves no results)
 *   --rounds N          measured rounds of each contender (default: 5)
 *   --connections N     number of clients (default: 1)
 *   --profile FOLDER    profile the first contender instead of measuring; write CPU profiles to FOLDER
 */
import { loadavg } from "node:os";
import process from "node:process";
import { parseArgs } from "node:util";
import { startRedis } from "../../test/support/redis.ts";
import type { Runtime } from "../../test/support/runtimes.ts";
import { runtimesNamed, wholeNumber } from "../support/arguments.ts";
import { provenance, readResults, writeResults, writeSection } from "../support/results.ts";
import { CONTENDER_NAMES } from "./contenders.ts";
import { profile } from "./profile.ts";
import { type PairResult, table } from "./summary.ts";
import { type Plan, type Round, Trial } from "./trial.ts";

const NAME = "messages";
const PAIRS = "bun,deno,node,node>bun,bun>node";
const PLAN: Plan = {
  connections: 1,
  payloadBytes: 200,
  window: 256,
  throughputMs: 1_000,
  pacedMessages: 600,
  pacedIntervalMs: 1,
};
/** Rounds that let the JIT compilers warm up. They are not counted. */
const WARM_UP_ROUNDS = 6;

const { values } = parseArgs({
  options: {
    pairs: { type: "string", default: PAIRS },
    contenders: { type: "string", default: CONTENDER_NAMES.join() },
    rounds: { type: "string", default: "5" },
    connections: { type: "string", default: String(PLAN.connections) },
    profile: { type: "string" },
  },
});
const measuredRounds = wholeNumber("--rounds", values.rounds);
const plan: Plan = { ...PLAN, connections: wholeNumber("--connections", values.connections) };
const pairs = values.pairs.split(",").map((pair) => {
  const [sender, owner = sender] = runtimesNamed("--pairs", pair, ">") as [Runtime, Runtime?];
  return { sender, owner };
});

if (values.profile === undefined) await measure();
else {for (const pair of pairs) {
    await profile({
      ...pair,
      contender: values.contenders.split(",")[0] ?? "",
      plan,
      folder: values.profile,
    });
  }}

async function measure(): Promise<void> {
  await using redis = await startRedis().catch(({ message }: Error) => {
    say(`skipping Socket.IO: ${message}`);
    return undefined;
  });
  const names = values.contenders.split(",").filter((name) => redis !== undefined || name !== "socket.io");
  const whole = CONTENDER_NAMES.every((name) => names.includes(name));
  const earlier = (readResults(NAME) ?? []) as PairResult[];
  const results = new Map(earlier.map((each) => [each.pair, each]));
  for (const { sender, owner } of pairs) {
    const pair = sender === owner ? sender : `${sender} > ${owner}`;
    const [loadBefore = 0] = loadavg();
    const rounds = await measurePair(sender, owner, names, redis?.url ?? null);
    results.set(pair, { pair, ...provenance(), plan, loadBefore, rounds });
    say(`\n${table([results.get(pair) as PairResult])}\n`);
    if (!whole) continue;
    writeResults(NAME, [...results.values()]);
    writeSection(NAME, paper([...results.values()]));
  }
  if (!whole) say("the results were not saved, because not all contenders ran");
}

async function measurePair(
  sender: Runtime,
  owner: Runtime,
  names: readonly string[],
  redisUrl: string | null,
): Promise<Record<string, Round[]>> {
  await using started = new AsyncDisposableStack();
  const trials = new Map<string, Trial>();
  for (const contender of names) {
    trials.set(
      contender,
      started.use(await Trial.start({ contender, sender, owner, plan, setup: { redisUrl } })),
    );
  }
  const rounds: Record<string, Round[]> = Object.fromEntries(names.map((name) => [name, []]));
  for (let number = -WARM_UP_ROUNDS; number < measuredRounds; number++) {
    for (const [name, trial] of trials) {
      const round = await trial.round();
      if (number >= 0) rounds[name]?.push(round);
      const speed = `${Math.round(round.messagesPerSecond)} messages/s`;
      say(`${sender} > ${owner}, ${name}${number < 0 ? " (warming up)" : ""}: ${speed}`);
    }
  }
  return rounds;
}

function paper(results: readonly PairResult[]): string {
  const { payloadBytes, window, pacedIntervalMs } = PLAN;
  const runs = results.map(({ pair, commit, date, versions, machine, plan, loadBefore }) => {
    const on = [...new Set(pair.split(" > "))].map((name) => `${name} ${versions[name as Runtime]}`).join(
      ", ",
    );
    const clients = plan.connections === 1 ? "1 client" : `${plan.connections} clients`;
    const others = loadBefore === undefined ? "" : `, load before ${loadBefore.toFixed(1)}`;
    return `- ${pair}: ${on}; ${clients}; ${commit}, ${date.slice(0, 16)}Z, ${machine}${others}`;
  });
  return `## Messages between nodes

How fast one server (the sender) sends messages to a client that is connected to another server (the owner).
Sender, owner and client are separate processes on one machine; the client always runs on Bun. Messages have
${payloadBytes} bytes, and the sender gets an answer for each: whether it was delivered.

- *flotilla* is this library, and *flotilla sealed* the same with encryption.
- *relay* is a minimal hand-written program without any handling of failures (\`bench/messages/relay.ts\`).
- *messages/s* is measured with ${window} calls waiting for their answers at a time, the latencies with one call every
  ${pacedIntervalMs} ms.
- *arrival* is the time from the call to the arrival at the client, *answer* the time from the call to its answer.
- *sender µs* and *owner µs* are processor time per message.

The contenders take turns. The table shows the median of all rounds; ratios compare rounds that ran one after
the other. Other work on the machine slows Socket.IO most, since it needs the most processes.

${table(results)}

${runs.join("\n")}`;
}

function say(line: string): void {
  process.stdout.write(`${line}\n`);
}
