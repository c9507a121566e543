/**
 * `npm run bench -- brokers`: measures messages and streams between two servers that communicate through a
 * broker, and compares this library with plain publish/subscribe and with Socket.IO. The contenders take
 * turns. This script itself runs on Node. Options:
 *   --runtimes LIST     runtimes to measure (default: bun,deno,node)
 *   --contenders LIST   what to measure (default: all; a partial run saves no results)
 *   --rounds N          measured rounds of each contender (default: 3)
 */
import { loadavg } from "node:os";
import process from "node:process";
import { parseArgs } from "node:util";
import { startUpstashServer } from "../../examples/upstash_server.ts";
import { startRabbitMq } from "../../test/support/rabbitmq.ts";
import { startRedis } from "../../test/support/redis.ts";
import { type Runtime, RUNTIMES } from "../../test/support/runtimes.ts";
import { startAmqpRelay } from "../../test/support/amqp_relay.ts";
import { BROKER_CONTENDER_NAMES } from "../messages/contenders.ts";
import type { Setup } from "../messages/contract.ts";
import { type Plan, Trial } from "../messages/trial.ts";
import { runtimesNamed, wholeNumber } from "../support/arguments.ts";
import { provenance, ranOn, readResults, writeResults, writeSection } from "../support/results.ts";
import { type BrokerResult, type BrokerRound, table } from "./summary.ts";

const NAME = "brokers";
const PLAN: Plan = {
  connections: 1,
  payloadBytes: 200,
  window: 256,
  throughputMs: 1_000,
  pacedMessages: 300,
  pacedIntervalMs: 1,
};
/** Rounds that let the JIT compilers warm up. They are not counted. */
const WARM_UP_ROUNDS = 2;
const STREAM_BYTES = 67_108_864;

const { values } = parseArgs({
  options: {
    runtimes: { type: "string", default: RUNTIMES.join() },
    contenders: { type: "string", default: BROKER_CONTENDER_NAMES.join() },
    rounds: { type: "string", default: "3" },
  },
});
const rounds = wholeNumber("--rounds", values.rounds);
const names = values.contenders.split(",");

await using redis = await startRedis();
await using rabbitMq = await startRabbitMq();
await using relay = await startAmqpRelay(rabbitMq.url);
const http = await startUpstashServer({ port: 0, redis: redis.url, token: "T" });
const setup: Setup = {
  redisUrl: redis.url,
  redisHttpUrl: http.url.replace("//", "//:T@"),
  rabbitMqUrl: rabbitMq.url,
  rabbitMqRelayUrl: relay.url,
};
const earlier = (readResults(NAME) ?? []) as BrokerResult[];
const results = new Map(earlier.map((each) => [each.runtime, each]));
const isWhole = BROKER_CONTENDER_NAMES.every((name) => names.includes(name));
for (const runtime of runtimesNamed("--runtimes", values.runtimes)) {
  const [loadBefore = 0] = loadavg();
  const result = { runtime, ...provenance(), loadBefore, rounds: await measure(runtime) };
  results.set(runtime, result);
  say(`\n${table([result])}\n`);
  if (!isWhole) continue;
  writeResults(NAME, [...results.values()]);
  writeSection(NAME, paper([...results.values()]));
}
if (!isWhole) say("the results were not saved, because not all contenders ran");
await http.close();

async function measure(runtime: Runtime): Promise<Record<string, BrokerRound[]>> {
  await using started = new AsyncDisposableStack();
  const trials = new Map<string, Trial>();
  for (const contender of names) {
    const options = { contender, sender: runtime, owner: runtime, plan: PLAN, setup };
    trials.set(contender, started.use(await Trial.start(options)));
  }
  const measured: Record<string, BrokerRound[]> = Object.fromEntries(names.map((name) => [name, []]));
  for (let number = -WARM_UP_ROUNDS; number < rounds; number++) {
    for (const [name, trial] of trials) {
      const round = await trial.round();
      const streamMibPerSecond = await trial.stream(STREAM_BYTES);
      if (number >= 0) measured[name]?.push({ ...round, streamMibPerSecond });
      const stream = streamMibPerSecond === null ? "" : `, ${Math.round(streamMibPerSecond)} MiB/s`;
      const speed = `${Math.round(round.messagesPerSecond)} messages/s${stream}`;
      say(`${runtime}, ${name}${number < 0 ? " (warming up)" : ""}: ${speed}`);
    }
  }
  return measured;
}

function paper(all: readonly BrokerResult[]): string {
  const runs = all.map((result) =>
    `- ${ranOn(result, [result.runtime])}; load before ${result.loadBefore.toFixed(1)}`
  );
  return `## Messages and streams over brokers

The same measurement as in "Messages between nodes", with servers that communicate through Redis or RabbitMQ
on the same machine.

- *redis*, *rabbitmq* and *hybrid* are the transports of this library. They encrypt everything, except *redis
  unsealed*.
- *raw redis* and *raw rabbitmq* publish and subscribe with the same client libraries, without any handling of
  failures.
- *messages/s* is measured with ${PLAN.window} calls waiting for their answers at a time, the latencies with
  one call every ${PLAN.pacedIntervalMs} ms.
- *packets* and *bytes* are what the sender publishes per message, first at full throughput, then at the
  steady pace.
- *stream MiB/s* is the speed of a stream of ${STREAM_BYTES / 1_048_576} MiB in chunks of 64 KiB.

The contenders take turns. The table shows the median of all rounds; ratios compare rounds that ran one after
the other.

${table(all)}

${runs.join("\n")}`;
}

function say(line: string): void {
  process.stdout.write(`${line}\n`);
}
