/**
 * One seeded sequence. In each round, something happens to the nodes or to the store while all kinds of data are
 * written. Each kind then judges what became of its writes: see data/kinds.ts.
 */
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { seededRandom } from "../../src/lib/random.ts";
import { DATA } from "./data/kinds.ts";
import { PEER_TIMEOUT_MS, Site } from "./site.ts";
import { startStore } from "./stores.ts";

const ACT_MS = 60;

/**
 * Runs the steps that `only` names, or else each step of the store once, in an order of the seed. `data` names the kinds
 * of data. Resolves with their counts and the steps. Rejects with the faults of the first round that has any.
 */
export async function runSequence(storeName, seed, only, data = Object.keys(DATA)) {
  const source = seededRandom(seed);
  const random = () => source.float();
  await using held = new AsyncDisposableStack();
  const store = await startStore(storeName, held, random);
  const site = held.use(new Site(random));
  const life = new AbortController();
  held.defer(() => life.abort());
  const counts = {};
  const world = { site, random, signal: life.signal, counts, isScripted: only !== undefined };
  const kinds = data.map((name) => DATA[name](world));
  const all = (call) => Promise.all(kinds.map(call));
  await site.start(store.url, kinds);
  await all((kind) => kind.start());

  const traffic = (topics) =>
    all((kind) => kind.burst?.(topics) ?? Promise.all([kind.act(), kind.act(), kind.act()]));
  const taken = [];
  /** A node that vanishes leaves the store in doubt until the other nodes have noticed it. */
  let vanishedAt = -Infinity;
  const steps = {
    ...store.graceful,
    ...store.replicated,
    ...store.sudden,
    ...Object.assign({}, ...kinds.map(({ steps }) => steps)),
    async deploy() {
      for (const node of [...site.nodes]) await site.replace(node, false);
    },
    async crash() {
      await site.replace(site.anyNode(), true);
      vanishedAt = performance.now();
    },
    async cutOff() {
      const node = site.anyNode();
      await site.cutOff(node, async () => {
        await sleep(PEER_TIMEOUT_MS + 1_500);
        await all((kind) => kind.whileCutOff?.(node));
      });
      vanishedAt = performance.now();
    },
    async clocksJump() {
      site.setClocks(20_000);
      await traffic();
      await sleep(1_200);
    },
  };

  async function round(name, isLast) {
    taken.push(name);
    if (process.env.ALARMS_TRACE) console.log(new Date().toISOString(), name);
    const isFailure = name in store.sudden || name in store.replicated;
    const isInDoubt = name in store.graceful && performance.now() < vanishedAt + 2 * PEER_TIMEOUT_MS;
    const step = { name, mayLose: name in store.sudden, mayAlarm: isFailure || isInDoubt, isLast };
    await all((kind) => kind.before?.(step));
    const pending = [];
    const timer = setInterval(() => pending.push(all((kind) => kind.act())), ACT_MS);
    try {
      Object.assign(step, await steps[name](traffic));
      await sleep(200);
    } finally {
      clearInterval(timer);
    }
    await Promise.all(pending);
    const faults = (await all((kind) => kind.judge(step)).catch(({ stack }) => [stack])).flat();
    if (faults.length > 0) {
      throw new Error(`${storeName}, seed ${seed}, after ${taken}:\n${faults.join("\n")}`);
    }
  }

  const shuffled = (names) =>
    names.map((name) => [random(), name]).sort(([a], [b]) => a - b).map(([, name]) => name);
  // A loss excuses the alarms of the next round, too. So each graceful step also runs before any loss.
  const failures = Object.keys({ ...store.replicated, ...store.sudden });
  const graceful = Object.keys(steps).filter((name) => !failures.includes(name));
  const names = only?.filter((name) => name in steps) ??
    [...shuffled(graceful), ...shuffled([...failures, ...graceful.filter(() => random() < 0.4)])];
  for (const [at, name] of names.entries()) await round(name, at === names.length - 1);
  return { ...counts, steps: taken };
}
