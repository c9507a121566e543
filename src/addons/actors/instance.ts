import { FlotillaError, hasCode, reasonOf, shown } from "../../lib/errors.ts";
import { Scheduler } from "../../lib/load/scheduler.ts";
import type { ClusterManager } from "../../node/manager.ts";
import type { ActorStorage, Backing } from "./actor.ts";
import { Alarms } from "./alarms.ts";
import { Answers } from "./answers.ts";
import { Commits } from "./commits.ts";
import { Contents } from "./contents.ts";
import { type Context, kindOf, lost, nameOf, settlesWithin } from "./context.ts";
import type { ActorFinder } from "./handle_contract.ts";
import { Handlers, RUNNING_MAX } from "./handlers.ts";
import { Holding, type Need } from "./holding.ts";
import { Intake } from "./intake.ts";
import { Journal, type Latest } from "./journal.ts";
import { FIRST_VERSION, type Kind } from "./kind.ts";
import { Life } from "./life.ts";
import { Members } from "./members.ts";
import type { Asking, Batch, Change, Data, Receipt } from "./peers.ts";
import { Requests } from "./requests.ts";
import { type RollCall, rollCall } from "./roll_call.ts";
import { Screening, type Upgrade } from "./screening.ts";
import { Sending } from "./sending.ts";
import { startActor } from "./start.ts";
import { State } from "./state.ts";
import { Turn } from "./turn.ts";
import { deleteWakeUp } from "./wake_ups.ts";

/** An instance that was used within so many ms is in use. */
const IN_USE_MS = 2_000;
/** How long a stop waits for the running handlers, and then for `onStop`, in ms. */
export const STOP_HANDLERS_MS = 5_000;
/** How long it then waits for its last messages to arrive, and for its release to be kept, in ms. */
const STOP_DELIVERIES_MS = 2_000;
/** What the scheduler counts for a batch besides its time: the commit and the deliveries that follow. */
const BATCH_STEPS = 30;

/** The node, as its instances see it. */
export interface Host {
  poke(nodeId: string, id: string): void;
  /** See `Placement.upgrade()`. */
  upgrade(instance: Instance, isUrgent: boolean): Upgrade | Promise<Upgrade>;
  /** `fault` is set if a new instance would probably fail, too. */
  ended(instance: Instance, fault: FlotillaError | undefined): void;
}

function lossesOf({ cluster }: Context): number {
  return cluster.node.logs.boundaries?.lossy ?? 0;
}

/**
 * One tenure of an actor on this node: from its acquisition until it sleeps, is handed over, or is discarded. Each of its
 * parts only calls those that are listed before it. Whatever must go the other way is an event that is wired here.
 */
export class Instance implements Backing {
  readonly key: string;
  readonly life: Life;
  readonly journal: Journal;
  readonly holding: Holding;
  readonly turn: Turn;
  readonly handlers: Handlers;
  readonly state: State;
  readonly commits: Commits;
  readonly sending: Sending;
  readonly answers: Answers;
  readonly screening: Screening;
  readonly members: Members;
  readonly alarms: Alarms;
  /** Resolves with whether this node has acquired the actor. */
  readonly acquired: Promise<boolean>;
  readonly #intake: Intake;
  readonly #requests: Requests;
  readonly #context: Context;
  readonly #host: Host;
  #failure: FlotillaError | undefined;
  #fault: FlotillaError | undefined;
  #usedAt: number;
  /** How many losses of the store this node had seen when the instance last checked its journal. */
  #losses: number;
  #hasWrittenLate = false;

  /** Acquires the actor after `latest`. Without a `need`, it only loads it, and waits for `change()`. */
  constructor(context: Context, host: Host, key: string, latest: Latest | undefined, need: Need | undefined) {
    const tenure = { epoch: (latest?.epoch ?? -1) + 1, run: context.cluster.node.leases.own as string };
    const wrote = (): void => this.#wrote();
    const changed = (): void => this.commits.schedule();
    this.#context = context;
    this.#host = host;
    this.key = key;
    this.#usedAt = context.clock.now();
    this.#losses = lossesOf(context);
    this.life = new Life(need !== undefined);
    this.journal = new Journal(context, key, tenure, latest?.version ?? FIRST_VERSION);
    this.holding = new Holding(context.budget, key, need ?? { holder: undefined, bytes: 0 });
    this.turn = new Turn(context.clock, { freed: changed, entangled: () => this.#dropAndRestart() });
    this.handlers = new Handlers(context, this, {
      handled: () => this.refresh(),
      dropped: () => this.#restart(),
    });
    this.state = new State(context, this, {
      wrote,
      changed,
      refused: (refusal) => this.#refusedOutsideHandlers(refusal),
      sync: () => this.commits.sync(),
    });
    this.commits = new Commits(context, this, {
      computeViews: () => this.#computeViews(),
      failed: (failure) => this.end(failure),
    });
    this.sending = new Sending(context, this, (nodeId, id) => host.poke(nodeId, id));
    this.answers = new Answers(context, this);
    this.screening = new Screening(key, (isUrgent) => host.upgrade(this, isUrgent));
    this.members = new Members(context, this, { wrote });
    this.alarms = new Alarms(context, this);
    this.#intake = new Intake(context, this);
    this.#requests = new Requests(this);
    this.acquired = this.journal.acquire(latest?.bytes ?? 0).catch((thrown: unknown) => {
      this.end(thrown);
      return false;
    });
    // Without a release, clients have had the time to gather on any node.
    const askers = need?.askedBy === undefined ? [] : [need.askedBy];
    const waitingOn = latest?.isReleased === false ? "all" : askers;
    this.#start(waitingOn, need?.isForAlarm === true).catch((thrown: unknown) => this.end(thrown));
  }

  get kind(): string {
    return kindOf(this.key);
  }

  get name(): string {
    return nameOf(this.key);
  }

  get cluster(): ClusterManager {
    return this.#context.cluster;
  }

  get time(): Context["time"] {
    return this.#context.time;
  }

  get actors(): ActorFinder {
    return this.#context.finder;
  }

  get storage(): ActorStorage {
    return this.state;
  }

  get signal(): AbortSignal {
    return this.life.signal;
  }

  get isRunning(): boolean {
    return this.life.isRunning;
  }

  /** Whether a handover must start the actor on its next host. */
  get isInUse(): boolean {
    if (!this.life.runsActor) return false;
    const isRecent = this.#context.clock.now() < this.#usedAt + IN_USE_MS;
    return this.members.size > 0 || this.alarms.isNear || isRecent;
  }

  /** By `Clock.now()`. */
  get usedAt(): number {
    return this.#usedAt;
  }

  refresh(): void {
    const { views } = this.members;
    if (views === undefined) return;
    views.isStale = true;
    this.commits.schedule();
  }

  // --- Events of the parts ---

  #wrote(): void {
    const { clock, cluster: { node: { logger } } } = this.#context;
    this.#usedAt = clock.now();
    this.refresh();
    if (this.commits.refusal === undefined || this.turn.isDropped || this.#hasWrittenLate) return;
    this.#hasWrittenLate = true;
    logger.warn("a write of an actor's ended instance is lost; end its work when this.signal fires", {
      actor: shown(this.key),
    });
  }

  #computeViews(): (() => void) | undefined {
    const { views } = this.members;
    return views?.isStale === true && this.handlers.actor !== undefined ? views.compute() : undefined;
  }

  #refusedOutsideHandlers(refusal: FlotillaError): void {
    if (this.commits.refusal !== undefined) return this.#wrote();
    this.#context.cluster.node.logger.error(
      "an actor's write outside its handlers was refused, so it starts again from its storage",
      { actor: shown(this.key), reason: refusal.message },
    );
    // A migration is kept whole, or not at all.
    if (this.life.is("starting")) this.end(refusal);
    else this.#dropAndRestart();
  }

  #dropAndRestart(): void {
    this.handlers.drop();
    this.#restart();
  }

  #restart(): void {
    void this.#finish(lost(this.key, "a handler has failed, so it starts again from its storage"));
  }

  // --- Starting ---

  async #start(waitingOn: readonly string[] | "all", isForAlarm: boolean): Promise<void> {
    const { key, life, journal, state, members } = this;
    if (!await this.acquired) throw lost(key, "another node has acquired it");
    const known = this.#context.time.whenKnown();
    if (known !== undefined) await known;
    this.cluster.node.tally.actors.claims++;
    const contents = new Contents();
    const recovered = await journal.load(contents);
    this.#goOn();
    state.load(contents);
    this.holding.loaded();
    if (!recovered) members.closeAfterLoss();
    if (!life.runsActor) return life.enter("running");
    const kind = this.#context.kinds.get(this.kind) as Kind;
    if (state.version > kind.statics.version) {
      // Its earlier host was still writing. The release tells all nodes the version.
      await journal.release();
      throw lost(key, "a class of a higher version has run it");
    }
    const findClients = async (): Promise<RollCall> => {
      const result = await rollCall(this.#context, key, state.senders, waitingOn);
      this.#goOn();
      return result;
    };
    const { found, gone } = await findClients();
    members.expect(found);
    const hasWaited = await startActor(this.#context, this, kind, { recovered, isForAlarm });
    this.#goOn();
    const everybody = hasWaited ? [...found, ...(await findClients()).found] : found;
    // A user who is back on a new connection must not lose her seat to the end of her old one.
    members.endEarlierVisits(gone, everybody);
    await members.meet(everybody);
    await this.turn.next(() => {});
    if (!life.is("starting")) return;
    life.enter("running");
    this.alarms.arm();
    void this.dropEndedRuns();
  }

  #goOn(): void {
    if (this.#failure !== undefined) throw this.#failure;
  }

  /** Resolves with false if this instance takes no more calls, once the next one may be acquired. */
  async isPresent(): Promise<boolean> {
    if (!await this.acquired) return false;
    await this.life.after("stopping");
    return !this.life.is("ended");
  }

  /** Resolves when the instance runs, or has ended. */
  started(): Promise<void> {
    return this.life.after("starting");
  }

  // --- Calls ---

  /**
   * Calls `handle` as soon as the instance runs and has room, and again if that answers null. Resolves with null if the
   * instance ends first.
   */
  async #when<Result>(handle: () => Promise<Result | null>): Promise<Result | null> {
    const { life, handlers } = this;
    while (!life.isRunning || handlers.count >= RUNNING_MAX) {
      if (this.#fault !== undefined) throw this.#fault;
      if (life.is("ended")) return null;
      await (life.isRunning ? handlers.below(RUNNING_MAX - 1) : life.nextPhase());
    }
    this.#usedAt = this.#context.clock.now();
    return await handle() ?? await this.#when(handle);
  }

  batch(batch: Batch, nodeId: string): Promise<Receipt | null> {
    let { hello } = batch;
    return this.#when(async () => {
      const greeting = hello && this.members.meet([[nodeId, hello]]);
      hello = undefined;
      if (greeting !== undefined) return await greeting.then(() => null);
      if (batch.messages.length > 0 && this.#intake.isBusy(batch.id)) {
        return await this.handlers.below(this.handlers.count - 1).then(() => null);
      }
      return await Scheduler.of(this.#context.clock).call("request", this, () => ({
        result: this.isRunning ? this.#intake.take(batch, nodeId) : null,
        steps: BATCH_STEPS,
      }));
    });
  }

  request(asking: Asking): Promise<Data | null> {
    return this.#when(() => this.#requests.request(asking));
  }

  call(asking: Asking): Promise<Data | null> {
    return this.#when(() => this.#requests.call(asking));
  }

  /** Stops the actor, makes the change, and ends. Resolves with whether the actor has existed, or with null if this instance ends first. */
  async change(change: Change): Promise<boolean | null> {
    const { life, state, commits, key } = this;
    while (life.is("starting") || life.is("stopping")) await life.nextPhase();
    if (life.is("ended")) return null;
    const failure = lost(key, "its instance has stopped");
    await this.#stopHandlers(failure);
    if (change.kind === "erase") await this.#dismissClients();
    if (commits.refusal !== undefined) return null;
    const { wakeUp } = state;
    const hasExisted = life.runsActor || !state.isEmpty || state.version > FIRST_VERSION;
    // What the actor still does must not undo the change, and its views would no longer match its fields.
    this.handlers.actor = undefined;
    this.journal.isErased = change.kind === "erase";
    try {
      if (hasExisted || change.kind === "erase") state.apply(change);
      commits.snapshot();
      await Promise.all([commits.sync(), this.#finish(failure)]);
    } finally {
      await this.#finish(failure);
    }
    if (change.kind === "repair") return hasExisted;
    // Only the release keeps clients and wake-ups from starting the actor again.
    if (!this.journal.isReleased) return null;
    if (wakeUp !== null) await deleteWakeUp(this.#context, key, wakeUp);
    return hasExisted;
  }

  async #dismissClients(): Promise<void> {
    const { cluster, peers } = this.#context;
    const nodeIds = [cluster, ...peers.list()].map(({ nodeId }) => nodeId);
    await Promise.allSettled(
      nodeIds.map((nodeId) => peers.ask(nodeId, "dismiss", { key: this.key }, STOP_DELIVERIES_MS)),
    );
  }

  wake(wakeUp: string): Promise<boolean | null> {
    return this.#when(async () => {
      if (wakeUp !== this.state.wakeUp) this.commits.purge();
      const isOver = this.alarms.outlives(wakeUp);
      // The store refuses this record if it has lost earlier ones, and then its alarm may still need the wake-up.
      if (isOver) this.state.changed();
      await this.commits.sync();
      return isOver;
    });
  }

  // --- Upkeep ---

  /** Ends the connections whose nodes have left the lease table. */
  async dropEndedRuns(): Promise<void> {
    const runs = this.#context.cluster.node.leases;
    for (const run of new Set(Array.from(this.state.senders.values(), ({ run }) => run))) {
      const hasEnded = !runs.listed.has(run) && await runs.nodeOf(run).catch(() => run) === undefined;
      if (hasEnded && this.isRunning) this.members.dropRun(run);
    }
  }

  /** Must be called about once a second. */
  review(now: number): void {
    const { handlers, journal } = this;
    handlers.warnOfSlow(now);
    if (!this.isRunning) return;
    const losses = lossesOf(this.#context);
    // The store refuses this record if it has lost an earlier one. The next instance then tells the clients.
    if (losses !== this.#losses) this.state.changed();
    this.#losses = losses;
    this.state.forgetOldCalls();
    if (this.commits.isPurgeOverdue) this.commits.purge();
    if (this.members.size > 0 || handlers.count > 0 || this.alarms.isNear || !this.commits.isIdle) {
      this.#usedAt = now;
    }
    if (now >= this.#usedAt + this.#context.idleMs) void this.stop();
    journal.keepAlive();
  }

  /** Takes no more calls, lets the handlers finish, and commits. Never rejects. */
  async stop(): Promise<void> {
    const { clock } = this.#context;
    const { life } = this;
    if (life.is("starting") && !await settlesWithin(clock, STOP_HANDLERS_MS, life.nextPhase())) {
      return this.end(lost(this.key, "its host is leaving"));
    }
    if (life.is("running")) {
      const failure = lost(this.key, "its instance has stopped");
      await this.#stopHandlers(failure);
      void this.#finish(failure);
    }
    await life.after("running", "stopping");
  }

  /** Afterwards, no handler can be undone any more. */
  async #stopHandlers(reason: FlotillaError): Promise<void> {
    const { clock } = this.#context;
    const { handlers, turn } = this;
    this.life.enter("stopping");
    this.#interrupt(reason);
    await turn.next(() => {});
    if (handlers.count > 0) await settlesWithin(clock, STOP_HANDLERS_MS, handlers.below(0));
    const { promise: stopped, resolve } = Promise.withResolvers();
    await turn.next(() => handlers.run("onStop", [], resolve));
    if (handlers.count > 0) await settlesWithin(clock, STOP_HANDLERS_MS, stopped);
    while (!turn.isFree) await turn.next(() => {});
  }

  /** Fires the signals of the instance and of its alarms. */
  #interrupt(reason: FlotillaError): void {
    this.alarms.interrupt(this.life.interruption ?? reason);
    this.life.interrupt(reason);
  }

  /** Commits for the last time, releases the actor, and ends. Never rejects. */
  async #finish(failure: FlotillaError): Promise<void> {
    const { clock } = this.#context;
    if (this.commits.refusal !== undefined) return;
    this.life.enter("stopping");
    const closed = this.commits.close(failure).catch((thrown: unknown) => this.end(thrown));
    this.#interrupt(failure);
    await closed;
    // The next host's messages must not overtake these.
    if (this.members.size > 0) await settlesWithin(clock, STOP_DELIVERIES_MS, this.members.delivered());
    if (this.#failure === undefined) await settlesWithin(clock, STOP_DELIVERIES_MS, this.journal.release());
    if (!this.turn.isDropped) this.handlers.warnOfAbandoned();
    this.end(failure);
  }

  /** Discards the instance at once, with all that is not kept. */
  end(thrown: unknown): void {
    if (this.life.is("ended")) return;
    const { cluster: { node: { logger } } } = this.#context;
    const isLost = (["node-lost", "not-running", "timeout", "no-leader", "unavailable"] as const).some((
      code,
    ) => hasCode(thrown, code));
    const failure = thrown instanceof FlotillaError
      ? thrown
      : new FlotillaError("malformed", reasonOf(thrown));
    this.#failure = isLost && failure.code !== "node-lost" ? lost(this.key, failure.message) : failure;
    if (!isLost) {
      this.#fault = failure;
      logger.error("an actor has failed, and starts again later", {
        actor: shown(this.key),
        reason: failure.message,
      });
    }
    this.life.enter("ended");
    this.commits.end(this.#failure);
    this.#requests.end(this.#failure);
    for (const part of [this.holding, this.handlers, this.members, this.#intake]) part.end();
    this.#host.ended(this, this.#fault);
    this.#interrupt(this.#failure);
  }
}
