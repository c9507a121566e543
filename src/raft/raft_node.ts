/**
 * A node's Raft component. This class connects the other parts of this folder: it passes messages between the
 * links and this node's `RaftMember`, and does the pending work at the end of each turn of the event loop.
 * README.md explains the parts.
 */
import type { Clock, Timer } from "../lib/clock.ts";
import { FlotillaError, notRunning, whyNotRunning } from "../lib/errors.ts";
import { Emitter } from "../lib/events.ts";
import { JOIN_MS_MAX, TIMER_MS_MAX } from "../lib/limits.ts";
import type { Logger } from "../lib/logger.ts";
import type { Random } from "../lib/random.ts";
import { asWarning, type Warning } from "../lib/warning.ts";
import { LULL } from "../peers/link/capabilities.ts";
import type { Lane, Links, LinkService, Session } from "../peers/link/contract.ts";
import { RAFT_PORT } from "../peers/link/ports.ts";
import type { StateMachine, StateMachineDraft, StateMachineHost } from "./state_machine.ts";
import { stateMachineHost } from "./state_machine_host.ts";
import type {
  NodeKnowledge,
  RaftEvents,
  RaftPart,
  RaftView,
  Recovered,
  ReplicatedMap,
  WaitOptions,
} from "./contract.ts";
import type { Message, SnapshotMessage } from "./core/types.ts";
import { LeaderDuties } from "./leader_duties.ts";
import { Lull } from "./lull.ts";
import { Proposer } from "./map/proposer.ts";
import { Reads } from "./map/reads.ts";
import { NodeReplicatedMap } from "./map/replicated_map.ts";
import type { CallContext } from "./map/waits.ts";
import { Watches } from "./map/watches.ts";
import { demandReadable, openStateMachine, type RaftMember } from "./member/member.ts";
import { Pulse } from "./member/pulse.ts";
import { patienceOf } from "./member/score.ts";
import { membersWithout, needsUpgrade, stateCapabilities } from "./membership/capabilities.ts";
import { CatchingUp } from "./membership/catching_up.ts";
import { FORK_WARNING } from "./membership/forks.ts";
import { Majority } from "./membership/majority.ts";
import { MemberRequests } from "./membership/member_requests.ts";
import { Membership, type MembershipHost } from "./membership/membership.ts";
import { Risks } from "./membership/risks.ts";
import { Roster } from "./membership/roster.ts";
import { RAFT_NODE_DEFAULTS, type RaftNodeOptions, type Ticks, ticksOf } from "./options.ts";
import type { Expectation } from "./peers/identity.ts";
import { LEARNER_PATIENCE, LearnerBeats } from "./peers/learner_beats.ts";
import { PeerTable } from "./peers/peer_table.ts";
import { Post } from "./peers/post.ts";
import { MARKS_CAPABILITY } from "./state/marks.ts";
import { decodeSnapshot } from "./storage/log_codec.ts";
import { DISK_WARNING, Reopening } from "./storage/reopening.ts";
import type { RaftStorage } from "./storage/storage.ts";
import type { Records } from "./witness/records.ts";
import { SharedWitness } from "./witness/shared_witness.ts";

export interface RaftNodeContext {
  readonly links: Pick<Links, "nodeId" | "incarnation" | "greeting" | "register" | "peer"> & {
    readonly refusal?: string | undefined;
  };
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly options?: Partial<RaftNodeOptions>;
  /**
   * Opens Raft's storage when the node starts. After a disk failure, it is called again with `hasFailed` set
   * to true.
   */
  readonly openStorage: (hasFailed: boolean, stopped?: AbortSignal) => RaftStorage | Promise<RaftStorage>;
  /** See `MapContext.checkWrite`. */
  readonly checkWrite?: ((action: string) => void) | undefined;
  /** Returns the path of a file with more committed entries, which this node would continue after a restart. */
  readonly newerFile?: ((clusterId: string, commit: number) => string | undefined) | undefined;
  /** Called when Raft stops, even if it has never opened its storage. */
  readonly stopped?: (() => void) | undefined;
  /**
   * Returns the nodes with which this node may form a cluster. Called repeatedly, because the list may
   * change.
   */
  readonly expected: () => Expectation;
  /**
   * Whether this node is still looking for running nodes. Meanwhile, it does not form a cluster by itself or by
   * `bootstrapExpect`, because one write to that cluster would keep it from joining an existing one. Default: false.
   */
  readonly isDiscovering?: (() => boolean) | undefined;
  /** See `MembershipContext.obstacleToFounding`. */
  readonly obstacleToFounding?: ((storage: RaftStorage) => string | undefined) | undefined;
  /** Returns the factor by which heartbeats and election timeouts are stretched under this leader. Default: 1. */
  readonly slowdown?: ((leaderId: string | null) => number) | undefined;
  /**
   * The witness that breaks ties in a two-node cluster. A string is the nodeId of a witness process. A
   * function opens a store, such as Redis, that holds the witness's state. Default: no witness.
   */
  readonly witness?: string | (() => Records) | undefined;
}

export class RaftNode implements LinkService, RaftPart {
  readonly nodeId: string;
  /** The replicated map. */
  readonly map: ReplicatedMap;
  readonly events: Emitter<RaftEvents>;
  readonly #stopped = new AbortController();
  #isOpening = false;
  readonly #context: RaftNodeContext;
  readonly #options: RaftNodeOptions;
  readonly #peers: PeerTable;
  readonly #post: Post;
  readonly #learnerBeats: LearnerBeats;
  readonly #membership: Membership;
  readonly #proposer: Proposer;
  readonly #reads: Reads;
  readonly #watches = new Watches((change) => this.events.emit("statechange", change));
  readonly #pulse: Pulse;
  readonly #lull: Lull;
  /** Half of the election timeout. */
  readonly #restTicks: number;
  readonly #roster: Roster;
  readonly #duties: LeaderDuties;
  readonly #requests: MemberRequests;
  readonly #majority: Majority;
  readonly #catchingUp: CatchingUp;
  readonly #risks: Risks;
  readonly #reopening: Reopening<RaftStorage>;
  #stateMachine: StateMachine | undefined;
  #witness: SharedWitness | undefined;
  #state: "new" | "running" | "stopped" = "new";
  /** The timer that runs the pending work at the end of this turn of the event loop. */
  #turn: Timer | undefined;
  /** The leader reported by the latest `leaderchange` event; `raftId` is 0 if there was no leader. */
  #leader = { raftId: 0, term: 0 };

  /** Registers this node with the links. Throws `invalid-option` if an option is invalid. */
  constructor(context: RaftNodeContext) {
    const { links, clock, random, logger } = context;
    this.#context = context;
    this.nodeId = links.nodeId;
    this.#options = { ...RAFT_NODE_DEFAULTS, ...context.options };
    const ticks = ticksOf(this.#options);
    this.events = new Emitter(logger);
    const peers = this.#peers = new PeerTable(clock);
    this.#learnerBeats = new LearnerBeats(this.#options.electionTimeoutMs);
    this.#post = new Post(RAFT_PORT, peers);
    this.#restTicks = Math.max(1, ticks.electionTicks >> 1);
    this.#pulse = this.#newPulse(ticks);
    links.greeting.capabilities.add(MARKS_CAPABILITY);
    const capabilities = (): string[] => stateCapabilities(links.greeting.capabilities);
    const membership = this.#membership = new Membership({
      capabilities,
      nodeId: this.nodeId,
      incarnation: links.incarnation,
      clock,
      random,
      logger,
      ticks,
      peers,
      post: this.#post,
      expected: () => context.expected(),
      hasWitnessProcess: typeof context.witness === "string",
      isDiscovering: context.isDiscovering,
      obstacleToFounding: context.obstacleToFounding,
      host: this.#membershipHost(),
    });
    this.#lull = new Lull({
      clock,
      peers,
      post: this.#post,
      holder: membership,
      isBusy: (member) => this.#isBusy(member),
      changed: () => this.#pulse.repace(),
    });
    const roster = this.#roster = new Roster({
      links,
      peers,
      membership,
      pulse: this.#pulse,
      witness: () => this.#witness,
    });
    const { voterReplaceAfterMs, proposalTimeoutMs, recoverAfterMs } = this.#options;
    this.#duties = new LeaderDuties({
      clock,
      random,
      peers,
      voterReplaceAfterMs,
      capabilities: () =>
        capabilities().filter((name) => name !== this.#stateMachine?.capability && name !== MARKS_CAPABILITY),
      roster,
      membership,
    });
    const calls: CallContext = {
      clock,
      random,
      // Adds the time for discovery, during which this node forms no cluster and so has no leader.
      timeoutMs: () =>
        Math.min(proposalTimeoutMs + (context.isDiscovering?.() === true ? JOIN_MS_MAX : 0), TIMER_MS_MAX),
      holder: membership,
      obstacle: () => this.#obstacle(),
      schedule: () => this.#stir(),
    };
    this.#proposer = new Proposer(calls);
    this.#reads = new Reads(calls);
    this.#requests = new MemberRequests({
      ...calls,
      peers,
      roster,
      giveUpWitness: (raftId) => this.#witness?.giveUp(raftId),
      askToLeave: () => membership.leave(),
    });
    this.#majority = new Majority({
      clock,
      logger,
      calls,
      recoverAfterMs,
      isCutOff: () => this.knowledge.isCutOff === true,
      newerFile: context.newerFile,
      links,
      peers,
      post: this.#post,
      reads: this.#reads,
      roster,
      membership,
    });
    this.#catchingUp = new CatchingUp(peers, membership, this.#majority);
    this.#risks = new Risks({ clock, logger, peers, voterReplaceAfterMs });
    this.map = new NodeReplicatedMap({
      logger,
      clock,
      stopped: this.#stopped.signal,
      processId: `${this.nodeId}/${links.incarnation}`,
      proposer: this.#proposer,
      reads: this.#reads,
      watches: this.#watches,
      holder: membership,
      checkWrite: context.checkWrite,
    });
    this.#reopening = new Reopening({
      clock,
      logger,
      events: this.events,
      open: async () => this.#checked(await context.openStorage(true)),
      use: (storage) => membership.open(storage),
    });
    links.register(RAFT_PORT, this);
  }

  /**
   * Opens the storage and starts Raft. Must be called before the links start. Rejects if `openStorage`
   * rejects, and with `malformed` if this release cannot read the storage's content.
   */
  async start(): Promise<void> {
    if (this.#state !== "new") {
      throw new FlotillaError("not-running", "cannot start Raft: it can be started only once");
    }
    this.#state = "running";
    this.#isOpening = true;
    const storage = await this.#context.openStorage(false, this.#stopped.signal);
    this.#isOpening = false;
    if (this.#isStopped()) return storage.close();
    if (this.#stateMachine !== undefined && storage.durable && storage.shelf === undefined) {
      this.#context.links.greeting.capabilities.delete(this.#stateMachine.capability);
      this.#stateMachine = undefined;
    }
    this.#membership.open(this.#checked(storage));
    if (this.#context.witness !== undefined) this.#useWitness(this.#context.witness);
    this.#pulse.start();
    this.#schedule();
  }

  /** Loads the state machine, and returns `storage`. Closes it and throws `malformed` if its content cannot be used. */
  #checked(storage: RaftStorage): RaftStorage {
    try {
      demandReadable(storage);
      if (this.#stateMachine !== undefined) openStateMachine(this.#stateMachine, storage);
      return storage;
    } catch (thrown) {
      storage.close();
      throw thrown;
    }
  }

  attach(stateMachine: StateMachine): StateMachineHost {
    this.#stateMachine = stateMachine;
    this.#context.links.greeting.capabilities.add(stateMachine.capability);
    return stateMachineHost({
      capability: stateMachine.capability,
      voterReplaceAfterMs: this.#options.voterReplaceAfterMs,
      membership: this.#membership,
      peers: this.#peers,
      proposer: this.#proposer,
      reads: this.#reads,
      isRunning: () => this.#state === "running" && this.#stateMachine === stateMachine,
      lacksMajority: () => this.#roster.lacksMajority(),
      obstacle: () => this.#obstacle(),
      demandCapability: (capability, action) => this.demandCapability(capability, action),
    });
  }

  #useWitness(witness: string | (() => Records)): void {
    this.#witness = new SharedWitness({
      ...this.#context,
      witness,
      peers: this.#peers,
      post: this.#post,
      holder: this.#membership,
      schedule: () => this.#schedule(),
    });
  }

  /**
   * Rejects all pending calls and closes the storage. Pending writes reject with `timeout` if they were
   * already proposed, and otherwise with `no-leader`. Other calls reject with `not-running`. Calling `stop()`
   * again does nothing.
   */
  stop(): void {
    if (this.#state === "stopped") return;
    this.#state = "stopped";
    this.#leader = { raftId: 0, term: 0 };
    this.#pulse.stop();
    this.#reopening.stop();
    this.#turn?.cancel();
    this.#proposer.stop("this node has stopped");
    this.#reads.stop("this node has stopped");
    this.#requests.stop("this node has stopped");
    this.#majority.stop("this node has stopped");
    this.#watches.stop();
    this.#stopped.abort();
    this.#witness?.close();
    this.#membership.close();
    this.#context.stopped?.();
  }

  // --- View ---

  get knowledge(): NodeKnowledge {
    return this.#roster.knowledge;
  }

  set knowledge(knowledge: NodeKnowledge) {
    this.#roster.knowledge = knowledge;
  }

  get isLeader(): boolean {
    return this.#state !== "stopped" && this.#membership.active?.leads === true;
  }

  get leaderId(): string | null {
    return this.#leader.raftId === 0 ? null : this.#roster.nodeOf(this.#leader.raftId) ?? null;
  }

  get term(): number {
    return this.#membership.member?.raw.status().term ?? 0;
  }

  get warning(): Warning | undefined {
    if (this.#reopening.fault !== null) return asWarning(DISK_WARNING);
    if (this.#membership.forks.isLeftBehind) return asWarning(FORK_WARNING);
    if (this.#membership.isSuspended) {
      return asWarning("this node takes no part in the shared state; its log says why");
    }
    return this.#majority.isLost ? this.#majority.warning : this.#risks.warning;
  }

  get isOpening(): boolean {
    return this.#isOpening;
  }

  get isDiscovering(): boolean {
    return this.#membership.awaitsIdentity;
  }

  get isStray(): boolean {
    return this.#membership.isStray;
  }

  get isCatchingUp(): boolean {
    return this.#catchingUp.check();
  }

  view(): RaftView {
    const { active } = this.#membership;
    const reason = this.#obstacle() ?? null;
    const { term = null, commit: commitIndex = null } = active?.raw.status() ?? {};
    return {
      role: this.#state === "stopped" ? null : active?.role ?? null,
      leaderId: this.leaderId,
      term,
      commitIndex,
      status: reason === null ? "on" : "off",
      reason,
      storageFault: this.#reopening.fault,
      members: this.#roster.members(),
    };
  }

  // --- Requests ---

  /**
   * Hands the leadership to `nodeId`, or by default to another connected voter. If this node leads, the
   * default is the voter with the longest log. Resolves when the chosen node leads. Rejects with `not-found`
   * if there is no such voter. May also reject with `no-leader`, `timeout`, `aborted` or `not-running`.
   */
  async transferLeadership(nodeId?: string, options: WaitOptions = {}): Promise<void> {
    await this.#requests.transferLeadership(nodeId, options);
  }

  /**
   * Removes a node from the cluster. The node can join again when it is restarted. Rejects with `not-found`,
   * `no-leader`, `timeout`, `aborted` or `not-running`.
   */
  async removeNode(nodeId: string, options: WaitOptions = {}): Promise<void> {
    await this.#requests.removeNode(nodeId, options);
  }

  /** See `Cluster.recover()`. */
  async recover(options: WaitOptions = {}): Promise<Recovered> {
    if (this.#state === "new") throw notRunning("recover the cluster", true);
    return await this.#majority.recover(options);
  }

  /**
   * Throws `unsupported`, and names the nodes that must be upgraded, unless the cluster has enabled `capability`. Call
   * this before proposing a command that needs it. `action` completes "cannot …" in the error.
   */
  demandCapability(capability: string, action: string): void {
    const { member } = this.#membership;
    if (member?.state.capabilities.has(capability) === true) return;
    throw needsUpgrade(action, member === undefined ? [] : membersWithout(capability, member, this.#peers));
  }

  beginToStop(): void {
    this.#lull.stir();
    this.#membership.beginToStop();
  }

  endWrites(): boolean {
    this.#membership.endWrites();
    return !this.#requests.isNeededForLastWrites();
  }

  /**
   * Prepares the cluster for this node's shutdown by handing over leadership. A node without disk storage is
   * also removed from the cluster, because it will return as a new member. The last voter is never removed.
   * A node with a disk gives up its vote if the nodes that stay would otherwise have no majority.
   * Takes at most four seconds and never rejects.
   */
  async leave(): Promise<void> {
    this.beginToStop();
    this.#membership.endWrites();
    await this.#requests.leave();
  }

  // --- Events of the links ---

  up(session: Session): void {
    this.#peers.up(session);
    this.#membership.introduce(session);
    this.#stir();
  }

  greeted(session: Session): void {
    if (this.#membership.sharesMarks(session)) this.#membership.introduce(session);
  }

  down(session: Session): void {
    this.#post.down(session, this.#membership.member?.raw);
    this.#witness?.link?.down(session.nodeId);
    this.#membership.down(session.nodeId);
    this.#stir();
  }

  /** Handles a frame from a peer. Throws `malformed` if it is invalid. */
  frame(session: Session, _lane: Lane, payload: Uint8Array<ArrayBuffer>): void {
    const frame = this.#post.receive(session, payload);
    if (frame === undefined || this.#state !== "running") return;
    if (frame.kind === "lull") return this.#lull.offered(session, frame.term);
    // Scores change all the time. For each change that matters, the peer stirs by itself.
    if (frame.kind !== "identity") this.#lull.stir();
    if (frame.kind === "message") this.#message(session, frame.clusterId, this.#post.open(frame.message));
    else if (frame.kind === "snapshot-taken") {
      this.#post.snapshotTaken(session, frame.raftId, this.#membership.member?.raw);
    } else if (frame.kind === "record") this.#witness?.link?.answered(session.nodeId, frame);
    else this.#membership.frame(session, frame);
    const early = frame.kind === "identity" ? this.#membership.forks.takeEarly(session) : undefined;
    if (early !== undefined) this.#message(...early);
    this.#schedule();
  }

  writable(): void {
    this.#post.writable();
  }

  /** Handles a datagram from a peer. Throws `malformed` if it is invalid. */
  datagram(session: Session, payload: Uint8Array<ArrayBuffer>): void {
    const { clusterId, message } = this.#post.openDatagram(payload);
    this.#message(session, clusterId, message);
  }

  #message(session: Session, clusterId: string, message: Message): void {
    if (this.#state !== "running" || this.#peers.lacks(session).length > 0) return;
    const { active } = this.#membership;
    // Although peers are authenticated, a message is accepted only if `from` is the peer's own raftId.
    const isGenuine = this.#peers.identity(session)?.raftId === message.from;
    if (
      isGenuine && active?.state.clusterId === clusterId &&
      this.#membership.forks.admits(session, clusterId, message)
    ) {
      this.#lull.received(message);
      if (
        message.type === "snapshot" && this.#stateMachine !== undefined &&
        active.needsStateMachineFor(message.snapshot)
      ) {
        const install = (draft: StateMachineDraft | undefined): boolean =>
          this.#install(session, active, message, draft);
        return this.#membership.fetch.start(this.#stateMachine, session, install);
      }
      active.step(message);
      this.#restIfLed(active, message);
    }
    this.#schedule();
    if (message.type !== "snapshot") return;
    // Installs the snapshot now, before any further message is handled.
    this.#work();
    this.#snapshotTaken(session, message);
  }

  /** While the leader is heard, a follower needs no timer for half of its election timeout. */
  #restIfLed(active: RaftMember, { type, from, term }: Message): void {
    if ((type !== "heartbeat" && type !== "append") || from !== this.#leader.raftId) return;
    const isLearner = this.#isLedLearner;
    if (term !== active.raw.status().term || !(isLearner || this.#mayVotersDoze)) return;
    this.#pulse.skip();
    if (type === "heartbeat") this.#pulse.rest(this.#restTicks * (isLearner ? LEARNER_PATIENCE : 1));
  }

  /** Installs the snapshot of a fetched state machine, in place of the older one in `message`. Returns whether it did. */
  #install(
    session: Session,
    member: RaftMember,
    message: SnapshotMessage,
    draft?: StateMachineDraft,
  ): boolean {
    const isWanted = draft !== undefined && this.#state === "running" && this.#membership.active === member;
    try {
      return isWanted && member.install({ ...message, snapshot: decodeSnapshot(draft.snapshot) }, draft);
    } finally {
      this.#snapshotTaken(session, message);
      this.#schedule();
    }
  }

  /** The leader sends no entries until it gets this frame. If the snapshot was not installed, it sends another one. */
  #snapshotTaken(session: Session, { to, snapshot }: SnapshotMessage): void {
    this.#post.frame(session, { kind: "snapshot-taken", raftId: to, index: snapshot.index });
  }

  // --- Work ---

  /** Like `#schedule()`, for work that ends a lull. */
  #stir(): void {
    this.#lull.stir();
    this.#schedule();
  }

  /** Makes the node do all pending work together at the end of this turn of the event loop. */
  #schedule(): void {
    if (this.#turn !== undefined || this.#state !== "running") return;
    this.#turn = this.#context.clock.timer(0, () => {
      this.#turn = undefined;
      this.#membership.look();
      this.#proposer.flush();
      this.#reads.flush();
      this.#work();
    });
  }

  #work(): void {
    const { active } = this.#membership;
    if (active === undefined) return;
    try {
      active.work();
    } catch (thrown) {
      return this.#membership.storageFailed(thrown);
    }
    this.#reads.applied();
    this.#watches.wake();
    this.#noticeLeader(active);
  }

  #noticeLeader(active: RaftMember): void {
    const { softState: { lead }, term } = active.raw.status();
    const before = this.#leader;
    if (lead === before.raftId && (lead === 0 || term === before.term)) return;
    this.#leader = { raftId: lead, term };
    this.#duties.reset();
    if (lead !== 0) {
      this.#membership.leaderChanged();
      this.#proposer.leaderChanged();
      this.#reads.leaderChanged();
    }
    this.#context.logger.info("the leader changed", { leader: this.leaderId, term });
    this.events.emit("leaderchange", { leaderId: this.leaderId, term });
    this.#stir();
  }

  #newPulse({ tickMs, heartbeatTicks }: Ticks): Pulse {
    let dueTicks = 0;
    return new Pulse({
      clock: this.#context.clock,
      tickMs,
      ticksMax: this.#restTicks,
      dozeTicks: () =>
        this.#isLedLearner ? Infinity : this.isLeader && this.#mayVotersDoze ? heartbeatTicks : 1,
      lullTicks: () => !this.#lull.isOn ? undefined : this.isLeader ? heartbeatTicks : 0,
      tick: (count) => {
        const { active } = this.#membership;
        if (active === undefined) return;
        dueTicks += count / (this.#context.slowdown?.(this.leaderId) ?? 1) /
          (this.#isLedLearner ? LEARNER_PATIENCE : 1);
        for (; dueTicks >= 1; dueTicks--) active.raw.tick();
        this.#work();
      },
      beat: () => this.#beat(),
    });
  }

  get #isLedLearner(): boolean {
    return this.#leader.raftId !== 0 && this.#membership.active?.role === "learner";
  }

  /** Two voters compare how late their timers fire (member/score.ts), so these must run alike on both. */
  get #mayVotersDoze(): boolean {
    return this.#membership.active?.dataVoters.length !== 2;
  }

  #beat(): void {
    const { electionTimeoutMs } = this.#options;
    this.#membership.beat();
    this.#majority.beat();
    this.#proposer.retry(electionTimeoutMs);
    this.#reads.retry(electionTimeoutMs);
    const { active } = this.#membership;
    this.#risks.beat(active, this.#roster.hasWitness);
    if (active?.leads === true) this.#duties.attend(active);
    this.#stateMachine?.beat(active?.leads === true);
    this.#lull.beat();
    this.#schedule();
  }

  /** Leases and witnesses are timed by the usual beats and heartbeats. */
  #isBusy({ state }: RaftMember): boolean {
    const [lease] = state.leases();
    return !this.#context.links.greeting.capabilities.has(LULL) || this.#witness !== undefined ||
      lease !== undefined || this.#stateMachine?.isBusy === true;
  }

  // --- What the member calls ---

  #membershipHost(): MembershipHost {
    const restored = (): void => {
      const { member } = this.#membership;
      if (member !== undefined) this.#watches.restored(member.state);
      this.#requireCapabilities();
      this.#schedule();
    };
    return {
      stateMachine: () => this.#stateMachine,
      send: (message) => this.#send(message),
      flush: (to) => this.#peers.byRaftId(to)?.session.flush?.(),
      applied: (applied) => {
        this.#lull.stir();
        this.#proposer.applied(applied);
        if (applied.change !== undefined) this.#watches.changed(applied.change);
        const kind = applied.envelope?.command.kind;
        if (kind === "enable" || kind === "mark") this.#requireCapabilities();
      },
      restored,
      readable: (context, index) => this.#reads.readable(context, index),
      patience: () => patienceOf(this.#membership.member?.dataVoters.length ?? 0, this.#roster.score()),
      describe: (nodeId) => this.knowledge.describe(nodeId),
      score: () => this.#roster.score(),
      nodesToReform: (member, hadLeader) => this.#witness?.nodesToReform(member, hadLeader) ?? 0,
      lacksMajority: () => this.#roster.lacksMajority(),
      awaited: () => this.#roster.awaited(),
      isCatchingUp: () => this.isCatchingUp,
      firstEntry: (term) => this.#duties.firstEntry(this.#membership.member as RaftMember, term),
      marked: () => this.#membership.announce(),
      storageSetAside: () => void this.#openAnew(),
      left: (reason) => this.#left(reason),
      storageFailed: (reason) => this.#reopening.start(reason),
      schedule: () => this.#schedule(),
    };
  }

  async #openAnew(): Promise<void> {
    try {
      const storage = await this.#context.openStorage(false);
      if (this.#isStopped()) storage.close();
      else this.#membership.open(this.#checked(storage));
    } catch (thrown) {
      this.#membership.storageFailed(thrown);
    }
  }

  #requireCapabilities(): void {
    this.#peers.require(this.#membership.member?.state.capabilities ?? new Set());
  }

  #send(message: Message): void {
    const { member } = this.#membership;
    this.#lull.sent(message);
    if (member === undefined || this.#witness?.takes(member, message) === true) return;
    if (message.type === "heartbeat" && !this.#lull.isOn && !member.voters.includes(message.to)) {
      const { to, commit } = message, isUpToDate = commit === member.storage.lastIndex();
      if (isUpToDate && !this.#learnerBeats.isDue(to, commit, this.#context.clock.now())) return;
    }
    this.#post.message(member.state.clusterId, message, member.raw);
  }

  #left(reason: string): void {
    this.#proposer.reset(reason);
    this.#reads.reset(reason);
    if (this.#leader.raftId === 0) return;
    this.#leader = { raftId: 0, term: 0 };
    this.events.emit("leaderchange", { leaderId: null, term: 0 });
  }

  /** Returns the reason why no leader is available; undefined if one is. */
  #obstacle(): string | undefined {
    if (this.#state !== "running") return whyNotRunning(this.#state === "new");
    const obstacle = this.#membership.obstacle() ??
      (this.#leader.raftId === 0 ? this.#roster.whyNoLeader() : undefined);
    if (obstacle === undefined || !this.#majority.isLost) return obstacle;
    return `${obstacle}; ${this.#majority.warning}`;
  }

  #isStopped(): boolean {
    return this.#state === "stopped";
  }
}
