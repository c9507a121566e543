/**
 * Sends the steps of one bucket to its master. Only one call is on its way at a time, and it takes all steps that
 * wait. So a busy bucket sends long calls, and a call that Redis has refused can be repeated without reordering writes.
 */
import { Deque } from "../../../lib/collections/deque.ts";
import {
  type ErrorCode,
  type ErrorReason,
  type FlotillaError,
  RESTORING,
  shown,
  StoreError,
} from "../../../lib/errors.ts";
import { whyFailed } from "../../../lib/net/redis/redis.ts";
import { isPromise } from "../../../lib/is_promise.ts";
import type { Written } from "../../log/store.ts";
import type { Space } from "./access.ts";
import { Inflow, isTight, shareBytesOf } from "./crowding.ts";
import { type FullResult, FullScript, type FullTerms } from "./full_script.ts";
import { CALL_BYTES_MAX, CALL_STEPS_MAX, JoinedCalls, Part } from "./joined_calls.ts";
import { type BucketKeys, bucketKeys } from "./keys.ts";
import { type Expectation, LastSeenWrites, type Settled } from "./last_seen_writes.ts";
import type { Appended, LogScripts, ScriptOptions, ShortTerms } from "./log_scripts.ts";
import type { Master, Masters } from "./masters.ts";
import { scriptOf } from "./script_start.ts";
import type { Reply, Step } from "./step.ts";
import type { Tenants } from "./tenants.ts";
import { RETRY_MS, type Surroundings, type Topology } from "./topology.ts";

/** How many bytes of steps may wait for Redis. Each step counts with its entries and `STEP_BYTES`. */
const REDIS_WAITING_BYTES_MAX = 64 * 1_024 * 1_024;
const STEP_BYTES = 512;
/** How long a step waits for a master, in milliseconds. */
const REDIS_WAIT_MS_MAX = 5_000;
/** How often waiting steps look for their master, in milliseconds. */
const POLL_MS = 20;
const FULL_CALLS_MAX = 32;
/** The errors with which Redis, or the beginning of the script, refuses a call for now. Nothing was changed. */
const NOT_NOW =
  /^(MOVED|ASK|TRYAGAIN|CLUSTERDOWN|LOADING|BUSY|READONLY|MASTERDOWN|MISCONF|NOREPLICAS|OOM|ERR DB capacity|ERR max (daily )?requests? limit)\b/;

export interface BucketOptions extends Surroundings, Omit<ScriptOptions, "clock"> {
  readonly topology: Topology;
  readonly masters: Masters;
  /** These three are for the buckets of logs. A space has a script of its own. */
  readonly full: JoinedCalls<FullTerms, FullResult>;
  readonly short: JoinedCalls<ShortTerms, Appended>;
  readonly isShort: LogScripts["isShort"];
  /** Undefined for the space in which the owner is found. */
  readonly tenants: Pick<Tenants, "isOwner" | "admit"> | undefined;
  /** Of all buckets. */
  readonly waiting: { bytes: number };
  /** Returns the reason that was last given to `complain`, with its remedy. */
  trouble(): string;
  /** Reports that Redis has evicted keys of a log. */
  evicted(): void;
  /** Reports that a history has dropped entries because Redis is crowded. */
  shed(name: string): void;
}

/** No literal, because it waits: see "Garbage" in src/lib/README.md. */
class Waiting {
  readonly step: Step;
  readonly deadline: number;
  readonly #result: PromiseWithResolvers<unknown> = Promise.withResolvers();
  readonly #all: { bytes: number };

  constructor(step: Step, deadline: number, all: { bytes: number }) {
    this.step = step;
    this.deadline = deadline;
    this.#all = all;
    all.bytes += step.bytes + STEP_BYTES;
  }

  get promise(): Promise<unknown> {
    return this.#result.promise;
  }

  resolve(result: unknown): void {
    if (isPromise(result)) {
      return void result.then((value) => this.resolve(value), (error) => this.reject(error));
    }
    this.#all.bytes -= this.step.bytes + STEP_BYTES;
    this.#result.resolve(result);
  }

  reject(error: FlotillaError): void {
    this.#all.bytes -= this.step.bytes + STEP_BYTES;
    this.#result.reject(error);
  }
}

export class Bucket {
  readonly prefix: string;
  readonly keys: BucketKeys;
  readonly lastSeen: LastSeenWrites;
  readonly #options: BucketOptions;
  readonly #isSpace: boolean;
  readonly #full: JoinedCalls<FullTerms, FullResult>;
  readonly #isReplicated: Space["isReplicated"];
  readonly #queue = new Deque<Waiting>();
  readonly #inflow = new Inflow();
  #isSending = false;
  #calls = 0;
  /** Whether a write got no answer. It may still be on its way, so the next call makes Redis refuse it. */
  #mustFence = false;
  /** How many calls must take the full script, because the short one has left steps to it. */
  #fullCalls = 0;
  /** The same after the next such call. It grows while that keeps happening, because each costs a round trip. */
  #nextFullCalls = 1;

  constructor(prefix: string, options: BucketOptions, space?: Space) {
    this.#isSpace = space !== undefined;
    this.#full = space ? new JoinedCalls(new FullScript(scriptOf(space.lua), options, space)) : options.full;
    this.#isReplicated = space?.isReplicated;
    this.keys = bucketKeys(prefix);
    this.lastSeen = new LastSeenWrites(this.keys.stamp);
    this.prefix = prefix;
    this.#options = options;
  }

  run<Result>(step: Step<Result>): Promise<Result> {
    const { clock, waiting: all } = this.#options;
    if (all.bytes >= REDIS_WAITING_BYTES_MAX) {
      const why = `${all.bytes} bytes already wait for it; try again later`;
      return Promise.reject(failure(step, "backpressure", why));
    }
    const waiting = new Waiting(step, clock.now() + REDIS_WAIT_MS_MAX, all);
    this.#queue.pushBack(waiting);
    if (!this.#isSending) this.#next();
    return waiting.promise as Promise<Result>;
  }

  /** Arranges the next call, if steps wait. A space does not queue behind the logs, because it has the leases. */
  readonly #next = (): void => {
    const { clock, masters, tenants, signal } = this.#options;
    if (signal.aborted) this.#rejectUntil(Infinity, "not-running", "this node has stopped");
    this.#isSending = this.#queue.size > 0;
    if (!this.#isSending) return;
    const master = masters.ready(this.prefix);
    if (master === undefined) return this.#retryAfter(POLL_MS);
    if (master.objection !== undefined) {
      this.#rejectUntil(Infinity, "unsupported", master.objection);
      this.#next();
    } else if (tenants !== undefined && tenants.isOwner !== true) {
      const refuse = ({ code, why, reason }: StoreError): void =>
        this.#rejectUntil(Infinity, code, why, reason);
      void tenants.admit().catch(refuse).then(this.#next);
    } else if (this.#isSpace) clock.timer(0, () => this.#send(master));
    else master.pipeline.enter(() => this.#send(master));
  };

  #retryAfter(ms: number): void {
    const { clock, signal, trouble } = this.#options;
    if (signal.aborted) return this.#next();
    this.#rejectUntil(clock.now(), "unavailable", trouble());
    clock.timer(ms, this.#next);
  }

  /** Ends what `#send()` has begun. */
  #ended(master: Master, hasRun: boolean): void {
    if (!this.#isSpace) master.pipeline.leave();
    if (hasRun) this.#next();
    else this.#retryAfter(RETRY_MS);
  }

  #send(master: Master): void {
    const { clock, topology, short } = this.#options;
    if (!master.client.isReady || topology.isHeld) return this.#ended(master, false);
    const call = this.#nextCall();
    const steps = call.map(({ step }) => step);
    const now = clock.now();
    const appended = steps.reduce((sum, step) => sum + (step.isFromClient === true ? step.bytes : 0), 0);
    const floodShare = this.#inflow.add(appended, now, master);
    const shareBytes = shareBytesOf(master, now, floodShare);
    // The short script has one share for all buckets.
    const isFlooding = floodShare > 0 && shareBytes !== undefined;
    const settled = isFlooding ? undefined : this.#settledForShort(master, steps);
    if (this.#fullCalls > 0) this.#fullCalls--;
    const failed = (thrown: unknown): void => this.#failed(master, call, whyFailed(thrown), true);
    if (settled !== undefined) {
      const { epoch, writes, eraFloor } = settled;
      const terms = { epoch, writes, eraFloor, number: ++this.#calls };
      const answered = (result: Appended): void => this.#appended(master, call, epoch, result);
      return short.run(master, new Part(this, terms, steps, answered, failed));
    }
    const sendInFull = (expected: Expectation): void => {
      const terms = { number: ++this.#calls, fences: this.#mustFence, expected, shareBytes };
      const answered = (result: FullResult): void => this.#answered(master, call, expected, result);
      this.#full.run(master, new Part(this, terms, steps, answered, failed));
    };
    const expected = this.lastSeen.expectation(master);
    if (expected !== undefined) return sendInFull(expected);
    master.link.watch(this.lastSeen.inquire(master))
      .then(sendInFull, (thrown: unknown) => this.#failed(master, call, whyFailed(thrown), false));
  }

  #nextCall(): Waiting[] {
    const call = Array.of<Waiting>();
    for (let bytes = 0; bytes < CALL_BYTES_MAX && call.length < CALL_STEPS_MAX && this.#queue.size > 0;) {
      const waiting = this.#queue.popFront() as Waiting;
      call.push(waiting);
      bytes += waiting.step.bytes;
    }
    return call;
  }

  /** Returns undefined unless the short script may run the steps. */
  #settledForShort(master: Master, steps: readonly Step[]): Settled | undefined {
    const isOrdinary = !this.#mustFence && this.#fullCalls === 0 && !isTight(master);
    return isOrdinary && this.#options.isShort(steps) ? this.lastSeen.settledOn(master) : undefined;
  }

  #appended(master: Master, call: readonly Waiting[], epoch: number, { writes, offsets }: Appended): void {
    this.lastSeen.note(epoch, writes);
    const left: Waiting[] = [];
    for (const [index, waiting] of call.entries()) {
      const offset = offsets[index];
      if (offset === undefined) left.push(waiting);
      else {waiting.resolve(
          this.#replicated(
            master,
            waiting.step,
            { outcome: "done", offset, isClosed: false } satisfies Written,
          ),
        );}
    }
    if (left.length < call.length) this.#nextFullCalls = 1;
    if (left.length > 0) {
      this.#fullCalls = this.#nextFullCalls;
      this.#nextFullCalls = Math.min(2 * this.#nextFullCalls, FULL_CALLS_MAX);
      this.#putBack(left);
    }
    this.#ended(master, true);
  }

  /** Settles the steps of `call` with the result of the full script, or puts them back. */
  #answered(master: Master, call: readonly Waiting[], expected: Expectation, result: FullResult): void {
    if (typeof result === "string") return this.#failed(master, call, result, true);
    const { answers, bytes, generation, isOutOfMemory, checkResult } = result;
    this.lastSeen.answered(master, expected, result);
    this.#mustFence = false;
    if (isOutOfMemory) master.fullAt = this.#options.clock.now();
    if (result.hasFoundEviction) this.#options.evicted();
    if (result.shedName !== undefined) this.#options.shed(result.shedName);
    let at = 0;
    const reply: Reply = {
      generation,
      checkResult,
      clockShiftMs: master.serverClock.shiftMs,
      isOutOfMemory,
      take: (length) => bytes.subarray(at, at += length),
    };
    for (const [index, answer] of answers.entries()) {
      const waiting = call[index] as Waiting;
      const { step } = waiting;
      if (answer === "restoring") waiting.reject(failure(step, "unavailable", RESTORING, "restoring"));
      else if (answer !== false) waiting.resolve(this.#replicated(master, step, step.decode(answer, reply)));
      else waiting.reject(failure(step, "unsupported", "a newer release has stored it; upgrade this node"));
    }
    this.#putBack(call.slice(answers.length));
    this.#ended(master, true);
  }

  /** Returns `result`, or a promise for it if the step must wait for replicas. Later calls do not wait for that. */
  #replicated({ replicas }: Master, step: Step, result: unknown): unknown {
    if (replicas === undefined || !step.isWrite) return result;
    if (step.name === undefined && this.#isReplicated?.(step.fields, result) !== true) return result;
    return replicas.confirm(this.prefix)?.then((reason) => {
      if (reason === undefined) return result;
      throw failure(step, "timeout", reason);
    }) ?? result;
  }

  #failed(master: Master, call: readonly Waiting[], reason: string, wasSent: boolean): void {
    const { clock, topology, signal, complain, trouble } = this.#options;
    // If the connection has ended, that was reported with a better reason.
    if (!master.link.signal.aborted) complain(reason, reason.startsWith("NEWER"));
    if (/^(NOPERM|NEWER|ERR unknown command)/.test(reason)) {
      for (const waiting of call) waiting.reject(failure(waiting.step, "unsupported", trouble()));
      return this.#ended(master, false);
    }
    topology.recheck();
    master.steadySince = clock.now();
    if (/\bREADONLY\b/.test(reason)) master.isDemoted = true;
    const mayHaveRun = wasSent && !NOT_NOW.test(reason);
    this.#putBack(call.filter(({ step }) => !(mayHaveRun && step.isWrite)));
    const why = signal.aborted ? "this node has stopped" : trouble();
    for (const waiting of call.filter(({ step }) => mayHaveRun && step.isWrite)) {
      this.#mustFence = true;
      waiting.reject(failure(waiting.step, "timeout", why));
    }
    this.#ended(master, false);
  }

  #putBack(call: readonly Waiting[]): void {
    for (const waiting of call.toReversed()) this.#queue.pushFront(waiting);
  }

  #rejectUntil(time: number, code: ErrorCode, why: string, reason?: ErrorReason): void {
    while (this.#queue.size > 0 && (this.#queue.front() as Waiting).deadline <= time) {
      const waiting = this.#queue.popFront() as Waiting;
      waiting.reject(failure(waiting.step, code, why, reason));
    }
  }
}

/** The code `timeout` is only for writes whose outcome is unknown. */
export function failure(
  { name, isWrite, action }: Step,
  code: ErrorCode,
  why: string,
  reason?: ErrorReason,
): StoreError {
  action ??= name === undefined ? "list the logs" : `${isWrite ? "write" : "read"} the log ${shown(name)}`;
  const caveat = code === "timeout" ? "; the write may have taken effect" : "";
  return new StoreError(code, `cannot ${action} in Redis: ${why}${caveat}`, why, reason);
}
