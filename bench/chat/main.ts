/**
 * `npm run bench -- chat`: measures a chat on two servers from the outside, and compares this library with
 * Socket.IO, Centrifugo's core, Bun's own `publish` and NATS. Fails if a delivery is missing.
 * Runs on Node. Options:
 *   --scenarios LIST    app, app-pairs, app-steady, big, small, calm, pairs or sdk (default: all)
 *   --contenders LIST   flotilla-bun, flotilla-deno, flotilla-node, socket.io, bun+redis or nats; in an app, also
 *                       flotilla-bun+redis and so on, and centrifugo (default: all; a partial run saves no results)
 *   --rounds N          rounds of each contender (default: 5)
 *   --seconds N         measured seconds of each round (default: 2)
 *   --steady N          measured seconds of app-steady, which has one round (default: 60)
 *   --warm-up N         seconds before the first round, or as long as the histories need to fill (default: 10)
 *   --profile FOLDER    writes CPU profiles of Flotilla's nodes, prints their summaries, and saves no results
 */
import { loadavg } from "node:os";
import process from "node:process";
import { parseArgs } from "node:util";
import { RUNTIMES } from "../../test/support/runtimes.ts";
import { namesAmong, wholeNumber } from "../support/arguments.ts";
import { provenance, ranOn, readResults, writeResults, writeSection } from "../support/results.ts";
import { printProfiles } from "../support/start.ts";
import { APP_CONTENDERS, type Contender, type ContenderName, CONTENDERS } from "./contenders.ts";
import { APP_HISTORY, MESSAGE_BYTES, type ScenarioName, SCENARIOS } from "./contract.ts";
import { type ScenarioResult, tables } from "./summary.ts";
import { oneByOne, type Plan, race } from "./trial.ts";

const NAME = "chat";
const ALL_SCENARIOS = Object.keys(SCENARIOS) as ScenarioName[];
const ALL_CONTENDERS = Object.keys({ ...APP_CONTENDERS, ...CONTENDERS }) as ContenderName[];

const { values } = parseArgs({
  options: {
    scenarios: { type: "string", default: ALL_SCENARIOS.join() },
    contenders: { type: "string", default: ALL_CONTENDERS.join() },
    rounds: { type: "string", default: "5" },
    seconds: { type: "string", default: "2" },
    steady: { type: "string", default: "60" },
    "warm-up": { type: "string", default: "10" },
    profile: { type: "string" },
  },
});
const scenarios = namesAmong("--scenarios", values.scenarios, ALL_SCENARIOS);
const wanted = namesAmong("--contenders", values.contenders, ALL_CONTENDERS);
const inTurns: Plan = {
  warmUpMs: wholeNumber("--warm-up", values["warm-up"]) * 1_000,
  rounds: wholeNumber("--rounds", values.rounds),
  ms: wholeNumber("--seconds", values.seconds) * 1_000,
  profiles: values.profile,
};
const steady: Plan = { ...inTurns, rounds: 1, ms: wholeNumber("--steady", values.steady) * 1_000 };

const isWhole = wanted.length === ALL_CONTENDERS.length && values.profile === undefined;
const earlier = (readResults(NAME) ?? []) as ScenarioResult[];
const saved = new Map(earlier.map((result) => [result.scenario, result]));
const results: ScenarioResult[] = [];
for (const scenario of scenarios) {
  const [loadBefore = 0] = loadavg();
  say(`\n${scenario}`);
  const programs: Record<string, string> = {};
  const [measure, plan] = SCENARIOS[scenario].perSecond === undefined ? [race, inTurns] : [oneByOne, steady];
  const rounds = await measure(contendersOf(scenario, programs), SCENARIOS[scenario], plan);
  const result = { scenario, ...provenance(), plan, programs, loadBefore, rounds };
  results.push(result);
  if (!isWhole) continue;
  saved.set(scenario, result);
  writeResults(NAME, [...saved.values()]);
  writeSection(NAME, paper([...saved.values()]));
}
say(`\n${tables(results)}\n`);
if (values.profile !== undefined) printProfiles(values.profile, "");
else if (!isWhole) say("the results were not saved, because not all contenders were chosen");

/** Returns those that are wanted and can run. Enters the versions of what they need in `programs`. */
function contendersOf(scenario: ScenarioName, programs: Record<string, string>): [string, Contender][] {
  const all = Object.entries(SCENARIOS[scenario].isApp === true ? APP_CONTENDERS : CONTENDERS);
  return all.filter(([name, { needs }]) => {
    if (!wanted.includes(name as ContenderName)) return false;
    if (needs === undefined) return true;
    const version = needs.version();
    if (version === undefined) {
      say(`${name} is skipped, because ${needs.name} is missing: see bench/README.md`);
    } else programs[needs.name] = version;
    return version !== undefined;
  });
}

function paper(all: readonly ScenarioResult[]): string {
  const shapes = all.map(({ scenario }) => {
    const { clients, rooms, window, perSecond, sdk } = SCENARIOS[scenario];
    const load = perSecond === undefined
      ? `under way: ${window}`
      : `a second: ${perSecond}, however many are under way`;
    const protocol = sdk === true
      ? " Flotilla's clients speak the SDK's protocol, and get a reply to each."
      : "";
    return `- *${scenario}* has ${clients} clients in rooms of ${
      clients / rooms
    }, and messages of ${MESSAGE_BYTES} bytes. Publications ${load}.${protocol}`;
  });
  const runs = all.map((result) => {
    const others = Object.entries(result.programs).map(([program, version]) => `${program} ${version}, `);
    const load = `load before ${result.loadBefore.toFixed(1)}`;
    const { warmUpMs, rounds, ms } = result.plan;
    const times = `${warmUpMs / 1_000} s of warm-up, ${rounds} × ${ms / 1_000} s; `;
    return `- ${result.scenario}: ${times}${others.join("")}${ranOn(result, RUNTIMES)}; ${load}`;
  });
  return `## Chat

A chat on two servers, measured from the outside. Clients on both servers publish, and everybody in
the room receives. The servers and the clients are separate processes on one machine; the clients run on Bun.

${shapes.join("\n")}
- *flotilla* runs as in production, with a secret and sealed links. The others do not encrypt.
- *socket.io* is Socket.IO with its Redis adapter, on Node.
- *bun+redis* is Bun's own \`publish\`, with Redis between the servers. Nothing handles failures or slow clients.
- *nats* is a cluster of two NATS servers with WebSocket listeners.
- In the *app* scenarios, each client signs in with a JWT, gets presence events, and gets a reply to each publication.
  Rooms keep ${APP_HISTORY.entries} messages in memory for ${
    APP_HISTORY.ageMs / 60_000
  } minutes, and are full before the first round.
  Flotilla's clients send the SDK's frames, and its reply means that the store has
  the message. It has the embedded store, or with *+redis* the option \`engine\`. Socket.IO has its Redis streams adapter
  and connection state recovery, and replies without waiting for Redis. Its rooms share one stream of the same total size,
  whose messages cannot expire. *centrifugo* is the Go library at the core of
  Centrifugo, with JSON, and with history and presence in Redis. It is Debian's version **of 2021**; today's may be faster.
- *servers µs* is the processor time per delivery of both servers and Redis. *cores* is how many they keep busy.
  *Redis %* is the share of Redis.
- *p50* and *p99* are the times from a publication to its arrivals. Only *calm* and *app-steady* show them without queues.

The contenders warm up, and then take turns. The tables show the median of all rounds; ratios compare rounds that ran one after
the other. In *app-steady*, each contender runs alone, for one round without a pause, and the percentiles are those of all
its deliveries. The second table compares costs, so less is better. *× Node's time* compares with the same store on Node.

${tables(all)}

${runs.join("\n")}`;
}

function say(line: string): void {
  process.stdout.write(`${line}\n`);
}
