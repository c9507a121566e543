import { describeThrown, shown } from "../../lib/errors.ts";
import { isPromise } from "../../lib/is_promise.ts";
import type { AnyActor } from "./actor.ts";
import type { Context } from "./context.ts";
import type { Turn } from "./turn.ts";

/** While so many handlers of an instance have not ended, its messages and requests wait. */
export const RUNNING_MAX = 1_024;
/** A handler that takes longer than this many ms is named in the log. */
export const SLOW_HANDLER_MS = 30_000;

type HandlerName = "onStart" | "onConnect" | "onMessage" | "onClose" | "onRequest" | "onStop";

/** A handler is `interrupted` if it has failed because its signal has fired. */
export type Outcome = "succeeded" | "failed" | "interrupted";
type Ended = (outcome: Outcome, result?: unknown) => void;

/** The client that has caused a call, and the size of its message. */
interface Cause {
  readonly holder: string | undefined;
  readonly bytes: number;
  /** Its changes are dropped together with those of the handler. */
  readonly begin?: () => void;
}

interface Invocation {
  /** For the log. */
  readonly name: string;
  readonly call: (actor: AnyActor) => unknown;
  /** Called in the same turn if the handler is synchronous, so that their changes form one record. */
  readonly ended?: Ended | undefined;
  readonly cause?: Cause | undefined;
  /** For a handler that has a signal of its own. */
  readonly isInterruption?: (thrown: unknown) => boolean;
}

interface Call {
  readonly name: string;
  readonly cause: Cause | undefined;
  readonly since: number;
  isLogged?: boolean;
}

/** The instance, as its handlers see it. */
interface Owner {
  readonly key: string;
  readonly turn: Turn;
  readonly signal: AbortSignal;
  /** Called when a handler has run, and may have changed the actor's fields. */
  handled(): void;
  /** Commits what is left after a dropped turn, and ends. */
  restart(): void;
}

/** Calls the handlers of one instance, logs their failures, and knows which have not ended. */
export class Handlers {
  actor: AnyActor | undefined;
  readonly #context: Context;
  readonly #key: string;
  readonly #owner: Owner;
  /** Whether the synchronous part of a handler runs. */
  #isInside = false;
  /** That of the outermost handler whose synchronous part runs. */
  #cause: Cause | undefined;
  /** Oldest first. */
  #running: Set<Call> | undefined;
  #nextEnd: PromiseWithResolvers<void> | undefined;

  constructor(context: Context, owner: Owner) {
    this.#context = context;
    this.#key = owner.key;
    this.#owner = owner;
  }

  get count(): number {
    return this.#running?.size ?? 0;
  }

  /**
   * The holder who is charged for a write now. After an `await`, nothing tells which handler writes. It then is the
   * sender of the longest message that is being handled, unless the application itself has a call running.
   */
  get author(): string | undefined {
    if (this.#isInside) return this.#cause?.holder;
    let longest: Cause | undefined;
    for (const { cause } of this.#running ?? []) {
      if (cause === undefined) return undefined;
      if (cause.bytes > (longest?.bytes ?? -1)) longest = cause;
    }
    return longest?.holder;
  }

  run<Name extends HandlerName>(
    name: Name,
    args: Parameters<NonNullable<AnyActor[Name]>>,
    ended?: Ended,
    cause?: Cause,
  ): void {
    const call = (actor: AnyActor): unknown =>
      (actor[name] as ((...given: typeof args) => unknown) | undefined)?.apply(actor, args);
    this.invoke({ name, call, ended, cause });
  }

  invoke(invocation: Invocation): void {
    const { name, ended, cause } = invocation;
    const { turn } = this.#owner;
    // `connection.close()` calls `onClose` within the turn of another handler.
    const isNested = this.#isInside;
    let result: unknown;
    if (!isNested) turn.keep();
    turn.bytes = 0;
    cause?.begin?.();
    if (!isNested) this.#cause = cause;
    this.#owner.handled();
    this.#isInside = true;
    try {
      result = this.actor && invocation.call(this.actor);
    } catch (thrown) {
      this.#isInside = isNested;
      if (isNested && turn.explains(thrown)) throw thrown;
      return this.#threw(invocation, thrown);
    }
    this.#isInside = isNested;
    if (!isNested) turn.keep();
    if (!isPromise(result)) return ended?.("succeeded", result);
    const call: Call = { name, cause, since: this.#context.clock.now() };
    (this.#running ??= new Set()).add(call);
    const succeeded = (value: unknown): void => {
      this.#owner.handled();
      ended?.("succeeded", value);
    };
    void result.then(succeeded, (thrown) => this.#threw(invocation, thrown)).finally(() => {
      this.#running?.delete(call);
      this.#wake();
    });
  }

  #threw(invocation: Invocation, thrown: unknown): void {
    const { name, ended } = invocation;
    const { turn, signal } = this.#owner;
    const isRefused = this.actor !== undefined && turn.explains(thrown);
    this.#owner.handled();
    if (!isRefused && (isInterruption(signal, thrown) || invocation.isInterruption?.(thrown) === true)) {
      return ended?.("interrupted");
    }
    this.failed(name, thrown);
    if (isRefused) {
      turn.drop();
      // Its fields may still have what was dropped.
      this.actor = undefined;
    }
    ended?.("failed");
    if (isRefused && name !== "onStart") this.#owner.restart();
  }

  failed(name: string, thrown: unknown): void {
    const { logger, tally } = this.#context.cluster.node;
    // What an ended instance still does has no effect, and its `sync()` rejects.
    if (this.actor === undefined && name !== "constructor") return;
    tally.countRejection("handler-failed");
    logger.error("a handler of an actor failed", {
      actor: shown(this.#key),
      handler: name,
      ...describeThrown(thrown),
    });
  }

  /** Resolves when at most `count` handlers run. */
  async below(count: number): Promise<void> {
    while (this.count > count) await (this.#nextEnd ??= Promise.withResolvers()).promise;
  }

  warnOfSlow(now: number): void {
    // An alarm may run for long.
    const oldest = this.#running?.values().find(({ name }) => name !== "onAlarm");
    if (oldest === undefined || oldest.isLogged === true || now < oldest.since + SLOW_HANDLER_MS) return;
    oldest.isLogged = true;
    const fields = { actor: shown(this.#key), handler: oldest.name, ms: Math.round(now - oldest.since) };
    this.#context.cluster.node.logger.warn("a handler of an actor has not ended", fields);
  }

  warnOfAbandoned(): void {
    const oldest = this.#running?.values().next().value;
    if (oldest === undefined) return;
    const fields = { actor: shown(this.#key), handler: oldest.name, count: this.count };
    this.#context.cluster.node.logger.warn(
      "an actor has stopped before its handlers; their later writes are lost",
      fields,
    );
  }

  end(): void {
    this.actor = this.#running = undefined;
    this.#wake();
  }

  #wake(): void {
    this.#nextEnd?.resolve();
    this.#nextEnd = undefined;
  }
}

/** Whether `thrown` is how `fetch()` and its like report that `signal` has fired. */
export function isInterruption(signal: AbortSignal, thrown: unknown): boolean {
  if (!signal.aborted) return false;
  const { name, cause, code } = Object(thrown);
  return thrown === signal.reason || cause === signal.reason || name === "AbortError" || code === "aborted";
}
