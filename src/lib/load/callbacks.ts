import type { ByteBudget } from "../byte_budget.ts";
import type { Clock } from "../clock.ts";
import { NameMap } from "../collections/name_map.ts";
import { Scheduler } from "./scheduler.ts";

/** The approximate memory that a waiting call takes in addition to its payload. */
const CALL_BYTES = 1_024;
/** What a call counts beyond its measured time, for what it starts with `await`. */
const CALL_STEPS = 10;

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

/** Calls the application's listeners or handlers through the scheduler, and limits the memory of the calls that wait. */
export class Callbacks {
  readonly #clock: Pick<Clock, "now">;
  readonly #scheduler: Scheduler;
  readonly #account: ByteBudget;
  /** The groups that have waiting calls. */
  readonly #groups = new NameMap<{ bytes: number }>();
  /** Each ends the promise of a waiting call. */
  readonly #waiting = new Set<(outcome: CallOutcome) => void>();
  #stopped = false;

  constructor(clock: Pick<Clock, "now" | "timer">, account: ByteBudget) {
    this.#clock = clock;
    this.#scheduler = Scheduler.of(clock);
    this.#account = account;
  }

  /** Runs `call` after the earlier calls of its group. Returns a promise if it has to wait. */
  add(groupName: string, { run, bytes, deadline }: Call): CallOutcome | Promise<CallOutcome> {
    const account = this.#account;
    if (account.used === 0 && this.#scheduler.isFree) {
      this.#scheduler.spend(CALL_STEPS);
      run();
      return "called";
    }
    if (this.#stopped) return "stopped";
    const group = this.#groups.get(groupName) ?? { bytes: 0 };
    // A group may grow only while it holds less than is free. So a full group leaves room for the others.
    if (group.bytes >= account.bytesMax - account.used) return "full";
    const count = (change: number): void => {
      account.add(change);
      group.bytes += change;
      if (group.bytes > 0) this.#groups.set(groupName, group);
      else this.#groups.delete(groupName);
    };
    count(bytes + CALL_BYTES);
    const { promise, resolve } = Promise.withResolvers<CallOutcome>();
    this.#waiting.add(resolve);
    void this.#scheduler.call("delivery", group, () => {
      if (this.#waiting.delete(resolve)) {
        const isLate = this.#clock.now() >= deadline;
        if (!isLate) run();
        resolve(isLate ? "late" : "called");
      }
      count(-bytes - CALL_BYTES);
      return { result: undefined, steps: CALL_STEPS };
    });
    return promise;
  }

  /** Drops the waiting calls, and all later calls that would have to wait. */
  stop(): void {
    this.#stopped = true;
    for (const resolve of this.#waiting) resolve("stopped");
    this.#waiting.clear();
  }
}
