import type { Clock, Timer } from "./clock.ts";
import { Deque } from "./deque.ts";
import { NameMap } from "./name_map.ts";
import { type Job, PacedJobs } from "./paced_jobs.ts";

/** How long calls may run in one turn of the event loop before further ones have to wait, in ms. */
const BURST_MS = 100;
/**
 * How long the waiting calls may run in each later turn, in ms: see also `#nextTurn()`. These turns must be short,
 * because Node.js accepts only one TCP connection in each.
 */
const TURN_MS = 10;
/** How much time each group gets in one round, in ms. A group that has used more skips the next rounds. */
const ROUND_MS = 5;
/** The default memory for all waiting calls, in bytes. A single group can use half of it: see `#hasRoom()`. */
const BYTES_MAX = 67_108_864;
/** The approximate memory that a waiting call takes in addition to its payload. */
const CALL_BYTES = 1_024;

/** `full` means that there was no memory for the call to wait. `late` means that its deadline passed while it waited. */
export type CallOutcome = "called" | "full" | "late" | "stopped";

export interface Call {
  /** Must not throw. */
  readonly run: () => void;
  /** The size of the payload that `run` keeps in memory. */
  readonly bytes: number;
  /** In `Clock.now()` milliseconds. */
  readonly deadline: number;
}

interface Group {
  readonly waiting: Deque<{ readonly call: Call; readonly resolve: (outcome: CallOutcome) => void }>;
  bytes: number;
}

/**
 * Spreads bursts of calls to the application's code over several turns of the event loop. Otherwise, a short burst of
 * messages for a slow listener could block the node until its peers declare it down.
 *
 * The calls of one group run in order. The groups get equal shares of the time, so a slow group cannot starve the
 * others.
 */
export class PacedCalls {
  /**
   * The total time that all instances have spent on waiting calls within their budgets, including microtasks. It must
   * not count as other work in `#nextTurn()`, or the instances would keep raising their own and each other's budgets.
   */
  static #budgetedMs = 0;
  readonly #clock: Pick<Clock, "now" | "timer">;
  readonly #bytesMax: number;
  readonly #jobs: PacedJobs;
  /** The queues of waiting calls, by group name. An empty queue stays until its `#serve()` job has ended. */
  readonly #groups = new NameMap<Group>();
  /** The time of this instance's immediate calls and budget overruns. Only other instances count it as other work. */
  #unbudgetedMs = 0;
  #bytes = 0;
  #stopped = false;
  /** Whether a call is running. Calls that it adds must wait, because its own time has not been counted yet. */
  #isRunning = false;

  constructor(clock: Pick<Clock, "now" | "timer">, bytesMax: number = BYTES_MAX) {
    this.#clock = clock;
    this.#bytesMax = bytesMax;
    this.#jobs = new PacedJobs({ timer: (delayMs, fire) => this.#nextTurn(delayMs, fire) }, TURN_MS);
  }

  /** Whether any call is waiting. */
  get isBehind(): boolean {
    return this.#bytes > 0;
  }

  /** Runs `call` at once if no call is running or waiting and this turn has time left. Returns a promise if the call has to wait. */
  add(groupName: string, call: Call): CallOutcome | Promise<CallOutcome> {
    if (!this.#isRunning && !this.isBehind && this.#jobs.spent < BURST_MS) {
      const ms = this.#timeOf(call);
      this.#jobs.deduct(ms);
      this.#unbudgetedMs += ms;
      return "called";
    }
    if (this.#stopped) return "stopped";
    const existing = this.#groups.get(groupName);
    const group = existing ?? { waiting: new Deque(), bytes: 0 };
    if (!this.#hasRoom(group)) return "full";
    const { promise, resolve } = Promise.withResolvers<CallOutcome>();
    group.waiting.pushBack({ call, resolve });
    this.#count(group, call.bytes + CALL_BYTES);
    if (existing === undefined) {
      this.#groups.set(groupName, group);
      // Starts in a microtask, because a running call may call `add()`, and other calls must not interrupt it.
      queueMicrotask(() => this.#jobs.run(this.#serve(groupName, group)));
    }
    return promise;
  }

  /** Drops the waiting calls, and all later calls that would have to wait. */
  stop(): void {
    this.#stopped = true;
    for (const group of this.#groups.values()) {
      while (group.waiting.size > 0) this.#finishFirst(group, "stopped");
    }
  }

  /**
   * Sets the timer of `#jobs`. In a long turn, the waiting calls get as much time as the node's other work took, up to
   * `BURST_MS`. With only `TURN_MS`, the listeners of a busy node might never catch up after a burst.
   */
  #nextTurn(delayMs: number, begin: () => void): Timer {
    const clock = this.#clock;
    const otherTime = (): number => clock.now() - PacedCalls.#budgetedMs - this.#unbudgetedMs;
    const before = otherTime();
    let begunAt: number | undefined;
    let excessMs = 0;
    const timer = clock.timer(delayMs, () => {
      const budgetMs = Math.min(Math.max(otherTime() - before, TURN_MS), BURST_MS);
      this.#jobs.extend(budgetMs - TURN_MS);
      begunAt = clock.now();
      begin();
      excessMs = Math.max(this.#jobs.spent - budgetMs, 0);
    });
    // A second timer fires after the calls and their microtasks.
    clock.timer(delayMs, () => {
      if (begunAt === undefined) return;
      PacedCalls.#budgetedMs += clock.now() - begunAt - excessMs;
      this.#unbudgetedMs += excessMs;
    });
    return timer;
  }

  *#serve(name: string, group: Group): Job {
    for (let debtMs = 0; group.waiting.size > 0;) {
      let spentMs = 0;
      while (debtMs + spentMs < ROUND_MS && group.waiting.size > 0) spentMs += this.#runFirst(group);
      debtMs = Math.max(debtMs + spentMs - ROUND_MS, 0);
      yield spentMs;
    }
    this.#groups.delete(name);
  }

  /** Runs the oldest waiting call of a group, unless it is late. Returns how long it took. */
  #runFirst(group: Group): number {
    const call = group.waiting.front()?.call;
    const isLate = call === undefined || this.#clock.now() >= call.deadline;
    this.#finishFirst(group, isLate ? "late" : "called");
    return isLate ? 0 : this.#timeOf(call);
  }

  /** Removes the oldest waiting call of a group, and resolves its promise. */
  #finishFirst(group: Group, outcome: CallOutcome): void {
    const first = group.waiting.popFront();
    if (first === undefined) return;
    this.#count(group, -first.call.bytes - CALL_BYTES);
    first.resolve(outcome);
  }

  /** A group may grow only while it uses less memory than is free. So a full group leaves room for the others. */
  #hasRoom(group: Group): boolean {
    return group.bytes < this.#bytesMax - this.#bytes;
  }

  #count(group: Group, bytes: number): void {
    group.bytes += bytes;
    this.#bytes += bytes;
  }

  /** Runs a call, and returns how long it took. */
  #timeOf({ run }: Call): number {
    const startedAt = this.#clock.now();
    this.#isRunning = true;
    run();
    this.#isRunning = false;
    return this.#clock.now() - startedAt;
  }
}
