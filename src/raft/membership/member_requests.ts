/** Handles operator requests to transfer leadership or remove a member. */
import type { Timer } from "../../lib/clock.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";
import type { WaitOptions } from "../contract.ts";
import { isJoint } from "../core/configuration.ts";
import { jointVote } from "../core/quorum.ts";
import { NO_ID, type RaftId } from "../core/types.ts";
import { type CallContext, Waits } from "../map/waits.ts";
import type { RaftMember } from "../member/member.ts";
import { stays } from "../peers/identity.ts";
import type { PeerTable } from "../peers/peer_table.ts";
import type { Roster } from "./roster.ts";
import { changeOf, removalOf } from "./errands.ts";

const REQUESTS_MAX = 256;
/** How long a leaving node waits to hand over leadership and to be removed from the cluster, in ms. */
const LEAVE_MS = 4_000;
/** Time between two attempts to carry out a request, in ms. */
const RETRY_MS = 200;
const LEAVE_RETRY_MS = 50;

export interface MemberRequestsContext extends CallContext {
  readonly peers: PeerTable;
  readonly roster: Pick<Roster, "nodeOf" | "lacksMajority">;
  /** Records that an operator has removed the witness `raftId`. See `SharedWitness.giveUp()`. */
  giveUpWitness(raftId: RaftId): void;
  /** Asks the leader to remove this node from the cluster. */
  askToLeave(): void;
}

export class MemberRequests {
  readonly #context: MemberRequestsContext;
  readonly #waits: Waits;

  constructor(context: MemberRequestsContext) {
    this.#context = context;
    this.#waits = new Waits("change the members", REQUESTS_MAX, context);
  }

  /** Hands the leadership to `nodeId`, as `RaftNode.transferLeadership()` explains. */
  async transferLeadership(nodeId: string | undefined, options: WaitOptions): Promise<void> {
    this.#demandMember("transfer the leadership");
    const target = this.#successor(nodeId);
    if (target === undefined) {
      throw new FlotillaError(
        "not-found",
        nodeId === undefined
          ? "cannot transfer the leadership: no other voter is connected"
          : `cannot transfer the leadership to ${shown(nodeId)}: it is not a connected voter`,
      );
    }
    const name = this.#context.roster.nodeOf(target) ?? "";
    await this.#until(`transfer the leadership to ${shown(name)}`, options, (member) => {
      if (member === undefined) return false;
      const { transferee, softState: { lead } } = member.raw.status();
      if (lead === target) return true;
      if (transferee === NO_ID) member.raw.transferLeader(target);
      return false;
    });
  }

  /** Removes a node from the cluster. See `RaftNode.removeNode()`. */
  async removeNode(nodeId: string, options: WaitOptions): Promise<void> {
    const { roster } = this.#context;
    const { raftId: own, members } = this.#demandMember(`remove ${shown(nodeId)}`);
    const raftId = members.find((id) => roster.nodeOf(id) === nodeId);
    if (raftId === undefined) {
      throw new FlotillaError(
        "not-found",
        `cannot remove ${shown(nodeId)}: it is not a member of the cluster`,
      );
    }
    await this.#until(`remove ${shown(nodeId)}`, options, (member) => {
      // A node that has removed itself has left its cluster, so `member` is undefined.
      if (member === undefined) return raftId === own;
      if (!member.members.includes(raftId)) return true;
      if (raftId === member.raftId && this.#mustHandOver(member)) return false;
      if (!member.hasLeader && member.witnesses.includes(raftId)) this.#context.giveUpWitness(raftId);
      if (!isJoint(member.raw.status().configuration)) {
        const isConnected = (id: RaftId): boolean =>
          id === member.raftId || this.#context.peers.byRaftId(id) !== undefined;
        member.raw.proposeConfChange(changeOf(...removalOf([raftId], member, isConnected)));
      }
      return false;
    });
  }

  /** Prepares the cluster for this node's shutdown. See `RaftNode.leave()`. */
  async leave(): Promise<void> {
    const { member, active } = this.#context.holder;
    // A node without a disk loses its Raft state when it stops, so it asks the leader to remove it. A node
    // that is still joining sends the same request, so that the leader does not make it a voter.
    if (member?.storage.durable !== true) this.#context.askToLeave();
    if (active === undefined) return;
    const { raftId: own, storage: { durable } } = active;
    await this.#until("leave the cluster", { timeoutMs: LEAVE_MS }, (member) => {
      if (member === undefined || !member.members.includes(own) || this.#isLast(member)) return true;
      if (this.isNeededForLastWrites()) return false;
      if (durable && this.#isDispensable(member)) return true;
      if (member.leads) this.#handOver(member);
      return false;
    }, LEAVE_RETRY_MS).catch(() => undefined);
  }

  /** If all members with disks stop together, each keeps its vote until the slowest has made its last writes. */
  isNeededForLastWrites(): boolean {
    const { holder: { active }, peers, roster } = this.#context;
    if (active?.storage.durable !== true || roster.lacksMajority()) return false;
    const members = [...peers.identities().values()].filter((peer) =>
      peer.clusterId === active.state.clusterId
    );
    return !members.some(stays) && members.some(({ hasLastWrites }) => hasLastWrites);
  }

  /** Whether a node with a disk can stop now, because no node that stays needs its vote (`handoverOfVotes()`). */
  #isDispensable(member: RaftMember): boolean {
    const { peers, roster } = this.#context, { raftId, voters, witnesses, state } = member;
    const staying = [...peers.identities().values()].filter((peer) =>
      stays(peer) && (peer.clusterId === state.clusterId || !peer.hasData)
    );
    if (!voters.includes(raftId) || staying.length === 0 || roster.lacksMajority()) return true;
    // Two voters that stop together must not each count on the other. The log puts their notices in order.
    if (member.leads || state.member(raftId)?.status !== "draining") return false;
    const mayVote = (id: RaftId): boolean =>
      state.member(id)?.status === "up" &&
      (witnesses.includes(id) || staying.some((peer) => peer.raftId === id));
    const votes = new Map(voters.map((id) => [id, mayVote(id)]));
    return jointVote(member.raw.status().configuration.voters, votes) === "won";
  }

  stop(reason: string): void {
    this.#waits.stop(reason);
  }

  /**
   * Returns the active `RaftMember`. Throws `no-leader` if this node has no cluster or takes no part in Raft.
   */
  #demandMember(what: string): RaftMember {
    const { active } = this.#context.holder;
    if (active !== undefined) return active;
    throw new FlotillaError(
      "no-leader",
      `cannot ${what}: ${this.#context.obstacle() ?? "this node has no cluster"}`,
    );
  }

  /**
   * If `member` leads a cluster with a witness, starts a leadership transfer and returns true. The leader may
   * be the only node with all entries, so it must not be removed until its successor has them too.
   */
  #mustHandOver(member: RaftMember): boolean {
    if (!member.leads || member.witnesses.length === 0) return false;
    this.#handOver(member);
    return true;
  }

  /**
   * Starts a leadership transfer, unless one is in progress. Returns false if no other node can lead. Called
   * only on the leader.
   */
  #handOver({ raw }: RaftMember): boolean {
    const successor = this.#successor(undefined);
    if (successor === undefined) return false;
    if (raw.status().transferee === NO_ID) raw.transferLeader(successor);
    return true;
  }

  /** Whether this node is the only voter and no connected peer could become a voter. */
  #isLast({ raftId, voters, state }: RaftMember): boolean {
    const others = [...this.#context.peers.identities().values()].filter(({ clusterId, inactive, leaving }) =>
      !inactive && !leaving && (clusterId === null || clusterId === state.clusterId)
    );
    return voters.length === 1 && voters[0] === raftId && others.length === 0;
  }

  /**
   * Returns the raftId of the next leader, which must be a connected voter. If `nodeId` is given, only that
   * node qualifies. Otherwise, picks a peer that stays or, if all members stop, one that is not leaving yet.
   * If this node is the leader, it knows the
   * length of each voter's log and prefers the longest.
   */
  #successor(nodeId: string | undefined): RaftId | undefined {
    const { holder, peers, roster } = this.#context;
    const member = holder.active;
    if (member === undefined) return undefined;
    const staying = [...peers.identities().values()].filter(stays);
    const isStaying = (raftId: RaftId): boolean => staying.some((peer) => peer.raftId === raftId);
    const isAnyStaying = member.members.some(isStaying);
    const candidates = member.voters.filter((raftId) => {
      const peer = peers.byRaftId(raftId);
      if (nodeId === undefined) return isAnyStaying ? isStaying(raftId) : peer?.identity?.leaving === false;
      return (peer !== undefined || raftId === member.raftId) && roster.nodeOf(raftId) === nodeId;
    });
    return candidates.sort((a, b) => member.matchOf(b) - member.matchOf(a))[0];
  }

  /**
   * Repeats `attempt` until it returns true. Rejects with `invalid-option`, `timeout`, `aborted` or
   * `not-running`.
   */
  async #until(
    what: string,
    options: WaitOptions,
    attempt: (member: RaftMember | undefined) => boolean,
    retryMs: number = RETRY_MS,
  ): Promise<void> {
    const { clock, holder } = this.#context;
    const wait = this.#waits.begin<void>(options);
    let timer: Timer | undefined;
    const { onEnd } = wait;
    wait.onEnd = () => {
      onEnd();
      timer?.cancel();
    };
    wait.late = () => {
      const why = this.#context.obstacle() ?? "the change was not made in time";
      return new FlotillaError("timeout", `cannot ${what}: ${why}`);
    };
    const next = (): void => {
      if (attempt(holder.active)) return wait.resolve();
      this.#context.schedule();
      timer = clock.timer(retryMs, next);
    };
    next();
    await wait.promise;
  }
}
