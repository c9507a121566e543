/**
 * Tells peers whether they are members. A `welcome` frame gives a new member its first snapshot. A `retire`
 * frame tells a peer that it was removed.
 */
import type { Clock } from "../../lib/clock.ts";
import { FlotillaError } from "../../lib/errors.ts";
import type { Session } from "../../peers/link/contract.ts";
import { configurationOf, memberIds } from "../core/configuration.ts";
import type { RaftId, Snapshot } from "../core/types.ts";
import { type MemberHolder, stateFault } from "../member/member.ts";
import type { RaftFrame } from "../peers/frames.ts";
import type { PeerTable } from "../peers/peer_table.ts";
import type { Post } from "../peers/post.ts";
import { decodeSnapshot, encodeSnapshot } from "../storage/log_codec.ts";
import { snapshotFault } from "../storage/stored_member.ts";
import type { Retirement } from "./errands.ts";

/**
 * The minimum time between two `welcome` frames to the same peer, in ms. These frames can be large, because
 * they contain the whole replicated state.
 */
const WELCOME_AGAIN_MS = 5_000;

export interface InvitationsContext {
  readonly clock: Clock;
  readonly peers: PeerTable;
  readonly post: Pick<Post, "frame">;
}

export class Invitations {
  readonly #holder: MemberHolder;
  readonly #context: InvitationsContext;
  /**
   * The latest `welcome` frame sent to each connected peer. `as`: the cluster id and the peer's raftId. `at`:
   * when the frame was sent.
   */
  readonly #welcomed = new WeakMap<Session, { readonly as: string; readonly at: number }>();

  constructor(holder: MemberHolder, context: InvitationsContext) {
    this.#holder = holder;
    this.#context = context;
  }

  /** Sends a `welcome` frame with a snapshot to a peer that has become a member of the cluster. */
  welcome(nodeId: string): void {
    const { clock, peers, post } = this.#context;
    const member = this.#holder.active, peer = peers.get(nodeId);
    if (member === undefined || peer?.identity === undefined) return;
    const { clusterId, lineage } = member.state;
    const as = `${clusterId} ${peer.identity.raftId}`, now = clock.now();
    const last = this.#welcomed.get(peer.session);
    if (last?.as === as && now < last.at + WELCOME_AGAIN_MS) return;
    this.#welcomed.set(peer.session, { as, at: now });
    post.frame(peer.session, {
      kind: "welcome",
      clusterId,
      lineage,
      snapshot: encodeSnapshot(member.snapshot()),
    });
  }

  /** Tells a peer that its raftId is not a member any more. */
  retire({ nodeId, raftId, again }: Retirement): void {
    const { peers, post } = this.#context;
    const member = this.#holder.active, session = peers.get(nodeId)?.session;
    if (member === undefined || session === undefined) return;
    const { clusterId, lineage } = member.state;
    post.frame(session, { kind: "retire", clusterId, lineage, raftId, index: member.applied, again });
  }

  /**
   * While there is no leader, tells peers that they were added to the cluster (`welcome`) or removed from it
   * (`retire`). Normally the leader sends these frames.
   */
  tell(): void {
    const member = this.#holder.active;
    if (member === undefined || member.hasLeader) return;
    const { raftId: own, voters } = member, { clusterId, lineage } = member.state;
    // If a voter is connected, learners let that voter send the `welcome` and `retire` frames. Otherwise,
    // hundreds of learners could each send a `welcome` with the whole state to the same peer.
    const isVoterHere = voters.some((id) =>
      this.#context.peers.byRaftId(id)?.identity?.clusterId === clusterId
    );
    if (isVoterHere && !voters.includes(own)) return;
    const members = new Set(member.members);
    const nodeIds = new Set(member.members.map((raftId) => member.state.member(raftId)?.nodeId));
    for (const [nodeId, identity] of this.#context.peers.identities()) {
      const { raftId, clusterId: theirs } = identity;
      const isOurs = theirs === clusterId, wasOurs = theirs !== null && lineage.includes(theirs);
      if (members.has(raftId)) {
        if (theirs === null || wasOurs) this.welcome(nodeId);
      } else if (isOurs || wasOurs) this.retire({ nodeId, raftId, again: wasOurs || nodeIds.has(nodeId) });
    }
  }
}

/**
 * Extracts the snapshot from a `welcome` frame. Throws `malformed` if the snapshot is invalid or does not
 * contain the member `raftId`.
 */
export function readWelcome(
  { clusterId, snapshot }: RaftFrame & { kind: "welcome" },
  raftId: RaftId,
): Snapshot {
  const decoded = decodeSnapshot(snapshot), { confState, data } = decoded;
  const configuration = configurationOf(confState);
  const isNamed = typeof configuration !== "string" && memberIds(configuration).includes(raftId);
  const fault = snapshotFault(decoded) ?? (isNamed ? undefined : `raftId ${raftId} is not a member`) ??
    stateFault(data, clusterId);
  if (fault !== undefined) throw new FlotillaError("malformed", fault);
  return decoded;
}

/**
 * Returns a text that explains why this node received a `retire` frame. `own` is the id of this node's
 * cluster. `hadLeader` is true if this node has seen a leader since it started.
 */
export function whyRetired(
  own: string,
  { clusterId, again }: RaftFrame & { kind: "retire" },
  hadLeader: boolean,
): string {
  if (again) {
    return own === clusterId
      ? "a newer process with the same nodeId has replaced this one in the cluster"
      : "the cluster was re-formed without this node";
  }
  return hadLeader
    ? "this node was removed from the cluster; restart it to join again"
    : "this node was removed from the cluster while it was away";
}
