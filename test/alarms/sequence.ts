/**
 * One seeded sequence. In each round, some readers go away or stall, something happens to the nodes or to the store
 * while messages are published, and some readers return. The judge then hears all readers that are there.
 */
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { seededRandom } from "../../src/lib/random.ts";
import { until } from "../support/until.ts";
import { idOf, Judge } from "./judge.ts";
import { INBOX, KINDS, LIVE, LOG, ROOMS, startVisitor } from "./readers.ts";
import { PEER_TIMEOUT_MS, Site } from "./site.ts";
import { startStore } from "./stores.ts";

const TOPICS = [...ROOMS, INBOX, LOG];
const SETTLE_MS = 40_000;
/** How long readers that are owed nothing are watched for an alarm. */
const QUIET_MS = 300;

/**
 * Runs the steps that `only` names, or else each step of the store once, in an order of the seed. Resolves with the
 * judge's counts and the steps. Rejects with the first fault.
 */
export async function runSequence(storeName, seed, only) {
  const source = seededRandom(seed), random = () => source.float();
  const some = (items, share) => items.filter(() => random() < share);
  await using held = new AsyncDisposableStack();
  const judge = new Judge(), life = new AbortController(), taken = [];
  const store = await startStore(storeName, held, random);
  const consumer = judge.record("the consumer", [...ROOMS, LIVE], { mayRepeat: true });
  const site = held.use(await Site.start(store.url, random, consumer));
  held.defer(() => life.abort());
  // The first of each kind stays connected, and the second is the first to go away.
  const visitors = await Promise.all(
    [0, 1].flatMap((copy) =>
      Object.keys(KINDS).map(async (kind) => ({
        ...await startVisitor(kind, `${kind} ${copy}`, site, judge, life.signal),
        absence: copy === 0 ? 0 : 0.6,
      }))
    ),
  );
  const publish = (topic, bytes) => judge.publish(topic, site.writerOf(topic), bytes);
  const burst = (topic, count, bytes) =>
    Promise.all(Array.from({ length: count }, () => publish(topic, bytes)));
  const traffic = (topics = TOPICS) => Promise.all(topics.map((topic) => burst(topic, 3)));
  /** A crash leaves the store in doubt until the other nodes have noticed it. */
  let crashedAt = -Infinity;

  const steps = {
    ...store.graceful,
    ...store.sudden,
    async deploy() {
      for (const node of [...site.nodes]) await site.replace(node, false);
    },
    async crash() {
      await site.replace(site.anyNode(), true);
      crashedAt = performance.now();
    },
    /** The readers that are away then have more to catch up with than one connection carries. */
    async historyMovesOn() {
      await burst("short", 100, 3_000);
      for (const { line } of visitors) if (line.isAway) line.breaksAfterBytes = 100_000;
    },
    /** Fills the buffers of stalled readers, and outlasts what lingers of the history. */
    async slowReaders() {
      const slow = some(visitors, 0.3);
      for (const { line } of slow) line.stall(true);
      for (let part = 0; part < 12; part++) await Promise.all([burst("short", 20, 30_000), sleep(600)]);
      for (const { line } of slow) line.stall(false);
    },
  };

  async function settle() {
    const records = [consumer, ...visitors.flatMap(({ line, records }) => line.isAway ? [] : records)];
    let kept, owed;
    await until("the store", async () => kept = await site.kept().catch(() => undefined), SETTLE_MS);
    const ids = new Set(kept.map(idOf));
    const isSettled = () => (owed = records.flatMap((record) => judge.owed(record, ids) ?? [])).length === 0;
    await until("the readers", isSettled, SETTLE_MS).catch(() => {});
    await sleep(QUIET_MS);
    const faults = [...owed, ...records.flatMap((record) => judge.check(record) ?? [])];
    if (faults.length > 0) {
      throw new Error(`${storeName}, seed ${seed}, after ${taken}:\n${faults.join("\n")}`);
    }
  }

  async function round(name, isLast) {
    taken.push(name);
    if (process.env.ALARMS_TRACE) console.log(new Date().toISOString(), name);
    for (const { line, absence } of visitors) {
      if (random() < (only ? 2 : 1) * absence) line.isAway = true, line.cut();
    }
    // The other histories stay quiet during the step and after it.
    const busy = some(TOPICS, 0.5), pending = [];
    const isOfStore = name in store.graceful || name in store.sudden;
    const mayAlarm = name in store.sudden ||
      (isOfStore && performance.now() < crashedAt + 2 * PEER_TIMEOUT_MS);
    await traffic(some(TOPICS, 0.5));
    const timer = setInterval(() => pending.push(...some(busy, 0.5).map((topic) => publish(topic))), 60);
    try {
      await steps[name](traffic);
      await sleep(200);
    } finally {
      clearInterval(timer);
    }
    await Promise.all(pending);
    if (mayAlarm) judge.excuse();
    for (const { line } of visitors) line.isAway &&= !isLast && only === undefined && random() < 0.3;
    await settle();
  }

  const shuffled = (names) =>
    names.map((name) => [random(), name]).sort(([a], [b]) => a - b).map(([, name]) => name);
  // A loss excuses the alarms of the next round, too. So each graceful step also runs before any loss.
  const graceful = Object.keys(steps).filter((name) => !(name in store.sudden));
  const names = only ??
    [...shuffled(graceful), ...shuffled([...Object.keys(store.sudden), ...some(graceful, 0.4)])];
  for (const [at, name] of names.entries()) await round(name, at === names.length - 1);
  return { ...judge.counts, steps: taken };
}
