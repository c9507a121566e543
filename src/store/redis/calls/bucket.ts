/**
 * Sends the steps of one bucket to its master. Only one call is on its way at a time, and it takes all steps that
 * wait. So a busy bucket sends long calls, and a call that Redis has refused can be repeated without reordering writes.
 */
import { sleep } from "../../../lib/clock.ts";
import { Deque } from "../../../lib/collections/deque.ts";
import {
  type ErrorCode,
  type FlotillaError,
  RESTORING,
  shown,
  type StoreCondition,
  StoreError,
} from "../../../lib/errors.ts";
import { whyFailed } from "../../../lib/net/redis/redis.ts";
import type { Space } from "./access.ts";
import type { runScript, ScriptResult } from "./call_tcp.ts";
import { type Expectation, LastSeenWrites } from "./last_seen_writes.ts";
import { countChange, Inflow, isTight, shareBytesOf, SHED_BYTES } from "./crowding.ts";
import { isHistory, type Written } from "../../log/store.ts";
import { BACKLOGS_KEY, bucketKeys, logKeys, spareKey } from "./keys.ts";
import { type Appended, type LogScripts, Part, type PlainStep, type ShortCalls } from "./log_scripts.ts";
import type { Master, Masters } from "./masters.ts";
import { scriptOf } from "./script_start.ts";
import type { Reply, Step } from "./step.ts";
import type { Tenants } from "./tenants.ts";
import { RETRY_MS, type Surroundings, type Topology } from "./topology.ts";

/** How long a step waits for a master, in milliseconds. */
const REDIS_WAIT_MS_MAX = 5_000;
/** How often waiting steps look for their master, in milliseconds. */
const POLL_MS = 20;
const CALL_STEPS_MAX = 256;
const CALL_BYTES_MAX = 1_048_576;
/** The errors with which Redis, or the beginning of the script, refuses a call for now. Nothing was changed. */
const NOT_NOW =
  /^(MOVED|ASK|TRYAGAIN|CLUSTERDOWN|LOADING|BUSY|READONLY|MASTERDOWN|MISCONF|NOREPLICAS|OOM|ERR DB capacity|ERR max (daily )?requests? limit)\b/;

export interface BucketOptions extends Surroundings {
  readonly topology: Topology;
  readonly masters: Masters;
  readonly runScript: typeof runScript;
  /** For the buckets of logs. A space has a script of its own. */
  readonly scripts: Pick<LogScripts, "full" | "append">;
  readonly appends: ShortCalls;
  /** Undefined for the space in which the owner is found. */
  readonly tenants: Pick<Tenants, "isOwner" | "admit"> | undefined;
  /** A random name of the store object. */
  readonly storeId: string;
  readonly bytesMax: number;
  readonly database: number;
  /** Returns the reason that was last given to `complain`, with its remedy. */
  trouble(): string;
  /** Reports that Redis has evicted keys of a log. */
  evicted(): void;
  /** Reports that a history has dropped entries because Redis is crowded. */
  shed(name: string): void;
}

/** No literal, because it waits: see "Garbage" in bench/README.md. */
class Waiting {
  readonly step: Step;
  readonly deadline: number;
  readonly resolve: (result: unknown) => void;
  readonly reject: (error: FlotillaError) => void;

  constructor(step: Step, deadline: number, { resolve, reject }: PromiseWithResolvers<unknown>) {
    this.step = step;
    this.deadline = deadline;
    this.resolve = resolve;
    this.reject = reject;
  }
}

export class Bucket {
  readonly prefix: string;
  readonly lastSeen: LastSeenWrites;
  readonly #options: BucketOptions;
  readonly #spaceScript: string | undefined;
  readonly #replicatedKinds: readonly unknown[];
  readonly #keys: readonly string[];
  readonly #queue = new Deque<Waiting>();
  readonly #inflow = new Inflow();
  /** See `Inflow`. */
  #floodShare = 0;
  #isSending = false;
  #calls = 0;
  /** Whether a write got no answer. It may still be on its way, so the next call makes Redis refuse it. */
  #mustFence = false;
  /** Whether the short script has left the first step of the queue to the full one. */
  #needsFullScript = false;

  constructor(prefix: string, options: BucketOptions, space?: Space) {
    this.#spaceScript = space && scriptOf(space.lua);
    this.#replicatedKinds = space?.replicatedKinds ?? [];
    this.#keys = bucketKeys(prefix).concat(space?.keys.map((key) => prefix + key) ?? []);
    this.lastSeen = new LastSeenWrites(this.#keys[0] as string);
    this.prefix = prefix;
    this.#options = options;
  }

  run<Result>(step: Step<Result>): Promise<Result> {
    const deadline = this.#options.clock.now() + REDIS_WAIT_MS_MAX;
    const result = Promise.withResolvers<unknown>();
    this.#queue.pushBack(new Waiting(step, deadline, result));
    if (!this.#isSending) void this.#sendAll();
    return result.promise as Promise<Result>;
  }

  async #sendAll(): Promise<void> {
    const { clock, masters, tenants, signal, trouble } = this.#options;
    this.#isSending = true;
    while (this.#queue.size > 0 && !signal.aborted) {
      const master = masters.ready(this.prefix);
      if (master?.objection !== undefined) {
        this.#rejectUntil(Infinity, "unsupported", master.objection);
      } else if (master !== undefined && tenants !== undefined && tenants.isOwner !== true) {
        await tenants.admit().catch(({ code, reason }: StoreError) =>
          this.#rejectUntil(Infinity, code, reason)
        );
      } else if ((master === undefined || !await this.#sendInTurn(master)) && !signal.aborted) {
        this.#rejectUntil(clock.now(), "unavailable", trouble());
        await sleep(clock, master === undefined ? POLL_MS : RETRY_MS);
      }
    }
    this.#rejectUntil(Infinity, "not-running", "this node has stopped");
    this.#isSending = false;
  }

  /** Returns whether the script has run. A space does not queue behind the logs, because it has the leases. */
  async #sendInTurn(master: Master): Promise<boolean> {
    const pipeline = this.#spaceScript === undefined ? master.pipeline : undefined;
    await (pipeline?.enter() ?? sleep(this.#options.clock, 0));
    try {
      if (!master.client.isReady || this.#options.topology.isHeld) return false;
      const call = this.#nextCall(), now = this.#options.clock.now();
      const appended = call.reduce((sum, { step }) => sum + (step.isFromClient === true ? step.bytes : 0), 0);
      this.#floodShare = this.#inflow.add(appended, now, master);
      // The short script has one share for all buckets.
      const isFlooding = this.#floodShare > 0 && shareBytesOf(master, now, this.#floodShare) !== undefined;
      const isShort = !this.#mustFence && !this.#needsFullScript && !isFlooding && !isTight(master) &&
        this.#options.appends.accepts(call);
      const part = isShort ? this.#partOf(master, call) : undefined;
      this.#needsFullScript = false;
      return await (part === undefined ? this.#send(master, call) : this.#append(master, call, part));
    } finally {
      pipeline?.leave();
    }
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

  #partOf(master: Master, call: readonly Waiting[]): Part | undefined {
    const settled = this.lastSeen.settledOn(master);
    return settled &&
      new Part(this.prefix, settled, ++this.#calls, call.map(({ step }) => step as PlainStep));
  }

  /** Like `#send()`, with the short script. */
  async #append(master: Master, call: readonly Waiting[], part: Part): Promise<boolean> {
    let result: Appended;
    try {
      result = await this.#options.appends.run(master, part);
    } catch (thrown) {
      const reason = whyFailed(thrown);
      if (!reason.includes("CROSSSLOT")) {
        this.#failed(master, call, reason, true);
        return false;
      }
      master.isSharded = true;
      result = { writes: 0, offsets: [] };
    }
    const { writes, offsets } = result;
    this.lastSeen.note(part.epoch, writes);
    for (const [index, offset] of offsets.entries()) {
      const { step, resolve } = call[index] as Waiting;
      resolve(this.#replicated(master, step, { outcome: "done", offset, isClosed: false } satisfies Written));
    }
    this.#needsFullScript = offsets.length < call.length;
    if (this.#needsFullScript) this.#putBack(call.slice(offsets.length));
    return true;
  }

  /** Settles the steps of `call`, or puts them back into the queue. Returns whether the script has run. */
  async #send(master: Master, call: readonly Waiting[]): Promise<boolean> {
    const { clock } = this.#options, sentAt = clock.now();
    let expected = this.lastSeen.expectation(master), result: ScriptResult;
    try {
      expected ??= await master.link.watch(this.lastSeen.inquire(master));
      result = await master.link.watch(this.#runScript(master, call, expected));
    } catch (thrown) {
      this.#failed(master, call, whyFailed(thrown), expected !== undefined);
      return false;
    }
    const { answers, bytes, generation, isOutOfMemory, checkResult } = result;
    master.serverClock.sample(result.time, result.time + 1, sentAt, clock.now());
    master.roundTripMs.add(clock.now() - sentAt);
    this.lastSeen.answered(master, expected, result);
    this.#mustFence = false;
    if (isOutOfMemory) master.fullAt = this.#options.clock.now();
    if (result.hasFoundEviction) this.#options.evicted();
    if (result.shedName !== "") this.#options.shed(result.shedName);
    countChange(
      master,
      call.reduce((sum, { step }) => sum + step.bytes, result.shedName === "" ? 0 : SHED_BYTES),
    );
    let at = 0;
    const reply: Reply = {
      generation,
      checkResult,
      clockShiftMs: master.serverClock.shiftMs,
      isOutOfMemory,
      take: (length) => bytes.subarray(at, at += length),
    };
    for (const [index, answer] of answers.entries()) {
      const { step, resolve, reject } = call[index] as Waiting;
      if (answer === "restoring") reject(failure(step, "unavailable", RESTORING, "restoring"));
      else if (answer !== false) resolve(this.#replicated(master, step, step.decode(answer, reply)));
      else reject(failure(step, "unsupported", "a newer release has stored it; upgrade this node"));
    }
    this.#putBack(call.slice(answers.length));
    return true;
  }

  /** Returns `result`, or a promise for it if the step must wait for replicas. Later calls do not wait for that. */
  #replicated({ replicas }: Master, step: Step, result: unknown): unknown {
    if (replicas === undefined || !step.isWrite) return result;
    if (
      step.name === undefined && !("kind" in step.fields && this.#replicatedKinds.includes(step.fields.kind))
    ) {
      return result;
    }
    return replicas.confirm(this.prefix)?.then((reason) => {
      if (reason === undefined) return result;
      throw failure(step, "timeout", reason);
    }) ?? result;
  }

  #runScript(master: Master, call: readonly Waiting[], expected: Expectation): Promise<ScriptResult> {
    const { clock, storeId, bytesMax, database, runScript, scripts } = this.#options;
    const keys = [...this.#keys];
    /** By name: the number of each log in this call, counted from 1 as in Lua. */
    const logs = new Map<string, number>();
    let bytes = 0;
    const steps = call.map(({ step }): object => {
      const { name, fields } = step, at = bytes;
      bytes += step.bytes;
      if (name === undefined) return { at, ...fields };
      if (!logs.has(name)) {
        logs.set(name, logs.size + 1);
        keys.push(...logKeys(this.prefix, name));
      }
      return { log: logs.get(name), at, ...fields };
    });
    call.forEach(({ step: { name = "", usesSpare, ownKey } }, index) => {
      if (usesSpare === true) {
        steps[index] = { ...steps[index], spare: keys.push(spareKey(this.prefix, name)) };
      }
      if (ownKey !== undefined) steps[index] = { ...steps[index], own: keys.push(this.prefix + ownKey) };
    });
    if (this.#spaceScript === undefined) keys.push(this.prefix + BACKLOGS_KEY);
    const script = this.#spaceScript ??
      (call.every(({ step }) => step.isAppend) ? scripts.append : scripts.full);
    // Redis is slow at parsing, so fields that are not set are left out.
    return runScript(master.client, script, keys, {
      number: ++this.#calls,
      fences: this.#mustFence || undefined,
      store: storeId,
      isSpace: this.#spaceScript !== undefined || undefined,
      isWrite: call.some(({ step }) => step.isWrite),
      serverId: expected.serverId,
      run: expected.runId,
      isOriginal: expected.isOriginal || undefined,
      seen: expected.seen,
      doubted: expected.doubted,
      marker: expected.marker,
      knownMarker: expected.knownMarker,
      steadyMs: Math.floor(clock.now() - master.steadySince),
      publish: master.isCluster ? "SPUBLISH" : "PUBLISH",
      bytesMax,
      lingerBytes: master.lingerBytes,
      shareBytes: shareBytesOf(master, clock.now(), this.#floodShare),
      isTight: isTight(master) || undefined,
      database: database || undefined,
      names: [...logs.keys()].map((name) => !isHistory(name) && name),
      steps,
    }, call.flatMap(({ step }) => step.entries));
  }

  #failed(master: Master, call: readonly Waiting[], reason: string, wasSent: boolean): void {
    const { clock, topology, signal, complain, trouble } = this.#options;
    // If the connection has ended, that was reported with a better reason.
    if (!master.link.signal.aborted) complain(reason, reason.startsWith("NEWER"));
    if (/^(NOPERM|NEWER|ERR unknown command)/.test(reason)) {
      for (const { step, reject } of call) reject(failure(step, "unsupported", trouble()));
      return;
    }
    topology.recheck();
    master.steadySince = clock.now();
    if (/\bREADONLY\b/.test(reason)) master.isDemoted = true;
    if (!wasSent || NOT_NOW.test(reason)) return this.#putBack(call);
    this.#putBack(call.filter(({ step }) => !step.isWrite));
    const why = signal.aborted ? "this node has stopped" : trouble();
    for (const { step, reject } of call.filter(({ step }) => step.isWrite)) {
      this.#mustFence = true;
      reject(failure(step, "timeout", why));
    }
  }

  #putBack(call: readonly Waiting[]): void {
    for (const waiting of call.toReversed()) this.#queue.pushFront(waiting);
  }

  #rejectUntil(time: number, code: ErrorCode, reason: string): void {
    while (this.#queue.size > 0 && (this.#queue.front() as Waiting).deadline <= time) {
      const { step, reject } = this.#queue.popFront() as Waiting;
      reject(failure(step, code, reason));
    }
  }
}

/** The code `timeout` is only for writes whose outcome is unknown. */
export function failure(
  { name, isWrite, action }: Step,
  code: ErrorCode,
  reason: string,
  condition?: StoreCondition,
): StoreError {
  action ??= name === undefined ? "list the logs" : `${isWrite ? "write" : "read"} the log ${shown(name)}`;
  const caveat = code === "timeout" ? "; the write may have taken effect" : "";
  return new StoreError(code, `cannot ${action} in Redis: ${reason}${caveat}`, reason, condition);
}
