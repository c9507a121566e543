import { Backoff } from "../../lib/backoff.ts";
import type { Timer } from "../../lib/clock.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";
import { isName } from "../../lib/ids.ts";
import { TIMER_MS_MAX } from "../../lib/limits.ts";
import { isPlainObject } from "../../lib/plain_object.ts";
import type { AlarmOptions } from "./actor.ts";
import { type PendingAlarm, put, UNNAMED } from "./contents.ts";
import { ACTOR_NAME_BYTES_MAX, type Context } from "./context.ts";
import type { Handlers } from "./handlers.ts";
import type { Life } from "./life.ts";
import type { State } from "./state.ts";
import type { Turn } from "./turn.ts";
import { HORIZON_MS } from "./wake_ups.ts";

/** The pause after a failure of `onAlarm`, in ms. It doubles with each further one. */
export const ALARM_PAUSE_MS = { first: 1_000, max: 300_000 } as const;
export const NAMED_ALARMS_MAX = 1_000;
/** By how many ms an alarm is put off if the storage has refused a write of `onAlarm`. The next instance knows no pause. */
const PUT_OFF_MS = 10_000;
/** An alarm that rings more than this many ms after its time counts as late. */
const LATE_MS = 1_000;
/** By how many ms the clock of the node that wakes an actor may be ahead. */
const WAKING_MS = 1_000;
/** The latest time that a `Date` can have. */
const TIME_MAX = 8.64e15;

interface Parts {
  readonly key: string;
  readonly life: Life;
  readonly turn: Turn;
  readonly handlers: Handlers;
  readonly state: State;
}

/** One call of `onAlarm`. */
interface Job {
  readonly ending: AbortController;
  /** Whether the alarm was cancelled or set anew meanwhile. */
  isReplaced: boolean;
  /** Whether the handler has taken its signal. */
  hasSignal: boolean;
  /** Made when somebody waits for the job. */
  end?: PromiseWithResolvers<void>;
}

interface Retry {
  readonly pauses: Backoff;
  readonly time: number;
}

/** Rings the alarms of an instance. The state keeps each until its `onAlarm` has succeeded. All maps are by name. */
export class Alarms {
  readonly #context: Context;
  readonly #parts: Parts;
  readonly #jobs = new Map<string, Job>();
  readonly #retries = new Map<string, Retry>();
  /** While `onStart` runs: the alarms that it cannot put off. */
  #overdue: Set<PendingAlarm> | undefined;
  /** What `onStart` has set in their place. Each follows when its predecessor has rung. */
  #successors: Map<string, PendingAlarm> | undefined;
  #timer: Timer | undefined;

  constructor(context: Context, parts: Parts) {
    this.#context = context;
    this.#parts = parts;
  }

  get hasJobs(): boolean {
    return this.#jobs.size > 0;
  }

  /** Resolves when the jobs that run now have ended. */
  jobsEnded(): Promise<unknown> {
    return Promise.all(
      Array.from(this.#jobs.values(), (job) => (job.end ??= Promise.withResolvers()).promise),
    );
  }

  /**
   * Must be called before the actor is made. A periodic job that `onStart` sets would otherwise be put off by each start,
   * and never ring. The cluster starts an actor ahead of its alarm.
   */
  starting(isForAlarm: boolean): void {
    const until = this.#context.time.wallTime() + (isForAlarm ? HORIZON_MS + WAKING_MS : 0);
    this.#overdue = new Set(this.#parts.state.alarms.values().filter(({ time }) => time <= until));
  }

  started(): void {
    this.#overdue = undefined;
  }

  /** Whether no wake-up would start the actor in time. */
  get isNear(): boolean {
    return (this.#parts.state.nextAlarm ?? Infinity) <= this.#context.time.wallTime() + HORIZON_MS;
  }

  get(options: Pick<AlarmOptions, "name"> | undefined): number | null {
    const name = this.#nameIn(options);
    const isRinging = this.#jobs.get(name)?.isReplaced === false;
    return isRinging ? null : this.#parts.state.alarms.get(name)?.time ?? null;
  }

  set(given: number | Date | null, options: AlarmOptions | undefined): void {
    const name = this.#nameIn(options);
    const time = given instanceof Date ? given.getTime() : given;
    const { state, turn } = this.#parts;
    if (time !== null) this.#check(name, time, options?.data);
    const alarm = time === null ? null : state.newAlarm(name, Math.ceil(time), options?.data);
    if (alarm === undefined) return;
    if (alarm !== null && this.#wouldPutOffOverdue(name, alarm)) {
      return void (this.#successors ??= new Map()).set(name, alarm);
    }
    const job = this.#jobs.get(name);
    const isReplaced = job?.isReplaced === true;
    const retry = this.#retries.get(name) ?? null;
    let isUndone = false;
    state.demandWritable();
    turn.onUndo(() => {
      isUndone = true;
      put(this.#retries, name, retry);
      if (job !== undefined) job.isReplaced = isReplaced;
      this.arm();
    });
    state.setAlarm(name, alarm);
    this.#retries.delete(name);
    this.#successors?.delete(name);
    this.arm();
    if (job === undefined) return;
    job.isReplaced = true;
    if (alarm !== null) return;
    // A signal cannot be taken back, so it waits until the handler that cancels can no longer be undone.
    turn.later(() => {
      if (!isUndone) job.ending.abort(new FlotillaError("aborted", "the alarm was cancelled"));
    });
  }

  #wouldPutOffOverdue(name: string, { time }: PendingAlarm): boolean {
    const earlier = this.#parts.state.alarms.get(name);
    if (earlier === undefined || this.#overdue?.has(earlier) !== true) return false;
    return time > Math.max(earlier.time, this.#context.time.wallTime());
  }

  #nameIn(options: AlarmOptions = {}): string {
    const name = isPlainObject(options) ? options.name ?? undefined : null;
    if (name === undefined) return UNNAMED;
    if (isName(name, ACTOR_NAME_BYTES_MAX)) return name as string;
    const rule = `pass a name of 1 to ${ACTOR_NAME_BYTES_MAX} bytes, as in { name: "turn" }, not ${
      shown(options)
    }`;
    throw this.#refusal("invalid-option", rule);
  }

  #check(name: string, time: unknown, data: unknown): void {
    if (!(typeof time === "number" && time >= 0 && time <= TIME_MAX)) {
      throw this.#refusal(
        "invalid-option",
        `pass a time such as this.now() + 30_000, or null, not ${shown(time)}`,
      );
    }
    if (name === UNNAMED) {
      if (data !== undefined) {
        throw this.#refusal("invalid-option", "only an alarm with a name can have data");
      }
      return;
    }
    const { state } = this.#parts;
    if (!state.alarms.has(name) && state.namedAlarms >= NAMED_ALARMS_MAX) {
      throw this.#refusal(
        "too-large",
        `it has ${NAMED_ALARMS_MAX} alarms with a name; keep a queue in the storage`,
      );
    }
  }

  #refusal(code: FlotillaError["code"], why: string): FlotillaError {
    return new FlotillaError(code, `cannot set the alarm of the actor ${shown(this.#parts.key)}: ${why}`);
  }

  /** When the next alarm must ring. Infinity if none must. */
  get nextDue(): number {
    const { state, life } = this.#parts;
    let next = Infinity;
    for (const [name, { time }] of life.isRunning ? state.alarmsByTime : []) {
      if (time >= next) break;
      next = Math.min(next, this.#dueTime(name));
    }
    return next;
  }

  /** Starts or cancels the timer, as the state and the instance need it. */
  arm(): void {
    const { clock } = this.#context;
    this.#timer?.cancel();
    this.#timer = undefined;
    const next = this.nextDue;
    if (next === Infinity) return;
    const delayMs = Math.min(Math.max(next - this.#context.time.wallTime(), 0), TIMER_MS_MAX);
    this.#timer = clock.timer(delayMs, () => this.ringDue());
  }

  /** Fires the signals of the running jobs. They ring again in the next instance. */
  interrupt(reason: unknown): void {
    this.arm();
    for (const { ending } of this.#jobs.values()) ending.abort(reason);
  }

  /** An alarm waits for the earlier job of its name, so that the two cannot overlap. */
  #dueTime(name: string): number {
    const alarm = this.#parts.state.alarms.get(name);
    if (alarm === undefined || this.#jobs.has(name)) return Infinity;
    return Math.max(alarm.time, this.#retries.get(name)?.time ?? 0);
  }

  ringDue(): void {
    const { state, life, turn } = this.#parts;
    const now = this.#context.time.wallTime();
    const { alarmsByTime } = state;
    const firstLater = alarmsByTime.findIndex(([, { time }]) => time > now);
    const reached = firstLater < 0 ? alarmsByTime : alarmsByTime.slice(0, firstLater);
    for (const [name, alarm] of reached.filter(([name]) => this.#dueTime(name) <= now)) {
      void turn.next(() => {
        // An earlier handler may have changed this alarm, or ended the instance. The clock may have been set back.
        const isPending = life.isRunning && state.alarms.get(name) === alarm;
        if (isPending && this.#dueTime(name) <= this.#context.time.wallTime()) this.#ring(name, alarm);
      });
    }
    this.arm();
  }

  #ring(name: string, alarm: PendingAlarm): void {
    const { cluster: { node: { tally } } } = this.#context;
    const { time, data } = alarm;
    if (!this.#retries.has(name) && this.#context.time.wallTime() > time + LATE_MS) tally.actors.lateAlarms++;
    const job: Job = { ending: new AbortController(), isReplaced: false, hasSignal: false };
    const { signal } = job.ending;
    const rung = {
      name: name === UNNAMED ? null : name,
      data: data === null ? undefined : JSON.parse(data),
      get signal(): AbortSignal {
        job.hasSignal = true;
        return signal;
      },
    };
    this.#jobs.set(name, job);
    this.#parts.handlers.invoke({
      name: "onAlarm",
      call: (actor) => actor.onAlarm?.(rung),
      signal,
      ended: (outcome) => {
        this.#jobs.delete(name);
        this.#settle(name, alarm, job, outcome === "succeeded");
        this.arm();
        job.end?.resolve();
      },
    });
  }

  #settle(name: string, alarm: PendingAlarm, job: Job, hasSucceeded: boolean): void {
    const { cluster: { node: { random } } } = this.#context;
    const { state, turn, life } = this.#parts;
    if (turn.isDropped) {
      if (!hasSucceeded && state.alarms.get(name) === alarm) {
        state.setAlarm(name, { ...alarm, time: Math.ceil(this.#context.time.wallTime()) + PUT_OFF_MS });
      }
      return;
    }
    // A handler that knows of the handover may resolve although it has not finished.
    const isFinished = hasSucceeded && !job.hasSignal && !life.hasSignal;
    if (job.isReplaced || (job.ending.signal.aborted && !isFinished)) return;
    if (hasSucceeded) {
      this.#retries.delete(name);
      state.setAlarm(name, this.#successors?.get(name) ?? null);
      this.#successors?.delete(name);
      return;
    }
    const pauses = this.#retries.get(name)?.pauses ??
      new Backoff(random, ALARM_PAUSE_MS.first, ALARM_PAUSE_MS.max);
    this.#retries.set(name, { pauses, time: this.#context.time.wallTime() + pauses.next() });
  }

  /** Returns whether a wake-up that is due can be deleted, once the next record is kept. */
  outlives(wakeUp: string): boolean {
    const { state } = this.#parts;
    if (state.wakeUp !== wakeUp) return true;
    if (this.isNear) return false;
    state.wakeUp = null;
    return true;
  }
}
