/** Measures rows on one runtime. The floor and all sites of Flotilla take turns. */
import { ROOT, type Runtime } from "../../test/support/runtimes.ts";
import { within } from "../../test/support/until.ts";
import { busyClockOf } from "../support/programs.ts";
import { startOn } from "../support/start.ts";
import { fillBeside } from "./beside.ts";
import { several } from "./contract.ts";
import type { Row, Step } from "./row.ts";
import { Site } from "./site.ts";
import type { Sizes } from "./sizes.ts";

export const STORES = ["embedded", "engine"] as const;
export type Store = typeof STORES[number];
export const GROWTH = 10;
/** A row warms up on each site for so many operations, or so long. The compilers wait for calls, and not for time. */
export const WARM_UP = { operations: 1_000, msMax: 1_500 };
const STEP_MS_MAX = 60_000;

export interface Plan {
  readonly rows: readonly Row[];
  readonly stores: readonly Store[];
  readonly seed: number;
  readonly sizes: Sizes;
  readonly rounds: number;
  readonly roundMs: number;
  readonly profiles: string | undefined;
}

/** The µs of processor time for one operation in each round, by site: `floor`, `engine`, `engine×10` and so on. */
export type Costs = Record<string, number[]>;

/** Runs each step at least once, and until `ms` have passed or `operationsMax` are done. Resolves with their number. */
async function repeatFor(steps: readonly Step[], ms: number, operationsMax = Infinity): Promise<number> {
  const end = performance.now() + ms;
  let operations = 0;
  await Promise.all(steps.map(async (step) => {
    do {
      const count = await step();
      operations += count ?? 1;
    } while (performance.now() < end && operations < operationsMax);
  }));
  return operations;
}

async function measure(row: Row, sites: readonly Site[], { rounds, roundMs }: Plan): Promise<Costs> {
  await using held = new AsyncDisposableStack();
  const costs: Costs = {};
  const turns: ((counts: boolean) => Promise<void>)[] = [];
  for (const site of sites) {
    const { kind, scale, page } = site.order;
    const name = scale === 1 ? kind : `${kind}×${scale}`;
    const { setUp } = kind === "floor" ? row.floor : row;
    site.held = held;
    const inTime = <Result>(work: Promise<Result>) => within(`${row.name} on ${name}`, work, STEP_MS_MAX);
    const steps = await inTime(several(row.lanes, () => setUp(site)));
    const busyUs = busyClockOf(row.name.startsWith("page-") ? [page.pid] : site.pids);
    await inTime(repeatFor(steps, WARM_UP.msMax, WARM_UP.operations));
    turns.push(async (counts) => {
      const before = busyUs();
      const operations = await inTime(repeatFor(steps, roundMs));
      const us = Math.round(10 * (busyUs() - before) / operations) / 10;
      if (counts) costs[name] = [...costs[name] ?? [], us];
    });
  }
  // The first round follows a long pause.
  for (let number = 0; number <= rounds; number++) {
    for (const turn of turns) await turn(number > 0);
  }
  return costs;
}

export async function* trial(runtime: Runtime, plan: Plan): AsyncGenerator<[Row, Costs]> {
  await using held = new AsyncDisposableStack();
  const { profiles } = plan;
  const profile = profiles === undefined ? undefined : { folder: profiles, name: `${runtime}-page` };
  const file = `${ROOT}/bench/survey/page.ts`;
  const page = held.use(await startOn({ runtime, file, args: [], profile, collectsAlone: true }));
  const shared = { runtime, page, profiles };
  const siteOf = (kind: Store | "floor", scale = 1) => new Site(held, { ...shared, kind, scale });
  const sites = [siteOf("floor"), ...plan.stores.flatMap((store) => [siteOf(store), siteOf(store, GROWTH)])];
  for (const site of sites) await site.start();
  for (const site of sites.slice(1)) await fillBeside(site, plan.sizes);
  for (const row of plan.rows) yield [row, await measure(row, sites, plan)];
}
