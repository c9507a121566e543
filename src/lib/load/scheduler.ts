/**
 * Shares the event loop between all long work of a process. A _turn_ is one iteration of the event loop. Work runs at
 * once while the turn has time left and nothing waits. Otherwise it waits for a later turn, by priority and in
 * rotation between its owners. Frames from peers are handled as they arrive, so links never wait here.
 *
 * Work is measured in time and in _steps_. A step is about a microsecond. Steps cover what a clock cannot see yet,
 * such as a write at the end of the turn or the code after an `await`, and they work with clocks that stand still.
 */
import { captureContext } from "../runtime/async_context.ts";
import type { Clock } from "../clock.ts";
import { Deque } from "../collections/deque.ts";
import { NameMap } from "../collections/name_map.ts";
import { NEEDS_IDLE_TIME, Rests } from "./rests.ts";
import { STEPS_PER_MS, TimeShare } from "./time_share.ts";

/** The budget of a turn. */
const TURN_MS = 40;
const TURN_STEPS = TURN_MS * STEPS_PER_MS;
/** Waiting work runs in this many slices a turn. Each has its own timer, so that its microtasks count as its time. */
const SLICES = 16;
const SLICE_MS = TURN_MS / SLICES;
/** What an owner may use in one round of the rotation, in ms. An owner that has used more skips the next rounds. */
const ROUND_MS = 1;
/** After this much work without a break, the process rests: see rests.ts. */
const BUSY_MS_MAX = 20;

/** From high to low. */
const PRIORITIES = ["closing", "delivery", "request", "housekeeping"] as const;
export type Priority = typeof PRIORITIES[number];

/** The priority that gets the first pick in each slice, in turn. So a high priority cannot starve a low one. */
const FIRST_PICKS = [0, 1, 0, 2, 0, 1, 2, 3] as const;

/**
 * Work in short parts, usually a generator. Each part yields its steps, and must not throw. The last part may return
 * them instead.
 */
export type Job = Iterator<number, number | void>;

/**
 * For whom work is done. The jobs of one owner and priority run in order. If the owner is a `TimeShare`, it is charged
 * for them, and they wait while it is overdrawn.
 */
export type Owner = object | string;

/**
 * What leaves at the end of a turn, in this order: packets with data for peers, the writes to clients, and packets
 * that only answer. So no message waits for an answer, and the answers can say what the writes have achieved.
 */
export type Output = "links" | "sockets" | "answers";

interface Waiting {
  readonly job: Job;
  /** Calls a function in the async context of the code that has added the job. */
  inContext: ReturnType<typeof captureContext>;
}

interface Lane {
  readonly owner: Owner;
  readonly queue: Queue;
  readonly jobs: Deque<Waiting>;
  creditMs: number;
}

interface Queue {
  /** The lanes that have jobs and are not overdrawn, in the order of the rotation. */
  readonly rotation: Deque<Lane>;
  readonly byObject: Map<object, Lane>;
  readonly byName: NameMap<Lane>;
  /** The number of jobs in all lanes. */
  jobs: number;
}

const schedulers = new WeakMap<object, Scheduler>();

export class Scheduler {
  readonly #clock: Pick<Clock, "now" | "timer">;
  readonly #rests: Rests;
  readonly #queues: readonly Queue[] = PRIORITIES.map(() => ({
    rotation: new Deque(),
    byObject: new Map(),
    byName: new NameMap(),
    jobs: 0,
  }));
  readonly #flushes: Record<Output, (() => void)[]> = { links: [], sockets: [], answers: [] };
  /** The number of lanes in all rotations. */
  #lanes = 0;
  #turn = 0;
  /** Undefined until something uses the scheduler in this turn. */
  #startedAt: number | undefined;
  #steps = 0;
  #sliceCount = 0;
  /** A loop that `pause()` has resumed may run until then, even if the turn has no time left. */
  #loopsUntil = -Infinity;
  #busyMs = 0;
  #isRunning = false;
  /** Whether slices are planned, or will be after a rest. */
  #isPlanned = false;
  #nextTurn: PromiseWithResolvers<void> | undefined;

  private constructor(clock: Pick<Clock, "now" | "timer">) {
    this.#clock = clock;
    this.#rests = new Rests(clock);
  }

  /** Returns the scheduler of a clock. So all nodes and listeners of a process share one, unless a test gives them clocks. */
  static of(clock: Pick<Clock, "now" | "timer">): Scheduler {
    let scheduler = schedulers.get(clock);
    if (scheduler === undefined) schedulers.set(clock, scheduler = new Scheduler(clock));
    return scheduler;
  }

  /** Whether new work may run at once. For hot paths, which then call `spend()` instead of creating a job. */
  get isFree(): boolean {
    return this.#lanes === 0 && this.#hasTime;
  }

  /** Counts the jobs that wait, by priority. */
  waiting(): Record<string, number> {
    return Object.fromEntries(this.#queues.map(({ jobs }, at) => [PRIORITIES[at], jobs]));
  }

  /** Identifies the current turn. */
  get turn(): number {
    this.#begin();
    return this.#turn;
  }

  /** Counts work that has run outside a job. */
  spend(steps: number): void {
    this.#begin();
    this.#steps += steps;
  }

  /** Runs `job` at once as far as the turn allows, and the rest in later turns. */
  run(priority: Priority, job: Job, owner: Owner = job): void {
    const mayStart = !this.#isRunning && this.isFree;
    const waiting: Waiting = { job, inContext: mayStart ? undefined : captureContext() };
    const lane = this.#laneOf(priority, owner);
    lane.jobs.pushBack(waiting);
    lane.queue.jobs++;
    if (lane.jobs.size === 1) this.#enter(lane);
    if (!mayStart) return;
    this.#work(0, this.#clock.now(), this.#begin() + TURN_MS, TURN_STEPS);
    if (lane.jobs.front() === waiting) waiting.inContext = captureContext();
  }

  /** Runs `work` as a job of one part. Resolves with its result, or rejects if it throws. */
  call<Result>(
    priority: Priority,
    owner: Owner,
    work: () => { readonly result: Result; readonly steps: number },
  ): Promise<Result> {
    return new Promise((resolve, reject) => {
      const next = (): IteratorResult<number, number> => {
        try {
          const { result, steps } = work();
          resolve(result);
          return { done: true, value: steps };
        } catch (thrown) {
          reject(thrown);
          return { done: true, value: 0 };
        }
      };
      this.run(priority, { next }, owner);
    });
  }

  /** Runs a job that has a result. Rejects if the job throws. */
  finish<Result>(priority: Priority, owner: Owner, job: Generator<number, Result>): Promise<Result> {
    return new Promise((resolve, reject) => this.run(priority, settling(job, resolve, reject), owner));
  }

  /** Asks for the time to do `steps` of work. Returns undefined if it may be done now, and otherwise a promise. */
  admit(priority: Priority, owner: Owner, steps: number): Promise<void> | undefined {
    const share = owner instanceof TimeShare ? owner : undefined;
    if (!this.isFree || share?.isWaiting === true || (share?.overdrawnMs ?? 0) > 0) {
      return this.call(priority, owner, () => ({ result: undefined, steps }));
    }
    this.#steps += steps;
    share?.charge(steps);
    return undefined;
  }

  /**
   * Must be awaited before a send resolves, if it returns a promise. A send may finish without any I/O, so the
   * application's loop of awaited sends would otherwise never end the turn.
   */
  pause(): Promise<void> | undefined {
    const startedAt = this.#begin(), now = this.#clock.now();
    if (now < this.#loopsUntil) return undefined;
    const isRestDue = NEEDS_IDLE_TIME && this.#busyMs + now - startedAt >= BUSY_MS_MAX;
    return isRestDue || now - startedAt >= TURN_MS ? this.nextTurn() : undefined;
  }

  /** Passes on the result or error of `call`, after a `pause()`. */
  after<Result>(call: Promise<Result>): Promise<Result> {
    return call.finally(() => this.pause());
  }

  /** Resolves when this turn's output has left, and the waiting work has had its time in the next turn. */
  nextTurn(): Promise<void> {
    this.#begin();
    return (this.#nextTurn ??= Promise.withResolvers()).promise;
  }

  /** Calls `flush` once, after the turn's input has been read. So all that a turn produces leaves in one write. */
  atTurnEnd(what: Output, flush: () => void): void {
    this.#flushes[what].push(flush);
    this.#begin();
  }

  get #hasTime(): boolean {
    if (this.#startedAt !== undefined) {
      return this.#steps < TURN_STEPS && this.#clock.now() - this.#startedAt < TURN_MS;
    }
    this.#begin();
    return true;
  }

  /** Returns when the turn began. */
  #begin(): number {
    if (this.#startedAt !== undefined) return this.#startedAt;
    this.#clock.timer(0, this.#end);
    return this.#startedAt = this.#clock.now();
  }

  readonly #end = (): void => {
    const startedAt = this.#startedAt as number, { links, sockets, answers } = this.#flushes;
    this.#startedAt = undefined;
    this.#steps = 0;
    this.#turn++;
    this.#flush(links);
    // Sockets report their writes in microtasks.
    if (this.#flush(sockets) && answers.length > 0) afterMicrotasks(() => this.#flush(answers));
    else this.#flush(answers);
    const isWaiting = this.#lanes > 0 || this.#nextTurn !== undefined;
    // Deno also needs a rest after many short turns.
    this.#busyMs = isWaiting || NEEDS_IDLE_TIME ? this.#busyMs + this.#clock.now() - startedAt : 0;
    if (!isWaiting || this.#isPlanned) return;
    this.#isPlanned = true;
    if (this.#busyMs < BUSY_MS_MAX) return this.#plan();
    void this.#rests.rest(this.#busyMs).then(() => {
      this.#busyMs = 0;
      this.#plan();
    });
  };

  /** Returns whether there was anything to flush. */
  #flush(flushes: (() => void)[]): boolean {
    if (flushes.length === 0) return false;
    for (const flush of flushes.splice(0)) this.#guarded(flush);
    return true;
  }

  /** Sets the timers of the next turn's slices. */
  #plan(): void {
    for (let slice = 0; slice < SLICES && this.#lanes > 0; slice++) {
      this.#clock.timer(0, () => this.#slice(slice === 0));
    }
    this.#clock.timer(0, () => {
      const loops = this.#nextTurn;
      this.#isPlanned = false;
      this.#nextTurn = undefined;
      this.#begin();
      if (loops !== undefined) this.#loopsUntil = this.#clock.now() + SLICE_MS;
      loops?.resolve();
    });
    this.#begin();
  }

  #slice(isFirst: boolean): void {
    if (this.#lanes === 0) return;
    this.#begin();
    // The time so far went to reading, and to peers. If it counted, busy peers could starve all waiting work.
    if (isFirst) this.#startedAt = this.#clock.now();
    if (!isFirst && !this.#hasTime) return;
    const first = FIRST_PICKS[this.#sliceCount++ % FIRST_PICKS.length] as number;
    const now = this.#clock.now();
    this.#work(first, now, now + SLICE_MS, this.#steps + TURN_STEPS / SLICES);
  }

  /** Runs waiting jobs until the time `until`, or until the turn has `stepsMax` steps. */
  #work(first: number, now: number, until: number, stepsMax: number): void {
    const preferred = this.#queues[first] as Queue;
    while (this.#lanes > 0 && now < until && this.#steps < stepsMax) {
      const { rotation } = preferred.rotation.size > 0
        ? preferred
        : this.#queues.find(({ rotation }) => rotation.size > 0) as Queue;
      const lane = rotation.front() as Lane;
      if (lane.creditMs > 0) now = this.#runPart(lane, now);
      if (lane.jobs.size > 0 && lane.creditMs > 0 && overdrawnMs(lane) === 0) continue;
      rotation.popFront();
      this.#lanes--;
      if (lane.jobs.size === 0) this.#close(lane);
      else {
        lane.creditMs = Math.min(lane.creditMs + ROUND_MS, ROUND_MS);
        this.#enter(lane);
      }
    }
  }

  /** Runs the next part of a lane's first job, and returns the time afterwards. */
  #runPart(lane: Lane, startedAt: number): number {
    const { job, inContext } = lane.jobs.front() as Waiting;
    const next = (): ReturnType<Job["next"]> => job.next();
    this.#isRunning = true;
    const part = this.#guarded(inContext === undefined ? next : () => inContext(next)) ??
      { done: true, value: 0 };
    this.#isRunning = false;
    if (part.done === true) {
      lane.jobs.popFront();
      lane.queue.jobs--;
    }
    const now = this.#clock.now(), steps = Math.max(part.value ?? 0, 1);
    const costMs = Math.max(now - startedAt, steps / STEPS_PER_MS);
    this.#steps += steps;
    // The debt is limited, because a garbage collection or a suspended process may have caused it.
    lane.creditMs -= Math.min(costMs, TURN_MS);
    if (lane.owner instanceof TimeShare) lane.owner.charge(costMs * STEPS_PER_MS);
    return now;
  }

  /** Reports a bug in `work` as any other callback would, without stopping the work of others. */
  #guarded<Result>(work: () => Result): Result | undefined {
    try {
      return work();
    } catch (thrown) {
      this.#clock.timer(0, () => {
        throw thrown;
      });
    }
  }

  #laneOf(priority: Priority, owner: Owner): Lane {
    const queue = this.#queues[PRIORITIES.indexOf(priority)] as Queue;
    const known = typeof owner === "string" ? queue.byName.get(owner) : queue.byObject.get(owner);
    if (known !== undefined) return known;
    const lane: Lane = { owner, queue, jobs: new Deque(), creditMs: ROUND_MS };
    if (typeof owner === "string") queue.byName.set(owner, lane);
    else queue.byObject.set(owner, lane);
    return lane;
  }

  #close({ owner, queue }: Lane): void {
    if (typeof owner === "string") queue.byName.delete(owner);
    else queue.byObject.delete(owner);
  }

  /** Puts a lane at the end of its rotation, as soon as its owner is not overdrawn. */
  #enter(lane: Lane): void {
    if (lane.owner instanceof TimeShare && overdrawnMs(lane) > 0) {
      return lane.owner.wait(() => this.#enter(lane));
    }
    lane.queue.rotation.pushBack(lane);
    this.#lanes++;
    this.#begin();
  }
}

/** Calls `next` after the microtasks that are queued now, and after those that they queue. */
function afterMicrotasks(next: () => void): void {
  void Promise.resolve().then().then(next);
}

function overdrawnMs({ owner }: Lane): number {
  return owner instanceof TimeShare ? owner.overdrawnMs : 0;
}

/** Not a closure, because V8 makes a new prototype for each generator function that it creates. */
function* settling<Result>(
  job: Generator<number, Result>,
  resolve: (result: Result) => void,
  reject: (thrown: unknown) => void,
): Job {
  try {
    resolve(yield* job);
  } catch (thrown) {
    reject(thrown);
  }
}
