import { Backoff } from "../../lib/backoff.ts";
import { every, type Timer } from "../../lib/clock.ts";
import { type FlotillaError, hasCode } from "../../lib/errors.ts";
import { RETRY_MS } from "../../store/log/patience.ts";
import { type Context, kindOf, lost } from "./context.ts";
import type { Need } from "./holding.ts";
import { type Host, Instance } from "./instance.ts";
import type { Latest } from "./journal.ts";

/** The pause before an actor that has failed starts again, in ms. It doubles with each further failure. */
export const RESTART_PAUSE_MS = { first: 500, max: 30_000 } as const;
const REVIEW_MS = 1_000;
/** How many instances stop at once when no node takes them over. */
const STOPPING_MAX = 2_000;

interface Failure {
  readonly pauses: Backoff;
  readonly fault: FlotillaError;
  /** By `Clock.now()`. */
  readonly until: number;
}

/** The actors that this node hosts. */
export class Instances implements Host {
  /** By key. */
  readonly all: Map<string, Instance> = new Map();
  readonly upgrade: Host["upgrade"];
  readonly #context: Context;
  /** By key. Meanwhile, this node stays the host, so that the actor does not fail on one node after the other. */
  readonly #failures = new Map<string, Failure>();
  /** The ids of attachments, by nodeId. */
  readonly #pokes = new Map<string, Set<string>>();
  /** The handovers under way, by key. */
  readonly #handovers = new Map<string, Promise<void>>();
  #review: Timer | undefined;
  #isClosed = false;

  constructor(context: Context, upgrade: Host["upgrade"]) {
    this.upgrade = upgrade;
    this.#context = context;
  }

  /** Whether this node could acquire an actor now, even if it is leaving. */
  get isOpen(): boolean {
    const { leases } = this.#context.cluster.node;
    return !leases.isGuest && leases.own !== undefined && !this.#isClosed;
  }

  /** Whether it could also run this one, as far as its kind and the memory go. */
  canHost(key: string): boolean {
    const { kinds, memory, budget } = this.#context;
    if (!kinds.has(kindOf(key)) || !this.isOpen) return false;
    if (!memory.fits(0)) budget.noteFull(key);
    return memory.fits(0);
  }

  /** Throws the fault of an actor that pauses after a failure. */
  get(key: string): Instance | undefined {
    const failure = this.#failures.get(key);
    if (failure !== undefined && this.#context.clock.now() < failure.until) throw failure.fault;
    return this.all.get(key);
  }

  /** Whether the calls for an actor belong here. */
  has(key: string): boolean {
    return this.all.has(key) || this.#handovers.has(key);
  }

  /** Resolves with null if the actor does not run here. After a handover, the caller then finds the next host at work. */
  async serve<Answer>(
    key: string,
    ask: (instance: Instance) => Promise<Answer | null>,
  ): Promise<Answer | null> {
    const instance = this.get(key);
    const answer = instance === undefined ? null : await ask(instance);
    if (answer === null) await this.#handovers.get(key);
    return answer;
  }

  /** Holds the callers of an actor until `handover` has resolved, because each would acquire it for its own node. */
  async handingOver(key: string, handover: Promise<void>): Promise<void> {
    this.#handovers.set(key, handover);
    await handover;
    if (this.#handovers.get(key) === handover) this.#handovers.delete(key);
  }

  /** Resolves with whether this node hosts the actor now. `canHost()` must be true. */
  acquire(key: string, latest: Latest | undefined, need: Need): Promise<boolean> {
    return (this.get(key) ?? this.#add(key, latest, need)).isPresent();
  }

  /** Acquires an actor without running its class. `isOpen` must be true. */
  acquireToChange(key: string, latest: Latest): void {
    // The change may be the remedy.
    this.#failures.delete(key);
    if (!this.all.has(key)) this.#add(key, latest, undefined);
  }

  #add(key: string, latest: Latest | undefined, need: Need | undefined): Instance {
    const { clock, idleMs, cluster: { node: { tally } } } = this.#context;
    const instance = new Instance(this.#context, this, key, latest, need);
    tally.actors.running = this.all.set(key, instance).size;
    this.#review ??= every(clock, Math.min(idleMs, REVIEW_MS), () => this.#reviewAll());
    return instance;
  }

  ended({ key }: Instance, fault: FlotillaError | undefined): void {
    const { clock, cluster: { node: { random, tally } } } = this.#context;
    this.all.delete(key);
    tally.actors.running = this.all.size;
    if (fault === undefined) return;
    const pauses = this.#failures.get(key)?.pauses ??
      new Backoff(random, RESTART_PAUSE_MS.first, RESTART_PAUSE_MS.max);
    this.#failures.set(key, { pauses, fault, until: clock.now() + pauses.next() });
  }

  #reviewAll(): void {
    const now = this.#context.clock.now();
    for (const instance of this.all.values()) instance.review(now);
    for (const [key, { until }] of this.#failures) {
      if (now > until + 2 * RESTART_PAUSE_MS.max) this.#failures.delete(key);
    }
    if (this.all.size + this.#failures.size === 0) this.#stopReviewing();
  }

  #stopReviewing(): void {
    this.#review?.cancel();
    this.#review = undefined;
  }

  /** Must be called when this node's run has changed, or is in doubt. */
  discardAllBut(run: string | undefined): void {
    for (const instance of this.all.values()) {
      if (instance.journal.run !== run) {
        instance.end(lost(instance.key, "its host has lost touch with the store"));
      }
    }
    if (this.all.size === 0) this.#stopReviewing();
  }

  /** Stops all instances in good order, without a next host. With `isFinal`, no further one is acquired. */
  async stop(isFinal: boolean): Promise<void> {
    this.#isClosed ||= isFinal;
    const instances = [...this.all.values()].values();
    const work = async (): Promise<void> => {
      for (const instance of instances) await instance.stop();
    };
    await Promise.all(Array.from({ length: Math.min(this.all.size, STOPPING_MAX) }, work));
  }

  /** The pokes of a turn share one request. A node that is down calls its hosts by itself. */
  poke(nodeId: string, id: string): void {
    const { clock, peers, cluster: { node } } = this.#context, waiting = this.#pokes.get(nodeId);
    if (waiting !== undefined) return void waiting.add(id);
    const ids = new Set([id]);
    this.#pokes.set(nodeId, ids);
    const send = async (): Promise<void> => {
      this.#pokes.delete(nodeId);
      await peers.ask(nodeId, "poke", { ids: [...ids] }).catch((thrown: unknown) => {
        if (!hasCode(thrown, "timeout") && !hasCode(thrown, "backpressure")) return;
        clock.timer(RETRY_MS, () => ids.forEach((each) => this.poke(nodeId, each)));
      });
    };
    node.lifecycle.handling(Promise.resolve().then(send));
  }
}
