/**
 * Decides when nodes form a cluster, and when the remaining members re-form one that has lost its quorum.
 * This file only compares the identities that nodes announce. founder.ts acts on the decisions.
 *
 * One node, the coordinator, proposes a plan. The plan lists every member with its raftId, the id under which
 * the member votes. All members must agree. A node that already belongs to a cluster agrees only to re-form
 * that cluster. Once all have agreed, the coordinator creates the cluster in its storage and sends the first
 * snapshot to the others.
 *
 * Two plans may contain the same node. The two resulting clusters can never both count that node's vote,
 * because a raftId belongs to one cluster at a time and never returns to an earlier one. So no two clusters
 * share a quorum.
 */
import { EMPTY_CONF_STATE } from "../core/configuration.ts";
import { jointVote, type JointVoters, voterIds } from "../core/quorum.ts";
import type { ConfState, RaftId } from "../core/types.ts";
import type { LogEnd, Plan, PlannedMember } from "../peers/frames.ts";
import type { Identity } from "../peers/identity.ts";
import { VOTERS_MAX } from "../options.ts";
import { hasNoList, listOf, related } from "./strangers.ts";

/** The identities of this node and its peers, on which formation decisions are based. */
export interface Scene {
  readonly nodeId: string;
  readonly own: Identity;
  /** The connected peers whose identity is known, by nodeId. */
  readonly peers: ReadonlyMap<string, Identity>;
}

/**
 * What a member knows about its peers (`Scene`), plus the cluster's membership according to the member's log.
 */
export interface MemberScene extends Scene {
  readonly voters: JointVoters;
  /** All members, with or without a vote. */
  readonly members: ReadonlySet<RaftId>;
  /** Voters that do not hold the state (witness/witness.ts). */
  readonly witnesses: ReadonlySet<RaftId>;
  nodeOf(raftId: RaftId): string | undefined;
  /** Whether this node reaches no majority, and was asked to re-form the cluster without one (majority.ts). */
  readonly isRecovering?: boolean;
}

export type Verdict =
  /**
   * This node should wait before it proposes a cluster. `refused` is true if the cause is a misconfiguration,
   * which waiting will not fix.
   */
  | { readonly kind: "wait"; readonly reason: string; readonly refused: boolean }
  /** This node should propose a cluster of these members. */
  | { readonly kind: "form"; readonly members: readonly PlannedMember[] }
  /** The cluster does not need to be re-formed. */
  | { readonly kind: "run" };

/** Decides whether a node that belongs to no cluster should wait or propose a new cluster. */
export function judgeNewcomer(scene: Scene, hasWitnessProcess = false): Verdict {
  const formed = [...scene.peers].filter(([, { clusterId }]) => clusterId !== null);
  const [first, second] = strangers(formed);
  if (first !== undefined && second !== undefined) {
    return refuses(
      `${first[0]} and ${second[0]} are in different clusters: ` +
        `${listOf(...first)}; ${listOf(...second)}`,
    );
  }
  if (formed[0] !== undefined) return waits(`waiting to be added to the cluster of ${formed[0][0]}`);
  if (hasNoList(scene.own)) return judgeUnlisted(scene);
  const { expects } = scene.own;
  return expects.kind === "list"
    ? judgeList(scene, expects, hasWitnessProcess)
    : judgeCount(scene, expects.count);
}

/**
 * Of several nodes without a list, only one forms a cluster, and the others join it. If two did, both could add a
 * third node, and neither cluster could dissolve any more (strangers.ts).
 */
function judgeUnlisted(scene: Scene): Verdict {
  const rivals = [...scene.peers].filter(([, peer]) => hasNoList(peer)).map(([peerId]) => peerId);
  const verdict = begin(scene, [scene.nodeId, ...rivals]);
  return verdict.kind === "form" ? begin(scene, [scene.nodeId]) : verdict;
}

type Listed = Identity["expects"] & { readonly kind: "list" };

function judgeList(scene: Scene, expects: Listed, hasWitnessProcess: boolean): Verdict {
  const { nodeId, peers } = scene;
  // One unresolved address may belong to the witness, which is dropped from the list once it has answered.
  const isLonger = (a: Identity["expects"], b: Identity["expects"]): boolean =>
    entryCount(a) - (hasWitnessProcess && !isResolved(a) ? 1 : 0) > entryCount(b);
  for (const [peerId, peer] of peers) {
    if (!expects.nodeIds.includes(peerId) || sameExpectation(peer.expects, expects)) continue;
    if (hasNoList(peer)) return waits(`waiting for ${peerId} to form the cluster`);
    const mine = listOf(nodeId, scene.own), theirs = listOf(peerId, peer);
    // Two node lists may refer to the same node by different addresses. Until every address is resolved to a
    // nodeId, only a difference in length proves that the lists differ.
    if (
      isLonger(peer.expects, expects) || isLonger(expects, peer.expects) ||
      (isResolved(peer.expects) && isResolved(expects))
    ) {
      return refuses(`refused to form a cluster: node lists differ: ${mine}; ${theirs}`);
    }
  }
  const [unresolved] = expects.unresolved;
  if (unresolved !== undefined) return waits(`waiting for ${unresolved}`);
  const absent = expects.nodeIds.filter((id) => id !== nodeId && !peers.has(id));
  if (absent.length > 0) return waits(`waiting for ${absent.join(", ")}`);
  for (const [peerId, peer] of peers) {
    if (!expects.nodeIds.includes(peerId) || isResolved(peer.expects)) continue;
    return waits(`waiting for ${peerId}, which has not reached all nodes of its list yet`);
  }
  return begin(scene, expects.nodeIds);
}

function judgeCount(scene: Scene, count: number): Verdict {
  const found = [scene.nodeId, ...scene.peers.keys()];
  if (found.length < count) return waits(`found ${found.length} of ${count} nodes`);
  for (const [peerId, { expects }] of scene.peers) {
    if (expects.kind === "count" && expects.count === count) continue;
    return refuses(
      `refused to form a cluster: node lists differ: ${listOf(scene.nodeId, scene.own)}; ` +
        listOf(peerId, scene.peers.get(peerId) as Identity),
    );
  }
  return begin(scene, found);
}

function begin(scene: Scene, nodeIds: readonly string[]): Verdict {
  const members = plannedMembers(scene, nodeIds);
  // The coordinator is the active node with the lowest nodeId. An inactive node, such as a removed one, must
  // not propose plans.
  const coordinator = members.find(({ nodeId }) => scene.peers.get(nodeId)?.inactive !== true);
  if (coordinator !== undefined && coordinator.nodeId !== scene.nodeId) {
    return waits(`waiting for ${coordinator.nodeId} to form the cluster`);
  }
  return { kind: "form", members };
}

/** Decides whether this member's cluster has lost its quorum for good and must be re-formed. */
export function judgeMember(scene: MemberScene): Verdict {
  const { nodeId, own, peers, voters, witnesses } = scene;
  if (scene.isRecovering === true) return judgeRecovery(scene);
  const keepers = voterIds(voters).filter((raftId) => !witnesses.has(raftId));
  const named = keepers.map((raftId) => ({ raftId, nodeId: scene.nodeOf(raftId) }));
  const present = (id: string | undefined): Identity | undefined =>
    id === nodeId ? own : id === undefined ? undefined : peers.get(id);
  const everybody = new Map([...peers, [nodeId, own] as const]);
  const here = new Map([...everybody.values()].map((identity) => [identity.raftId, identity]));
  // A voter has lost its log if it reconnects with a new raftId. The exception is a peer that is already a
  // member under a raftId missing from the local configuration, which may be stale.
  const lost = named.filter(({ raftId, nodeId: id }) => {
    const identity = present(id);
    return identity !== undefined && !here.has(raftId) &&
      (identity.clusterId === null || scene.members.has(identity.raftId));
  });
  const possible = new Map(keepers.map((raftId) => [raftId, !lost.some((one) => one.raftId === raftId)]));
  // The witness counts as lost if no voter can get its vote any more. A voter cannot get the vote if it has
  // lost its log, or if it reports `nodesToReform` > 0. A voter that is only disconnected may still get the
  // vote.
  const isWitnessLost = keepers.every((id) =>
    possible.get(id) === false || (here.get(id)?.nodesToReform ?? 0) > 0
  );
  for (const raftId of witnesses) possible.set(raftId, !isWitnessLost);
  if (jointVote(voters, possible) === "won") return { kind: "run" };
  const nodeIds = [...new Set(named.map((one) => one.nodeId ?? `member ${one.raftId}`))];
  const absent = nodeIds.filter((id) => present(id) === undefined);
  const gone = `a quorum of the members has lost its storage (${lost.map((one) => one.nodeId).join(", ")})`;
  if (absent.length > 0) {
    return waits(
      `${gone}; to re-form the cluster, all members must be connected: waiting for ${absent.join(", ")}`,
    );
  }
  const { survivors, best } = survivorsOf(scene);
  if (best !== nodeId) {
    return waits(`${gone}; waiting for ${best}, which has the longest log, to re-form the cluster`);
  }
  const everyone = new Set([...nodeIds, ...survivors.map(([id]) => id)]);
  // Re-forming with fewer than `nodesToReform` nodes could lose entries that only an absent node has (see
  // witness/witness.ts).
  if (everyone.size < Math.max(...survivors.map(([, { nodesToReform }]) => nodesToReform))) {
    return waits(`${gone}; waiting for a node that became a member while ${nodeId} was away`);
  }
  return { kind: "form", members: plannedMembers(scene, [...everyone]) };
}

/** The connected members continue from the longest of their logs. Other nodes join them as usual. */
function judgeRecovery(scene: Scene): Verdict {
  const { survivors, best } = survivorsOf(scene);
  if (best !== scene.nodeId) {
    return waits(`waiting for ${best}, which has the longest log, to recover the cluster`);
  }
  return { kind: "form", members: plannedMembers(scene, survivors.map(([id]) => id)) };
}

/**
 * Returns the connected nodes of this node's cluster, and the one with the most up-to-date log. That includes
 * learners, because a learner may have entries that all voters have lost.
 */
function survivorsOf({ nodeId, own, peers }: Scene): { survivors: [string, Identity][]; best: string } {
  const survivors = [...new Map([...peers, [nodeId, own]])].filter(([, { clusterId, inactive }]) =>
    clusterId === own.clusterId && !inactive
  );
  let best = nodeId, end = endOf(own);
  for (const [id, identity] of survivors) {
    const order = compareEnds(endOf(identity), end);
    if (order > 0 || (order === 0 && id < best)) [best, end] = [id, endOf(identity)];
  }
  return { survivors, best };
}

/** Explains why this node does not agree to `plan`; undefined if it agrees. */
export function objectionTo(
  plan: Plan,
  coordinatorId: string,
  scene: Scene | MemberScene,
): string | undefined {
  const { nodeId, own } = scene;
  if (!plan.members.some((member) => member.nodeId === nodeId && member.raftId === own.raftId)) {
    return "the plan has another raftId for this node";
  }
  const coordinator = scene.peers.get(coordinatorId);
  if (coordinator === undefined || !plan.members.some(({ raftId }) => raftId === coordinator.raftId)) {
    return "the plan does not contain its coordinator";
  }
  for (const [peerId, peer] of scene.peers) {
    if (plan.from === null || peer.clusterId !== plan.from || peer.inactive) continue;
    if (compareEnds(endOf(peer), plan.base) > 0) {
      return `${peerId} has a longer log`;
    }
  }
  if (own.clusterId !== null) {
    if (plan.from !== own.clusterId) return "this node is in another cluster";
    if (!("voters" in scene) || judgeMember(scene).kind === "run") {
      return "the cluster does not need to be re-formed";
    }
    if (compareEnds(endOf(own), plan.base) > 0) return "this node has a longer log";
    return undefined;
  }
  if (plan.from !== null) return undefined;
  for (const [peerId, peer] of scene.peers) {
    if (peer.clusterId !== null) return `${peerId} is in a cluster already`;
  }
  const { expects } = own;
  const nodeIds = plan.members.map((member) => member.nodeId).sort();
  if (expects.kind === "count") {
    return nodeIds.length >= expects.count ? undefined : `the plan has fewer than ${expects.count} members`;
  }
  const same = expects.unresolved.length === 0 && sameList(nodeIds, expects.nodeIds);
  return same ? undefined : `node lists differ: ${listOf(nodeId, own)}`;
}

/** The first configuration of a cluster with these members. */
export function confStateOf(members: readonly PlannedMember[]): ConfState {
  const ids = (voter: boolean): RaftId[] =>
    members.filter((member) => member.voter === voter).map(({ raftId }) => raftId).sort((a, b) => a - b);
  return { ...EMPTY_CONF_STATE, voters: ids(true), learners: ids(false) };
}

/** Above 0 if a log that ends at `a` is more up to date than one that ends at `b` (paper, 5.4.1). */
export function compareEnds(a: LogEnd, b: LogEnd): number {
  return a.term - b.term || a.index - b.index;
}

export function endOf({ lastTerm, lastIndex }: Identity): LogEnd {
  return { term: lastTerm, index: lastIndex };
}

/**
 * Returns two nodes that belong to unrelated clusters, or an empty list if it finds no such pair. Two
 * different clusters are unrelated if neither was re-formed from the other.
 */
function strangers(formed: readonly [string, Identity][]): [string, Identity][] {
  const [first] = formed;
  const other = formed.find(([, identity]) => first !== undefined && !related(first[1], identity));
  return first === undefined || other === undefined ? [] : [first, other];
}

function plannedMembers({ nodeId, own, peers }: Scene, nodeIds: readonly string[]): PlannedMember[] {
  return [...nodeIds].sort().map((id, index) => {
    const { raftId } = id === nodeId ? own : peers.get(id) as Identity;
    return { nodeId: id, raftId, voter: index < VOTERS_MAX };
  });
}

function isResolved(expects: Identity["expects"]): boolean {
  return expects.kind === "count" || expects.unresolved.length === 0;
}

function entryCount(expects: Identity["expects"]): number {
  return expects.kind === "count" ? -1 : expects.nodeIds.length + expects.unresolved.length;
}

function sameExpectation(a: Identity["expects"], b: Listed): boolean {
  return a.kind === "list" && a.unresolved.length === 0 && b.unresolved.length === 0 &&
    sameList(a.nodeIds, b.nodeIds);
}

function sameList(a: readonly string[], b: readonly string[]): boolean {
  return a.length === b.length && a.every((item, index) => item === b[index]);
}

function waits(reason: string): Verdict {
  return { kind: "wait", reason, refused: false };
}

function refuses(reason: string): Verdict {
  return { kind: "wait", reason, refused: true };
}
