/**
 * Combines what this node knows about the cluster's nodes: from the replicated state, from its peers and from
 * `ClusterManager`.
 */
import type { Links } from "../../peers/link/contract.ts";
import { NO_KNOWLEDGE, type NodeKnowledge, type RaftMemberView } from "../contract.ts";
import { jointVote } from "../core/quorum.ts";
import type { RaftId } from "../core/types.ts";
import type { RaftMember } from "../member/member.ts";
import type { Pulse } from "../member/pulse.ts";
import { scoreOf } from "../member/score.ts";
import type { PeerTable } from "../peers/peer_table.ts";
import type { PresentWitness, SharedWitness } from "../witness/shared_witness.ts";
import { compareEnds, endOf } from "./formation.ts";
import type { Membership } from "./membership.ts";
import type { PresentNode } from "./errands.ts";

export interface RosterContext {
  readonly links: Pick<Links, "nodeId" | "incarnation" | "peer">;
  readonly peers: PeerTable;
  readonly membership: Pick<Membership, "member" | "identity" | "forks">;
  readonly pulse: Pick<Pulse, "latenessMs">;
  witness(): SharedWitness | undefined;
}

export class Roster {
  readonly #context: RosterContext;
  /** Tells Raft each node's public URL and drain status, and this node's load. Set by `ClusterManager`. */
  knowledge: NodeKnowledge = NO_KNOWLEDGE;

  constructor(context: RosterContext) {
    this.#context = context;
  }

  nodeOf(raftId: RaftId): string | undefined {
    const { links, peers, membership: { member } } = this.#context;
    if (member === undefined) return undefined;
    if (raftId === member.raftId) return links.nodeId;
    return peers.byRaftId(raftId)?.session.nodeId ?? member.state.member(raftId)?.nodeId;
  }

  /** Returns this node and all connected peers whose identity is known, by nodeId. */
  present(): Map<string, PresentNode> {
    const { links, peers, membership } = this.#context;
    const own = {
      identity: membership.identity(),
      incarnation: links.incarnation,
      ...this.knowledge.describe(links.nodeId),
    };
    const present = new Map<string, PresentNode>([[links.nodeId, own]]);
    for (const { session: { nodeId, incarnation }, identity } of peers.values()) {
      if (identity === undefined) continue;
      present.set(nodeId, { identity, incarnation, ...this.knowledge.describe(nodeId) });
    }
    return present;
  }

  /** Whether this node is configured to use a witness. */
  get hasWitness(): boolean {
    return this.#context.witness() !== undefined;
  }

  /** Returns the current or prospective witness of this node's cluster, if there is one. */
  witness(): PresentWitness | undefined {
    const { member } = this.#context.membership;
    return member === undefined ? undefined : this.#context.witness()?.present(member);
  }

  /** How suitable this node is as leader, from 0 to 100. */
  score(): number {
    const { links, peers, pulse } = this.#context;
    const qualities = [...peers.values()].map(({ session: { nodeId } }) => links.peer(nodeId)?.quality ?? 0);
    return scoreOf({ qualities, latenessMs: pulse.latenessMs, load: this.knowledge.load() });
  }

  /** Returns the members in the replicated state, in ascending order of nodeId. */
  members(): RaftMemberView[] {
    const { member } = this.#context.membership;
    if (member === undefined) return [];
    const { voters, members } = member;
    return members.flatMap((raftId): RaftMemberView[] => {
      const record = member.state.member(raftId);
      if (record === undefined) return [];
      const { nodeId, witness, status, incarnation, publicUrl } = record;
      return [{ nodeId, votes: voters.includes(raftId), witness, status, incarnation, publicUrl }];
    }).sort((a, b) => a.nodeId < b.nodeId ? -1 : 1);
  }

  /**
   * Whether this node belongs to a cluster, or has met one, that cannot elect a leader with the connected nodes. A
   * node outside the cluster does not know the voters, and only sees that nobody has a leader.
   */
  lacksMajority(): boolean {
    const { peers, membership: { member, forks } } = this.#context;
    if (member?.hasLeader === true || forks.isLeftBehind) return false;
    const clusterId = member?.state.clusterId;
    const holders = [...peers.identities().values()].filter((peer) =>
      peer.clusterId !== null && !peer.inactive &&
      (clusterId === undefined || peer.clusterId === clusterId || peer.lineage.includes(clusterId))
    );
    if (holders.some(({ hasLeader }) => hasLeader)) return false;
    return member === undefined ? holders.length > 0 : this.awaited().length > 0;
  }

  /** If the connected members cannot elect a leader, returns the nodes of the voters that are missing. */
  awaited(): readonly string[] {
    const { peers, membership: { member } } = this.#context;
    if (member === undefined || member.hasLeader) return [];
    // A node that has stopped early does not know who voted last. A longer log does.
    const index = member.storage.lastIndex(), end = { index, term: member.storage.term(index) ?? 0 };
    const [best] = [...peers.identities().values()]
      .filter((peer) =>
        peer.clusterId === member.state.clusterId && !peer.inactive && compareEnds(endOf(peer), end) > 0
      )
      .sort((a, b) => compareEnds(endOf(b), endOf(a)));
    if (best?.standing !== undefined) return best.standing.awaited;
    const witness = this.#context.witness();
    const mayVote = (id: RaftId): boolean =>
      id === member.raftId || peers.byRaftId(id) !== undefined ||
      (witness?.answers(id) === true && witness.whyNoVote(member) === undefined);
    const votes = new Map(member.voters.map((id) => [id, mayVote(id)]));
    const hasMajority = jointVote(member.raw.status().configuration.voters, votes) === "won";
    const isStuck = member.dataVoters.every((id) => !mayVote(id) || this.#lacksCommitted(member, id));
    if (hasMajority && !isStuck) return [];
    const absent = member.voters.filter((id) => !mayVote(id) && witness?.answers(id) !== true);
    return (absent.length > 0 ? absent : member.dataVoters).map((id) => this.nodeOf(id) ?? `member ${id}`);
  }

  /** Whether all voters are connected, and yet none has what was committed. Their folders must have been put back. */
  haveVotersGoneBack(): boolean {
    const { member } = this.#context.membership;
    return member?.dataVoters.every((id) => this.#lacksCommitted(member, id)) === true;
  }

  #lacksCommitted({ state, storedCommit }: RaftMember, id: RaftId): boolean {
    const peer = this.#context.peers.byRaftId(id)?.identity;
    return peer?.clusterId === state.clusterId && !peer.hasLeader && peer.lastIndex < storedCommit;
  }

  /** Explains why no leader is known. */
  whyNoLeader(): string {
    const { peers, membership: { member } } = this.#context;
    const witness = this.#context.witness(), voters = member?.voters ?? [];
    const absent = voters.filter((id) =>
      id !== member?.raftId && peers.byRaftId(id) === undefined && witness?.answers(id) !== true
    );
    if (absent.length === 0) return "an election is in progress";
    const names = absent.map((id) => this.nodeOf(id) ?? `member ${id}`).join(", ");
    const refusal = member === undefined ? undefined : witness?.whyNoVote(member);
    return `no leader: ${absent.length} of ${voters.length} voters cannot be reached (${names})` +
      (refusal === undefined ? "" : `; ${refusal}`);
  }
}
