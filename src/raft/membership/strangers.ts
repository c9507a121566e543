/**
 * Decides what happens when nodes of unrelated clusters connect, for example because their node lists
 * differed at first. Such clusters never merge; one of them gives way. This file is pure.
 */
import type { Identity } from "../peers/identity.ts";

export interface Meeting {
  readonly peerId: string;
  readonly clusterId: string;
  /**
   * What this node does:
   * - `stay`: nothing, because its cluster takes precedence or the peer knows no leader.
   * - `dissolve`: joins the other cluster. Applies if its own cluster has no data and no other member.
   * - `refuse`: stops taking part in Raft but keeps its data, until an operator intervenes.
   */
  readonly own: "stay" | "dissolve" | "refuse";
  /**
   * This node's and the peer's node lists, formatted for an operator. Mismatched lists are the likely reason
   * why two clusters formed.
   */
  readonly lists: string;
}

/** Yields the peers whose clusters are unrelated to this node's cluster. */
export function* meetings(
  nodeId: string,
  own: Identity,
  peers: ReadonlyMap<string, Identity>,
): Generator<Meeting> {
  for (const [peerId, peer] of peers) {
    const { clusterId } = peer;
    if (clusterId === null || related(own, peer)) continue;
    const lists = differenceOf(listOf(nodeId, own), listOf(peerId, peer));
    const yielding = own.members === 1 && !own.hasData ? "dissolve" : "refuse";
    // This node's cluster does not give way to a cluster without a leader: the peer may have started with the
    // old disk of a cluster that no longer exists.
    const stays = !peer.hasLeader || compareClusters(own, peer) > 0;
    yield { peerId, clusterId, own: stays ? "stay" : yielding, lists };
  }
}

/**
 * Returns a positive number if `own` takes precedence over `other`. The cluster with more members wins. Ties
 * go to the cluster that has user data, and then to the lower id.
 */
function compareClusters(own: Identity, other: Identity): number {
  if (own.members !== other.members) return own.members - other.members;
  if (own.hasData !== other.hasData) return own.hasData ? 1 : -1;
  return (own.clusterId ?? "") < (other.clusterId ?? "") ? 1 : -1;
}

function differenceOf(own: string, other: string): string {
  const [mine, theirs] = [own, other].map((list) => list.slice(list.indexOf(" ")));
  if (mine !== theirs) return `node lists differ: ${own}; ${other}`;
  return `the node lists are equal, so one node probably started with an old disk: ${own}; ${other}`;
}

/**
 * Decides whether this node must give up its raftId because a peer has the same one. If both kept it, they
 * could vote as the same member. `holder` is the node that has the raftId according to the cluster's list of
 * members.
 */
export function twinOf(
  nodeId: string,
  own: Identity,
  peers: ReadonlyMap<string, Identity>,
  holder: string | undefined,
): { readonly own: "dissolve" | "refuse"; readonly reason: string } | undefined {
  for (const [peerId, peer] of peers) {
    if (peer.raftId !== own.raftId) continue;
    const reason =
      `${peerId} has the same raftId, so the disk of one node is a copy of the other's: delete the copy`;
    if (own.clusterId === null) {
      if (peer.clusterId !== null || peerId < nodeId) return { own: "dissolve", reason };
    } else if (peer.clusterId === own.clusterId && holder === peerId) return { own: "refuse", reason };
  }
  return undefined;
}

/** Whether the clusters are the same, or one was re-formed from the other. */
export function related(a: Identity, b: Identity): boolean {
  if (a.clusterId === null || b.clusterId === null) return false;
  return a.clusterId === b.clusterId || a.lineage.includes(b.clusterId) || b.lineage.includes(a.clusterId);
}

/** Describes the nodes that a node expects, for example `a expects [a, b]`. */
export function listOf(nodeId: string, { expects }: Identity): string {
  if (expects.kind === "count") return `${nodeId} expects any ${expects.count} nodes`;
  return `${nodeId} expects [${[...expects.nodeIds, ...expects.unresolved].join(", ")}]`;
}
