/**
 * Lets the members of an idle cluster wake only once a second. See "Idle nodes" in README.md. A lull only changes when
 * the core gets its ticks, on which Raft's safety does not depend.
 */
import type { Clock } from "../lib/clock.ts";
import { LULL } from "../peers/link/capabilities.ts";
import type { Session } from "../peers/link/contract.ts";
import type { Message, RaftId } from "./core/types.ts";
import type { MemberHolder, RaftMember } from "./member/member.ts";
import { LULL_BEAT_MS } from "./member/pulse.ts";
import type { PeerTable } from "./peers/peer_table.ts";
import type { Post } from "./peers/post.ts";

/** After this many beats in which nothing has happened, the leader begins a lull. */
const QUIET_BEATS_TO_BEGIN = 50;
/** A follower joins after fewer, because it beats less often. */
const QUIET_BEATS_TO_JOIN = 5;
/** A lull ends at the first beat at which a partner has been silent for this many ms. */
const SILENCE_MS_MAX = 1.25 * LULL_BEAT_MS;

export interface LullContext {
  readonly clock: Pick<Clock, "now">;
  readonly peers: PeerTable;
  readonly post: Pick<Post, "frame">;
  readonly holder: MemberHolder;
  /** Whether this node needs its usual beats. */
  isBusy(member: RaftMember): boolean;
  /** Called when a lull has begun or ended. */
  changed(): void;
}

export class Lull {
  readonly #context: LullContext;
  #quietBeats = 0;
  /** During a lull, when each partner was last heard. A follower's partner is its leader, whose partners are all. */
  #heardAt: Map<RaftId, number> | undefined;

  constructor(context: LullContext) {
    this.#context = context;
  }

  get isOn(): boolean {
    return this.#heardAt !== undefined;
  }

  /** Notes that something has happened. Ends a lull, also on the other members. */
  stir(): void {
    this.#quietBeats = 0;
    if (!this.isOn) return;
    this.#heardAt = undefined;
    const { holder: { member }, post } = this.#context;
    // The leader passes it on to the learners. If the leader is gone, the voters must begin their timeouts together.
    const told = member?.leads === true ? member.members : member?.voters ?? [];
    for (const session of this.#sessionsOf(told).values()) {
      if (session.capabilities.has(LULL)) post.frame(session, { kind: "stir" });
    }
    this.#context.changed();
  }

  sent(message: Message): void {
    if (!isHeartbeat(message)) this.stir();
  }

  received(message: Message): void {
    if (!isHeartbeat(message)) this.stir();
    else if (this.#heardAt?.has(message.from)) this.#heardAt.set(message.from, this.#context.clock.now());
  }

  /** Must be called in each beat. */
  beat(): void {
    const { active } = this.#context.holder;
    if (active?.hasLeader !== true || this.#context.isBusy(active) || this.#missesPartner()) {
      return this.stir();
    }
    this.#quietBeats++;
    if (!this.isOn && active.leads && this.#quietBeats >= QUIET_BEATS_TO_BEGIN) this.#offer(active);
  }

  /** Joins the lull that the peer has begun as the leader of `term`, or makes the peer end it. */
  offered(session: Session, term: number): void {
    const { holder, peers, post } = this.#context;
    const status = holder.active?.raw.status();
    const sender = peers.identity(session)?.raftId;
    const isFromLeader = status?.term === term && status.softState.lead === sender;
    if (isFromLeader && this.#quietBeats >= QUIET_BEATS_TO_JOIN) this.#begin([sender]);
    else post.frame(session, { kind: "stir" });
  }

  #offer(leader: RaftMember): void {
    const sessions = this.#sessionsOf(leader.members);
    this.#quietBeats = 0;
    if (![...sessions.values()].every(({ capabilities }) => capabilities.has(LULL))) return;
    const { term } = leader.raw.status();
    for (const session of sessions.values()) this.#context.post.frame(session, { kind: "lull", term });
    this.#begin([...sessions.keys()]);
  }

  #begin(partners: readonly RaftId[]): void {
    const now = this.#context.clock.now();
    this.#heardAt = new Map(partners.map((raftId) => [raftId, now]));
    this.#context.changed();
  }

  #missesPartner(): boolean {
    const since = this.#context.clock.now() - SILENCE_MS_MAX;
    return this.#heardAt?.values().some((at) => at < since) === true;
  }

  /** Returns the sessions with those of `members` that are connected. */
  #sessionsOf(members: readonly RaftId[]): Map<RaftId, Session> {
    const sessions = new Map<RaftId, Session>();
    for (const raftId of members) {
      const peer = this.#context.peers.byRaftId(raftId);
      if (peer !== undefined) sessions.set(raftId, peer.session);
    }
    return sessions;
  }
}

function isHeartbeat({ type }: Message): boolean {
  return type === "heartbeat" || type === "heartbeat-response";
}
