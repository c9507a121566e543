/**
 * The only entry point of the Raft core. The inputs are ticks, method calls and messages. The output is a
 * `Ready`, which lists the state to persist, the messages to send and the entries to apply.
 */
import { FlotillaError } from "../../lib/errors.ts";
import { type Campaign, hup, tickElection } from "./election.ts";
import { tickLeader, transferLeader } from "./leader.ts";
import { appliedTo, applyConfChange } from "./members.ts";
import { areSoundProposals, isResponse, isSound } from "./message_check.ts";
import { type RaftOptions, resolveRaftOptions } from "./options.ts";
import type { Progress } from "./progress.ts";
import { INITIAL_HARD_STATE, Raft } from "./raft.ts";
import type { RaftStatus, Ready } from "./ready.ts";
import { entryBytesOf, payloadBytesOf } from "./size.ts";
import { step } from "./step.ts";
import {
  type ConfChange,
  type ConfState,
  type HardState,
  type Message,
  NO_ID,
  type Proposal,
  type RaftId,
  type SoftState,
  type StepResult,
} from "./types.ts";

/**
 * One Raft member. Calls must not overlap. Between `ready()` and `advance()` every method except `ready()`
 * may be called. Methods throw only after incorrect use or if the storage is corrupt, never because of a
 * message from another member.
 */
export class RawNode {
  readonly #raft: Raft;
  #softState: SoftState;
  #hardState: HardState;
  #accepted: Ready | undefined;
  #selfOnAdvance: readonly Message[] = [];

  /**
   * Creates a member from the content of its storage. Throws `invalid-option` for options that cannot work,
   * and `malformed` if the stored data contradicts itself.
   */
  constructor(options: RaftOptions) {
    this.#raft = new Raft(resolveRaftOptions(options));
    this.#softState = this.#currentSoftState();
    // After a crash, the term or commit index recovered from the log may be ahead of the stored hard state.
    // `#hardState` starts as the stored state, so that the first `Ready` reports the difference. The
    // recovered values are thus persisted before any message is sent or any configuration is applied.
    const { log, hardState } = this.#raft;
    const untouched = log.lastIndex < log.firstIndex ? hardState : INITIAL_HARD_STATE;
    this.#hardState = options.storage.initialState().hardState ?? untouched;
  }

  /** Advances this member's clock by one tick. */
  tick(): void {
    const raft = this.#raft;
    raft.now++;
    if (raft.role === "leader") tickLeader(raft);
    else tickElection(raft);
  }

  /** Starts an election now, with a pre-vote before it if the option `preVote` is on. */
  campaign(): StepResult {
    const kind: Campaign = this.#raft.options.preVote ? "pre-vote" : "vote";
    return hup(this.#raft, kind);
  }

  /**
   * Proposes `data` as a log entry. If another member leads, forwards the proposal to it. When the entry is
   * committed, it appears in `committedEntries` of a `Ready`.
   */
  propose(data: Uint8Array): StepResult {
    return this.proposeAll([data]);
  }

  /** Proposes several entries in one message: the leader appends all of them or none. */
  proposeAll(payloads: readonly Uint8Array[]): StepResult {
    return this.#propose(payloads.map((data) => ({ type: "normal", data })));
  }

  /**
   * Proposes a configuration change. A leader that cannot allow the change appends an empty entry in its
   * place.
   */
  proposeConfChange(change: ConfChange): StepResult {
    return this.#propose([{ type: "conf-change", change }]);
  }

  /**
   * Puts a committed configuration change into force and returns the resulting configuration. Must be called
   * for each entry that contains such a change, when the entry is applied.
   */
  applyConfChange(change: ConfChange): ConfState {
    return applyConfChange(this.#raft, change);
  }

  /** Handles a message from another member. */
  step(message: Message): StepResult {
    const raft = this.#raft;
    if (!isSound(message, raft.id, raft.term)) return "malformed";
    if (isResponse(message) && raft.tracker.progress(message.from) === undefined) return "unknown-peer";
    return step(raft, message);
  }

  /**
   * Asks for the index at which a read is linearizable. The answer is a `ReadState` with the same `context`
   * in a later `Ready`. There is no answer if the request is lost.
   */
  readIndex(context: number): StepResult {
    const { id } = this.#raft;
    return step(this.#raft, { type: "read-index", from: id, to: id, term: 0, context });
  }

  /** Asks the leader, which may be this member, to transfer leadership to `transferee`. */
  transferLeader(transferee: RaftId): StepResult {
    const raft = this.#raft;
    if (raft.role === "leader") return transferLeader(raft, transferee);
    const { id: from, term } = raft;
    return step(raft, { type: "transfer-leader", from, to: from, term, transferee });
  }

  /**
   * Makes a follower forget its leader, so that it may vote for another candidate. Must be called only if the
   * leader has certainly stopped.
   */
  forgetLeader(): StepResult {
    const raft = this.#raft;
    // If leases are enabled, a follower must not forget its leader. The leader's lease is safe only as long
    // as its followers refuse to vote for other candidates.
    if (raft.role !== "follower" || raft.options.leaseTicks > 0) return "ignored";
    raft.lead = NO_ID;
    return "taken";
  }

  /**
   * Reports that a message to `id` was lost. The leader then sends one append at a time until it knows which
   * entries `id` has.
   */
  reportUnreachable(id: RaftId): void {
    const progress = this.#leaderProgress(id);
    if (progress?.state === "replicate") progress.becomeProbe();
  }

  /** Reports that `id` may return with a shorter log. The leader then finds out again which entries it has. */
  reportGone(id: RaftId): void {
    if (this.#leaderProgress(id) !== undefined) this.#raft.tracker.forget(id, this.#raft.log.lastIndex);
  }

  /**
   * Reports whether the snapshot sent to `id` arrived. Must be called for every snapshot that was sent.
   * Replication to `id` is suspended until this call, or until `id` acknowledges the snapshot.
   */
  reportSnapshot(id: RaftId, arrived: boolean): void {
    const progress = this.#leaderProgress(id);
    if (progress?.state !== "snapshot") return;
    if (!arrived) progress.pendingSnapshot = 0;
    progress.becomeProbe();
    // The next append waits until `id` acknowledges the snapshot or answers a heartbeat.
    progress.paused = true;
  }

  /** Sets the election timeout, in ticks. It applies until the next change of role or term. */
  setElectionTimeout(ticks: number): void {
    this.#raft.electionTimeout = ticks;
  }

  /** Whether `ready()` would return any work. */
  hasReady(): boolean {
    const { messages, answers, toSelf, readStates, log } = this.#raft;
    return messages.length > 0 || answers.length > 0 || toSelf.length > 0 || readStates.length > 0 ||
      log.unstable.hasNextEntries ||
      log.hasNextCommitted || log.unstable.nextSnapshot() !== undefined ||
      this.#changedHardState() !== undefined ||
      this.#changedSoftState() !== undefined;
  }

  /**
   * Returns the pending work. Call `advance()` after completing it; until then, calling `ready()` again
   * throws `invalid-option`.
   */
  ready(): Ready {
    if (this.#accepted !== undefined) {
      throw new FlotillaError(
        "invalid-option",
        `cannot return a Ready of Raft member ${this.#raft.id}: call advance() for the previous one first`,
      );
    }
    const raft = this.#raft;
    const { log } = raft;
    const entries = log.unstable.nextEntries();
    const hardState = this.#changedHardState();
    const snapshot = log.unstable.nextSnapshot();
    const committedEntries = log.nextCommitted();
    // A new commit index must be synced to disk only if it commits a configuration change. Without the sync,
    // a member could restart with the previous configuration. It could then need votes from members that were
    // removed and no longer exist. (In the paper, servers use a configuration as soon as it is in their log,
    // which is synced; thesis, 4.1.)
    const mustSync = entries.length > 0 || snapshot !== undefined ||
      committedEntries.some(({ type }) => type === "conf-change") ||
      (hardState !== undefined &&
        (hardState.term !== this.#hardState.term || hardState.vote !== this.#hardState.vote));
    const ready: Ready = {
      softState: this.#changedSoftState(),
      hardState,
      snapshot,
      entries,
      committedEntries,
      messages: raft.answers.length === 0 ? raft.messages : raft.messages.concat(raft.answers),
      readStates: raft.readStates,
      mustSync,
    };
    this.#accept(ready);
    return ready;
  }

  /** Reports that all work of the last `Ready` is done. */
  advance(): void {
    const ready = this.#accepted;
    if (ready === undefined) return;
    this.#accepted = undefined;
    const raft = this.#raft;
    for (const message of this.#selfOnAdvance) step(raft, message);
    this.#selfOnAdvance = [];
    const lastEntry = ready.entries.at(-1), lastCommitted = ready.committedEntries.at(-1);
    if (lastEntry !== undefined) raft.log.unstable.stableTo(lastEntry.index, lastEntry.term);
    if (ready.snapshot !== undefined) {
      raft.log.unstable.stableSnapshotTo(ready.snapshot.index);
      appliedTo(raft, ready.snapshot.index, 0);
    }
    if (lastCommitted !== undefined) {
      appliedTo(raft, lastCommitted.index, entryBytesOf(ready.committedEntries));
      raft.uncommittedBytes = Math.max(0, raft.uncommittedBytes - payloadBytesOf(ready.committedEntries));
    }
  }

  status(): RaftStatus {
    const { id, term, vote, log, tracker, transferee } = this.#raft;
    return {
      id,
      term,
      vote,
      commit: log.committed,
      applied: log.applied,
      lastIndex: log.lastIndex,
      softState: this.#currentSoftState(),
      configuration: tracker.configuration,
      transferee,
    };
  }

  /** The term of the entry at `index`, whether it is stored yet or not; undefined if it is not in the log. */
  termAt(index: number): number | undefined {
    return this.#raft.log.term(index);
  }

  /**
   * The replication progress of every member, in ascending order of id. It is meaningful only on a leader,
   * and must not be modified.
   */
  *progress(): Generator<readonly [RaftId, Readonly<Progress>]> {
    for (const id of this.#raft.tracker.members) {
      const progress = this.#raft.tracker.progress(id);
      if (progress !== undefined) yield [id, progress];
    }
  }

  #propose(proposals: readonly Proposal[]): StepResult {
    const { id } = this.#raft;
    if (!areSoundProposals(proposals)) return "malformed";
    return step(this.#raft, { type: "propose", from: id, to: id, term: 0, proposals });
  }

  #leaderProgress(id: RaftId): Progress | undefined {
    const raft = this.#raft;
    return raft.role === "leader" && id !== raft.id ? raft.tracker.progress(id) : undefined;
  }

  #accept(ready: Ready): void {
    const raft = this.#raft;
    this.#accepted = ready;
    this.#softState = ready.softState ?? this.#softState;
    this.#hardState = ready.hardState ?? this.#hardState;
    this.#selfOnAdvance = raft.toSelf;
    raft.toSelf = [];
    raft.messages = [];
    raft.answers = [];
    raft.readStates = [];
    raft.log.unstable.acceptInProgress();
    raft.log.acceptApplying(ready.committedEntries);
  }

  #currentSoftState(): SoftState {
    return { lead: this.#raft.lead, role: this.#raft.role };
  }

  #changedSoftState(): SoftState | undefined {
    const { lead, role } = this.#raft;
    return lead === this.#softState.lead && role === this.#softState.role ? undefined : { lead, role };
  }

  #changedHardState(): HardState | undefined {
    const { term, vote, log: { committed } } = this.#raft;
    const { term: oldTerm, vote: oldVote, commit } = this.#hardState;
    return term === oldTerm && vote === oldVote && committed === commit ? undefined : this.#raft.hardState;
  }
}
