/**
 * Tracks pending calls. A call ends exactly once: when its answer arrives, its deadline passes, or its caller
 * aborts it.
 */
import type { Clock } from "../../lib/clock.ts";
import { type Deadline, Deadlines } from "../../lib/load/deadlines.ts";
import { type ErrorCode, FlotillaError, shown } from "../../lib/errors.ts";
import { TIMER_MS_MAX } from "../../lib/limits.ts";
import { onAbort } from "../../lib/on_abort.ts";
import type { Random } from "../../lib/random.ts";
import type { WaitOptions } from "../contract.ts";
import type { MemberHolder } from "../member/member.ts";

/** The dependencies shared by reads, writes and membership changes. */
export interface CallContext {
  readonly clock: Clock;
  readonly random: Random;
  /** Returns the default timeout of a call that begins now, in ms. */
  timeoutMs(): number;
  readonly holder: MemberHolder;
  /** Returns the reason why no leader is available; undefined if one is. */
  obstacle(): string | undefined;
  /** Makes the node do its pending work at the end of this turn of the event loop. */
  schedule(): void;
}

export class Wait<Value> {
  readonly promise: Promise<Value>;
  readonly #resolve: (value: Value) => void;
  readonly #reject: (error: FlotillaError) => void;
  /** Called once, when the call resolves or rejects. */
  onEnd: () => void = () => {};
  /** Creates the error that the call rejects with when it times out. */
  late: () => FlotillaError = () => new FlotillaError("timeout", "no answer in time");
  /** Whether the call may take effect even if this node stops. It then rejects as if it had timed out. */
  isUncertain = false;
  #open = true;

  constructor() {
    const { promise, resolve, reject } = Promise.withResolvers<Value>();
    this.promise = promise;
    this.#resolve = resolve;
    this.#reject = reject;
  }

  get open(): boolean {
    return this.#open;
  }

  resolve(value: Value): void {
    if (this.#end()) this.#resolve(value);
  }

  reject(error: FlotillaError): void {
    if (this.#end()) this.#reject(error);
  }

  #end(): boolean {
    if (!this.#open) return false;
    this.#open = false;
    this.onEnd();
    return true;
  }
}

type WaitsContext = Pick<CallContext, "clock" | "timeoutMs" | "obstacle">;
type OpenWait = Pick<Wait<unknown>, "late" | "isUncertain"> & { reject(error: FlotillaError): void };

/** Tracks the pending calls of one kind, such as reads. */
export class Waits {
  readonly #what: string;
  readonly #sizeMax: number;
  readonly #context: WaitsContext;
  /** Has all pending calls. The former tables of a busy `Set` would keep them until V8's next full garbage collection. */
  readonly #deadlines: Deadlines<OpenWait>;
  #stopped: string | undefined;

  /**
   * `what` names the action in error messages: "cannot <what>". `sizeMax` is the maximum number of pending
   * calls.
   */
  constructor(what: string, sizeMax: number, context: WaitsContext) {
    this.#what = what;
    this.#sizeMax = sizeMax;
    this.#context = context;
    this.#deadlines = new Deadlines(context.clock, (wait) => wait.reject(wait.late()));
  }

  error(code: ErrorCode, why: string): FlotillaError {
    return new FlotillaError(code, `cannot ${this.#what}: ${why}`);
  }

  /**
   * Registers a new pending call. Throws `invalid-option`, `not-running`, `aborted`, `backpressure` or
   * `no-leader`.
   */
  begin<Value>(options: WaitOptions): Wait<Value> {
    const { timeoutMs = this.#context.timeoutMs(), waitForLeader = true, signal } = options;
    if (!(timeoutMs > 0 && timeoutMs <= TIMER_MS_MAX)) {
      throw this.error(
        "invalid-option",
        `timeoutMs must be above 0 and at most ${TIMER_MS_MAX}, not ${shown(timeoutMs)}`,
      );
    }
    if (this.#stopped !== undefined) throw this.error("not-running", this.#stopped);
    if (signal?.aborted === true) throw this.error("aborted", "the caller's signal was already aborted");
    if (this.#deadlines.size >= this.#sizeMax) {
      throw this.error("backpressure", `${this.#sizeMax} calls of this node are already waiting`);
    }
    const obstacle = waitForLeader ? undefined : this.#context.obstacle();
    if (obstacle !== undefined) throw this.error("no-leader", obstacle);
    const wait = new Wait<Value>();
    const abort = (): void => wait.reject(this.error("aborted", "the caller aborted its signal"));
    const deadline: Deadline<OpenWait> = this.#deadlines.add(wait, this.#context.clock.now() + timeoutMs);
    const stopListening = onAbort(signal, abort);
    wait.onEnd = () => {
      this.#deadlines.cancel(deadline);
      stopListening();
    };
    return wait;
  }

  /** Rejects all pending and future calls with `not-running`. */
  stop(reason: string): void {
    this.#stopped = reason;
    for (const wait of this.#deadlines.stop()) {
      wait.reject(wait.isUncertain ? wait.late() : this.error("not-running", reason));
    }
  }

  endAll(error: FlotillaError): void {
    for (const wait of this.#deadlines.stop()) wait.reject(error);
  }
}
