/**
 * Decides what happens when nodes of unrelated clusters connect. Two clusters can form if, for example, nodes
 * start with different node lists. The clusters never merge: one takes precedence over the other. The
 * functions in this file have no side effects.
 */
import type { Identity } from "../peers/identity.ts";

/** For so many ms after it was formed, a cluster gives up its data in favour of an older one. */
export const YOUNG_MS = 600_000;

export interface Meeting {
  readonly peerId: string;
  readonly clusterId: string;
  /**
   * How this node reacts to the peer's cluster:
   * - `stay`: does nothing, because this node's cluster takes precedence or the peer knows no leader.
   * - `dissolve`: joins the peer's cluster. Applies if this node has no data, if its cluster is young, or if both
   *   clusters were recovered from the same one.
   * - `refuse`: stops taking part in Raft until an operator intervenes. This node keeps its data.
   */
  readonly own: "stay" | "dissolve" | "refuse";
  /** The likely reason why there are two clusters, for an operator. Usually, the node lists differ. */
  readonly cause: string;
}

/** Yields the peers whose clusters compete with this node's cluster. Omits those that are about to dissolve. */
export function* meetings(
  nodeId: string,
  own: Identity,
  peers: ReadonlyMap<string, Identity>,
): Generator<Meeting> {
  for (const [peerId, peer] of peers) {
    const { clusterId } = peer;
    if (clusterId === null || clusterId === own.clusterId) continue;
    const reaction = reactionTo(own, peer);
    if (reaction === "stay" && (related(own, peer) || reactionTo(peer, own) === "dissolve")) continue;
    yield { peerId, clusterId, own: reaction, cause: causeOf(nodeId, own, peerId, peer) };
  }
}

function reactionTo(own: Identity, peer: Identity): Meeting["own"] {
  // An empty cluster never replaces data, even data of a cluster without a leader.
  if (own.hasData !== peer.hasData) return own.hasData || peer.inactive ? "stay" : "dissolve";
  if (own.hasData && !related(own, peer) && !areSiblings(own, peer)) {
    if (yieldsAsYounger(own, peer)) return "dissolve";
    if (yieldsAsYounger(peer, own)) return "stay";
  }
  // The leader of a re-formed cluster welcomes or retires the former members. And a cluster without a leader may
  // no longer exist: the peer may just have started with an outdated disk.
  if (related(own, peer) || !peer.hasLeader) return "stay";
  if (!own.hasData) return own.hasLeader && compareClusters(own, peer) > 0 ? "stay" : "dissolve";
  if (compareClusters(own, peer) > 0) return "stay";
  return areSiblings(own, peer) ? "dissolve" : "refuse";
}

function yieldsAsYounger(own: Identity, peer: Identity): boolean {
  if (own.standing?.isYoung !== true || peer.inactive) return false;
  // A lone node may be the very one that the older cluster needs to elect a leader.
  if (!peer.hasLeader && own.members > 1) return false;
  const isLater = (own.clusterId ?? "") > (peer.clusterId ?? "");
  // An earlier release does not know this rule, and stops its own cluster if that is the smaller one.
  return peer.standing === undefined
    ? isLater && compareClusters(own, peer) < 0
    : isLater || !peer.standing.isYoung;
}

/** Whether both clusters were re-formed from the same one, as happens if both sides of a partition recover. */
function areSiblings(a: Identity, b: Identity): boolean {
  return a.lineage.some((clusterId) => b.lineage.includes(clusterId));
}

function causeOf(nodeId: string, own: Identity, peerId: string, peer: Identity): string {
  if (related(own, peer)) return "the cluster was re-formed from a copy without data";
  if (areSiblings(own, peer)) return "the cluster was recovered twice, on both sides of a partition";
  return hasNoList(own) && hasNoList(peer)
    ? "neither node waits for others before it forms a cluster: set nodes or bootstrapExpect"
    : differenceOf(listOf(nodeId, own), listOf(peerId, peer));
}

/**
 * Returns a positive number if `own` takes precedence over `other`: the cluster with more members does, and ties
 * go to the lower id, which is that of the older cluster (founder.ts).
 */
function compareClusters(own: Identity, other: Identity): number {
  if (own.members !== other.members) return own.members - other.members;
  return (own.clusterId ?? "") < (other.clusterId ?? "") ? 1 : -1;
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
