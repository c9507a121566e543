/**
 * Nodes on three runtimes exchange messages while random faults occur: connections break or stall, and
 * processes are killed, paused or restarted. The tests then check all messages and outcomes.
 * `npm run verify -- adversity` does this for 45 minutes.
 */
import { describe, expect, test } from "bun:test";
import { seededRandom } from "../../src/lib/random.ts";
import { firstSeed, report } from "../support/measure.ts";
import { RUNTIMES } from "../support/runtimes.ts";
import { scale } from "../support/scale.ts";
import { Fleet } from "./fleet.ts";
import type { HeldInAll, Worker } from "./fleet_worker.ts";
import { Harm } from "./harm.ts";

const OPTIONS = { pingIntervalMs: 400, peerTimeoutMs: 2_000, deliveryTimeoutMs: 3_000 };
/**
 * How long the nodes may take to reconnect after the last fault. This includes the peer timeout, the maximum
 * reconnect backoff, and delays on a busy machine.
 */
const WHOLE_MS = 15_000;
const EPISODE_MS: number = scale(4_000, 40_000);
const TOTAL_MS: number = scale(4_000, 2_700_000);
/** A node may have sent up to this many messages whose outcomes are not in its log yet. */
const UNDER_WAY_NUMBERS: number = scale(50, 100);
/** How many numbered messages each node sends between the last fault and its shutdown. */
const CALM_NUMBERS: number = scale(150, 400);
/**
 * After the faults, a worker may have this many more file descriptors than before. Some sockets are still
 * closing then.
 */
const DESCRIPTORS_SLACK = 8;
/**
 * After the faults, a worker may have this many more timers than before. A link needs more timers during its
 * handshake.
 */
const TIMERS_SLACK = 6;
/**
 * How much the heap may grow during the faults. Some growth is normal: the runtime compiles code, and data
 * about peers takes time to expire.
 */
const HEAP_BYTES_SLACK = 24 * 1_048_576;
const RESIDENT_BYTES_MAX = 512 * 1_048_576;

type Figures = Record<string, number>;

/**
 * Checks for leaks: a worker's file descriptors, timers and memory must be close to their levels `before` the
 * faults. Returns the current usage.
 */
async function checkHeld(fleet: Fleet, worker: Worker, before: HeldInAll): Promise<HeldInAll> {
  const name = `${worker.nodeId} on ${worker.runtime}`;
  await fleet.until(
    `${name} holds no descriptor more than ${before.descriptors} and some`,
    () => worker.descriptors() <= before.descriptors + DESCRIPTORS_SLACK,
  );
  const after = await worker.held();
  const grown = {
    timers: after.timers > before.timers + TIMERS_SLACK,
    heap: after.heapBytes > before.heapBytes + HEAP_BYTES_SLACK,
    resident: after.residentBytes > RESIDENT_BYTES_MAX,
  };
  expect({ name, before, after, ...grown })
    .toEqual({ name, before, after, timers: false, heap: false, resident: false });
  return after;
}

/**
 * Expects that all messages with numbers above `from` were delivered. These are the messages that were sent
 * after the faults.
 */
function checkCalm(worker: Worker, from: number): void {
  const ended = worker.log.ends().filter(({ number }) => number > from);
  // The nodes stop at slightly different times, so the very last messages may have outcomes other than
  // `delivered`.
  const fine = ["delivered", "not-found", "node-lost", "closed"];
  expect(ended.filter(({ outcome }) => !fine.includes(outcome))).toEqual([]);
  const calm = ended.filter(({ number }) => number < from + CALM_NUMBERS - UNDER_WAY_NUMBERS);
  expect(calm.length).toBeGreaterThan(0);
  expect(calm.filter(({ outcome }) => outcome !== "delivered")).toEqual([]);
}

async function episode(seed: number): Promise<Figures> {
  const random = seededRandom(seed);
  const runtimes = [...RUNTIMES].sort(() => random.float() - 0.5);
  await using fleet = await Fleet.start(runtimes, { proxied: true, options: OPTIONS });
  const { workers } = fleet;
  const before = await Promise.all(workers.map((worker) => worker.held()));
  const harm = new Harm(fleet, random);
  await harm.causeFaults(EPISODE_MS);
  const wholeMs = await fleet.until(
    "the mesh is whole after the last fault",
    () => fleet.isWhole(),
    WHOLE_MS,
  );

  const calm = workers.map((worker) => worker.log.highest() + UNDER_WAY_NUMBERS);
  await fleet.until(
    "messages flow in the calm",
    () => workers.every((worker, index) => worker.log.highest() > (calm[index] ?? 0) + CALM_NUMBERS),
  );
  const held = await Promise.all(
    workers.map((worker, index) => checkHeld(fleet, worker, before[index] as HeldInAll)),
  );

  await fleet.quiesce();
  workers.forEach((worker, index) => checkCalm(worker, calm[index] ?? 0));
  for (const { log, nodeId } of workers) {
    expect(log.lines("late ").map((line) => `${nodeId} ${line}`)).toEqual([]);
    expect(log.held("stopped")).toMatchObject({ timers: 0, listeners: 0 });
  }
  const outcomes = fleet.check(workers, workers);
  const calls = workers.reduce((sum, { log }) => sum + log.calls(), 0);
  const answered = Object.values(outcomes).reduce((sum, count) => sum + count, 0);
  const kills = (harm.counts["kill"] ?? 0) + (harm.counts["kill while paused"] ?? 0);
  // A killed node cannot log the outcomes of its last calls.
  if (kills === 0) expect(answered).toBe(calls);
  return {
    seed,
    calls,
    "killed with their caller": calls - answered,
    ...named("outcome", outcomes),
    ...named("fault", harm.counts),
    wholeMs: Math.round(wholeMs),
    "stops that Deno held up": workers.reduce((sum, { log }) => sum + log.lines("kept ").length, 0),
    descriptorsMax: Math.max(...held.map(({ descriptors }) => descriptors)),
    timersMax: Math.max(...held.map(({ timers }) => timers)),
    heapBytesMax: Math.max(...held.map(({ heapBytes }) => heapBytes)),
    residentBytesMax: Math.max(...held.map(({ residentBytes }) => residentBytes)),
  };
}

function named(what: string, counts: Readonly<Record<string, number>>): Figures {
  return Object.fromEntries(Object.entries(counts).map(([name, count]) => [`${what} ${name}`, count]));
}

/** Sums each figure over all runs of `episode()`. For names that end in `Ms` or `Max`, takes the maximum. */
function inAll(episodes: readonly Figures[]): Figures {
  const total: Figures = { episodes: episodes.length };
  for (const { seed: _, ...figures } of episodes) {
    for (const [name, value] of Object.entries(figures)) {
      const soFar = total[name] ?? 0;
      total[name] = /(Ms|Max)$/.test(name) ? Math.max(soFar, value) : soFar + value;
    }
  }
  return total;
}

describe("a cluster under random faults of processes and connections", () => {
  test(
    "under random faults, messages arrive once and in order, outcomes are correct and timely, and the cluster recovers without leaks",
    async () => {
      const first = firstSeed(1);
      const episodes: Figures[] = [];
      const end = performance.now() + TOTAL_MS;
      for (let seed = first; performance.now() < end; seed++) {
        try {
          const figures = await episode(seed);
          episodes.push(figures);
          report("adversity, one episode", figures);
        } catch (thrown) {
          throw new Error(`the episode with FLOTILLA_SEED=${seed} failed`, { cause: thrown });
        }
      }
      const total = inAll(episodes);
      expect(total["outcome delivered"] ?? 0).toBeGreaterThan(1_000);
      report("adversity, all episodes", { seed: first, ...total, wholeMsLimit: WHOLE_MS });
    },
    scale(120_000, 3_300_000),
  );
});
