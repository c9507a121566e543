/** Counts what each kind of event costs a cluster in memory, in virtual time. */
import { MemoryIndex } from "../../test/support/memory_index.ts";
import { SimCluster, type SimClusterNode } from "../../test/support/sim_cluster.ts";

export const EVENTS = ["connect", "subscribe", "join", "first publication", "publication"] as const;
/** Each room has members on so many nodes. */
export const ROOM_NODES = 3;
const ROUNDS = 60;
/** The events are this many ms apart, so that they share no packets. */
const GAP_MS = 150;

export interface Cost {
  readonly packets: number;
  readonly steps: number;
}

export interface Counted {
  readonly nodes: number;
  readonly hasIndex: boolean;
  readonly costs: Readonly<Record<(typeof EVENTS)[number], Cost>>;
  /** For each node and second. The costs are less these. */
  readonly idlePackets: number;
}

export async function count(size: number, hasIndex: boolean): Promise<Counted> {
  const sim = new SimCluster(size), { clock } = sim;
  const index = sim.index = hasIndex ? new MemoryIndex(clock, 1) : undefined;
  sim.hub.setFaults({ latencyMs: 1 });
  while (sim.nodes.length < size) {
    await sim.node(`n${sim.nodes.length}`, { channels: { "room:*": { presence: true } } });
  }
  await sim.whole();
  await clock.advance(6_000);
  const nodeOf = (round: number, place: number): SimClusterNode =>
    sim.nodes[(round + place) % size] as SimClusterNode;
  const total = (): Cost => ({
    packets: sim.nodes.reduce((sum, { cluster }) => sum + cluster.stats().links.packetsSent, 0),
    steps: index?.steps ?? 0,
  });
  const measure = async (event: (round: number) => unknown, idle = 0): Promise<Cost> => {
    const before = total(), events: unknown[] = [];
    for (let round = 0; round < ROUNDS; round++) {
      events.push(event(round));
      await clock.advance(GAP_MS);
    }
    await sim.settle(Promise.all(events));
    const { packets, steps } = total();
    return { packets: (packets - before.packets) / ROUNDS - idle, steps: (steps - before.steps) / ROUNDS };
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
  const idle = (await measure(() => {})).packets;
  const publish = (place: number) => (round: number): Promise<unknown> =>
    nodeOf(round, place).cluster.channel(`plain:${round}`).publish("hi");
  const costs = {
    connect: await measure((round) => connect("new", round, 0), idle),
    subscribe: await measure((round) => add("new", round, 0, "plain"), idle),
    join: await measure((round) => add("new", round, 0, "room"), idle),
    "first publication": await measure(publish(ROOM_NODES), idle),
    publication: await measure(publish(0), idle),
  };
  await sim.settle(Promise.all(sim.nodes.map(({ cluster }) => cluster.shutdown({ force: true }))));
  return { nodes: size, hasIndex, costs, idlePackets: idle * 1_000 / GAP_MS / size };
}
