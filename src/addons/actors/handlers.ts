import { describeThrown, shown } from "../../lib/errors.ts";
import { isPromise } from "../../lib/is_promise.ts";
import type { AnyActor } from "./actor.ts";
import type { Context } from "./context.ts";
import type { Life } from "./life.ts";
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
export interface Cause {
  readonly holder: string | undefined;
  readonly bytes: number;
}

export interface Invocation {
  /** For the log. */
  readonly name: string;
  readonly call: (actor: AnyActor) => unknown;
  /** Called in the same turn if the handler is synchronous, so that their changes form one record. */
  readonly ended?: Ended | undefined;
  readonly cause?: Cause | undefined;
  /** For a handler that has a signal of its own. */
  readonly signal?: AbortSignal;
}

interface Call {
  readonly name: string;
  readonly cause: Cause | undefined;
  readonly since: number;
  isLogged?: boolean;
}

interface Parts {
  readonly key: string;
  readonly life: Life;
  readonly turn: Turn;
}

interface HandlerEvents {
  /** Called when a handler has run, and may have changed the actor's fields. */
  handled(): void;
  /** Called when a handler has failed for a refused write, and its turn is dropped. */
  dropped(): void;
}

/** Calls the handlers of one instance, logs their failures, and knows which have not ended. */
export class Handlers {
  /** Undefined before the start, and once no further handler may be called. */
  actor: AnyActor | undefined;
  readonly #context: Context;
  readonly #key: string;
  readonly #life: Life;
  readonly #turn: Turn;
  readonly #events: HandlerEvents;
  /** That of the handler whose synchronous part runs. */
  #cause: Cause | undefined;
  /** Oldest first. */
  #running: Set<Call> | undefined;
  #nextEnd: PromiseWithResolvers<void> | undefined;

  constructor(context: Context, { key, life, turn }: Parts, events: HandlerEvents) {
    this.#context = context;
    this.#key = key;
    this.#life = life;
    this.#turn = turn;
    this.#events = events;
  }

  get count(): number {
    return this.#running?.size ?? 0;
  }

  /**
   * The holder who is charged for a write now. After an `await`, nothing tells which handler writes. It then is the
   * sender of the longest message that is being handled, unless the application itself has a call running.
   */
  get author(): string | undefined {
    if (this.#turn.isInside) return this.#cause?.holder;
    let longest: Cause | undefined;
    for (const { cause } of this.#running ?? []) {
      if (cause === undefined) return undefined;
      if (cause.bytes > (longest?.bytes ?? -1)) longest = cause;
    }
    return longest?.holder;
  }

  /** Like `invoke()`, for a method of the actor. */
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

  /** Must be called within `Turn.next()` or `Turn.later()`. */
  invoke(invocation: Invocation): void {
    const { name, ended, cause } = invocation;
    const { actor } = this;
    let result: unknown;
    this.#cause = cause;
    this.#events.handled();
    try {
      result = actor && this.#turn.attempt(() => invocation.call(actor));
    } catch (thrown) {
      return this.#threw(invocation, thrown);
    }
    if (!isPromise(result)) return ended?.("succeeded", result);
    const call: Call = { name, cause, since: this.#context.clock.now() };
    (this.#running ??= new Set()).add(call);
    const succeeded = (value: unknown): void => {
      this.#events.handled();
      ended?.("succeeded", value);
    };
    void result.then(succeeded, (thrown) => this.#threw(invocation, thrown)).finally(() => {
      this.#running?.delete(call);
      this.#wake();
    });
  }

  #threw({ name, ended, signal }: Invocation, thrown: unknown): void {
    const isRefused = this.actor !== undefined && this.#turn.explains(thrown);
    const isInterrupted = isInterruption(this.#life.interruption, thrown) ||
      isInterruption(signal?.reason, thrown);
    this.#events.handled();
    if (isInterrupted && !isRefused) return ended?.("interrupted");
    this.failed(name, thrown);
    if (isRefused) this.drop();
    ended?.("failed");
    if (isRefused && name !== "onStart") this.#events.dropped();
  }

  /** Drops the turn. No handler is called afterwards, because the actor's fields may still have what was dropped. */
  drop(): void {
    this.#turn.drop();
    this.actor = undefined;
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

/** Whether `thrown` is how `fetch()` and its like report that a signal has fired for `reason`. */
function isInterruption(reason: unknown, thrown: unknown): boolean {
  if (reason === undefined) return false;
  const { name, cause, code } = Object(thrown);
  return thrown === reason || cause === reason || name === "AbortError" || code === "aborted";
}
