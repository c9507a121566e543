/**
 * Measures the memory use of channel memberships and the rate of joins on three nodes, each in its own
 * process.
 */
import { ROOT, type Runtime } from "../../test/support/runtimes.ts";
import type { LiveMemory } from "../support/live_memory.ts";
import { startOn } from "../support/start.ts";
import type { Worker } from "../support/worker.ts";
import type { Joined, JoinOrder, Order } from "./process.ts";

const FILE = `${ROOT}/bench/memberships/process.ts`;
const NODES = 3;
const MEET_MS_MAX = 30_000;
/** The maximum number of channels that one `join` command covers. */
const PART_CHANNELS = 20_000;
/** Connections on each node. */
const CONNECTIONS = 1_000;

export interface Plan {
  readonly channels: number;
  readonly membersPerChannel: number;
}

/** Heap usage in bytes, after all members have joined through a single node. */
export interface Memory {
  /** The bytes per channel membership, measured on the node that owns the connections. */
  readonly ownBytes: number;
  /** The bytes per channel on a node to which no member is connected. */
  readonly remoteBytesPerChannel: number;
}

/** Measurements of concurrent joins on several nodes. */
export interface Joins {
  /** Joins per second. A join counts when it has been replicated to all nodes. */
  readonly perSecond: number;
  /** The processor time of all nodes together for one join, in microseconds. */
  readonly cpuUs: number;
}

export interface TrialOptions {
  readonly runtime: Runtime;
  readonly plan: Plan;
  readonly presence: boolean;
  readonly profileIn?: string | undefined;
}

export async function measureMemory(options: TrialOptions): Promise<Memory> {
  const { channels, membersPerChannel: members } = options.plan;
  await using started = new AsyncDisposableStack();
  const nodes = await startNodes(options, started);
  const heap = async (): Promise<number[]> => {
    const memories = await Promise.all(nodes.map((node) => node.ask("memory"))) as LiveMemory[];
    return memories.map(({ heapBytes }) => heapBytes);
  };
  const before = await heap();
  await join(nodes[0] as Worker, channels, members);
  const after = await heap();
  const [own = NaN, second = NaN, third = NaN] = after.map((bytes, node) => bytes - (before[node] ?? NaN));
  return { ownBytes: own / channels / members, remoteBytesPerChannel: (second + third) / 2 / channels };
}

export async function measureJoins(options: TrialOptions): Promise<Joins> {
  const { channels, membersPerChannel } = options.plan;
  await using started = new AsyncDisposableStack();
  const nodes = await startNodes(options, started);
  const cpuMs = async (): Promise<number> => {
    const all = await Promise.all(nodes.map((node) => node.ask("cpuMs"))) as number[];
    return all.reduce((sum, ms) => sum + ms, 0);
  };
  const before = await cpuMs();
  const joined = await Promise.all(nodes.map((node) => join(node, channels, membersPerChannel / NODES)));
  const ms = Math.max(...joined.map(({ ended }) => ended)) - Math.min(...joined.map(({ began }) => began));
  const joins = channels * membersPerChannel;
  return { perSecond: joins * 1_000 / ms, cpuUs: (await cpuMs() - before) * 1_000 / joins };
}

/** Subscribes `members` connections of `node` to each channel. */
async function join(node: Worker, channels: number, members: number): Promise<Joined> {
  const parts: Joined[] = [];
  // Splits the joins into several commands, because a command times out after a minute, and the machine may
  // be busy.
  for (let first = 0; first < channels; first += PART_CHANNELS) {
    const order: JoinOrder = { first, channels: Math.min(PART_CHANNELS, channels - first), members };
    parts.push(await node.ask("join", order) as Joined);
  }
  return { began: parts[0]?.began ?? NaN, ended: parts.at(-1)?.ended ?? NaN };
}

async function startNodes(
  { runtime, presence, profileIn }: TrialOptions,
  started: AsyncDisposableStack,
): Promise<Worker[]> {
  const nodes: Worker[] = [];
  for (let number = 1; number <= NODES; number++) {
    const urls = nodes.map(({ ready }) => ready as string);
    const order: Order = { nodeId: `node-${number}`, nodes: urls, presence, connections: CONNECTIONS };
    const name = `memberships-${runtime}-${presence ? "presence" : "plain"}-${number}`;
    const profile = profileIn === undefined ? undefined : { folder: profileIn, name };
    nodes.push(started.use(await startOn({ runtime, file: FILE, args: [JSON.stringify(order)], profile })));
  }
  const deadline = Date.now() + MEET_MS_MAX;
  for (const node of nodes) {
    while (await node.ask("peersUp") !== NODES) {
      if (Date.now() > deadline) throw new Error(`the nodes did not connect within ${MEET_MS_MAX} ms`);
      await new Promise((resolve) => setTimeout(resolve, 20));
    }
  }
  return nodes;
}
