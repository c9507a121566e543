/** Starts a node with its crowd, and measures it while it is idle and during each loop. */
import { once } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { ROOT, type Runtime } from "../../test/support/runtimes.ts";
import { until } from "../../test/support/until.ts";
import { percentile } from "../support/numbers.ts";
import { startOn } from "../support/start.ts";
import type { Worker } from "../support/worker.ts";
import type { Counts, CrowdOrder, GreedyOrder, Loop, Plan } from "./contract.ts";

const FOLDER = `${ROOT}/bench/greedy`;
const BYSTANDER_PAUSE_MS = 20;
const WAIT_MS_MAX = 30_000;

export interface Period {
  /** The node's processor time, including its helper threads, as a share of one core. */
  readonly coreShare: number;
  /** The time in which the node echoes a bystander's message. */
  readonly roundTripMs: { readonly p50: number; readonly p99: number; readonly max: number };
}

/** The counts are those of the measured period. */
export interface LoopPeriod extends Period, Counts {
  readonly eventsPerWatcher: number;
}

export interface Measured {
  readonly idle: Period;
  /** How long the node takes to encode the table once. */
  readonly encodingMs: number;
  readonly loops: Readonly<Partial<Record<Loop, LoopPeriod>>>;
}

interface Sample {
  readonly cpuMs: number;
  readonly at: number;
}

/** Rejects if the node closes a client other than the greedy one. */
export async function measureLoops(runtime: Runtime, names: readonly Loop[], plan: Plan): Promise<Measured> {
  await using node = await startOn({ runtime, file: `${FOLDER}/node.ts`, args: [] });
  const url = node.ready as string;
  await using crowd = await startClients("crowd.ts", { url, plan });
  const isFull = async (): Promise<boolean> => await node.ask("members") === plan.members + plan.watchers;
  await until("the room to fill", isFull, WAIT_MS_MAX);

  const encodingMs = await node.ask("fillTable", plan.cells) as number;
  await sleep(plan.warmUpMs);
  const idle = await measurePeriod(node, plan.ms);
  const loops: Partial<Record<Loop, LoopPeriod>> = {};
  for (const loop of names) {
    await using greedy = await startClients("greedy_client.ts", { url, plan, loop });
    const count = async (): Promise<Omit<LoopPeriod, keyof Period>> => ({
      ...await greedy.ask("counts") as Counts,
      eventsPerWatcher: await crowd.ask("eventsPerWatcher") as number,
    });
    await sleep(plan.warmUpMs);
    const before = await count();
    const period = await measurePeriod(node, plan.ms);
    const after = await count();
    loops[loop] = {
      ...period,
      answered: after.answered - before.answered,
      refused: after.refused - before.refused,
      // A close during the warm-up counts, too: the loop may not have begun again yet.
      closed: after.closed,
      eventsPerWatcher: after.eventsPerWatcher - before.eventsPerWatcher,
    };
    const closed = await crowd.ask("closed");
    if (closed !== 0) throw new Error(`${runtime}, ${loop}: the node has closed ${closed} other clients`);
  }
  return { idle, encodingMs, loops };
}

function startClients(file: string, order: CrowdOrder | GreedyOrder): Promise<Worker> {
  return startOn({ runtime: "bun", file: `${FOLDER}/${file}`, args: [JSON.stringify(order)] });
}

async function measurePeriod(node: Worker, ms: number): Promise<Period> {
  const bystander = new WebSocket(`${node.ready}?id=${crypto.randomUUID()}`);
  const next = (event: string): Promise<unknown> =>
    once(bystander, event, { signal: AbortSignal.timeout(WAIT_MS_MAX) });
  try {
    await next("open");
    const roundTripsMs: number[] = [];
    const before = await node.ask("sample") as Sample;
    for (const end = performance.now() + ms; performance.now() < end; await sleep(BYSTANDER_PAUSE_MS)) {
      const sentAt = performance.now();
      bystander.send("hello");
      await next("message");
      roundTripsMs.push(performance.now() - sentAt);
    }
    const after = await node.ask("sample") as Sample;
    return {
      coreShare: (after.cpuMs - before.cpuMs) / (after.at - before.at),
      roundTripMs: {
        p50: percentile(roundTripsMs, 0.5),
        p99: percentile(roundTripsMs, 0.99),
        max: Math.max(...roundTripsMs),
      },
    };
  } finally {
    bystander.close();
  }
}
