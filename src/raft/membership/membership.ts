/**
 * This node's membership in a cluster. A node starts without a cluster. It forms one with other nodes, or is
 * welcomed into an existing one, and remains a member until the cluster tells it that it was removed.
 */
import type { Clock } from "../../lib/clock.ts";
import { FlotillaError, reasonOf } from "../../lib/errors.ts";
import type { Logger } from "../../lib/logger.ts";
import type { Random } from "../../lib/random.ts";
import type { Session } from "../../peers/link/contract.ts";
import type { StateMachine, StateMachineDraft } from "../state_machine.ts";
import type { RaftId, Snapshot } from "../core/types.ts";
import { StateMachineFetch } from "../member/state_machine_fetch.ts";
import { machineIndexOf, type MemberHolder, type MemberHost, RaftMember } from "../member/member.ts";
import type { Ticks } from "../options.ts";
import type { Plan, RaftFrame } from "../peers/frames.ts";
import { type Expectation, gistOf, type Identity } from "../peers/identity.ts";
import type { PeerTable } from "../peers/peer_table.ts";
import type { Post } from "../peers/post.ts";
import type { MemberRecord } from "../state/commands.ts";
import { MARKS_CAPABILITY } from "../state/marks.ts";
import type { RaftStorage } from "../storage/storage.ts";
import { compareEnds, endOf, judgeMember, judgeNewcomer, type MemberScene, type Scene } from "./formation.ts";
import { ForkWatch } from "./fork_watch.ts";
import { FORK_WARNING } from "./forks.ts";
import { ageOf, Founder } from "./founder.ts";
import { foundingSnapshot } from "./founding_snapshot.ts";
import { Invitations, readWelcome, whyRetired } from "./invitations.ts";
import type { Retirement } from "./errands.ts";
import { meetings, twinOf, YOUNG_MS } from "./strangers.ts";

/** The smallest change of this node's score that is announced. */
const SCORE_STEP = 5;

/** How often a coordinator resends its plan: once per this many calls of `beat()`. */
const REMIND_BEATS = 5;
/** How long a request to recover the cluster is valid, in ms. It is repeated while it is wanted. */
const RECOVERY_MS = 2_000;

/** The callbacks that a node provides to `Membership`. */
export interface MembershipHost extends MemberHost {
  describe(nodeId: string): { readonly publicUrl: string | null; readonly draining: boolean };
  /** How suitable this node is as leader, from 0 to 100. */
  score(): number;
  /**
   * The minimum number of connected nodes required to re-form the cluster (see `Identity.nodesToReform`).
   * `hadLeader`: whether `member` has seen a leader since this node started.
   */
  nodesToReform(member: RaftMember, hadLeader: boolean): number;
  /** See `Roster.lacksMajority()`. */
  lacksMajority(): boolean;
  /** See `Roster.awaited()`. */
  awaited(): readonly string[];
  isCatchingUp(): boolean;
  /** Called when the storage was set aside. The host must open a new one and pass it to `Membership.open()`. */
  storageSetAside(): void;
  /** Called when this node has left its cluster, or can no longer take part in it. */
  left(reason: string): void;
  /** Called when the disk has failed. The host must reopen the storage and pass it to `Membership.open()`. */
  storageFailed(reason: string): void;
  /** Makes the node do its pending work at the end of this turn of the event loop. */
  schedule(): void;
}

export interface MembershipContext {
  readonly nodeId: string;
  readonly incarnation: string;
  /** This node's capabilities of the replicated state. */
  readonly capabilities: () => readonly string[];
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly ticks: Ticks;
  readonly peers: PeerTable;
  readonly post: Pick<Post, "frame">;
  /** The nodes with which this node may form a cluster. */
  readonly expected: () => Expectation;
  /** Whether the cluster has a witness process, whose address may be in the node lists. */
  readonly hasWitnessProcess: boolean;
  /** Whether this node is still looking for running nodes. */
  readonly isDiscovering: (() => boolean) | undefined;
  /** Says why this node must not be a founder of a new, empty cluster. Returns undefined if it may. */
  readonly obstacleToFounding: ((storage: RaftStorage) => string | undefined) | undefined;
  readonly host: MembershipHost;
}

export class Membership implements MemberHolder {
  readonly fetch: StateMachineFetch;
  readonly forks: ForkWatch;
  readonly #context: MembershipContext;
  readonly #founder: Founder;
  readonly #invitations: Invitations;
  #storage: RaftStorage | undefined;
  #member: RaftMember | undefined;
  /**
   * Why this node has stopped taking part in Raft, or undefined if it has not. The suspension lasts until the
   * node restarts or reopens its storage.
   */
  #suspended: string | undefined;
  /** Whether this node was removed from its cluster while it was running. */
  #removed = false;
  /** Whether this node has asked the leader to remove it, because it is about to stop. */
  #leaving = false;
  #isStopping = false;
  #hasEndedWrites = false;
  /** Whether this node has seen a leader since it started. */
  #hadLeader = false;
  #announcedScore = 0;
  /** Why this node has no cluster. */
  #reason = "Raft has not started";
  /** The identity that was last sent to the peers, as JSON. */
  #announced = "";
  #beats = 0;
  /**
   * Cluster ids of the peers in unrelated clusters, by nodeId. Prevents logging the same error repeatedly.
   */
  readonly #strangers = new Map<string, string>();
  /** Whether something may have changed since `look()` was last called. */
  #hasNews = true;
  /** Until when this node may re-form its cluster without a majority. */
  #recoverUntil = -Infinity;
  #wouldFoundBesideData = false;

  constructor(context: MembershipContext) {
    this.#context = context;
    const { nodeId, clock, random, logger } = context;
    this.#founder = new Founder({
      nodeId,
      clock,
      random,
      logger,
      scene: () => this.#scene(),
      send: (to, frame) => this.#send(to, frame),
      form: (plan) => this.#form(plan),
    });
    this.fetch = new StateMachineFetch(logger, (thrown) => this.storageFailed(thrown));
    this.forks = new ForkWatch(this, context);
    this.#invitations = new Invitations(this, context);
  }

  get member(): RaftMember | undefined {
    return this.#member;
  }

  get active(): RaftMember | undefined {
    return this.#suspended === undefined && !this.#founder.frozen ? this.#member : undefined;
  }

  get isSuspended(): boolean {
    return this.#suspended !== undefined;
  }

  get isInactive(): boolean {
    return this.#removed || this.isSuspended;
  }

  /** Whether a peer is about to say which cluster it belongs to. */
  get awaitsIdentity(): boolean {
    return [...this.#context.peers.values()].some(({ session, identity }) =>
      identity === undefined && this.sharesMarks(session)
    );
  }

  /** Whether this node has found no cluster to join, and its folder has the data of one. It fails unless that changes. */
  get isStray(): boolean {
    return this.#member === undefined && this.#wouldFoundBesideData;
  }

  sharesMarks({ capabilities }: Session): boolean {
    return capabilities.has(MARKS_CAPABILITY) && this.#context.capabilities().includes(MARKS_CAPABILITY);
  }

  /** Explains why this node does not take part in a cluster; undefined if it does. */
  obstacle(): string | undefined {
    if (this.#suspended !== undefined) return this.#suspended;
    if (this.forks.isLeftBehind) return FORK_WARNING;
    return this.#member === undefined || this.#founder.frozen ? this.#reason : undefined;
  }

  /**
   * Begins to use `storage`. Called when the node starts, and again after `MembershipHost.storageFailed()`.
   */
  open(storage: RaftStorage): void {
    const isFirst = this.#announced === "";
    this.#storage = storage;
    this.#member = this.#suspended = undefined;
    if (storage.clusterId !== undefined) this.#enter(storage);
    if (isFirst) this.#announced = gistOf(this.identity());
    else this.announce();
  }

  close(): void {
    this.#storage?.close();
  }

  identity(): Identity {
    const { expected, host, clock } = this.#context;
    const storage = this.#storage, member = this.#member;
    const lastIndex = storage?.lastIndex() ?? 0;
    const state = member?.state;
    return {
      raftId: storage?.raftId ?? 1,
      clusterId: storage?.clusterId ?? null,
      lineage: state?.lineage ?? [],
      lastTerm: storage?.term(lastIndex) ?? 0,
      lastIndex,
      members: member === undefined ? 0 : member.members.length,
      hasData: member?.hasData ?? false,
      hasLeader: this.active?.hasLeader ?? false,
      inactive: this.isInactive,
      leaving: this.#leaving,
      nodesToReform: member === undefined ? 0 : host.nodesToReform(member, this.#hadLeader),
      expects: expected(),
      score: this.#scoreToAnnounce(),
      standing: {
        hasDisk: storage?.durable === true,
        isStopping: this.#isStopping,
        isCatchingUp: host.isCatchingUp(),
        isYoung: state !== undefined && ageOf(state.clusterId, clock.wallTime()) < YOUNG_MS,
        awaited: host.awaited(),
        commit: member?.storedCommit ?? 0,
        marks: member?.marks ?? [],
      },
      ...this.#isStopping && !this.#hasEndedWrites && { hasLastWrites: true },
    };
  }

  /** Each change of the score is sent to all peers. So small changes are ignored, and so are all that nobody uses. */
  #scoreToAnnounce(): number {
    const score = this.#member?.dataVoters.length === 2 ? this.#context.host.score() : this.#announcedScore;
    if (Math.abs(score - this.#announcedScore) >= SCORE_STEP) this.#announcedScore = score;
    return this.#announcedScore;
  }

  /** Sends this node's identity to a peer that has just connected. */
  introduce(session: Session): void {
    if (this.#storage !== undefined) {
      this.#context.post.frame(session, { kind: "identity", identity: this.identity() });
    }
  }

  down(nodeId: string): void {
    this.#hasNews = true;
    this.#strangers.delete(nodeId);
    this.#founder.down(nodeId);
  }

  frame(session: Session, frame: RaftFrame): void {
    const { nodeId } = session;
    this.#hasNews = true;
    if (frame.kind !== "identity" && this.#context.peers.get(nodeId)?.hasDiverged === true) return;
    switch (frame.kind) {
      case "identity":
        this.#identified(session, frame.identity);
        break;
      case "recover":
        this.allowRecovery();
        break;
      case "propose":
        // The coordinator repeats its plan, so this node can agree after it has ruled out a running cluster.
        if (frame.plan.from === null && this.#context.isDiscovering?.() === true) break;
        if (frame.plan.from === null && this.#member === undefined && this.#isKeptFromFounding()) break;
        if (this.#suspended === undefined) this.#founder.asked(nodeId, frame.plan);
        break;
      case "agree":
        this.#founder.agreed(nodeId, frame.clusterId);
        break;
      case "withdraw":
        this.#founder.withdrawn(nodeId, frame.clusterId);
        break;
      case "welcome":
        this.#welcomed(session, frame);
        break;
      case "retire":
        this.#retired(nodeId, frame);
        break;
    }
  }

  /**
   * Forms, re-forms or leaves a cluster if that is necessary. Does nothing if nothing has changed since the
   * last call.
   */
  look(): void {
    if (!this.#hasNews) return;
    this.#hasNews = false;
    if (this.#storage === undefined || this.#suspended !== undefined || this.#removed) return;
    if (
      this.#yieldsToFork() || this.#yieldsToTwin() ||
      (this.#member !== undefined && this.#yieldsToStrangers())
    ) return;
    const scene = this.#scene();
    const verdict = "voters" in scene
      ? judgeMember(scene)
      : judgeNewcomer(scene, this.#context.hasWitnessProcess);
    const wouldFound = verdict.kind === "form" && !("voters" in scene);
    this.#wouldFoundBesideData = wouldFound && this.#storage.occupant?.() !== undefined;
    const isCounting = !("voters" in scene) && scene.own.expects.kind === "count";
    const mayOverlookCluster = verdict.kind === "form" && (isCounting || verdict.members.length === 1);
    if (mayOverlookCluster && this.#context.isDiscovering?.() === true) {
      this.#reason = "this node is still looking for running nodes";
      return;
    }
    if (wouldFound && this.#isKeptFromFounding()) return;
    if (verdict.kind === "wait" && verdict.reason !== this.#reason) {
      this.#reason = verdict.reason;
      this.#context.logger[verdict.refused ? "error" : "info"]("this node has no cluster", {
        reason: verdict.reason,
      });
    }
    if (verdict.kind === "form") this.#reason = "the nodes are agreeing on forming the cluster";
    this.#founder.follow(verdict);
  }

  #isKeptFromFounding(): boolean {
    const reason = this.#storage && this.#context.obstacleToFounding?.(this.#storage);
    if (reason === undefined) return false;
    if (reason !== this.#reason) this.#context.logger.warn("this node has no cluster", { reason });
    this.#reason = reason;
    return true;
  }

  beat(): void {
    this.#hasNews = true;
    if (this.#beats++ % REMIND_BEATS === 0) this.#founder.remind();
    this.#invitations.tell();
    const identity = this.identity();
    const told = gistOf(identity);
    if (told === this.#announced) return;
    this.#sendIdentity(told, identity);
  }

  /** Lets this node re-form its cluster with the connected members, if they have no majority. */
  allowRecovery(): void {
    this.#recoverUntil = this.#context.clock.now() + RECOVERY_MS;
    this.#hasNews = true;
  }

  leaderChanged(): void {
    this.#hadLeader = true;
  }

  /** Tells the peers that this node has begun to shut down. */
  beginToStop(): void {
    this.#isStopping = true;
    this.announce();
  }

  /** Tells the peers that this node's shutdown needs their votes no longer. */
  endWrites(): void {
    if (this.#hasEndedWrites) return;
    this.#hasEndedWrites = true;
    this.announce();
  }

  /** Asks the leader to remove this node from the cluster before the node shuts down. */
  leave(): void {
    this.#leaving = true;
    this.announce();
  }

  /** Tells the peer `nodeId` that the cluster has accepted it as a member. */
  welcome(nodeId: string): void {
    this.#invitations.welcome(nodeId);
  }

  /** Tells a peer that its raftId is not a member any more. */
  retire(retirement: Retirement): void {
    this.#invitations.retire(retirement);
  }

  /** Stops taking part in Raft until the node restarts or reopens its storage. */
  suspend(reason: string): void {
    if (this.#suspended !== undefined) return;
    this.#suspended = reason;
    this.#founder.reset();
    this.#context.logger.error("this node no longer takes part in Raft", { reason });
    this.#context.host.left(reason);
  }

  /**
   * Suspends Raft on this node after the storage or the state has thrown an error. If the error is `storage-failed`, also
   * closes the storage so that the node can reopen it. The closed storage still serves reads from memory.
   */
  storageFailed(thrown: unknown): void {
    if (thrown instanceof FlotillaError && thrown.code === "unsupported") return this.suspend(thrown.message);
    const reason = `its storage failed: ${reasonOf(thrown)}`;
    this.suspend(reason);
    if (!(thrown instanceof FlotillaError) || thrown.code !== "storage-failed") return;
    this.#storage?.close();
    this.#context.host.storageFailed(reason);
  }

  #identified(session: Session, identity: Identity): void {
    // The peer sent this before it knew this node's capabilities, and repeats it in full.
    if (identity.standing === undefined && this.sharesMarks(session)) return;
    const { peers, logger } = this.#context, lacks = peers.lacks(session).join(", ");
    if (lacks !== "" && peers.identity(session) === undefined) {
      const fields = { peer: session.nodeId, lacks };
      logger.error("a peer of an older release cannot take part in the shared state: upgrade it", fields);
    }
    peers.identified(session, identity, this.forks.hasDivergedFrom(identity));
  }

  #yieldsToFork(): boolean {
    const fork = this.forks.look();
    if (fork?.own === "dissolve") this.#giveWay(fork.reason);
    else if (fork !== undefined) this.suspend(fork.reason);
    return fork !== undefined;
  }

  /**
   * Handles a `welcome` frame, which tells this node that it has been added to the sender's cluster. If the cluster
   * has a state machine, fetches it first, and is called again with the `draft`. Returns whether this node has joined.
   */
  #welcomed(session: Session, frame: RaftFrame & { kind: "welcome" }, draft?: StateMachineDraft): boolean {
    const storage = this.#storage, { nodeId } = session, stateMachine = this.#context.host.stateMachine();
    if (storage === undefined || !this.#founder.mayJoin(frame.clusterId)) return false;
    // After its removal from a cluster, this node ignores `welcome` frames until it restarts. The exception
    // is a welcome to a new cluster that this node has agreed to form.
    if (this.#removed && !this.#founder.agreedTo(frame.clusterId)) return false;
    if (storage.clusterId === frame.clusterId || this.#suspended !== undefined) return false;
    let snapshot: Snapshot;
    try {
      snapshot = readWelcome(frame, storage.raftId);
    } catch (thrown) {
      this.#context.logger.warn("ignored an invalid welcome", { from: nodeId, reason: reasonOf(thrown) });
      return false;
    }
    if (storage.clusterId !== undefined) {
      // This node switches only to a cluster that was re-formed from its current cluster. In addition, the
      // received snapshot must be at least as up to date as this node's log.
      const ours = endOf(this.identity()), theirs = { term: snapshot.term, index: snapshot.index };
      if (!frame.lineage.includes(storage.clusterId) || compareEnds(ours, theirs) > 0) return false;
    }
    if (stateMachine !== undefined && draft === undefined && machineIndexOf(snapshot.data) > 0) {
      const join = (fetched: StateMachineDraft | undefined): boolean =>
        fetched !== undefined && this.#welcomed(session, { ...frame, snapshot: fetched.snapshot }, fetched);
      this.fetch.start(stateMachine, session, join);
      return false;
    }
    this.#begin(
      frame.clusterId,
      snapshot,
      () => draft === undefined ? stateMachine?.clear() : draft.install(),
    );
    if (this.#suspended === undefined) {
      this.#context.logger.info("joined a cluster", { cluster: frame.clusterId, by: nodeId });
    }
    return true;
  }

  /** Handles a `retire` frame, which says that this node's raftId is not a member any more. */
  #retired(nodeId: string, frame: RaftFrame & { kind: "retire" }): void {
    const { clusterId, lineage, raftId, index, again } = frame;
    const storage = this.#storage;
    if (storage === undefined || raftId !== storage.raftId || this.#suspended !== undefined) return;
    const own = storage.clusterId, member = this.#member;
    if (own === undefined) {
      // This node never finished joining: the leader added its raftId, lost contact with the node and removed
      // the raftId again. A removed raftId cannot rejoin, so the node needs a new one.
      if (again && this.#founder.free) this.#startOver("the cluster had already removed its raftId");
      return;
    }
    if (own !== clusterId && !lineage.includes(own)) return;
    // A cluster that was recovered from an empty copy gives way to this node instead (strangers.ts).
    const isSenderEmpty = this.#context.peers.get(nodeId)?.identity?.hasData !== true;
    if (own !== clusterId && isSenderEmpty && member?.hasData === true) return;
    // The `retire` frame may come from a deposed leader. The frame is outdated if this node has applied at
    // least as many entries as the sender and is still a member.
    if (own === clusterId && member?.members.includes(raftId) === true && member.applied >= index) return;
    // A removed node must restart before it rejoins. If this process has never seen a leader, the node has
    // probably restarted since its removal, so it need not restart again.
    this.#removed ||= this.#hadLeader && !again;
    const reason = whyRetired(own, frame, this.#hadLeader);
    if (own === clusterId) this.#startOver(reason);
    else this.#giveWay(reason);
  }

  /** Like `#startOver()`, for a node whose data nobody else may have. Its file is set aside with the logs. */
  #giveWay(reason: string): void {
    const storage = this.#storage, { host } = this.#context;
    if (storage?.setAside === undefined || this.#member?.hasData !== true) return this.#startOver(reason);
    this.#leave(reason);
    this.#storage = undefined;
    try {
      host.stateMachine()?.open(undefined);
      storage.setAside();
    } catch (thrown) {
      return this.storageFailed(thrown);
    }
    host.storageSetAside();
  }

  /**
   * Leaves the cluster and continues as a new node with a new raftId. The storage keeps a copy of the old
   * content.
   */
  #startOver(reason: string): void {
    this.#leave(reason);
    try {
      this.#context.host.stateMachine()?.clear();
      this.#storage?.reset();
    } catch (thrown) {
      return this.storageFailed(thrown);
    }
    this.announce();
  }

  #leave(reason: string): void {
    this.#reason = reason;
    this.#member = undefined;
    this.#founder.reset();
    if (!this.#leaving) this.#context.logger.warn("left the cluster", { reason });
    this.#context.host.left(reason);
  }

  /**
   * Checks whether a peer has this node's raftId, which happens when a disk is copied. Returns true if this
   * node resolved the conflict by taking a new raftId or by suspending Raft.
   */
  #yieldsToTwin(): boolean {
    const { nodeId, peers } = this.#context, own = this.identity();
    const holder = this.#member?.state.member(own.raftId)?.nodeId;
    const twin = twinOf(nodeId, own, peers.identities(), holder);
    if (twin === undefined) return false;
    if (twin.own === "dissolve") this.#startOver(twin.reason);
    else this.suspend(twin.reason);
    return true;
  }

  /**
   * Leaves this node's cluster if a peer's unrelated cluster takes precedence. Returns whether this node
   * left.
   */
  #yieldsToStrangers(): boolean {
    const { nodeId, peers, logger } = this.#context;
    for (const { peerId, clusterId, own, cause } of meetings(nodeId, this.identity(), peers.identities())) {
      if (own === "stay") {
        if (this.#strangers.get(peerId) !== clusterId) {
          logger.error("a peer is in another cluster", { peer: peerId, reason: cause });
        }
        this.#strangers.set(peerId, clusterId);
        continue;
      }
      const reason =
        `this node has left its cluster, because ${peerId} is in one that takes precedence; ${cause}`;
      if (own === "dissolve") this.#giveWay(reason);
      else this.suspend(reason);
      return true;
    }
    return false;
  }

  /**
   * On the coordinator: creates the cluster, after all members have agreed. Returns false if the storage
   * failed.
   */
  #form(plan: Plan): boolean {
    const { clusterId, from, members } = plan;
    const { nodeId: self, clock, logger, peers } = this.#context;
    const mayLackWrites = this.identity().nodesToReform > 0, isRecovery = this.#isRecovering;
    const capabilities = this.#context.capabilities().filter((name) =>
      (name !== MARKS_CAPABILITY || this.#storage?.durable === true) &&
      members.every(({ nodeId }) => nodeId === self || peers.get(nodeId)?.session.capabilities.has(name))
    );
    const records = members.map((member) => this.#record(member));
    const former = from === null ? undefined : this.#member;
    this.#begin(
      clusterId,
      foundingSnapshot(plan, records, clock.wallTime(), former, capabilities, isRecovery),
      (stateMachine) =>
        former === undefined ? stateMachine.clear() : stateMachine.reform(former.wholeState().rest),
    );
    if (this.#storage?.clusterId !== clusterId) return false;
    logger.info("formed a cluster", {
      cluster: clusterId,
      from,
      members: records.map(({ nodeId }) => nodeId).join(", "),
    });
    if (isRecovery) {
      logger.warn(
        "recovered the cluster without its majority: writes that only the lost nodes had are gone",
        {
          from,
          revision: this.#member?.state.revision,
        },
      );
    } else if (mayLackWrites) {
      logger.warn("the latest writes may be lost: the only node that had them may have lost its storage", {
        from,
      });
    }
    for (const { nodeId } of members) if (nodeId !== this.#context.nodeId) this.welcome(nodeId);
    this.#member?.raw.campaign();
    return true;
  }

  #record({ nodeId, raftId }: Plan["members"][number]): MemberRecord {
    const { host, incarnation: own, peers } = this.#context;
    const { publicUrl, draining } = host.describe(nodeId);
    const incarnation = nodeId === this.#context.nodeId ? own : peers.get(nodeId)?.session.incarnation ?? "";
    return { raftId, nodeId, publicUrl, incarnation, status: draining ? "draining" : "up", witness: false };
  }

  /** Becomes a member of `clusterId`, with the state of `snapshot`. `prepare` makes the state machine match it. */
  #begin(clusterId: string, snapshot: Snapshot, prepare: (stateMachine: StateMachine) => void): void {
    const storage = this.#storage, stateMachine = this.#context.host.stateMachine();
    if (storage === undefined) return;
    if (this.#member !== undefined) this.#context.host.left("the cluster was re-formed");
    this.#founder.reset();
    try {
      if (stateMachine !== undefined) prepare(stateMachine);
      storage.begin(clusterId, snapshot);
    } catch (thrown) {
      return this.storageFailed(thrown);
    }
    this.#removed = false;
    this.#recoverUntil = -Infinity;
    this.#enter(storage);
    this.announce();
  }

  #enter(storage: RaftStorage): void {
    const { ticks, random, host } = this.#context;
    try {
      this.#member = new RaftMember(storage, ticks, random, host);
      host.restored();
    } catch (thrown) {
      this.suspend(`its storage cannot be used: ${reasonOf(thrown)}`);
    }
  }

  get #isRecovering(): boolean {
    const { clock, host } = this.#context;
    return this.#member !== undefined && clock.now() < this.#recoverUntil && host.lacksMajority();
  }

  #scene(): Scene | MemberScene {
    const { nodeId, peers } = this.#context;
    const scene = { nodeId, own: this.identity(), peers: peers.identities() };
    const member = this.#member;
    if (member === undefined) return scene;
    const { voters } = member.raw.status().configuration;
    return {
      ...scene,
      voters,
      members: new Set(member.members),
      witnesses: new Set(member.witnesses),
      nodeOf: (raftId: RaftId) => member.state.member(raftId)?.nodeId,
      isRecovering: this.#isRecovering,
    };
  }

  /** Sends this node's identity to all peers now. */
  announce(): void {
    this.#hasNews = true;
    const identity = this.identity();
    this.#sendIdentity(gistOf(identity), identity);
    this.#context.host.schedule();
  }

  #sendIdentity(told: string, identity: Identity): void {
    if (this.#storage === undefined) return;
    this.#announced = told;
    for (const { session } of this.#context.peers.values()) {
      this.#context.post.frame(session, { kind: "identity", identity });
    }
  }

  #send(nodeId: string, frame: RaftFrame): void {
    const session = this.#context.peers.get(nodeId)?.session;
    if (session !== undefined) this.#context.post.frame(session, frame);
  }
}
