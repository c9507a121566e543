/**
 * Hands this node's actors to the nodes that have the fewest: all when it leaves, some when it has too many, and each that
 * a later class must run.
 */
import { sleep } from "../../lib/clock.ts";
import { type Context, settlesWithin } from "./context.ts";
import type { Instance } from "./instance.ts";
import type { Instances } from "./instances.ts";
import type { Load } from "./peers.ts";
import type { Upgrade } from "./screening.ts";

/** How long a node waits for a peer's load, and for a peer to start an actor, in ms. */
const LOAD_MS = 1_000;
const ADOPT_MS = 2_000;
/** A leaving node hands over this many actors at a time, or more if it would need over `LEAVING_ROUNDS` rounds. */
const LEAVING_AT_ONCE = 32;
const LEAVING_ROUNDS = 40;
/** How long one handover holds up the next, in ms. */
const PATIENCE_MS = 250;
/** How often a leaving node asks for the loads again, in ms. Its successor may have only just started. */
const ASK_AGAIN_MS = 250;
/** How often a node compares its load with that of the others, in ms. */
export const REBALANCE_MS = 5_000;
/** A node has too many actors if it has its share times this factor, and `SURPLUS_MIN` more. */
const SURPLUS_FACTOR = 1.2;
const SURPLUS_MIN = 5;
/** The pause between two handovers of a node that has too many actors, in ms. */
const REBALANCE_PAUSE_MS = 20;
/** A job may hold its actor on a leaving node until the deadline is this close, in ms. A stop can need that long. */
export const JOB_RESERVE_MS = 12_000;
/** How often such a node looks at the deadline, in ms, because a later call can bring that forward. */
const DEADLINE_CHECK_MS = 100;
/** How long a node believes that no other has a later class, in ms. */
const NO_LATER_CLASS_MS = 1_000;

interface Target {
  readonly nodeId: string;
  readonly versions: ReadonlyMap<string, number>;
  /** With those that this node has sent since. */
  actors: number;
}

export class Placement {
  readonly #context: Context;
  readonly #instances: Instances;
  /** The handovers that wait for jobs. */
  readonly #stays = new Set<Promise<void>>();
  /** By kind: the search for nodes with a later class, or until when the latest one that has found none holds. */
  readonly #searches = new Map<string, Promise<Set<Target>> | number>();
  #isRebalancing = false;
  /** By `Clock.now()`. */
  #comparedAt: number;

  constructor(context: Context, instances: Instances) {
    this.#context = context;
    this.#instances = instances;
    this.#comparedAt = context.clock.now();
  }

  /** See `Calls.load`. */
  load(kinds: readonly string[]): Load | null {
    const { cluster, memory, kinds: own } = this.#context;
    if (!cluster.ready || !this.#instances.isOpen || !memory.fits(0)) return null;
    const versions = kinds.flatMap((name): [string, number][] => {
      const kind = own.get(name);
      return kind === undefined ? [] : [[name, kind.statics.version]];
    });
    return { actors: this.#inUse().length, versions };
  }

  /** The others will soon sleep, so they neither count nor move. */
  #inUse(): Instance[] {
    return [...this.#instances.all.values()].filter(({ isInUse }) => isInUse);
  }

  /**
   * Stops all instances, a few at a time so that each pauses only briefly. Those with a job follow later, so that the
   * clients of this node can move meanwhile. Ends early if the drain is cancelled.
   */
  async leave(): Promise<void> {
    const { clock, cluster } = this.#context;
    let targets = await this.#targetsFor(this.#inUse());
    let askAt = clock.now() + ASK_AGAIN_MS;
    const askAgain = async (): Promise<void> => {
      askAt = Infinity;
      targets = await this.#targetsFor(this.#inUse());
      askAt = clock.now() + ASK_AGAIN_MS;
    };
    const { all } = this.#instances;
    const rest = [...all.values()].values();
    const handovers: Promise<void>[] = [];
    const work = async (): Promise<void> => {
      for (const instance of rest) {
        if (cluster.ready) return;
        if (instance.alarms.hasJobs) {
          const stay = this.#leaveAfterJobs(instance).finally(() => this.#stays.delete(stay));
          this.#stays.add(stay);
          continue;
        }
        if (clock.now() >= askAt) void askAgain();
        const handover = this.#handOver(instance, instance.isInUse ? targets : new Set());
        handovers.push(handover);
        await settlesWithin(clock, PATIENCE_MS, handover);
      }
    };
    const workers = Math.max(LEAVING_AT_ONCE, Math.ceil(all.size / LEAVING_ROUNDS));
    await Promise.all(Array.from({ length: workers }, work));
    await Promise.all(handovers);
  }

  async #leaveAfterJobs(instance: Instance): Promise<void> {
    await this.#awaitJobs(instance);
    if (this.#context.cluster.ready) return;
    // It stops at once, or its next alarm would begin a job that is only cut short.
    const { isInUse } = instance;
    const stopped = instance.stop();
    if (!isInUse) return await stopped;
    const move = this.#targetsFor([instance]).then((targets) => this.#offer(instance, targets));
    await this.#instances.handingOver(instance.key, move);
  }

  /** Resolves when the instances that have stayed for their jobs have left. */
  async awaitStays(): Promise<void> {
    await Promise.all(this.#stays);
  }

  /** Lets the jobs of all instances end, for a node that no other one relieves. */
  async awaitAllJobs(): Promise<void> {
    const busy = [...this.#instances.all.values()].filter(({ alarms }) => alarms.hasJobs);
    await Promise.all(busy.map((instance) => this.#awaitJobs(instance).then(() => instance.stop())));
  }

  /** Waits for the jobs that run now, and not for those that begin meanwhile. */
  async #awaitJobs({ alarms, life }: Instance): Promise<void> {
    const { clock, cluster } = this.#context;
    const ended = alarms.jobsEnded();
    const mayStay = (): boolean =>
      life.isRunning && !cluster.ready && clock.now() < cluster.node.lifecycle.deadline - JOB_RESERVE_MS;
    while (mayStay()) if (await settlesWithin(clock, DEADLINE_CHECK_MS, ended)) return;
  }

  /** Hands an actor to a node that has a later version of its class, if one is ready and no job runs. See `Upgrading`. */
  upgrade(instance: Instance, isUrgent: boolean): Upgrade | Promise<Upgrade> {
    const known = this.#searches.get(instance.kind) ?? -Infinity;
    if (typeof known === "number" && !isUrgent && this.#context.clock.now() < known) return "none";
    const search = typeof known === "number" ? this.#searchLater(instance) : known;
    this.#searches.set(instance.kind, search);
    return search.then((targets) => {
      if (!instance.isRunning) return "leaving";
      if (targets.size === 0) return "none";
      if (instance.alarms.hasJobs) return "job";
      void this.#handOver(instance, targets);
      return "leaving";
    });
  }

  /** Must be called when a node comes up. */
  forgetSearches(): void {
    for (const [kind, known] of this.#searches) if (typeof known === "number") this.#searches.delete(kind);
  }

  /** Resolves with the nodes that have the latest class, if that is later than this node's. */
  async #searchLater(instance: Instance): Promise<Set<Target>> {
    const { kind, screening: { version: own } } = instance;
    const versionOf = ({ versions }: Target): number => versions.get(kind) ?? 0;
    const later = [...await this.#targetsFor([instance])].filter((target) => versionOf(target) > own);
    const latest = Math.max(...later.map(versionOf));
    this.#searches.set(kind, later.length > 0 ? -Infinity : this.#context.clock.now() + NO_LATER_CLASS_MS);
    return new Set(later.filter((target) => versionOf(target) === latest));
  }

  /** Must be called regularly, unless the application has turned rebalancing off. */
  review(): void {
    const now = this.#context.clock.now();
    if (this.#isRebalancing || now < this.#comparedAt + REBALANCE_MS) return;
    this.#comparedAt = now;
    this.#isRebalancing = true;
    void this.#rebalance().finally(() => this.#isRebalancing = false);
  }

  /** Goes on for one period at most, because the other nodes' loads change meanwhile. */
  async #rebalance(): Promise<void> {
    const { clock, cluster } = this.#context;
    const own = this.#inUse();
    if (own.length <= SURPLUS_MIN || !cluster.ready) return;
    const targets = await this.#targetsFor(own);
    const total = targets.values().reduce((sum, { actors }) => sum + actors, own.length);
    const share = total / (targets.size + 1);
    if (own.length < share * SURPLUS_FACTOR + SURPLUS_MIN) return;
    const until = clock.now() + REBALANCE_MS;
    let left = own.length;
    for (const instance of own) {
      if (left <= Math.ceil(share) || clock.now() > until || !cluster.ready) return;
      const target = emptiest(targets, instance);
      // A handover would interrupt the running handlers, and a job would begin again.
      const isIdle = instance.isRunning && instance.handlers.count === 0;
      if (!isIdle || target === undefined || target.actors + 1 >= left) continue;
      left--;
      await this.#handOver(instance, targets);
      await sleep(clock, REBALANCE_PAUSE_MS);
    }
  }

  /** Resolves with the nodes that would take some of these actors. */
  async #targetsFor(instances: readonly Instance[]): Promise<Set<Target>> {
    const { peers } = this.#context;
    const kinds = [...new Set(instances.map(({ kind }) => kind))];
    const targets = new Set<Target>();
    if (kinds.length === 0) return targets;
    const asked = peers.list().filter(({ draining }) => !draining);
    await Promise.all(asked.map(async ({ nodeId }) => {
      const load = await peers.ask(nodeId, "load", { kinds }, LOAD_MS).catch(() => null);
      if (load === null || load.versions.length === 0) return;
      targets.add({ nodeId, actors: load.actors, versions: new Map(load.versions) });
    }));
    return targets;
  }

  /** Never rejects. If no target takes the actor, its next caller or its wake-up finds a host. */
  #handOver(instance: Instance, targets: Set<Target>): Promise<void> {
    if (emptiest(targets, instance) === undefined) return instance.stop();
    return this.#instances.handingOver(instance.key, this.#offer(instance, targets));
  }

  /** Stops an instance, and asks the emptiest target to adopt its actor. */
  async #offer(instance: Instance, targets: Set<Target>): Promise<void> {
    const { key, holding: { holders: [holder] } } = instance;
    const target = emptiest(targets, instance);
    if (target === undefined) return await instance.stop();
    target.actors++;
    await instance.stop();
    const { peers } = this.#context;
    const isTaken = await peers.ask(target.nodeId, "adopt", { key, holder }, ADOPT_MS).catch(() => false);
    // Until it tells its load again.
    if (!isTaken) targets.delete(target);
  }
}

function emptiest(targets: ReadonlySet<Target>, { kind, state }: Instance): Target | undefined {
  let best: Target | undefined;
  for (const target of targets) {
    const canRun = (target.versions.get(kind) ?? 0) >= state.version;
    if (canRun && target.actors < (best?.actors ?? Infinity)) best = target;
  }
  return best;
}
