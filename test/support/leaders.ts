/** Records which node led in each Raft term, to detect two leaders in one term. */
import type { SimRaft, SimRaftNode } from "./sim_raft.ts";

const CHECK_INTERVAL_MS = 5;

export class Leaders {
  /** The nodeId of the leader in each term. */
  readonly byTerm: Map<number, string> = new Map();
  /** Describes the first term that had two leaders. Undefined if there was none. */
  fault: string | undefined;

  /** Starts polling `nodes` to see which of them are leaders. */
  constructor(sim: SimRaft, nodes: readonly SimRaftNode[]) {
    const look = (): void => {
      for (const { nodeId, runs, raft } of nodes.filter((node) => node.runs)) {
        if (!runs || !raft.isLeader) continue;
        const other = this.byTerm.get(raft.term) ?? nodeId;
        if (other !== nodeId) this.fault ??= `${other} and ${nodeId} both led term ${raft.term}`;
        this.byTerm.set(raft.term, nodeId);
      }
      sim.clock.timer(CHECK_INTERVAL_MS, look);
    };
    look();
  }
}

/** Writes to the replicated state at `node`. Returns "written", or the code of the error. */
export async function written(
  sim: SimRaft,
  node: SimRaftNode,
  timeoutMs = 2_000,
  key = "k",
): Promise<string> {
  return await sim.settle(
    node.map.set(key, node.nodeId, { timeoutMs }).then(() => "written", (error) => error.code),
  );
}
