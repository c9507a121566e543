/** Starts three nodes, each in its own process, and measures registrations and memory. */
import { ROOT, type Runtime } from "../../test/support/runtimes.ts";
import type { LiveMemory } from "../support/live_memory.ts";
import { startOn } from "../support/start.ts";
import type { Worker } from "../support/worker.ts";
import type { Drop, Order, Usage } from "./process.ts";

const FILE = `${ROOT}/bench/registrations/process.ts`;
const MEET_MS_MAX = 10_000;

/** The runtimes of the three nodes. The first one registers the connections. */
export type ThreeRuntimes = readonly [Runtime, Runtime, Runtime];

/** The measurements of one phase of a round: registering all connections, or unregistering them. */
export interface Stretch {
  /** Connections per second, timed from the first call until all three nodes have applied every change. */
  readonly perSecond: number;
  /** The processor time per connection, in microseconds, on the first node and on each of the others. */
  readonly cpuUs: { readonly owner: number; readonly peer: number };
  /** The bytes that the first node sent to each peer, per client connection. */
  readonly wireBytes: number;
}

export interface Round {
  readonly register: Stretch;
  readonly unregister: Stretch;
}

/** The results for a million connections, spread evenly over three nodes. */
export interface Million {
  readonly routes: number;
  /**
   * The time until every node knew all connections. The first node registers a third of the connections. Then
   * the other two nodes register a third each, concurrently.
   */
  readonly seconds: number;
  /** Each node's heap usage per route, in bytes. A node's local connections also count as routes. */
  readonly heapBytes: readonly number[];
  /** Each node's resident memory per route, in bytes. */
  readonly residentBytes: readonly number[];
  /**
   * `ownBytes`: the heap memory of a connection on its own node. `remoteBytes`: the heap memory that its
   * route takes on each of the other nodes.
   */
  readonly ownBytes: number;
  readonly remoteBytes: number;
  /**
   * Measured on the two remaining nodes after the third node shuts down. `dropMs` is how long they took to
   * remove its routes. `dropPauseMs` is how long their event loops were blocked.
   */
  readonly dropMs: number;
  readonly dropPauseMs: number;
}

export async function rounds(
  runtimes: ThreeRuntimes,
  count: number,
  number: number,
  heard: (round: Round) => void,
  profileIn?: string,
): Promise<Round[]> {
  await using started = new AsyncDisposableStack();
  const workers = await startNodes(runtimes, started, profileIn);
  await workers[0]?.ask("ids", count);
  const done: Round[] = [];
  while (done.length < number) {
    const register = await stretch(workers, "register", count, count);
    const unregister = await stretch(workers, "unregister", count, 0);
    done.push({ register, unregister });
    heard({ register, unregister });
  }
  return done;
}

export async function million(runtimes: ThreeRuntimes, routes: number): Promise<Million> {
  await using started = new AsyncDisposableStack();
  const [first, second, third] = await startNodes(runtimes, started) as [Worker, Worker, Worker];
  const all = [first, second, third];
  const before = await memories(all);
  const share = Math.floor(routes / 3);
  const rest = routes - 2 * share;
  const firstMs = await fill([first], all, rest, rest);
  const afterFirst = await memories(all);
  const othersMs = await fill([second, third], all, share, routes);
  const after = await memories(all);
  const heap = (later: readonly LiveMemory[], node: number): number =>
    (later[node]?.heapBytes ?? NaN) - (before[node]?.heapBytes ?? NaN);
  const hear = Promise.all([first, second].map((each) => each.ask("dropped", rest + share))) as Promise<
    Drop[]
  >;
  const left = Date.now();
  // Stops the third node. The measurement ends when the other two nodes have removed the third node's routes.
  // The process may take longer to exit, so `ended` is awaited last.
  const ended = third[Symbol.asyncDispose]();
  const drops = await hear;
  await ended;
  return {
    routes,
    seconds: (firstMs + othersMs) / 1_000,
    heapBytes: all.map((_, node) => heap(after, node) / routes),
    residentBytes: all.map((_, node) =>
      ((after[node]?.residentBytes ?? NaN) - (before[node]?.residentBytes ?? NaN)) / routes
    ),
    ownBytes: heap(afterFirst, 0) / rest,
    remoteBytes: heap(afterFirst, 1) / rest,
    dropMs: Math.max(...drops.map(({ at }) => at)) - left,
    dropPauseMs: Math.max(...drops.map(({ longestPauseMs }) => longestPauseMs)),
  };
}

async function startNodes(
  runtimes: ThreeRuntimes,
  started: AsyncDisposableStack,
  profileIn?: string,
): Promise<Worker[]> {
  const workers: Worker[] = [];
  for (const [index, runtime] of runtimes.entries()) {
    const order: Order = { nodeId: `node-${index + 1}`, nodes: workers.map(({ ready }) => ready as string) };
    const args = [JSON.stringify(order)];
    const name = `registrations-${runtimes.join("-")}-${index + 1}`;
    const profile = profileIn === undefined ? undefined : { folder: profileIn, name };
    workers.push(started.use(await startOn({ runtime, file: FILE, args, profile })));
  }
  const deadline = Date.now() + MEET_MS_MAX;
  for (const worker of workers) {
    while (await worker.ask("peersUp") !== workers.length) {
      if (Date.now() > deadline) throw new Error(`the three nodes did not connect within ${MEET_MS_MAX} ms`);
      await new Promise((resolve) => setTimeout(resolve, 20));
    }
  }
  return workers;
}

async function stretch(
  workers: readonly Worker[],
  command: "register" | "unregister",
  count: number,
  total: number,
): Promise<Stretch> {
  const [owner, ...peers] = workers as [Worker, ...Worker[]];
  const before = await usages(workers);
  const seen = Promise.all(peers.map((peer) => peer.ask("seen", total))) as Promise<number[]>;
  const began = await owner.ask(command) as number;
  const ended = Math.max(...await seen, await owner.ask("seen", total) as number);
  const after = await usages(workers);
  const us = (node: number): number =>
    ((after[node]?.cpuMs ?? NaN) - (before[node]?.cpuMs ?? NaN)) * 1_000 / count;
  return {
    perSecond: count * 1_000 / (ended - began),
    cpuUs: { owner: us(0), peer: (us(1) + us(2)) / 2 },
    wireBytes: ((after[0]?.bytesSent ?? NaN) - (before[0]?.bytesSent ?? NaN)) / peers.length / count,
  };
}

/**
 * Registers `each` connections on every node of `owners`. Returns the time in ms until every node's directory
 * held `total` connections.
 */
async function fill(
  owners: readonly Worker[],
  all: readonly Worker[],
  each: number,
  total: number,
): Promise<number> {
  await Promise.all(owners.map((owner) => owner.ask("ids", each)));
  const began = await Promise.all(owners.map((owner) => owner.ask("register"))) as number[];
  const seen = await Promise.all(all.map((worker) => worker.ask("seen", total))) as number[];
  await Promise.all(owners.map((owner) => owner.ask("ids", 0)));
  return Math.max(...seen) - Math.min(...began);
}

async function usages(workers: readonly Worker[]): Promise<Usage[]> {
  return await Promise.all(workers.map((worker) => worker.ask("usage"))) as Usage[];
}

async function memories(workers: readonly Worker[]): Promise<LiveMemory[]> {
  return await Promise.all(workers.map((worker) => worker.ask("memory"))) as LiveMemory[];
}
