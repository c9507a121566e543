import { Backoff } from "../../lib/backoff.ts";
import type { Timer } from "../../lib/clock.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";
import { TIMER_MS_MAX } from "../../lib/limits.ts";
import type { Context } from "./context.ts";
import type { Handlers } from "./handlers.ts";
import type { State } from "./state.ts";
import type { Turn } from "./turn.ts";
import { HORIZON_MS } from "./wake_ups.ts";

/** The pause after a failure of `onAlarm`, in ms. It doubles with each further one. */
export const ALARM_PAUSE_MS = { first: 1_000, max: 300_000 } as const;
/** By how many ms an alarm is put off if the storage has refused a write of `onAlarm`. The next instance knows no pause. */
const PUT_OFF_MS = 10_000;
/** An alarm that rings more than this many ms after its time counts as late. */
const LATE_MS = 1_000;
/** The latest time that a `Date` can have. */
const TIME_MAX = 8.64e15;

/** The instance, as its alarm sees it. */
interface Owner {
  readonly key: string;
  readonly state: State;
  readonly handlers: Handlers;
  readonly turn: Turn;
  readonly isRunning: boolean;
}

/** Rings the alarm of an instance. The state keeps the alarm until `onAlarm` has succeeded. */
export class Alarm {
  readonly #context: Context;
  readonly #owner: Owner;
  #timer: Timer | undefined;
  #pauses: Backoff | undefined;
  /** `replaced`: a new alarm was set while `onAlarm` runs. */
  #ringing: "no" | "yes" | "replaced" = "no";

  constructor(context: Context, owner: Owner) {
    this.#context = context;
    this.#owner = owner;
  }

  get time(): number | null {
    return this.#ringing === "yes" ? null : this.#owner.state.alarm;
  }

  /** Whether no wake-up would start the actor in time. */
  get isNear(): boolean {
    return (this.#owner.state.alarm ?? Infinity) <= this.#context.clock.wallTime() + HORIZON_MS;
  }

  set(given: number | Date | null): void {
    const time = given instanceof Date ? given.getTime() : given, { key, state } = this.#owner;
    if (time !== null && !(typeof time === "number" && time >= 0 && time <= TIME_MAX)) {
      const rule = `pass a time such as Date.now() + 30_000, or null, not ${shown(given)}`;
      throw new FlotillaError("invalid-option", `cannot set the alarm of the actor ${shown(key)}: ${rule}`);
    }
    if (this.#ringing === "yes") this.#ringing = "replaced";
    this.#pauses = undefined;
    if (time === null && state.alarm === null) return;
    state.setAlarm(time === null ? null : Math.ceil(time));
    this.arm();
  }

  /** Starts or cancels the timer, as the state and the instance need it. */
  arm(pauseMs: number = 0): void {
    const { clock } = this.#context, { state: { alarm }, isRunning } = this.#owner;
    this.#timer?.cancel();
    this.#timer = undefined;
    if (alarm === null || !isRunning || this.#ringing !== "no") return;
    const delayMs = Math.min(Math.max(alarm - clock.wallTime(), pauseMs), TIMER_MS_MAX);
    this.#timer = clock.timer(delayMs, () => alarm > clock.wallTime() ? this.arm() : this.#ring(alarm));
  }

  #ring(time: number): void {
    const { clock, cluster: { node: { tally, random } } } = this.#context,
      { handlers } = this.#owner;
    const { state, turn } = this.#owner;
    if (this.#pauses === undefined && clock.wallTime() > time + LATE_MS) tally.actors.lateAlarms++;
    this.#ringing = "yes";
    handlers.run("onAlarm", [], (hasSucceeded) => {
      const isOwn = this.#ringing === "yes";
      this.#ringing = "no";
      if (turn.isDropped) {
        if (state.alarm === time && !hasSucceeded) this.set(clock.wallTime() + PUT_OFF_MS);
      } else if (!isOwn) this.arm();
      else if (hasSucceeded) this.set(null);
      else this.arm((this.#pauses ??= new Backoff(random, ALARM_PAUSE_MS.first, ALARM_PAUSE_MS.max)).next());
    });
  }

  /** Returns whether a wake-up that is due can be deleted, once the next record is kept. */
  outlives(wakeUp: string): boolean {
    const { state } = this.#owner;
    if (state.wakeUp !== wakeUp) return true;
    if (this.isNear) return false;
    state.wakeUp = null;
    state.changed();
    return true;
  }
}
