/**
 * Injects random faults into a cluster of two nodes (with disks) and a witness, and checks Raft's guarantees.
 */
import { type Random, randomBelow, seededRandom } from "../../../src/lib/random.ts";
import { Leaders, written } from "../../support/leaders.ts";
import type { SimRaft, SimRaftNode } from "../../support/sim_raft.ts";

export interface Disturbed {
  readonly sim: SimRaft;
  /** The two nodes that store the replicated state. Does not include the witness. */
  readonly nodes: readonly SimRaftNode[];
  /** Injects or heals one random fault. */
  disturb(random: Random): Promise<void>;
  /** Heals all faults except network faults between the two nodes. */
  calm(): Promise<void>;
}

const TURNS = 40;

/**
 * Keeps writing through both nodes while it injects random faults, and then ends the faults. Throws if a term
 * had two leaders, if an acknowledged write is lost, or if no leader is elected after the faults.
 */
export async function survive(seed: number, world: Disturbed): Promise<{ terms: number; writes: number }> {
  const { sim, nodes } = world;
  const leaders = new Leaders(sim, nodes), random = seededRandom(seed);
  const acknowledged: string[] = [];
  for (let turn = 0; turn < TURNS; turn++) {
    await world.disturb(random);
    await sim.clock.advance(randomBelow(random, 3_000));
    for (const node of nodes.filter(({ runs }) => runs)) {
      const key = `${node.nodeId}${turn}`;
      if (await written(sim, node, 500, key) === "written") acknowledged.push(key);
    }
  }
  sim.hub.heal();
  await world.calm();
  for (const node of nodes) if (!node.runs) await node.start();
  const leader = await sim.led(nodes, 60_000);
  for (const key of acknowledged) {
    if (await sim.settle(leader.map.get(key)) === undefined) throw new Error(`seed ${seed}: ${key} is lost`);
  }
  if (leaders.fault !== undefined) throw new Error(`seed ${seed}: ${leaders.fault}`);
  await sim.stop();
  return { terms: leaders.byTerm.size, writes: acknowledged.length };
}
