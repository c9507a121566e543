import { isBytes } from "../../lib/bytes.ts";
import { FlotillaError, hasCode, reasonOf, shown } from "../../lib/errors.ts";
import { Scheduler } from "../../lib/load/scheduler.ts";
import { type ActorStorage, type Backing, construct } from "./actor.ts";
import { Alarm } from "./alarm.ts";
import { Commits } from "./commits.ts";
import { type ActorClass, type Context, kindOf, lost, settlesWithin } from "./context.ts";
import { Handlers, RUNNING_MAX } from "./handlers.ts";
import { Holding, type Need } from "./holding.ts";
import { Journal, type Tenure } from "./journal.ts";
import { Members } from "./members.ts";
import { type Batch, type Data, ownData, type Receipt } from "./peers.ts";
import { State } from "./state.ts";
import { Turn } from "./turn.ts";

/** How long `onStart` may take, in ms. */
export const START_MS = 20_000;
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
  readonly alarm: Alarm;
  /** Resolves with whether this node has acquired the actor. */
  readonly acquired: Promise<boolean>;
  readonly #context: Context;
  readonly #host: Host;
  #phase: "starting" | "running" | "stopping" | "ended" = "starting";
  #nextPhase: PromiseWithResolvers<void> | undefined;
  #ending: AbortController | undefined;
  #failure: FlotillaError | undefined;
  #fault: FlotillaError | undefined;
  /** Rejects the requests whose handlers run. */
  #requests: Set<(failure: unknown) => void> | undefined;
  #usedAt: number;
  /** How many losses of the store this node had seen when the instance last checked its journal. */
  #losses: number;
  #hasWrittenLate = false;

  constructor(context: Context, host: Host, key: string, tenure: Tenure, need: Need) {
    this.#context = context;
    this.#host = host;
    this.key = key;
    this.#usedAt = context.clock.now();
    this.journal = new Journal(context, key, tenure);
    this.#losses = lossesOf(context);
    this.turn = new Turn(context.clock, () => this.changed());
    this.holding = new Holding(context.budget, key, need);
    this.state = new State(this, context.budget);
    this.commits = new Commits(context, this);
    this.handlers = new Handlers(context, this);
    this.members = new Members(context, this);
    this.alarm = new Alarm(context, this);
    this.acquired = this.journal.acquire().catch((thrown: unknown) => {
      this.end(thrown);
      return false;
    });
    this.#start().catch((thrown: unknown) => this.end(thrown));
  }

  get name(): string {
    return this.key.slice(this.key.indexOf("/") + 1);
  }

  get storage(): ActorStorage {
    return this.state;
  }

  get signal(): AbortSignal {
    this.#ending ??= new AbortController();
    if (this.commits.refusal !== undefined) this.#ending.abort(this.commits.refusal);
    return this.#ending.signal;
  }

  get isRunning(): boolean {
    return this.#phase === "running";
  }

  wrote(): void {
    const { clock, cluster: { node: { logger } } } = this.#context;
    this.#usedAt = clock.now();
    if (this.commits.refusal === undefined || this.#hasWrittenLate) return;
    this.#hasWrittenLate = true;
    logger.warn("a write of an actor's ended instance is lost; end its work when this.signal fires", {
      actor: shown(this.key),
    });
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

  async #start(): Promise<void> {
    const { clock, kinds, cluster: { node } } = this.#context,
      { key, journal, state, handlers, members } = this;
    const goOn = (): void => {
      if (this.#failure !== undefined) throw this.#failure;
    };
    const fault = (why: string): FlotillaError =>
      new FlotillaError("handler-failed", `cannot start the actor ${shown(key)}: ${why}`);
    if (!await this.acquired) throw lost(key, "another node has acquired it");
    node.tally.actors.claims++;
    const recovered = await journal.load((body, isSnapshot) => state.apply(body, isSnapshot));
    this.holding.loaded();
    goOn();
    // Any record would keep the next instance from hearing of the loss, so none is written before `onStart` has.
    if (recovered) this.#tidy();
    else members.closeAfterLoss();
    try {
      handlers.actor = construct(kinds.get(kindOf(key)) as ActorClass, this);
    } catch (thrown) {
      handlers.failed("constructor", thrown);
      throw fault("its constructor has failed");
    }
    const started = new Promise<boolean>((resolve) => handlers.run("onStart", [{ recovered }], resolve));
    if (handlers.count > 0 && !await settlesWithin(clock, START_MS, started)) {
      throw fault(`onStart takes more than ${START_MS} ms`);
    }
    if (!await started) throw fault("onStart has failed");
    if (!recovered) {
      this.#tidy();
      state.changed();
    }
    const hellos = await members.fetch();
    goOn();
    await members.meet(hellos);
    if (this.#phase !== "starting") return;
    this.#enter("running");
    this.alarm.arm();
    void this.dropEndedRuns();
  }

  #tidy(): void {
    const { state, journal, commits } = this;
    if (state.isEmpty !== journal.expires || commits.isOutgrown) state.changed();
    commits.purge();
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

  /** Calls `handle` as soon as the instance runs and has room. Resolves with null if it ends first. */
  async #when<Result>(handle: () => Promise<Result | null>): Promise<Result | null> {
    while (this.#phase !== "running" || this.handlers.count >= RUNNING_MAX) {
      if (this.#fault !== undefined) throw this.#fault;
      if (this.#phase === "ended") return null;
      await (this.#phase === "running" ? this.handlers.below(RUNNING_MAX - 1) : this.#phaseChange());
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
      return receipt;
    });
  }

  request(data: Data): Promise<Data | null> {
    return this.#when(() =>
      new Promise((resolve, reject) => {
        const refuse = (code: FlotillaError["code"], why: string): void =>
          reject(new FlotillaError(code, `cannot get a reply from the actor ${shown(this.key)}: ${why}`));
        if (this.handlers.actor?.onRequest === undefined) {
          return refuse("unsupported", "its class has no onRequest");
        }
        (this.#requests ??= new Set()).add(reject);
        this.handlers.run("onRequest", [ownData(data)], (hasSucceeded, result = "") => {
          const reply = typeof result === "string" || isBytes(result) ? ownData(result) : undefined;
          this.#requests?.delete(reject);
          this.commits.hold((failure) => {
            if (failure !== undefined) {
              reject(failure);
            } else if (!hasSucceeded) {
              refuse("handler-failed", "onRequest has failed; its host's log says why");
            } else if (reply !== undefined) resolve(reply);
            else refuse("handler-failed", `onRequest must return text or a Uint8Array, not ${shown(result)}`);
          });
        });
      })
    );
  }

  wake(wakeUp: string): Promise<boolean | null> {
    return this.#when(async () => {
      if (wakeUp !== this.state.wakeUp) this.commits.purge();
      const isOver = this.alarm.outlives(wakeUp);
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
    if (this.members.size > 0 || handlers.count > 0 || this.alarm.isNear || !this.commits.isIdle) {
      this.#usedAt = now;
    }
    if (now >= this.#usedAt + this.#context.idleMs) void this.stop();
    journal.keepAlive();
  }

  /** Takes no more calls, lets the handlers finish, and commits. Never rejects. */
  async stop(): Promise<void> {
    const { clock } = this.#context, { handlers } = this;
    if (this.#phase === "starting" && !await settlesWithin(clock, STOP_HANDLERS_MS, this.#phaseChange())) {
      return this.end(lost(this.key, "its host is leaving"));
    }
    if (this.#phase === "running") {
      this.#enter("stopping");
      this.alarm.arm();
      if (handlers.count > 0) await settlesWithin(clock, STOP_HANDLERS_MS, handlers.below(0));
      const stopped = new Promise((resolve) => handlers.run("onStop", [], resolve));
      if (handlers.count > 0) await settlesWithin(clock, STOP_HANDLERS_MS, stopped);
      void this.#finish(lost(this.key, "its instance has stopped"));
    }
    while (this.#phase !== "ended") await this.#phaseChange();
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
    this.alarm.arm();
    this.#ending?.abort(failure);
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
    this.alarm.arm();
    this.#host.ended(this, this.#fault);
    this.#ending?.abort(this.#failure);
  }
}
