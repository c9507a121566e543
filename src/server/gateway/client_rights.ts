import { checkChannelName, type MemberOptions } from "../../delivery/channel/contract.ts";
import { infoOf } from "../../delivery/channel/member_info.ts";
import { describeThrown, FlotillaError, hasCode, shown } from "../../lib/errors.ts";
import { OrderedNameMap, saltedKey } from "../../lib/collections/name_map.ts";
import { nextMoment } from "../../lib/moment.ts";
import { isPlainObject } from "../../lib/plain_object.ts";
import { type Owner, Scheduler } from "../../lib/load/scheduler.ts";
import { STEPS_PER_MS, TimeShare } from "../../lib/load/time_share.ts";
import { checkLogName } from "../../store/log/names.ts";
import type { Grant, IdentityCopy } from "./admission.ts";
import type { Node } from "../../node/node.ts";
import type { ChannelAccess, Identity, RouteOptions } from "./options.ts";
import { DECISION_MS_MAX, withDeadline } from "./with_deadline.ts";

/** The maximum number of rights cached per client. A right allows one action in one channel. */
const RIGHTS_MAX = 4_096;
/** The memory that a cached right takes without its `info`, if its channel has a long name. */
export const RIGHT_BYTES = 750;
/** A client can always cache rights of this total size. Further ones must fit into the node's `rightsBudget`. */
const OWN_BYTES = 64 * RIGHT_BYTES;
/**
 * A permission check fails after this many answers of `authorize` were invalidated by `remove()`. Without this limit,
 * an `authorize` that calls `remove()` could cause endless retries, which block the event loop until the deadline.
 */
const STALE_ANSWERS_MAX = 10;

/** What a call of `authorize`, and its answer, each count for the scheduler. */
export const ANSWER_STEPS = 20;
/** The result of `#inTurn()` if it did not call `authorize`, because the client has ended. */
const SKIPPED = Symbol();

type Action = Exclude<ChannelAccess["action"], "connect" | "write">;

export type OnRefused = (error: unknown) => void;

/** A removal that spares the tokens that the client has shown since, and with `keepsGiven`, its newer identity. */
export interface LateRemoval {
  readonly issuedAt: number;
  readonly keepsGiven: boolean;
}

/**
 * The outcome of an `authorize` call. Holds no reference to the answer, which can take megabytes. For a refusal,
 * `wrongAnswer` is undefined if the answer was falsy. Otherwise, it describes the invalid answer for the log.
 */
type Verdict =
  | { readonly text: string | undefined }
  // Not the error itself: on V8, its stack trace would keep the `info` in memory.
  | { readonly error: Pick<FlotillaError, "code" | "message"> }
  | typeof SKIPPED
  | { readonly wrongAnswer: string | undefined };

const NO_INFO: Verdict = { text: undefined };

/** A cached answer of `authorize`, which may still be pending. */
interface Right {
  readonly grant: Promise<Grant>;
  /** The memory that the right takes. Includes the `info` once `authorize` has answered. */
  bytes: number;
  isGranted: boolean;
}

/** A client's permission checks in one channel that wait for an answer. */
interface WaitingChecks {
  count: number;
  /** Incremented whenever the client's rights in the channel are revoked. */
  revocations: number;
}

/** Checks one client's channel permissions. Calls `authorize` and caches the rights that it grants. */
export class ClientRights {
  /** The time for the client's requests. */
  readonly requests: TimeShare;
  /**
   * The time for checking its subscriptions again. If they waited behind its requests, a client could keep a revoked
   * subscription by sending many.
   */
  readonly rechecks: TimeShare;
  readonly connectionId: string;
  readonly #node: Node;
  readonly #authorize: RouteOptions["authorize"];
  #identity: Identity;
  /** The client's cached rights, by action and salted channel name, oldest first. */
  readonly #rights = new Map<string, Right>();
  /** The total size of the cached rights. */
  #bytes = 0;
  /** The part of `#bytes` that is counted in the node's `rightsBudget`. */
  #budgetedBytes = 0;
  #hasEnded = false;
  #entryChecks = 0;
  /** The waiting checks, by salted channel name. They are kept apart from `#rights`, because that cache may evict them. */
  readonly #waiting = new Map<string, WaitingChecks>();
  /** How many times the client has sent new credentials, or all its rights were doubted. */
  #renewals = 0;
  /**
   * The channels listed in the client's identity. Subscribing to them needs no `authorize` call. A revoked
   * channel keeps its key, with the value undefined, so that `renew()` does not report the channel as new.
   */
  #given: Map<string, Grant | undefined>;
  /** The channels for which the client has shown a token of their own. These outlast a renewal. */
  #vouched: OrderedNameMap<{ readonly grant: Grant; readonly shownAt: number }> | undefined;

  constructor(
    node: Node,
    authorize: RouteOptions["authorize"],
    connectionId: string,
    identity: IdentityCopy,
  ) {
    this.requests = new TimeShare(node.clock);
    this.rechecks = new TimeShare(node.clock);
    this.#node = node;
    this.#authorize = authorize;
    this.connectionId = connectionId;
    this.#identity = identity.original;
    this.#given = givenBy(identity);
  }

  /** Returns the client's latest identity, as the application's handlers see it. Runs its getters, which may throw. */
  identity(): ChannelAccess["identity"] {
    return withConnectionId(this.#identity, this.connectionId);
  }

  /** Whether the client's identity lists `channel`, and the application has not removed the client from it. */
  isGiven(channel: string): boolean {
    return this.#given.get(channel) !== undefined;
  }

  /** Whether `authorize` has allowed `action` in `channel`, and that answer still holds. */
  isGranted(action: Action, channel: string): boolean {
    return this.#rights.get(keyOf(action, saltedKey(channel)))?.isGranted === true;
  }

  /** Lets the client subscribe to `channel` without `authorize`, or without a `grant`, ends that. */
  vouch(channel: string, grant: Grant | undefined): void {
    if (grant === undefined) this.#vouched?.delete(channel);
    else {(this.#vouched ??= new OrderedNameMap()).set(channel, {
        grant,
        shownAt: nextMoment(this.#node.clock),
      });}
  }

  /** Revokes all rights in one channel. */
  revoke(channel: string, late?: LateRemoval): void {
    const shownAt = this.#vouched?.get(channel)?.shownAt ?? -Infinity;
    if (shownAt < (late?.issuedAt ?? Infinity)) this.vouch(channel, undefined);
    if (this.#given.has(channel) && late?.keepsGiven !== true) this.#given.set(channel, undefined);
    const salted = saltedKey(channel);
    const waiting = this.#waiting.get(salted);
    if (waiting !== undefined) waiting.revocations++;
    for (const action of ["subscribe", "publish", "presence", "history"] as const) {
      this.#forget(keyOf(action, salted));
    }
    this.#trim();
  }

  /** Forgets what `authorize` has allowed, and asks again for the answers that are on their way. */
  doubt(): void {
    this.#renewals++;
    this.#forgetAll();
  }

  /** Whether a subscription rests on a token of its own. */
  get hasVouched(): boolean {
    return (this.#vouched?.size ?? 0) > 0;
  }

  /** Must be called when the client's socket has closed. From then on, no rights are cached. */
  ended(): void {
    this.#hasEnded = true;
    this.requests.end();
    this.rechecks.end();
    this.#forgetAll();
  }

  /**
   * Replaces the client's identity and clears the cached rights. Returns the channels that the new identity
   * lists and the old one did not. The identity does not grant the channels in `removed`, because
   * `authenticate` may have listed them before the application revoked them.
   */
  renew(identity: IdentityCopy, removed: Iterable<string>): string[] {
    const earlier = this.#given;
    this.#identity = identity.original;
    this.doubt();
    this.#given = givenBy(identity);
    for (const channel of removed) {
      if (earlier.has(channel)) this.revoke(channel);
      else this.#given.delete(channel);
    }
    return [...this.#given.keys()].filter((channel) => !earlier.has(channel));
  }

  /**
   * Resolves if the client may do `action` in `channel`. Otherwise, rejects with `unauthorized`,
   * `handler-failed`, or the error for an invalid `info`.
   *
   * Calls `onRefused` synchronously with that error, while the refusal still concerns the client's current
   * credentials. By the time the caller sees the rejection, a renewal may have granted the right.
   *
   * `requests` returns how many requests wait for this check. The pacing of answers counts each of them.
   */
  async check(
    action: Action,
    channel: string,
    onRefused?: OnRefused,
    requests?: () => number,
  ): Promise<Grant> {
    if (kindOf(action) === "log") checkLogName(channel);
    else checkChannelName(channel);
    const salted = saltedKey(channel);
    const key = keyOf(action, salted);
    let deadline: number | undefined;
    const refuse = (error: unknown): never => {
      onRefused?.(error);
      throw error;
    };
    for (let staleAnswers = 0;;) {
      const given = action === "subscribe"
        ? this.#vouched?.get(channel)?.grant ?? this.#given.get(channel)
        : undefined;
      if (given !== undefined) return given;
      const waiting = this.#startWaiting(salted);
      const { revocations } = waiting;
      const renewals = this.#renewals;
      const cached = this.#rights.get(key);
      const right = cached ??
        { grant: this.#ask(action, channel, requests), bytes: RIGHT_BYTES, isGranted: false };
      this.#cache(key, right, right.bytes);
      try {
        const granted = await right.grant;
        // A character of a string takes up to two bytes.
        if (this.#rights.get(key) === right) {
          right.isGranted = true;
          this.#cache(key, right, RIGHT_BYTES + 2 * (granted.info?.length ?? 0));
        }
        // After a revocation or a renewal during the wait, `granted` is stale, so the loop checks again.
        if (waiting.revocations === revocations && this.#renewals === renewals) return granted;
      } catch (thrown) {
        if (this.#rights.get(key) === right) this.#forget(key);
        this.#trim();
        // Many checks can share one call of `authorize`. `#ask()` paces the refusal of the first; this paces the others.
        if (cached !== undefined) await this.#paceAnswer();
        // Retries only if `authorize` refused and the client has renewed its credentials in the meantime.
        // Never retries after `authorize` has thrown or timed out. Such retries would let a client stay
        // subscribed while `authorize` hangs, simply by renewing its credentials again and again.
        if (this.#renewals === renewals || hasCode(thrown, "handler-failed")) refuse(thrown);
      } finally {
        if (--waiting.count === 0) this.#waiting.delete(salted);
      }
      // Concurrent checks share one call of `authorize`, and each of them counts its stale answer. If only the
      // calling check counted it, every further check would add `STALE_ANSWERS_MAX` calls.
      if (this.#renewals === renewals && ++staleAnswers >= STALE_ANSWERS_MAX) {
        const cause = new Error(`remove() has made ${STALE_ANSWERS_MAX} answers stale`);
        refuse(this.#failure(action, channel, cause));
      }
      // If the client renews its credentials faster than `authorize` answers, every answer is stale. Without
      // a deadline, this loop would never end. The deadline starts at the first stale answer, so that the first
      // call's time in the queue does not count.
      deadline ??= this.#node.clock.now() + DECISION_MS_MAX;
      if (this.#node.clock.now() > deadline) {
        const cause = new Error(`no answer for the latest credentials within ${DECISION_MS_MAX} ms`);
        refuse(this.#failure(action, channel, cause));
      }
    }
  }

  #startWaiting(salted: string): WaitingChecks {
    const waiting = this.#waiting.get(salted) ?? { count: 0, revocations: 0 };
    this.#waiting.set(salted, waiting);
    waiting.count++;
    return waiting;
  }

  /** Adds a right to the cache, or updates its size. */
  #cache(key: string, right: Right, bytes: number): void {
    this.#bytes += bytes - (this.#rights.get(key)?.bytes ?? 0);
    right.bytes = bytes;
    this.#rights.set(key, right);
    this.#trim();
  }

  #forget(key: string): void {
    this.#bytes -= this.#rights.get(key)?.bytes ?? 0;
    this.#rights.delete(key);
  }

  #forgetAll(): void {
    this.#rights.clear();
    this.#bytes = 0;
    this.#trim();
  }

  /** Counts the cached rights in the node's budget, and drops the oldest ones that do not fit. */
  #trim(): void {
    const { rightsBudget } = this.#node.channels;
    rightsBudget.give(this.#budgetedBytes);
    const bytesMax = this.#hasEnded ? 0 : OWN_BYTES + Math.max(rightsBudget.bytesMax - rightsBudget.used, 0);
    while (this.#bytes > bytesMax || this.#rights.size > RIGHTS_MAX) {
      const [oldest] = this.#rights.keys();
      this.#forget(oldest as string);
    }
    this.#budgetedBytes = Math.max(this.#bytes - OWN_BYTES, 0);
    rightsBudget.add(this.#budgetedBytes);
  }

  async #ask(action: Action, name: string, requests?: () => number): Promise<Grant> {
    const refuse = (why: string): FlotillaError => this.#refusal("unauthorized", action, name, why);
    if (this.#authorize === undefined) {
      if (this.#node.options.dev) return {};
      throw refuse("the server has no option authorize, which decides who may use channels and logs");
    }
    const authorize = this.#authorize;
    let verdict: Verdict;
    try {
      // Reading the identity and the answer runs their getters, which may throw.
      const identity = this.identity();
      const decide = (): unknown => authorize({ identity, kind: kindOf(action), name, action });
      // Do not store the answer in a local variable: it would stay in memory during `#paceAnswer()`.
      verdict = await this.#inTurn(action, name, decide).then((answer) => this.#verdictOf(action, answer));
    } catch (thrown) {
      await this.#paceAnswer(requests);
      throw this.#failure(action, name, thrown);
    }
    await this.#paceAnswer(requests);
    if (verdict === SKIPPED) {
      throw new FlotillaError("closed", `cannot ${VERBS[action]} ${shown(name)}: the connection has closed`);
    }
    if ("text" in verdict) return verdict.text === undefined ? {} : { info: verdict.text };
    if ("error" in verdict) {
      this.#node.logger.error("refused a client: authorize returned an invalid info", {
        connectionId: this.connectionId,
        channel: name,
        reason: verdict.error.message,
      });
      throw new FlotillaError(verdict.error.code, verdict.error.message);
    }
    if (verdict.wrongAnswer !== undefined) {
      this.#node.logger.error("refused a client: authorize must return true, false or { info }", {
        connectionId: this.connectionId,
        channel: name,
        returned: verdict.wrongAnswer,
      });
    }
    throw refuse("you may not do this");
  }

  /**
   * Resolves with the answer of `decide`, which runs in a microtask or in a later turn. `DECISION_MS_MAX` counts from
   * that moment. If the time in the queue counted, a crowd of clients could keep timing out and reconnecting.
   *
   * Once the client has ended, only publications that have waited less than `DECISION_MS_MAX` still get an answer.
   * Other calls are skipped, so that they do not delay the client's next connection.
   */
  async #inTurn(action: Action, channel: string, decide: () => unknown): Promise<unknown> {
    const { clock, channels } = this.#node;
    const recentUntil = clock.now() + DECISION_MS_MAX;
    // The application's code must not run before the caller has cached the pending right.
    await Promise.resolve();
    const isRecheck = channels.isSubscribed(this.connectionId, channel);
    // Publications wait only while others do. So do the checks that a client needs to enter all its channels once.
    const isFree = action === "publish" ||
      (!isRecheck && ++this.#entryChecks <= 2 * channels.connectionChannelsMax);
    const owner: Owner = isFree ? this : isRecheck ? this.rechecks : this.requests;
    const { answer } = await Scheduler.of(clock).call("request", owner, () => {
      const isWanted = !this.#hasEnded || (action === "publish" && clock.now() < recentUntil);
      const answer = isWanted ? new Promise((resolve) => resolve(decide())) : SKIPPED;
      return { result: { answer }, steps: ANSWER_STEPS };
    });
    return answer === SKIPPED ? answer : withDeadline(clock, () => answer, { unref: true });
  }

  /**
   * Spreads answers over turns of the event loop. If the database behind `authorize` stalls, thousands of calls time
   * out together, or are granted together.
   */
  #paceAnswer(requests = (): number => 1): Promise<void> {
    return Scheduler.of(this.#node.clock)
      .call("request", this, () => ({ result: undefined, steps: requests() * ANSWER_STEPS }));
  }

  /**
   * Interprets an answer of `authorize`, and encodes its `info`. Runs before `#paceAnswer()`, so that an oversized
   * `info` does not stay in memory behind other answers.
   */
  #verdictOf(action: Action, answer: unknown): Verdict {
    if (answer === true) return NO_INFO;
    if (answer === SKIPPED) return SKIPPED;
    // Checks for `info` first, because listing the properties of a large object is slow.
    if (!isPlainObject(answer) || !("info" in answer) || Object.keys(answer).join() !== "info") {
      return { wrongAnswer: answer ? shown(answer) : undefined };
    }
    const { info } = answer as MemberOptions;
    if (action !== "subscribe" || this.#hasEnded) return NO_INFO;
    const { clock } = this.#node, startedAt = clock.now();
    try {
      return { text: infoOf({ info }) };
    } catch (thrown) {
      // An oversized `info` can take milliseconds, and a client can ask for it again and again.
      this.requests.charge((clock.now() - startedAt) * STEPS_PER_MS);
      const { code, message } = thrown as FlotillaError;
      return { error: { code, message } };
    }
  }

  /** Logs that `authorize` threw or timed out, and returns the error to send to the client. */
  #failure(action: Action, name: string, thrown: unknown): FlotillaError {
    this.#node.logger.error("refused a client: authorize failed", {
      connectionId: this.connectionId,
      channel: name,
      ...describeThrown(thrown),
    });
    const why = "the server could not decide whether you may do this";
    return this.#refusal("handler-failed", action, name, why);
  }

  #refusal(
    code: "unauthorized" | "handler-failed",
    action: Action,
    name: string,
    why: string,
  ): FlotillaError {
    this.#node.tally.countRejection(code);
    return new FlotillaError(code, `cannot ${VERBS[action]} ${shown(name)}: ${why}`);
  }
}

export const VERBS = {
  subscribe: "subscribe to channel",
  publish: "publish in channel",
  presence: "see the members of channel",
  history: "read the history of channel",
  read: "read the log",
  append: "append to the log",
  stop: "stop the log",
};

/**
 * Returns a copy of `identity` with `connectionId` set. If `identity` is a class instance, its getters and
 * methods also work on the copy.
 */
export function withConnectionId(identity: Identity, connectionId: string): ChannelAccess["identity"] {
  const copy = { ...identity, connectionId };
  if (isPlainObject(identity)) return copy;
  // Runs getters and methods on the original `identity`, because they may use private fields that `copy`
  // lacks.
  const get = (original: Identity, key: PropertyKey): unknown => {
    const value: unknown = Reflect.get(original, key);
    const isMethod = typeof value === "function" && key !== "constructor" && !Object.hasOwn(original, key);
    return isMethod ? value.bind(original) : value;
  };
  return Object.setPrototypeOf(copy, new Proxy(identity, { get }));
}

function kindOf(action: Action): ChannelAccess["kind"] {
  return action === "read" || action === "append" || action === "stop" ? "log" : "channel";
}

function givenBy({ channels = {} }: IdentityCopy): Map<string, Grant> {
  return new Map(Object.entries(channels));
}

/** Returns the cache key of a right. The caller passes `saltedKey(channel)`, so that it hashes the name only once. */
function keyOf(action: Action, salted: string): string {
  return `${action} ${salted}`;
}
