/**
 * `npm run bench -- streams`: measures streams between two servers, and compares this library with a minimal
 * relay. The contenders take turns. Runs on Node. Options:
 *   --pairs LIST        runtimes of source and owner, such as `bun,node>bun` (default: all nine pairs)
 *   --bytes N           length of each stream, a multiple of 8 MiB (default: 1 GiB)
 *   --rounds N          measured rounds of each delivery (default: 3)
 *   --parts LIST        what to measure: `throughput,latency,memory` (default: all; a partial run saves no results)
 *   --lines LIST        `chunks,framed,message,chunks sealed,relay` (default: all; a partial run saves no results)
 *   --profile FOLDER    profile source and owner instead of measuring; write CPU profiles to FOLDER
 */
import { loadavg } from "node:os";
import process from "node:process";
import { parseArgs } from "node:util";
import { type Runtime, RUNTIMES } from "../../test/support/runtimes.ts";
import { runtimesNamed, wholeNumber } from "../support/arguments.ts";
import { provenance, ranOn, readResults, writeResults, writeSection } from "../support/results.ts";
import { makeFolder, printProfiles } from "../support/start.ts";
import { CHUNK_BYTES, type Contender, MESSAGE_BYTES } from "./contract.ts";
import type { Reception } from "./process.ts";
import {
  latencyTable,
  type Line,
  LINES,
  MEMORY_CASES,
  type MemoryCase,
  memoryTable,
  type PairResult,
  throughputTable,
} from "./summary.ts";
import { type Growth, type Round, Trial } from "./trial.ts";

const NAME = "streams";
/** Rounds that let the JIT compilers warm up. They are not counted. */
const WARM_UP_ROUNDS = 1;
const MESSAGE_EVERY_MS = 2;
const PARTS = ["throughput", "latency", "memory"] as const;

interface Pair {
  readonly source: Runtime;
  readonly owner: Runtime;
}

const { values } = parseArgs({
  options: {
    pairs: {
      type: "string",
      default: RUNTIMES.flatMap((source) => RUNTIMES.map((owner) => `${source}>${owner}`)).join(),
    },
    bytes: { type: "string", default: String(1_073_741_824) },
    rounds: { type: "string", default: "3" },
    parts: { type: "string", default: PARTS.join() },
    lines: { type: "string", default: LINES.map(({ name }) => name).join() },
    profile: { type: "string" },
  },
});
const bytes = wholeNumber("--bytes", values.bytes);
if (bytes % MESSAGE_BYTES !== 0) throw new Error(`--bytes ${bytes}: must be a multiple of ${MESSAGE_BYTES}`);
const roundsWanted = wholeNumber("--rounds", values.rounds);
const lines = LINES.filter(({ name }) => values.lines.split(",").includes(name));
const parts = PARTS.filter((part) => values.parts.split(",").includes(part));
const whole = lines.length === LINES.length && parts.length === PARTS.length;
const pairs = values.pairs.split(",").map((pair): Pair => {
  const [source, owner = source] = runtimesNamed("--pairs", pair, ">");
  return { source: source as Runtime, owner: owner as Runtime };
});

if (values.profile === undefined) await measureAll();
else for (const pair of pairs) await profile(pair, values.profile);

async function measureAll(): Promise<void> {
  const earlier = (readResults(NAME) ?? []) as PairResult[];
  const results = new Map(earlier.map((each) => [each.pair, each]));
  for (const { source, owner } of pairs) {
    const pair = source === owner ? source : `${source} > ${owner}`;
    const [loadBefore = 0] = loadavg();
    const measured = await measure({ source, owner });
    const growth = parts.includes("memory") ? await measureMemory({ source, owner }) : {};
    const result: PairResult = { pair, ...provenance(), bytes, loadBefore, ...measured, growth };
    results.set(pair, result);
    say(`\n${throughputTable([result])}\n\n${latencyTable([result])}\n\n${memoryTable([result])}\n`);
    if (!whole) continue;
    writeResults(NAME, [...results.values()]);
    writeSection(NAME, paper([...results.values()]));
  }
  if (!whole) say("the results were not saved, because not everything was measured");
}

async function measure({ source, owner }: Pair): Promise<Pick<PairResult, "rounds" | "latencies">> {
  await using started = new AsyncDisposableStack();
  const trials = new Map<Contender, Trial>();
  for (const { contender } of lines) {
    if (trials.has(contender)) continue;
    trials.set(contender, started.use(await Trial.start({ contender, source, owner })));
  }
  const of = ({ contender }: Line): Trial => trials.get(contender) as Trial;
  const rounds: Record<string, Round[]> = {};
  const latencies: Record<string, Reception[]> = {};
  for (let number = -WARM_UP_ROUNDS; number < roundsWanted; number++) {
    for (const line of parts.includes("throughput") ? lines : []) {
      const round = await of(line).round({ delivery: line.delivery, bytes });
      if (number >= 0) (rounds[line.name] ??= []).push(round);
      const speed = `${Math.round(round.mibPerSecond)} MiB/s`;
      say(`${source} > ${owner}, ${line.name}${number < 0 ? " (warming up)" : ""}: ${speed}`);
    }
  }
  for (let number = 0; number < roundsWanted; number++) {
    for (const line of parts.includes("latency") ? lines : []) {
      if (line.delivery === "message") continue;
      const order = { delivery: line.delivery, bytes, messageEveryMs: MESSAGE_EVERY_MS };
      const reception = await of(line).latency(order);
      (latencies[line.name] ??= []).push(reception);
      say(`${source} > ${owner}, beside ${line.name}: p99 ${reception.arrivalMsP99.toFixed(2)} ms`);
    }
  }
  return { rounds, latencies };
}

async function measureMemory(pair: Pair): Promise<PairResult["growth"]> {
  const growth: Record<string, Record<"flotilla" | "relay", Growth[]>> = {};
  for (const each of MEMORY_CASES) {
    const own = growth[each.name] = { flotilla: [] as Growth[], relay: [] as Growth[] };
    for (let number = 0; number < roundsWanted; number++) {
      for (const contender of ["flotilla", "relay"] as const) {
        const grown = await growthOf(pair, contender, each);
        own[contender].push(grown);
        const [source, owner] = [grown.source, grown.owner].map((grew) => Math.round(grew / 1_048_576));
        say(`${pair.source} > ${pair.owner}, ${contender}, ${each.name}: ${source} and ${owner} MiB`);
        // Run a time-limited case only once: a round takes 15 s, and the results hardly vary.
        if (each.stopAfterMs > 0) number = roundsWanted;
      }
    }
  }
  return growth;
}

async function growthOf(pair: Pair, contender: Contender, each: MemoryCase): Promise<Growth> {
  const { delivery, share, streams, bytesPerSecond, stopAfterMs } = each;
  await using trial = await Trial.start({ ...pair, contender, clients: streams, bytesPerSecond });
  const streamBytes = Math.ceil(bytes * share / CHUNK_BYTES) * CHUNK_BYTES;
  // The relay supports only the delivery mode `chunks`.
  const order = { delivery: contender === "relay" ? "chunks" : delivery, bytes: streamBytes } as const;
  return await trial.growth({ ...order, streams, stopAfterMs });
}

async function profile({ source, owner }: Pair, folder: string): Promise<void> {
  makeFolder(folder);
  for (const { name, contender, delivery } of lines) {
    const into = `${folder}/${name.replace(" ", "-")}`;
    makeFolder(into);
    {
      await using trial = await Trial.start({ contender, source, owner, profileIn: into });
      const { mibPerSecond } = await trial.round({ delivery, bytes });
      say(`${source} > ${owner}, ${name}: ${Math.round(mibPerSecond)} MiB/s under the profiler`);
    }
    printProfiles(into, `streams-${contender}-${source}-${owner}`);
  }
}

function paper(results: readonly PairResult[]): string {
  const runs = results.map((result) => {
    const on = ranOn(result, [...result.pair.split(" > ") as Runtime[], "bun"]);
    const size = `${result.bytes / 1_048_576} MiB a stream`;
    return `- ${result.pair}: ${on}; ${size}; load before ${result.loadBefore.toFixed(1)}`;
  });
  return `## Streams

How fast one server (the source) streams data to a client that is connected to another server (the owner).
Source, owner and client are separate processes on one machine. The source reads chunks of 64 KiB from a
\`ReadableStream\`; the client discards the data.

- *chunks*, *framed* and *message* are the delivery modes of this library; *chunks sealed* is encrypted. With
  *message* the data is sent as messages of ${MESSAGE_BYTES / 1_048_576} MiB.
- *relay* is a minimal hand-written program that forwards each chunk as a message
  (\`bench/streams/relay.ts\`). It limits buffers, but does not handle failures.
- *ms/MiB* is processor time per MiB.

The table shows the median of all rounds; ratios compare rounds that ran one after the other.

${throughputTable(results)}

How long small messages take to reach a client that receives a stream at the same time. One is sent every
${MESSAGE_EVERY_MS} ms. The time is measured from the call to the arrival.

${latencyTable(results)}

How much the resident memory of source and owner grows during a stream, in MiB, compared with the relay:

${memoryTable(results)}

${runs.join("\n")}`;
}

function say(line: string): void {
  process.stdout.write(`${line}\n`);
}
