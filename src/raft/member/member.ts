/**
 * A member of a cluster: runs the Raft core, writes its storage and applies committed entries to the state.
 */
import { FlotillaError, reasonOf } from "../../lib/errors.ts";
import type { Random } from "../../lib/random.ts";
import { randomBelow } from "../../lib/random.ts";
import type { StateMachine, StateMachineCommand, StateMachineDraft } from "../state_machine.ts";
import type { RaftRole } from "../contract.ts";
import { memberIds } from "../core/configuration.ts";
import { voterIds } from "../core/quorum.ts";
import { RawNode } from "../core/raw_node.ts";
import { payloadBytes } from "../core/size.ts";
import type { ConfState, Entry, Message, RaftId, Snapshot, SnapshotMessage } from "../core/types.ts";
import { NO_ID } from "../core/types.ts";
import type { Ticks } from "../options.ts";
import { hasUnknownCommand, isFromApplication } from "../state/commands.ts";
import { type Applied, ReplicatedState } from "../state/replicated_state.ts";
import type { Mark } from "../state/marks.ts";
import type { RaftStorage } from "../storage/storage.ts";
import { marksAfter } from "./marks.ts";

/**
 * A member makes a snapshot after it has applied this many entries, or `SNAPSHOT_BYTES` bytes of entries.
 */
const SNAPSHOT_ENTRIES = 16_384;
const SNAPSHOT_BYTES = 4 * 1_048_576;
/** How many entries before a snapshot stay in the log, for followers that are slightly behind. */
const KEPT_ENTRIES = 2_048;
const KEPT_BYTES = 2 * 1_048_576;
/** How many bytes of entries stay in the log at most, for a peer that is fetching the state machine. */
const LENT_BYTES = 64 * 1_048_576;
/** Maximum bytes of entries in one append, so that the message fits into a datagram. */
const MESSAGE_BYTES_MAX = 32_768;
/**
 * Maximum bytes of entries in flight to one follower. The queue of a link has room for more, so these entries
 * alone never fill the queue.
 */
const INFLIGHT_BYTES_MAX = 1_048_576;

/** The callbacks that a node provides to its Raft member. */
export interface MemberHost {
  stateMachine(): StateMachine | undefined;
  send(message: Message): void;
  /** Makes the messages to a member leave now, instead of at the end of the turn. */
  flush(to: RaftId): void;
  /** Called after each applied command. */
  applied(applied: Applied): void;
  /** Called after a snapshot has replaced the state. */
  restored(): void;
  /**
   * Called when the leader has answered a read request. `context` identifies the request. The read is
   * linearizable once this member has applied the log up to `index`.
   */
  readable(context: number, index: number): void;
  /** Returns the factor, from 1 to 2, by which this node multiplies its election timeout. */
  patience(): number;
  /** See `RaftOptions.firstEntry`. */
  firstEntry?(term: number): Uint8Array | undefined;
  /** Called when `RaftMember.marks` has changed, before any message with the new entries is sent. */
  marked?(): void;
}

/**
 * Gives access to this node's current `RaftMember`. Keep a reference to the holder, because the `RaftMember`
 * is replaced when the node joins or re-forms a cluster.
 */
export interface MemberHolder {
  /** This node's Raft instance; undefined while the node belongs to no cluster. */
  readonly member: RaftMember | undefined;
  /**
   * Like `member`, but also undefined while this node's Raft is suspended or the cluster is being re-formed.
   */
  readonly active: RaftMember | undefined;
}

export class RaftMember {
  readonly storage: RaftStorage;
  readonly raw: RawNode;
  readonly #host: MemberHost;
  #state: ReplicatedState;
  #confState: ConfState;
  #applied: number;
  #marks: readonly Mark[];
  #entriesSince = 0;
  #bytesSince = 0;
  /** The state machine for the snapshot that the core is being offered. */
  #draft: StateMachineDraft | undefined;

  /**
   * Starts the member whose data are in `storage`, which must belong to a cluster. Throws `malformed` if the
   * data are inconsistent.
   */
  constructor(storage: RaftStorage, ticks: Ticks, random: Random, host: MemberHost) {
    this.storage = storage;
    this.#host = host;
    const snapshot = storage.snapshot();
    if (snapshot === undefined) {
      throw new FlotillaError(
        "malformed",
        `cannot start Raft member ${storage.raftId}: its storage has no snapshot`,
      );
    }
    this.#state = ReplicatedState.restore(snapshot.data);
    this.#confState = snapshot.confState;
    this.#applied = snapshot.index;
    const later = storage.entries(snapshot.index + 1, storage.lastIndex() + 1, Infinity) ?? [];
    this.#marks = marksAfter(this.#state.marks, later);
    const { electionTicks, heartbeatTicks } = ticks;
    this.raw = new RawNode({
      id: storage.raftId,
      storage,
      applied: snapshot.index,
      electionTicks,
      heartbeatTicks,
      messageBytesMax: MESSAGE_BYTES_MAX,
      inflightBytesMax: INFLIGHT_BYTES_MAX,
      earlyCommit: true,
      storesFirst: !storage.durable,
      firstEntry: (term) => host.firstEntry?.(term),
      electionTimeoutTicks: () =>
        Math.ceil(electionTicks * host.patience()) + randomBelow(random, electionTicks + 1),
    });
  }

  get state(): ReplicatedState {
    return this.#state;
  }

  get raftId(): RaftId {
    return this.storage.raftId;
  }

  get applied(): number {
    return this.#applied;
  }

  /** The latest marks in the log, committed or not. */
  get marks(): readonly Mark[] {
    return this.#marks;
  }

  /** The commit index in the storage. The core's own may be ahead of `marks`. */
  get storedCommit(): number {
    return this.storage.initialState().hardState?.commit ?? 0;
  }

  get leads(): boolean {
    return this.raw.status().softState.role === "leader";
  }

  /** Whether this member knows a leader. */
  get hasLeader(): boolean {
    return this.raw.status().softState.lead !== NO_ID;
  }

  get role(): RaftRole {
    const { role } = this.raw.status().softState;
    if (role === "leader") return "leader";
    if (!this.voters.includes(this.raftId)) return "learner";
    return role === "follower" ? "follower" : "candidate";
  }

  /** All members with a vote. */
  get voters(): RaftId[] {
    return voterIds(this.raw.status().configuration.voters);
  }

  /** Voters that hold the state. Only these can lead. */
  get dataVoters(): RaftId[] {
    return this.voters.filter((id) => this.#state.member(id)?.witness !== true);
  }

  /**
   * The voters that have no copy of the replicated state. There is at most one, except while a witness is
   * being replaced.
   */
  get witnesses(): RaftId[] {
    return this.voters.filter((id) => this.#state.member(id)?.witness === true);
  }

  /** How many nodes hold the state or will soon hold it, as far as this member knows. */
  get knownDataNodes(): number {
    const records = [...this.#state.members()].filter(({ witness }) => !witness);
    return new Set(records.map(({ nodeId }) => nodeId)).size;
  }

  /**
   * Whether this member has data of the application. That includes entries that it has not applied, because a
   * member without a leader may not know that they are committed.
   */
  get hasData(): boolean {
    if (this.#state.hasUserData) return true;
    const unapplied = this.storage.entries(this.#applied + 1, this.storage.lastIndex() + 1, Infinity) ?? [];
    return unapplied.some((entry) => entry.type === "normal" && isFromApplication(entry.data));
  }

  get members(): RaftId[] {
    return memberIds(this.raw.status().configuration);
  }

  /**
   * Returns a member's match index: the highest log index known to be replicated on that member. Only
   * meaningful on the leader.
   */
  matchOf(raftId: RaftId): number {
    if (raftId === this.raftId) return this.raw.status().lastIndex;
    for (const [id, { match }] of this.raw.progress()) if (id === raftId) return match;
    return 0;
  }

  /**
   * Handles a message from another member. Throws `malformed` if the message contains a snapshot that cannot
   * be restored.
   */
  step(message: Message): void {
    if (message.type === "snapshot") {
      const fault = stateFault(message.snapshot.data, this.#state.clusterId);
      if (fault !== undefined) {
        throw new FlotillaError("malformed", `cannot install a leader's snapshot: ${fault}`);
      }
    }
    this.raw.step(message);
  }

  /** Whether this member can install a leader's snapshot only together with the content of the leader's state machine. */
  needsStateMachineFor({ index, term, data }: Snapshot): boolean {
    if (index <= this.raw.status().commit || this.raw.termAt(index) === term) return false;
    return machineIndexOf(data) > this.#state.machineIndex;
  }

  /** Like `step()` and `work()`, for a snapshot and its state machine. Returns whether they were installed. */
  install(message: SnapshotMessage, draft: StateMachineDraft): boolean {
    this.step(message);
    this.#draft = draft;
    try {
      this.work();
      return this.#draft === undefined;
    } finally {
      this.#draft = undefined;
    }
  }

  /**
   * Writes, sends and applies everything that the core has ready. Storage errors propagate. After such an
   * error this member must stop; it has sent no message that depends on the failed write.
   */
  work(): void {
    while (this.raw.hasReady()) {
      const ready = this.raw.ready();
      if (ready.snapshot === undefined) this.#mark(marksAfter(this.#marks, ready.entries));
      // A leader may send entries before it has written them itself, because it counts its own copy only
      // after the write (thesis, 10.2.1).
      const { early = [], late = [] } = Object.groupBy(
        ready.messages,
        (message) => this.#mayPrecede(message),
      );
      this.#sendNow(early);
      if (ready.snapshot !== undefined) {
        if (this.#draft === undefined) this.#host.stateMachine()?.save(true);
        else this.#draft.install();
        this.#draft = undefined;
      }
      this.storage.write(ready);
      if (ready.snapshot !== undefined) this.#restore(ready.snapshot, ready.entries);
      this.#sendNow(late);
      for (const entry of ready.committedEntries) this.#apply(entry);
      for (const { context, index } of ready.readStates) this.#host.readable(context, index);
      this.raw.advance();
    }
    this.#host.stateMachine()?.save(false);
    this.#compact();
    this.#host.stateMachine()?.tidy(this);
  }

  /** See `AppliedLog`. */
  dropThrough(index: number): void {
    if (index < this.storage.firstIndex()) return;
    const snapshot = this.snapshot();
    this.#host.stateMachine()?.save(true);
    this.storage.compact(snapshot, Math.min(index, snapshot.index));
  }

  /**
   * Returns a copy of the state with all log entries applied, including those not known to be committed. A
   * re-formed cluster starts from this copy, because the old cluster may have committed these entries. `rest` has
   * the commands that the state machine must apply to match the copy.
   */
  wholeState(): { state: ReplicatedState; term: number; index: number; rest: StateMachineCommand[] } {
    const rest: StateMachineCommand[] = [];
    const { lastIndex } = this.raw.status(), state = ReplicatedState.restore(this.#state.snapshot());
    for (let applied = this.#applied; applied < lastIndex;) {
      const entries = this.storage.entries(applied + 1, lastIndex + 1, SNAPSHOT_BYTES) ?? [];
      if (entries.length === 0) break;
      for (const entry of entries) {
        const command = entry.type === "normal" &&
          forStateMachine(entry.index, state.apply(entry.index, entry.data), state);
        if (command) rest.push(command);
        applied = entry.index;
      }
    }
    return { state, term: this.raw.termAt(lastIndex) ?? 0, index: lastIndex, rest };
  }

  /** Returns the current state as a snapshot for a new member. */
  snapshot(): Snapshot {
    const index = this.#applied, term = this.raw.termAt(index);
    const stored = this.storage.snapshot();
    if (stored !== undefined && (stored.index === index || term === undefined)) return stored;
    return { index, term: term as number, confState: this.#confState, data: this.#state.snapshot() };
  }

  /** The peers can work on the messages while this process writes, applies, and serves its clients. */
  #sendNow(messages: readonly Message[]): void {
    for (const message of messages) this.#host.send(message);
    for (const { to } of messages) this.#host.flush(to);
  }

  #mayPrecede({ type }: Message): "early" | "late" {
    return type === "append" && this.leads ? "early" : "late";
  }

  #mark(marks: readonly Mark[]): void {
    if (marks === this.#marks) return;
    this.#marks = marks;
    this.#host.marked?.();
  }

  #restore(snapshot: Snapshot, later: readonly Entry[]): void {
    this.#state = ReplicatedState.restore(snapshot.data);
    this.#confState = snapshot.confState;
    this.#applied = snapshot.index;
    this.#entriesSince = this.#bytesSince = 0;
    this.#mark(marksAfter(this.#state.marks, later));
    this.#host.restored();
  }

  #apply(entry: Entry): void {
    // Skipping the command would make this state differ from that of the nodes that know it.
    if (entry.type === "normal" && hasUnknownCommand(entry.data)) {
      throw new FlotillaError(
        "unsupported",
        `entry ${entry.index} of the log has a command that this release does not know: upgrade this node`,
      );
    }
    this.#applied = entry.index;
    this.#entriesSince++;
    if (entry.type === "conf-change") {
      this.#confState = this.raw.applyConfChange(entry.change);
      return;
    }
    this.#bytesSince += entry.data.byteLength;
    if (entry.data.byteLength === 0) return;
    const applied = this.#state.apply(entry.index, entry.data),
      command = forStateMachine(entry.index, applied, this.#state);
    if (command !== undefined) this.#host.stateMachine()?.apply(command);
    this.#host.applied(applied);
  }

  #compact(): void {
    if (this.#entriesSince < SNAPSHOT_ENTRIES && this.#bytesSince < SNAPSHOT_BYTES) return;
    // Each snapshot writes the whole state. To limit that cost, a large state gets snapshots less often.
    if (this.#bytesSince < this.#state.stateBytes && this.#entriesSince < SNAPSHOT_ENTRIES * 16) return;
    this.#entriesSince = this.#bytesSince = 0;
    const index = this.#applied;
    const term = this.raw.termAt(index);
    if (term === undefined) return;
    const snapshot = { index, term, confState: this.#confState, data: this.#state.snapshot() };
    const stateMachine = this.#host.stateMachine();
    stateMachine?.save(true);
    const through = Math.min(
      this.#dispensable(index, index + 1 - KEPT_ENTRIES, KEPT_BYTES),
      this.#dispensable(index, Math.min(stateMachine?.transferredAt ?? index, index) + 1, LENT_BYTES),
    );
    this.storage.compact(snapshot, through);
  }

  /**
   * The index up to which entries can be dropped. The entries from `wanted` to `index` are kept for followers that
   * are behind, or the newest `bytesMax` of them.
   */
  #dispensable(index: number, wanted: number, bytesMax: number): number {
    const first = this.storage.firstIndex(), from = Math.max(first, wanted);
    let keptBytes = 0, last = from - 1;
    for (const entry of this.storage.entries(from, index + 1, Infinity)?.reverse() ?? []) {
      keptBytes += payloadBytes(entry);
      if (keptBytes <= bytesMax) continue;
      last = entry.index;
      break;
    }
    return last;
  }
}

/** Returns the command for the state machine, if the state has just executed one. */
function forStateMachine(
  index: number,
  { envelope, result, repeated }: Applied,
  state: ReplicatedState,
): StateMachineCommand | undefined {
  if (envelope?.command.kind !== "annex" && state.machineIndex === index) {
    return { index, data: new Uint8Array() };
  }
  if (envelope?.command.kind !== "annex" || repeated || result?.kind !== "done") return undefined;
  return { index, data: envelope.command.data };
}

/** Returns the `machineIndex` of an encoded state. Throws `malformed`. */
export function machineIndexOf(state: Uint8Array): number {
  return ReplicatedState.restore(state).machineIndex;
}

/** Loads the state machine from `storage`. Throws `malformed` if it lacks what the stored snapshot needs. */
export function openStateMachine(stateMachine: StateMachine, storage: RaftStorage): void {
  try {
    stateMachine.open(storage.shelf);
    const snapshot = storage.snapshot();
    if (snapshot === undefined || stateMachine.applied >= machineIndexOf(snapshot.data)) {
      return storage.shelf?.migrate();
    }
    throw new FlotillaError("malformed", "they are older than the snapshot");
  } catch (cause) {
    const why = `they are damaged (${
      reasonOf(cause)
    }): move the node's files away, and it copies them from a peer`;
    throw new FlotillaError("malformed", `cannot use the logs in dataDir: ${why}`, { cause });
  }
}

/** Throws `malformed` if `storage` has a state or a command that this release cannot read. */
export function demandReadable(storage: RaftStorage): void {
  const snapshot = storage.snapshot();
  if (snapshot === undefined) return;
  try {
    ReplicatedState.restore(snapshot.data);
    for (const entry of storage.entries(snapshot.index + 1, storage.lastIndex() + 1, Infinity) ?? []) {
      if (entry.type !== "normal" || !hasUnknownCommand(entry.data)) continue;
      throw new FlotillaError("malformed", `entry ${entry.index} has an unknown command`);
    }
  } catch (cause) {
    const remedy = "start the release that wrote it, or move its files away to begin with an empty storage";
    const why = `it is damaged or has an unknown format (${reasonOf(cause)}): ${remedy}`;
    throw new FlotillaError("malformed", `cannot use Raft's storage in dataDir: ${why}`, { cause });
  }
}

/** Checks that `data` is a valid encoded state of the cluster `clusterId`. Returns the problem, if any. */
export function stateFault(data: Uint8Array, clusterId: string): string | undefined {
  try {
    return ReplicatedState.restore(data).clusterId === clusterId
      ? undefined
      : "its state belongs to another cluster";
  } catch (thrown) {
    return reasonOf(thrown);
  }
}
