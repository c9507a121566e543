import type { Clock, Timer } from "../../lib/clock.ts";
import { Deque } from "../../lib/collections/deque.ts";
import type { Circle } from "./circle.ts";
import type { IndexAnswer, IndexShard, IndexStep } from "./contract.ts";

/**
 * A shard is given up after so many checks without an answer. Checks are counted instead of time, because a busy
 * process runs its timers before it reads the answer.
 */
const INDEX_CHECKS = 3;
const INDEX_CHECK_MS = 200;
const INDEX_RETRY_MS = 250;
const INDEX_CALL_STEPS = 256;
const INDEX_CALLS_IN_FLIGHT = 4;
/** Begins the announcement of an epoch that a node has seen, but in which the index may lack some of its names. */
export const UNFILLED = "?";

/** What the index has said of a name. */
export interface Listing {
  readonly epoch: string;
  /** See `IndexAnswer.nodes`. */
  readonly nodes: string;
}

export type Listed = (listing: Listing | undefined) => void;

interface Waiting extends IndexStep {
  readonly circle?: Circle;
  done?: Listed | undefined;
}

export interface ShardContext {
  readonly clock: Clock;
  /** Yields this node's circles in the shard, also those that begin meanwhile. */
  circles(): Iterable<Circle>;
  announced(announcement: string): void;
  /** Called when the shard has stopped answering. */
  gaveUp(): void;
}

/** Keeps this node's names in one shard of the index, and knows in which epoch the shard has them all. */
export class Shard {
  announcement: string = UNFILLED;
  readonly #remote: IndexShard;
  readonly #context: ShardContext;
  readonly #queue = new Deque<Waiting>();
  readonly #inFlight = new Set<readonly Waiting[]>();
  #epoch = "";
  #generation: number | undefined;
  /** Grows whenever entries may have been lost. */
  #run = 1;
  /** Grows whenever a name may have gone without an entry. `#mend()` has made up for `#mended` of these. */
  #breaks = 1;
  #mended = 0;
  #isAway = true;
  #isMending = false;
  #isPlanned = false;
  #isLooking = false;
  #hasStopped = false;
  /** Whether the shard may have entries of names that this node has left. */
  #hasLitter = false;
  #silentChecks = 0;
  #check: Timer | undefined;
  #retry: Timer | undefined;

  constructor(remote: IndexShard, context: ShardContext) {
    this.#remote = remote;
    this.#context = context;
    void this.#mend();
  }

  /** Whether the shard has all of this node's names. */
  get isFilled(): boolean {
    return this.#mended === this.#breaks;
  }

  /** Calls `done` once. Without an answer, the peers have been told before that the shard may lack names. */
  enter(circle: Circle, done: Listed): void {
    this.#ask({ kind: "enter", name: circle.name, circle, done });
  }

  read(name: string, done: Listed): void {
    this.#ask({ kind: "read", name, done });
  }

  /** Waits for the next call, because an entry too many costs only a greeting. */
  leave({ name, enteredIn }: Circle): void {
    if (enteredIn !== 0) this.#queue.pushBack({ kind: "leave", name });
  }

  /** Looks at the shard unless this node is in `epoch` too, which a peer has announced. */
  compare(epoch: string): void {
    if (epoch !== this.#epoch) this.look();
  }

  /** Makes a new call, because an answer that is on its way may be too old. */
  look(): void {
    if (this.#isAway || this.#isLooking) return;
    this.#isLooking = true;
    queueMicrotask(() => {
      this.#isLooking = false;
      void this.#call([]);
    });
  }

  flush(): void {
    this.#isPlanned = false;
    while (this.#queue.size > 0 && this.#inFlight.size < INDEX_CALLS_IN_FLIGHT && !this.#isAway) {
      void this.#call(this.#take(INDEX_CALL_STEPS));
    }
  }

  /** Leaves all names, unless a sweep must follow in any case. Never rejects. */
  async quit(): Promise<void> {
    if (this.#isAway || this.#hasLitter) return;
    for (const circle of this.#context.circles()) this.leave(circle);
    const breaks = this.#breaks;
    // Even without a name, because only an answer shows whether a failover has brought old entries back.
    do await this.#call(this.#take(INDEX_CALL_STEPS)); while (
      this.#queue.size > 0 && this.#breaks === breaks
    );
    if (this.#breaks === breaks) await this.#remote.quit().catch(() => {});
  }

  stop(): void {
    this.#hasStopped = true;
    this.#stopWatching();
    this.#retry?.cancel();
    this.#giveUp();
  }

  #ask(step: Waiting): void {
    if (this.#isAway) return step.done?.(undefined);
    if (step.circle?.enteredIn === 0) step.circle.enteredIn = -1;
    this.#queue.pushBack(step);
    if (this.#isPlanned) return;
    this.#isPlanned = true;
    queueMicrotask(() => this.flush());
  }

  #take(count: number): Waiting[] {
    return Array.from({ length: Math.min(count, this.#queue.size) }, () => this.#queue.popFront() as Waiting);
  }

  /** Resolves with whether the shard has answered. */
  async #call(steps: readonly Waiting[]): Promise<boolean> {
    if (this.#hasStopped) return false;
    this.#inFlight.add(steps);
    if (this.#inFlight.size === 1) this.#silentChecks = 0;
    this.#watch();
    const answer = await this.#remote.run(steps).catch(() => undefined);
    if (answer !== undefined) this.#answered(steps, answer);
    else {
      // The lost answer may have been the only one to say that this node was swept.
      this.#lose();
      this.#giveUp();
    }
    this.#inFlight.delete(steps);
    if (this.#inFlight.size === 0) this.#stopWatching();
    this.flush();
    return answer !== undefined;
  }

  #answered(steps: readonly Waiting[], { generation, sweeps, isStranger, nodes }: IndexAnswer): void {
    this.#silentChecks = 0;
    if (isStranger || generation !== this.#generation) this.#lose();
    this.#generation = generation;
    const epoch = this.#epoch = `${generation}.${sweeps}`;
    this.#announce();
    void this.#mend();
    steps.forEach((step, at) => {
      if (step.circle !== undefined) step.circle.enteredIn = this.#run;
      settle(step, { epoch, nodes: nodes[at] ?? "" });
    });
  }

  #lose(): void {
    this.#hasLitter ||= this.#generation !== undefined;
    this.#run++;
    this.#breaks++;
  }

  /** Lets the waiting steps, and all further ones, go on without an answer. */
  #giveUp(): void {
    if (!this.#isAway && !this.#hasStopped) this.#context.gaveUp();
    this.#isAway = true;
    this.#breaks++;
    this.#announce();
    const queued = this.#take(Infinity);
    for (const step of queued) if (step.kind === "leave") this.#queue.pushBack(step);
    for (const step of [...this.#inFlight, queued].flat()) settle(step, undefined);
    void this.#mend();
  }

  #watch(): void {
    if (this.#check !== undefined || this.#isAway) return;
    this.#check = this.#context.clock.timer(INDEX_CHECK_MS, () => {
      this.#check = undefined;
      if (++this.#silentChecks >= INDEX_CHECKS) this.#giveUp();
      else this.#watch();
    });
  }

  #stopWatching(): void {
    this.#check?.cancel();
    this.#check = undefined;
  }

  #announce(): void {
    const announcement = this.isFilled ? this.#epoch : UNFILLED + this.#epoch;
    if (announcement === this.announcement || this.#hasStopped) return;
    this.#context.announced(this.announcement = announcement);
  }

  async #mend(): Promise<void> {
    if (this.#isMending) return;
    this.#isMending = true;
    while (!this.isFilled && !this.#hasStopped) {
      if (await this.#call([]) && !this.#hasStopped) await this.#refill();
      else if (!this.#hasStopped) {
        await new Promise<void>((go) => this.#retry = this.#context.clock.timer(INDEX_RETRY_MS, go));
      }
    }
    this.#isMending = false;
  }

  /** Enters the names that the shard may lack, one call at a time. Ends at the next break. */
  async #refill(): Promise<void> {
    const breaks = this.#breaks;
    this.#isAway = false;
    let steps: Waiting[] = [];
    const send = async (): Promise<boolean> => {
      // Through the queue, because a name may have been left before it was entered again.
      const last = steps.at(-1), { promise, resolve } = Promise.withResolvers<unknown>();
      if (last === undefined) return true;
      last.done = resolve;
      for (const step of steps) this.#ask(step);
      steps = [];
      await promise;
      return this.#breaks === breaks;
    };
    for (const circle of this.#context.circles()) {
      if (circle.enteredIn === this.#run) continue;
      if (steps.push({ kind: "enter", name: circle.name, circle }) >= INDEX_CALL_STEPS && !await send()) {
        return;
      }
    }
    if (!await send() || this.#breaks !== breaks) return;
    this.#mended = breaks;
    this.#announce();
  }
}

function settle(step: Waiting, listing: Listing | undefined): void {
  const { done } = step;
  step.done = undefined;
  done?.(listing);
}
