/** Hands this node's actors to the nodes that have the fewest: all when it leaves, and some when it has too many. */
import { sleep } from "../../lib/clock.ts";
import { ACTORS_2 } from "../../peers/link/capabilities.ts";
import { type Context, settlesWithin } from "./context.ts";
import type { Instance } from "./instance.ts";
import type { Instances } from "./instances.ts";
import type { Load } from "./peers.ts";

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

interface Target {
  readonly nodeId: string;
  readonly versions: ReadonlyMap<string, number>;
  /** With those that this node has sent since. */
  actors: number;
}

export class Placement {
  readonly #context: Context;
  readonly #instances: Instances;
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

  /** Stops all instances, a few at a time so that each pauses only briefly. Ends early if the drain is cancelled. */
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
    // A handover interrupts the running handlers, and a job begins again.
    const hasJob = ({ handlers }: Instance): number => Number(handlers.count > 0);
    for (const instance of own.sort((one, other) => hasJob(one) - hasJob(other))) {
      if (left <= Math.ceil(share) || clock.now() > until || !cluster.ready) return;
      const target = emptiest(targets, instance);
      if (!instance.isRunning || target === undefined || target.actors + 1 >= left) continue;
      left--;
      await this.#handOver(instance, targets);
      await sleep(clock, REBALANCE_PAUSE_MS);
    }
  }

  /** Resolves with the nodes that would take some of these actors. A node of release 0.5 cannot tell its load. */
  async #targetsFor(instances: readonly Instance[]): Promise<Set<Target>> {
    const { peers, cluster: { node: { links } } } = this.#context;
    const kinds = [...new Set(instances.map(({ kind }) => kind))];
    const targets = new Set<Target>();
    if (kinds.length === 0) return targets;
    const asked = peers.list().filter(({ nodeId, draining }) =>
      !draining && links.session(nodeId)?.capabilities.has(ACTORS_2) === true
    );
    await Promise.all(asked.map(async ({ nodeId }) => {
      const load = await peers.ask(nodeId, "load", { kinds }, LOAD_MS).catch(() => null);
      if (load === null || load.versions.length === 0) return;
      targets.add({ nodeId, actors: load.actors, versions: new Map(load.versions) });
    }));
    return targets;
  }

  /** Never rejects. If no target takes the actor, its next caller or its wake-up finds a host. */
  #handOver(instance: Instance, targets: Set<Target>): Promise<void> {
    const { key } = instance;
    const [holder] = instance.holding.holders;
    const target = emptiest(targets, instance);
    if (target === undefined) return instance.stop();
    target.actors++;
    const move = async (): Promise<void> => {
      await instance.stop();
      const { peers } = this.#context;
      const isTaken = await peers.ask(target.nodeId, "adopt", { key, holder }, ADOPT_MS).catch(() => false);
      // Until it tells its load again.
      if (!isTaken) targets.delete(target);
    };
    return this.#instances.handingOver(key, move());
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
