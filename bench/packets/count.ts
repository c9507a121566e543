/** Counts what each kind of event costs a cluster in memory, in virtual time. */
import { Replication } from "../../src/peers/replica/replication.ts";
import { MemoryIndex } from "../../test/support/memory_index.ts";
import { SimCluster, type SimClusterNode } from "../../test/support/sim_cluster.ts";

export const EVENTS = [
  "connect",
  "connect at rest",
  "subscribe",
  "join",
  "first publication",
  "publication",
] as const;
/** Each room has members on so many nodes. */
export const ROOM_NODES = 3;
const ROUNDS = 30;
/** The events are this many ms apart, so that they share no packets. */
const GAP_MS = 250;
/** So many ms after a connect, all nodes rest from the index, and have told each other their counts. */
const REST_MS = 25_000;

export interface Cost {
  readonly packets: number;
  readonly steps: number;
}

export interface Counted {
  readonly nodes: number;
  readonly hasIndex: boolean;
  readonly costs: Readonly<Record<(typeof EVENTS)[number], Cost>>;
  /** For each node and second. */
  readonly idlePackets: number;
}

/** Pings are counted apart, because other packets would take their place. */
const SILENT = { pingIntervalMs: 600_000, peerTimeoutMs: 3_000_000 };
const IDLE_SECONDS = 20;

async function started(size: number, hasIndex: boolean, options: object): Promise<SimCluster> {
  const sim = new SimCluster(size);
  sim.index = hasIndex ? new MemoryIndex(sim.clock, 1) : undefined;
  sim.hub.setFaults({ latencyMs: 1 });
  while (sim.nodes.length < size) {
    await sim.node(`n${sim.nodes.length}`, { channels: { "room:*": { presence: true } }, ...options });
  }
  await sim.clock.advance(10_000);
  await sim.whole();
  return sim;
}

function packetsOf({ nodes }: SimCluster): number {
  return nodes.reduce((sum, { cluster }) => sum + cluster.stats().links.packetsSent, 0);
}

async function idlePackets(size: number, hasIndex: boolean): Promise<number> {
  const sim = await started(size, hasIndex, {}), before = packetsOf(sim);
  await sim.clock.advance(IDLE_SECONDS * 1_000);
  return (packetsOf(sim) - before) / IDLE_SECONDS / size;
}

export async function count(size: number, hasIndex: boolean): Promise<Counted> {
  // No option turns the digests of the tables off, which count as idle packets too.
  const { start } = Replication.prototype;
  Replication.prototype.start = () => {};
  const sim = await started(size, hasIndex, SILENT), { clock, index } = sim;
  Replication.prototype.start = start;
  const nodeOf = (round: number, place: number): SimClusterNode =>
    sim.nodes[(round + place) % size] as SimClusterNode;
  const total = (): Cost => ({ packets: packetsOf(sim), steps: index?.steps ?? 0 });
  const measure = async (
    event: (round: number) => unknown,
    rounds: number = ROUNDS,
    gapMs: number = GAP_MS,
  ): Promise<Cost> => {
    const before = total(), events: unknown[] = [];
    for (let round = 0; round < rounds; round++) {
      events.push(event(round));
      await clock.advance(gapMs);
    }
    await sim.settle(Promise.all(events));
    const { packets, steps } = total();
    return { packets: (packets - before.packets) / rounds, steps: (steps - before.steps) / rounds };
  };
  const connect = (id: string, round: number, place: number): unknown =>
    nodeOf(round, place).connect(`${id} ${round}`, Infinity, { userId: `${id} ${round}` });
  const add = (id: string, round: number, place: number, kind: string): Promise<void> =>
    nodeOf(round, place).cluster.channel(`${kind}:${round}`).add(`${id} ${round}`);
  for (let round = 0; round < ROUNDS; round++) {
    for (let place = 0; place < ROOM_NODES; place++) {
      connect(`old ${place}`, round, place);
      void add(`old ${place}`, round, place, "room");
      if (place > 0) void add(`old ${place}`, round, place, "plain");
    }
  }
  await clock.advance(3_000);
  const publish = (place: number) => (round: number): Promise<unknown> =>
    nodeOf(round, place).cluster.channel(`plain:${round}`).publish("hi");
  const connects = await measure((round) => connect("new", round, 0));
  await clock.advance(REST_MS);
  const costs = {
    connect: connects,
    "connect at rest": await measure((round) => connect("lone", round, 0), 1, REST_MS),
    subscribe: await measure((round) => add("new", round, 0, "plain")),
    join: await measure((round) => add("new", round, 0, "room")),
    "first publication": await measure(publish(ROOM_NODES)),
    publication: await measure(publish(0)),
  };
  return { nodes: size, hasIndex, costs, idlePackets: await idlePackets(size, hasIndex) };
}
