/**
 * Capabilities of the replicated state. A new command must not reach a member that does not know it, so the leader
 * first enables the command's capability for the whole cluster. From then on, nodes without it are kept out.
 */
import { FlotillaError } from "../../lib/errors.ts";
import type { RaftMember } from "../member/member.ts";
import type { PeerTable } from "../peers/peer_table.ts";

/**
 * Marks those capabilities in link/capabilities.ts that the leader enables. Each one changes what members store,
 * so it also needs a new `FORMAT` in storage/sqlite_tables.ts.
 */
const PREFIX = "raft:";

/** Returns the capabilities of the replicated state among `capabilities`. */
export function stateCapabilities(capabilities: Iterable<string>): string[] {
  return [...capabilities].filter((name) => name.startsWith(PREFIX));
}

/** Returns the nodes of the members, except witnesses, that are disconnected or do not have `capability`. */
export function membersWithout(capability: string, member: RaftMember, peers: PeerTable): string[] {
  return [...member.state.members()]
    .filter(({ raftId, witness }) => !witness && raftId !== member.raftId)
    .filter(({ nodeId }) => peers.get(nodeId)?.session.capabilities.has(capability) !== true)
    .map(({ nodeId }) => nodeId);
}

/**
 * Whether all connected members have `capability`. An absent member may run an older release, so it counts for
 * `patienceMs`. If it returns later without the capability, it is kept out until its upgrade. Without disks, only
 * absent voters count: a node that has crashed and was replaced can only return as a new member.
 */
export function mayEnable(
  capability: string,
  member: RaftMember,
  peers: PeerTable,
  patienceMs: number,
): boolean {
  const voters = member.voters.map((raftId) => member.state.member(raftId)?.nodeId);
  return membersWithout(capability, member, peers).every((nodeId) =>
    peers.awayMs(nodeId) > (member.storage.durable || voters.includes(nodeId) ? patienceMs : 0)
  );
}

/** Returns the error for a call that needs newer nodes. `action` completes "cannot …". */
export function needsUpgrade(action: string, nodeIds: readonly string[]): FlotillaError {
  const why = nodeIds.length === 0
    ? "the leader has not enabled this for the cluster yet: try again"
    : `these nodes run an older release or are down: ${
      nodeIds.toSorted().join(", ")
    }. Upgrade them, or wait a minute for those that are down`;
  return new FlotillaError("unsupported", `cannot ${action}: ${why}`);
}
