/**
 * The witness of a two-node cluster (witness.ts). Its state is a record that both nodes can reach, in Redis
 * or in a witness process. To send the witness a Raft message, a node applies the message to that record and
 * passes the replies to its own Raft core.
 *
 * To add a witness, the leader first creates the record and then proposes the witness as a voter. A record is
 * never recreated, because the earlier votes would be lost. If the record is missing or may be stale, the
 * witness stops voting. The leader can then replace the witness under a new raftId, but only if both nodes
 * have elected that leader.
 */
import type { Clock, Timer } from "../../lib/clock.ts";
import { reasonOf } from "../../lib/errors.ts";
import type { Logger } from "../../lib/logger.ts";
import type { Random } from "../../lib/random.ts";
import type { Message, RaftId } from "../core/types.ts";
import type { MemberHolder, RaftMember } from "../member/member.ts";
import { REDIS_WITNESS } from "../options.ts";
import type { PeerTable } from "../peers/peer_table.ts";
import type { Post } from "../peers/post.ts";
import { drawRaftId } from "../storage/stored_member.ts";
import { LinkRecords } from "./link_records.ts";
import { contentOf, RecordedVoter } from "./recorded_voter.ts";
import type { Records } from "./records.ts";
import { freshRecord, isBeyond } from "./witness.ts";

/**
 * How long the leader delays the witness's acknowledgements, in ms, so that a connected follower can
 * acknowledge first.
 */
const GRACE_MS = 100;
/** Time between two attempts to create a record, in ms. */
const CREATE_AGAIN_MS = 1_000;
/** A cluster gets a witness only if it has exactly this many voters, not counting the witness. */
const DATA_VOTERS = 2;

/** The ids and health of a witness. The witness may not have been added to the cluster yet. */
export interface PresentWitness {
  readonly nodeId: string;
  readonly raftId: RaftId;
  /** Whether the store that holds the witness's record has responded recently. */
  readonly answers: boolean;
}

export interface SharedWitnessContext {
  /**
   * Where the witness's records are stored. A string is the nodeId of a witness process. A function opens an
   * external store, such as Redis.
   */
  readonly witness: string | (() => Records);
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly peers: PeerTable;
  readonly post: Pick<Post, "frame">;
  readonly holder: MemberHolder;
  /** Makes the node do its pending work at the end of this turn of the event loop. */
  schedule(): void;
}

export class SharedWitness {
  /**
   * Reads and writes the records that a witness process stores. Undefined if the records are stored
   * elsewhere, such as in Redis.
   */
  readonly link: LinkRecords | undefined;
  readonly #context: SharedWitnessContext;
  /** The nodeId of the witness in the list of members. */
  readonly #nodeId: string;
  readonly #records: Records;
  /**
   * The witnesses to which this node has sent messages. Normally there is one; there are two while the
   * witness is being replaced.
   */
  readonly #voters = new Map<RaftId, RecordedVoter>();
  /**
   * A new witness that is ready to be added to the cluster: this node has already stored the witness's
   * initial state.
   */
  #candidate: { readonly clusterId: string; readonly raftId: RaftId } | undefined;
  readonly #delayed = new Set<Timer>();
  /** The witness that an operator has removed. See `giveUp()`. */
  #givenUp: RaftId | undefined;
  #creating = false;
  #createdAt = -Infinity;

  constructor(context: SharedWitnessContext) {
    const { witness } = context;
    this.#context = context;
    if (typeof witness === "string") {
      this.#nodeId = witness;
      this.#records = this.link = new LinkRecords({ ...context, witness });
    } else {
      this.#nodeId = REDIS_WITNESS;
      this.#records = witness();
    }
  }

  /** Whether the store that holds the record of witness `raftId` has responded recently. */
  answers(raftId: RaftId): boolean {
    return this.#voters.get(raftId)?.answers === true;
  }

  /**
   * If `message` is addressed to a witness, forwards the message and returns true. Otherwise returns false.
   */
  takes({ state }: RaftMember, message: Message): boolean {
    if (state.member(message.to)?.witness !== true) return false;
    this.#voter(state.clusterId, message.to).take(message);
    return true;
  }

  /**
   * Returns how many nodes must be connected to re-form the cluster (see `Identity.nodesToReform`). Returns 0
   * to forbid re-forming if this node has a leader or may still get the witness's vote.
   *
   * Also returns 0 if the witness's record is lost and this process has never seen a leader (`hadLeader` is
   * false). The cluster may have grown while this node was down, so an operator must decide.
   */
  nodesToReform(member: RaftMember, hadLeader: boolean): number {
    if (member.hasLeader) return 0;
    const { lastIndex } = member.raw.status(), lastTerm = member.raw.termAt(lastIndex) ?? 0;
    for (const raftId of member.witnesses) {
      const voter = this.#voters.get(raftId), record = voter?.record;
      const lacksEntries = record !== undefined && isBeyond(record, lastTerm, lastIndex);
      if (this.#givenUp === raftId && (lacksEntries || voter?.answers !== true)) return DATA_VOTERS;
      if (voter?.isLost === true) return hadLeader ? DATA_VOTERS : 0;
      if (lacksEntries) return record.dataNodes;
    }
    return 0;
  }

  /**
   * Records that an operator has asked to remove the witness `raftId`. From now on, two connected nodes may
   * re-form the cluster without the witness's vote. The operator must have checked that no absent node has
   * newer log entries.
   */
  giveUp(raftId: RaftId): void {
    this.#givenUp = raftId;
  }

  /** Explains why the witness does not vote for this node; undefined if nothing prevents the vote. */
  whyNoVote(member: RaftMember): string | undefined {
    if (member.witnesses.some((raftId) => this.#voters.get(raftId)?.isLost === true)) {
      return "the witness has lost its record: call removeNode() for the witness if no absent node can have newer entries";
    }
    return this.nodesToReform(member, false) > 0
      ? "the witness has acknowledged entries that this node lacks"
      : undefined;
  }

  /**
   * Returns the cluster's witness. If a two-node cluster has no witness, starts to create one in the
   * background and returns undefined. A later call returns the new witness, which can then be added as a
   * voter.
   */
  present(member: RaftMember): PresentWitness | undefined {
    const nodeId = this.#nodeId, { state } = member, { clusterId } = state;
    this.#tidy(member);
    const current = member.witnesses.find((raftId) => this.#voters.get(raftId)?.isLost !== true);
    if (current !== undefined) return { nodeId, raftId: current, answers: this.answers(current) };
    if (member.dataVoters.length !== DATA_VOTERS) return undefined;
    const candidate = this.#candidate;
    if (candidate?.clusterId === clusterId && !wasMember(member, candidate.raftId)) {
      return { nodeId, raftId: candidate.raftId, answers: true };
    }
    this.#create(clusterId).catch((thrown) => this.#logFailure(thrown));
    return undefined;
  }

  close(): void {
    for (const voter of this.#voters.values()) voter.close();
    for (const timer of this.#delayed) timer.cancel();
    this.#records.close();
  }

  #voter(clusterId: string, raftId: RaftId): RecordedVoter {
    const known = this.#voters.get(raftId);
    if (known !== undefined) return known;
    const { clock, logger, holder, schedule } = this.#context;
    const member = (): RaftMember | undefined =>
      holder.active?.state.clusterId === clusterId ? holder.active : undefined;
    const voter = new RecordedVoter(clusterId, raftId, {
      clock,
      records: this.#records,
      dataNodes: () => member()?.knownDataNodes ?? 0,
      answered: (replies) => {
        const delay = this.#isOtherNodeConnected(member());
        for (const reply of replies) {
          if (delay && reply.type === "append-response") this.#later(() => member()?.raw.step(reply));
          else member()?.raw.step(reply);
        }
        schedule();
      },
      lost: ({ type }) => {
        if (type === "snapshot") member()?.raw.reportSnapshot(raftId, false);
        else member()?.raw.reportUnreachable(raftId);
      },
      recordLost: () =>
        logger.warn(
          "the witness has lost its record and cannot vote until both nodes agree to add it as a new member",
          {
            raftId,
          },
        ),
    });
    this.#voters.set(raftId, voter);
    return voter;
  }

  #isOtherNodeConnected(member: RaftMember | undefined): boolean {
    const { peers } = this.#context;
    return member?.dataVoters.some((id) => id !== member.raftId && peers.byRaftId(id) !== undefined) === true;
  }

  /**
   * Delays the witness's acknowledgement, so that the follower can acknowledge first. The witness stores no
   * entries, so an entry that is committed without the follower may exist only on the leader.
   */
  #later(deliver: () => unknown): void {
    const timer = this.#context.clock.timer(GRACE_MS, () => {
      this.#delayed.delete(timer);
      deliver();
      this.#context.schedule();
    });
    this.#delayed.add(timer);
  }

  /**
   * Cleans up after former witnesses. A former witness's record normally stays in the store, so that a node
   * that missed the change of witness can see that its own log is stale.
   *
   * The record is deleted in two cases:
   * - The record is unusable (see `RecordedVoter.isLost`).
   * - The cluster has been re-formed. Deleting the record prevents the old cluster's leader from reaching a
   *   quorum.
   */
  #tidy(member: RaftMember): void {
    for (const voter of this.#voters.values()) {
      const { clusterId, raftId, isLost } = voter;
      if (clusterId === member.state.clusterId && member.witnesses.includes(raftId)) continue;
      voter.close();
      this.#voters.delete(raftId);
      if (clusterId === member.state.clusterId && !isLost) continue;
      this.#records.remove(clusterId, raftId).catch((thrown) => this.#logFailure(thrown));
    }
  }

  async #create(clusterId: string): Promise<void> {
    const { clock, random } = this.#context;
    if (this.#creating || clock.now() - this.#createdAt < CREATE_AGAIN_MS) return;
    this.#creating = true;
    this.#createdAt = clock.now();
    // Each attempt uses a new raftId, because an earlier attempt that got no answer may still have created
    // its record.
    const raftId = drawRaftId(random);
    try {
      const isNew = await this.#records.create(clusterId, raftId, contentOf(freshRecord(clusterId, raftId)));
      if (isNew) this.#candidate = { clusterId, raftId };
    } finally {
      this.#creating = false;
    }
  }

  #logFailure(thrown: unknown): void {
    this.#context.logger.debug("a request to the witness's store failed", { reason: reasonOf(thrown) });
  }
}

/** Whether `raftId` belongs to a current or removed member. Such a raftId must not be reused. */
function wasMember({ members, state }: RaftMember, raftId: RaftId): boolean {
  return members.includes(raftId) || state.isRemoved(raftId);
}
