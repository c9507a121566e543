/**
 * Decides what happens when nodes of unrelated clusters connect. Two clusters can form if, for example, nodes
 * start with different node lists. The clusters never merge: one takes precedence over the other. The
 * functions in this file have no side effects.
 */
import type { Identity } from "../peers/identity.ts";

export interface Meeting {
  readonly peerId: string;
  readonly clusterId: string;
  /**
   * How this node reacts to the peer's cluster:
   * - `stay`: does nothing, because this node's cluster takes precedence or the peer knows no leader.
   * - `dissolve`: joins the peer's cluster. Applies if this node is alone in its cluster and has no data.
   * - `refuse`: stops taking part in Raft until an operator intervenes. This node keeps its data.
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
    const lists = hasNoList(own) && hasNoList(peer)
      ? "neither node waits for others before it forms a cluster: set nodes or bootstrapExpect"
      : differenceOf(listOf(nodeId, own), listOf(peerId, peer));
    const yielding = own.members === 1 && !own.hasData ? "dissolve" : "refuse";
    // If the peer knows no leader, this node stays in its own cluster. The peer's cluster may no longer
    // exist: the peer may just have started with an outdated disk.
    const stays = !peer.hasLeader || compareClusters(own, peer) > 0;
    yield { peerId, clusterId, own: stays ? "stay" : yielding, lists };
  }
}

/**
 * Returns a positive number if `own` takes precedence over `other`. A cluster that is in use wins over one that
 * is not. Otherwise, the cluster with more members wins. Ties go to the cluster that has user data, and then to
 * the lower id.
 */
function compareClusters(own: Identity, other: Identity): number {
  if (isInUse(own) !== isInUse(other)) return isInUse(own) ? 1 : -1;
  if (own.members !== other.members) return own.members - other.members;
  if (own.hasData !== other.hasData) return own.hasData ? 1 : -1;
  return (own.clusterId ?? "") < (other.clusterId ?? "") ? 1 : -1;
}

/** A single node with data does not count, because it may have been started with the wrong options. */
function isInUse({ members, hasData }: Identity): boolean {
  return hasData && members > 1;
}

/** Whether the node would form a cluster by itself. */
export function hasNoList({ expects }: Identity): boolean {
  return expects.kind === "list" && expects.nodeIds.length + expects.unresolved.length === 1;
}

function differenceOf(own: string, other: string): string {
  const [mine, theirs] = [own, other].map((list) => list.slice(list.indexOf(" ")));
  if (mine !== theirs) return `node lists differ: ${own}; ${other}`;
  return `the node lists are equal, so one node probably started with an old disk: ${own}; ${other}`;
}

/**
 * Decides whether this node must give up its raftId because a peer has the same raftId. Two such nodes could
 * both vote as one member. `holder` is the node that owns the raftId according to the cluster's member list.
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

/** Describes the nodes with which `nodeId` expects to form a cluster, for example `a expects [a, b]`. */
export function listOf(nodeId: string, { expects }: Identity): string {
  if (expects.kind === "count") return `${nodeId} expects any ${expects.count} nodes`;
  return `${nodeId} expects [${[...expects.nodeIds, ...expects.unresolved].join(", ")}]`;
}
