import { isBytes } from "../../lib/bytes.ts";
import { FlotillaError, hasCode, reasonOf, shown } from "../../lib/errors.ts";
import { Scheduler } from "../../lib/load/scheduler.ts";
import type { ClusterManager } from "../../node/manager.ts";
import type { Events } from "../events/contract.ts";
import type { ActorStorage, AnyActor, Backing } from "./actor.ts";
import { Alarms } from "./alarms.ts";
import { answer, failureOf, withoutCalls } from "./calls.ts";
import { Commits } from "./commits.ts";
import { Contents } from "./contents.ts";
import { type Context, kindOf, lost, nameOf, settlesWithin } from "./context.ts";
import type { ActorFinder } from "./handle_contract.ts";
import { Handlers, RUNNING_MAX } from "./handlers.ts";
import { Holding, type Need } from "./holding.ts";
import { Journal, type Latest } from "./journal.ts";
import type { Kind } from "./kind.ts";
import { Members } from "./members.ts";
import { type Batch, type Change, type Data, ownData, type Receipt } from "./peers.ts";
import { type Found, rollCall } from "./roll_call.ts";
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
  /** `fault` is set if a new instance would probably fail, too. */
  ended(instance: Instance, fault: FlotillaError | undefined): void;
}

function lossesOf({ cluster }: Context): number {
  return cluster.node.logs.boundaries?.lossy ?? 0;
}

/** One tenure of an actor on this node: from its acquisition until it sleeps, is handed over, or is discarded. */
export class Instance implements Backing {
  readonly key: string;
  readonly journal: Journal;
  readonly holding: Holding;
  readonly turn: Turn;
  readonly state: State;
  readonly commits: Commits;
  readonly handlers: Handlers;
  readonly members: Members;
  readonly alarms: Alarms;
  /** Resolves with whether this node has acquired the actor. */
  readonly acquired: Promise<boolean>;
  /** The `static events` of the actor's class. */
  events: Events | undefined;
  readonly #context: Context;
  readonly #host: Host;
  #phase: "starting" | "running" | "stopping" | "ended" = "starting";
  #nextPhase: PromiseWithResolvers<void> | undefined;
  #ending: AbortController | undefined;
  /** Why the signal has fired. */
  #interruption: FlotillaError | undefined;
  /** False for an instance that was only acquired for a `change()`. */
  readonly #runsActor: boolean;
  #failure: FlotillaError | undefined;
  #fault: FlotillaError | undefined;
  /** Rejects the requests whose handlers run. */
  #requests: Set<(failure: unknown) => void> | undefined;
  #usedAt: number;
  /** How many losses of the store this node had seen when the instance last checked its journal. */
  #losses: number;
  #hasWrittenLate = false;

  /** Acquires the actor after `latest`. Without a `need`, it only loads it, and waits for `change()`. */
  constructor(context: Context, host: Host, key: string, latest: Latest | undefined, need: Need | undefined) {
    const tenure = { epoch: (latest?.epoch ?? -1) + 1, run: context.cluster.node.leases.own as string };
    this.#runsActor = need !== undefined;
    this.#context = context;
    this.#host = host;
    this.key = key;
    this.#usedAt = context.clock.now();
    this.journal = new Journal(context, key, tenure, latest?.version);
    this.#losses = lossesOf(context);
    this.turn = new Turn(context.clock, () => this.changed());
    this.holding = new Holding(context.budget, key, need ?? { holder: undefined, bytes: 0 });
    this.state = new State(this, context.budget);
    this.commits = new Commits(context, this);
    this.handlers = new Handlers(context, this);
    this.members = new Members(context, this);
    this.alarms = new Alarms(context, this);
    this.acquired = this.journal.acquire().catch((thrown: unknown) => {
      this.end(thrown);
      return false;
    });
    // Without a release, clients have had the time to gather on any node.
    const askers = need?.askedBy === undefined ? [] : [need.askedBy];
    const waitingOn = latest?.isReleased === false ? "all" : askers;
    this.#start(waitingOn).catch((thrown: unknown) => this.end(thrown));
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
    this.#ending ??= new AbortController();
    if (this.#interruption !== undefined) this.#ending.abort(this.#interruption);
    return this.#ending.signal;
  }

  get hasSignal(): boolean {
    return this.#ending !== undefined;
  }

  get isRunning(): boolean {
    return this.#phase === "running" && this.#runsActor;
  }

  /** Whether a handover must start the actor on its next host. */
  get isInUse(): boolean {
    if (!this.#runsActor) return false;
    const isRecent = this.#context.clock.now() < this.#usedAt + IN_USE_MS;
    return this.members.size > 0 || this.alarms.isNear || isRecent;
  }

  /** By `Clock.now()`. */
  get usedAt(): number {
    return this.#usedAt;
  }

  wrote(): void {
    const { clock, cluster: { node: { logger } } } = this.#context;
    this.#usedAt = clock.now();
    this.handled();
    if (this.commits.refusal === undefined || this.#hasWrittenLate) return;
    this.#hasWrittenLate = true;
    logger.warn("a write of an actor's ended instance is lost; end its work when this.signal fires", {
      actor: shown(this.key),
    });
  }

  refresh(): void {
    this.handled();
  }

  handled(): void {
    const { views } = this.members;
    if (views === undefined) return;
    views.isStale = true;
    this.commits.schedule();
  }

  computeViews(): (() => void) | undefined {
    const { views } = this.members;
    return views?.isStale === true && this.handlers.actor !== undefined ? views.compute() : undefined;
  }

  changed(): void {
    this.commits.schedule();
  }

  sync(): Promise<void> {
    return this.commits.sync();
  }

  poke(nodeId: string, id: string): void {
    this.#host.poke(nodeId, id);
  }

  async #start(waitingOn: readonly string[] | "all"): Promise<void> {
    const { key, journal, state, members } = this;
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
    if (!this.#runsActor) return this.#enter("running");
    const kind = this.#context.kinds.get(this.kind) as Kind;
    if (state.version > kind.statics.version) {
      // Its earlier host was still writing. The release tells all nodes the version.
      await journal.release();
      throw lost(key, "a class of a higher version has run it");
    }
    const findClients = async (): Promise<Found[]> => {
      const found = await rollCall(this.#context, key, state.senders, waitingOn);
      this.#goOn();
      return found;
    };
    const expected = await findClients();
    members.expect(expected);
    const hasWaited = await startActor(this.#context, this, kind, recovered);
    this.#goOn();
    await members.meet(hasWaited ? [...expected, ...await findClients()] : expected);
    if (this.#phase !== "starting") return;
    this.#enter("running");
    this.alarms.arm();
    void this.dropEndedRuns();
  }

  #goOn(): void {
    if (this.#failure !== undefined) throw this.#failure;
  }

  #enter(phase: "running" | "stopping" | "ended"): void {
    this.#phase = phase;
    this.#nextPhase?.resolve();
    this.#nextPhase = undefined;
  }

  #phaseChange(): Promise<void> {
    return (this.#nextPhase ??= Promise.withResolvers()).promise;
  }

  // --- Calls ---

  /** Resolves with false if this instance takes no more calls, once the next one may be acquired. */
  async isPresent(): Promise<boolean> {
    if (!await this.acquired) return false;
    while (this.#phase === "stopping") await this.#phaseChange();
    return this.#phase !== "ended";
  }

  /** Resolves when the instance runs, or has ended. */
  async started(): Promise<void> {
    while (this.#phase === "starting") await this.#phaseChange();
  }

  /** Calls `handle` as soon as the instance runs and has room. Resolves with null if it ends first. */
  async #when<Result>(handle: () => Promise<Result | null>): Promise<Result | null> {
    while (!this.isRunning || this.handlers.count >= RUNNING_MAX) {
      if (this.#fault !== undefined) throw this.#fault;
      if (this.#phase === "ended") return null;
      await (this.isRunning ? this.handlers.below(RUNNING_MAX - 1) : this.#phaseChange());
    }
    this.#usedAt = this.#context.clock.now();
    return await handle();
  }

  batch(batch: Batch, nodeId: string): Promise<Receipt | null> {
    return this.#when(async () => {
      const greeting = batch.hello && this.members.meet([[nodeId, batch.hello]]);
      if (greeting !== undefined) {
        return await greeting.then(() => this.batch({ ...batch, hello: undefined }, nodeId));
      }
      if (batch.messages.length > 0 && this.members.isBusy(batch.id)) {
        await this.handlers.below(this.handlers.count - 1);
        return await this.batch({ ...batch, hello: undefined }, nodeId);
      }
      const take = (): { result: Receipt | undefined; steps: number } => ({
        result: this.isRunning ? this.members.take(batch) : undefined,
        steps: BATCH_STEPS,
      });
      const receipt = await Scheduler.of(this.#context.clock).call("request", this, take);
      if (receipt === undefined) return await this.batch(batch, nodeId);
      await this.commits.sync();
      const named = this.members.withViews(receipt, batch.id);
      const earlier = this.members.messagesBefore(receipt, batch.id);
      if (earlier !== undefined) await earlier;
      return named;
    });
  }

  request(data: Data): Promise<Data | null> {
    return this.#when(async () => {
      const refusal = (code: FlotillaError["code"], why: string): FlotillaError =>
        new FlotillaError(code, `cannot get a reply from the actor ${shown(this.key)}: ${why}`);
      if (this.handlers.actor?.onRequest === undefined) {
        throw refusal("unsupported", "its class has no onRequest");
      }
      const reply = await this.#ask("onRequest", (actor) => actor.onRequest?.(ownData(data)));
      if (typeof reply === "string" || isBytes(reply)) return reply as Data;
      throw refusal("handler-failed", `onRequest must return text or a Uint8Array, not ${shown(reply)}`);
    });
  }

  call(data: Data): Promise<Data | null> {
    return this.#when(() => {
      const { events } = this;
      if (events === undefined) throw withoutCalls(this.key);
      return this.#ask("a server call", (actor) => answer(actor, events, "serverCalls", data)) as Promise<
        string
      >;
    });
  }

  /** Resolves with a handler's result once its writes are kept. */
  #ask(name: string, call: (actor: AnyActor) => unknown): Promise<unknown> {
    return new Promise((resolve, reject) => {
      (this.#requests ??= new Set()).add(reject);
      this.handlers.invoke({
        name,
        call,
        ended: (outcome, result = "") => {
          // The handler may reuse its array while the reply is held.
          const reply = isBytes(result) ? ownData(result) : result;
          this.#requests?.delete(reject);
          this.commits.hold((failure) => {
            if (failure !== undefined) reject(failure);
            else if (outcome === "succeeded") resolve(reply);
            else reject(failureOf(this.key, name, outcome));
          });
        },
      });
    });
  }

  /** Stops the actor, makes the change, and ends. Resolves with whether the actor has existed, or with null if this instance ends first. */
  async change(change: Change): Promise<boolean | null> {
    while (this.#phase === "starting" || this.#phase === "stopping") await this.#phaseChange();
    if (this.#phase === "ended") return null;
    const { state, commits, key } = this;
    const failure = lost(key, "its instance has stopped");
    await this.#stopHandlers(failure);
    if (change.kind === "erase") await this.#dismissClients();
    if (commits.refusal !== undefined) return null;
    const { wakeUp } = state;
    const hasExisted = this.#runsActor || !state.isEmpty || state.isFormat2;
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
      await this.commits.sync();
      return isOver;
    });
  }

  // --- Upkeep ---

  /** Ends the connections whose nodes have left the lease table. */
  async dropEndedRuns(): Promise<void> {
    const runs = this.#context.cluster.node.leases;
    for (const run of new Set(Array.from(this.state.senders.values(), (sender) => sender[1]))) {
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
    if (this.#phase === "starting" && !await settlesWithin(clock, STOP_HANDLERS_MS, this.#phaseChange())) {
      return this.end(lost(this.key, "its host is leaving"));
    }
    if (this.#phase === "running") {
      const failure = lost(this.key, "its instance has stopped");
      await this.#stopHandlers(failure);
      void this.#finish(failure);
    }
    while (this.#phase !== "ended") await this.#phaseChange();
  }

  async #stopHandlers(reason: FlotillaError): Promise<void> {
    const { clock } = this.#context;
    const { handlers } = this;
    this.#enter("stopping");
    this.#interrupt(reason);
    if (handlers.count > 0) await settlesWithin(clock, STOP_HANDLERS_MS, handlers.below(0));
    const stopped = new Promise((resolve) => handlers.run("onStop", [], resolve));
    if (handlers.count > 0) await settlesWithin(clock, STOP_HANDLERS_MS, stopped);
  }

  /** Fires the signals of the instance and of its alarms. */
  #interrupt(reason: FlotillaError): void {
    this.#interruption ??= reason;
    this.alarms.interrupt(this.#interruption);
    this.#ending?.abort(this.#interruption);
  }

  restart(): void {
    void this.#finish(lost(this.key, "a handler has failed, so it starts again from its storage"));
  }

  /** Commits for the last time, releases the actor, and ends. Never rejects. */
  async #finish(failure: FlotillaError): Promise<void> {
    const { clock } = this.#context;
    if (this.commits.refusal !== undefined) return;
    this.#enter("stopping");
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
    if (this.#phase === "ended") return;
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
    this.#enter("ended");
    this.commits.end(this.#failure);
    for (const reject of this.#requests ?? []) reject(this.#failure);
    for (const part of [this.holding, this.handlers, this.members]) part.end();
    this.#host.ended(this, this.#fault);
    this.#interrupt(this.#failure);
  }
}
