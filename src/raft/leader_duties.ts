/**
 * What a leader does besides replicating entries: it keeps the list of members up to date, ends expired
 * leases and hands over to a node that is more suitable as leader.
 */
import type { Clock } from "../lib/clock.ts";
import { type Random, randomBelow } from "../lib/random.ts";
import { PROPOSALS_PER_MESSAGE_MAX } from "./core/message_check.ts";
import { NO_ID } from "./core/types.ts";
import { LeaseKeeper } from "./lease_keeper.ts";
import type { RaftMember } from "./member/member.ts";
import { Handover } from "./member/score.ts";
import { mayEnable } from "./membership/capabilities.ts";
import type { Membership } from "./membership/membership.ts";
import type { Roster } from "./membership/roster.ts";
import { type Errands, errandsOf } from "./membership/errands.ts";
import { stays } from "./peers/identity.ts";
import type { PeerTable } from "./peers/peer_table.ts";
import { type Command, encodeEnvelope } from "./state/commands.ts";
import { MARK_IDS, MARKS_CAPABILITY } from "./state/marks.ts";

export interface LeaderDutiesContext {
  readonly clock: Clock;
  readonly random: Random;
  readonly peers: PeerTable;
  readonly voterReplaceAfterMs: number;
  /** The capabilities of the replicated state that this node enables as soon as it can. */
  readonly capabilities: () => readonly string[];
  readonly roster: Pick<Roster, "present" | "hasWitness" | "witness" | "score">;
  readonly membership: Pick<Membership, "welcome" | "retire">;
}

export class LeaderDuties {
  readonly #context: LeaderDutiesContext;
  readonly #leases = new LeaseKeeper();
  readonly #handover = new Handover();
  /**
   * The index of the last entry that this class has proposed. The next proposal waits until that entry is
   * applied.
   */
  #lastIndex = 0;

  constructor(context: LeaderDutiesContext) {
    this.#context = context;
  }

  /** Resets the lease and handover timers. Must be called when this node gains or loses leadership. */
  reset(): void {
    this.#leases.reset();
    this.#handover.reset();
    this.#lastIndex = 0;
  }

  /** Runs the leader's periodic tasks. Must be called about every 100 ms while `member` leads. */
  attend(member: RaftMember): void {
    const { raw, state } = member;
    const status = raw.status();
    // Waits until all entries of earlier leaders are applied, because the list of members is incomplete
    // before that. Also waits until this leader's own last proposals are applied.
    if (raw.termAt(status.applied) !== status.term || status.applied < this.#lastIndex) return;
    const errands = this.#errands(member);
    for (const nodeId of errands.welcome) this.#context.membership.welcome(nodeId);
    for (const retirement of errands.retire) this.#context.membership.retire(retirement);
    const commands: Command[] = [...errands.commands];
    if (commands.length === 0 && errands.change === undefined) commands.push(...this.#enablings(member));
    if (member.marks.length === 0 && state.capabilities.has(MARKS_CAPABILITY)) {
      commands.push(this.#mark(status.term));
    }
    for (const { name, token, renewedAt } of this.#leases.expired(state, this.#context.clock.now())) {
      commands.push({ kind: "expire-lease", name, token, renewedAt });
    }
    if (commands.length > 0) {
      // Many leases can expire at once if their holder crashes. Commands that do not fit into one message are
      // proposed by later calls of `attend()`.
      const first = commands.slice(0, PROPOSALS_PER_MESSAGE_MAX);
      raw.proposeAll(
        first.map(encoded),
      );
    }
    if (errands.change !== undefined) raw.proposeConfChange(errands.change);
    if (commands.length > 0 || errands.change !== undefined) this.#lastIndex = raw.status().lastIndex;
    else this.#considerHandover(member);
  }

  /** Returns the mark with which `member` begins its term, if the cluster uses marks. */
  firstEntry({ marks, state }: RaftMember, term: number): Uint8Array | undefined {
    return marks.length > 0 || state.capabilities.has(MARKS_CAPABILITY)
      ? encoded(this.#mark(term))
      : undefined;
  }

  #enablings(member: RaftMember): Command[] {
    const { capabilities, peers, voterReplaceAfterMs } = this.#context;
    return capabilities()
      .filter((name) =>
        !member.state.capabilities.has(name) && mayEnable(name, member, peers, voterReplaceAfterMs)
      )
      .map((capability) => ({ kind: "enable", capability }));
  }

  #mark(term: number): Command {
    const { clock, random } = this.#context;
    return { kind: "mark", term, time: Math.floor(clock.wallTime()), id: randomBelow(random, MARK_IDS) };
  }

  #errands(member: RaftMember): Errands {
    const { peers, roster, voterReplaceAfterMs } = this.#context;
    const { state } = member;
    const { configuration, commit } = member.raw.status();
    return errandsOf({
      leader: member.raftId,
      clusterId: state.clusterId,
      lineage: state.lineage,
      configuration,
      records: new Map([...state.members()].map((record) => [record.raftId, record])),
      isRemoved: (raftId) => state.isRemoved(raftId),
      present: roster.present(),
      hasWitness: roster.hasWitness,
      witness: roster.witness(),
      commit,
      match: (raftId) => member.matchOf(raftId),
      awayMs: (nodeId) => peers.awayMs(nodeId),
      voterReplaceAfterMs,
    });
  }

  /**
   * In a cluster where exactly two nodes can lead, hands over the leadership if the other node is clearly
   * more suitable.
   */
  #considerHandover(member: RaftMember): void {
    const { clock, peers, roster } = this.#context;
    const others = member.dataVoters.filter((raftId) => raftId !== member.raftId);
    const [raftId = NO_ID] = others, identity = peers.byRaftId(raftId)?.identity;
    if (others.length !== 1 || identity === undefined || !stays(identity)) return this.#handover.reset();
    if (!this.#handover.isDue(roster.score(), identity.score, clock.now())) return;
    // Delays the leadership transfer until the successor has all committed entries. This keeps the transfer
    // short, which matters because the leader accepts no writes during a transfer.
    if (member.matchOf(raftId) < member.raw.status().commit) return;
    this.#handover.reset();
    member.raw.transferLeader(raftId);
  }
}

function encoded(command: Command): Uint8Array {
  return encodeEnvelope({ session: 0, sequence: 0, doneBelow: 0, command });
}
