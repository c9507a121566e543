/** The holder's side of leases: acquires and renews them, and tells the holder before another can have one. */
import type { Clock, Timer } from "../../lib/clock.ts";
import { FlotillaError, hasCode, shown } from "../../lib/errors.ts";
import type { Logger } from "../../lib/logger.ts";
import { checkNames } from "../../lib/option_rules.ts";
import { type Lease, type LeaseOptions, WAIT_NAMES, type WaitOptions } from "../contract.ts";
import type { Command } from "../state/commands.ts";
import { LEASE_TTL_MS_MIN } from "../state/limits.ts";
import type { Result } from "../state/results.ts";

/** The signal fires this share of `ttlMs` early, because timers are late and clocks drift. */
const EARLY_SHARE = 1 / 20;
/** With `renew: true`, a lease is renewed when this share of `ttlMs` has passed. */
const RENEW_SHARE = 1 / 3;
/** The pause after a renewal that has failed is a tenth of `ttlMs`, but at most this many ms. */
const RETRY_MS_MAX = 500;

export interface LeaseContext {
  readonly clock: Clock;
  readonly logger: Logger;
  /** Begins the ids of this process's holders. It changes with each restart, so that no lease is inherited. */
  readonly processId: string;
  /** Resolves with the result of a command, unless the state refuses it. `action` completes "cannot …". */
  run(action: string, command: Command, options?: WaitOptions): Promise<Result>;
}

/** The store's confirmation of a request. The lease lasts at least `ttlMs` from `sentAt`. */
interface Grant {
  readonly token: number;
  readonly ttlMs: number;
  readonly sentAt: number;
}

/** The leases that this node holds. */
export class HeldLeases {
  readonly #context: LeaseContext;
  /** By name. Has only leases whose signal has not fired. */
  readonly #held = new Map<string, HeldLease>();
  #holders = 0;
  #isStopped = false;

  constructor(context: LeaseContext) {
    this.#context = context;
  }

  /** See `ReplicatedMap.acquireLease()`. */
  async acquire(name: string, options: LeaseOptions): Promise<Lease | undefined> {
    const { clock, processId } = this.#context;
    const { ttlMs, holder = `${processId}/${++this.#holders}`, renew = false } = options;
    let grant: Grant | undefined;
    try {
      grant = await this.#ask(name, holder, ttlMs, options);
      // A call that has waited for an election would return a lease whose time is nearly over.
      if (grant !== undefined && clock.now() - grant.sentAt > ttlMs / 2) {
        grant = await this.#ask(name, holder, ttlMs, options);
      }
    } catch (thrown) {
      const mayBeGranted = grant !== undefined || hasCode(thrown, "timeout") || hasCode(thrown, "aborted");
      if (mayBeGranted && options.holder === undefined) this.#giveBack(name, holder).catch(() => {});
      throw thrown;
    }
    return grant && this.#hold(name, grant, renew).lease;
  }

  /** Fires all signals, and ends all renewals. The leases then expire, so that their jobs have time to end. */
  stop(): void {
    this.#isStopped = true;
    for (const held of this.#held.values()) held.end("stopped");
  }

  async #ask(name: string, holder: string, ttlMs: number, options?: WaitOptions): Promise<Grant | undefined> {
    const sentAt = this.#context.clock.now();
    const command = { kind: "acquire-lease", name, holder, ttlMs } as const;
    const result = await this.#context.run(`acquire the lease ${shown(name)}`, command, options);
    return result.kind === "leased" ? { token: result.token, ttlMs, sentAt } : undefined;
  }

  /** Frees a lease that may have been granted to a call which has failed. Only that call knows its holder. */
  async #giveBack(name: string, holder: string): Promise<void> {
    const grant = await this.#ask(name, holder, LEASE_TTL_MS_MIN);
    if (grant === undefined) return;
    await this.#context.run(`release the lease ${shown(name)}`, {
      kind: "release-lease",
      name,
      token: grant.token,
    });
  }

  #hold(name: string, grant: Grant, renews: boolean): HeldLease {
    const earlier = this.#held.get(name);
    earlier?.checkTime();
    if (earlier?.lease.token !== grant.token) earlier?.end("taken");
    const held = this.#held.get(name) ??
      new HeldLease(this.#context, name, grant, () => this.#held.delete(name));
    this.#held.set(name, held);
    held.confirmed(grant, renews);
    if (this.#isStopped) held.end("stopped");
    return held;
  }
}

/** The code and the text of `signal.reason`, for each way in which a lease ends. */
const ENDINGS = {
  released: ["aborted", "it was released"],
  expired: ["timeout", "its ttlMs is over; acquire it with renew: true, or with a longer ttlMs"],
  unconfirmed: ["timeout", "the store has not confirmed a renewal within ttlMs"],
  taken: ["aborted", "the store no longer has it, so another holder may"],
  stopped: ["not-running", "this node has stopped"],
} as const;

class HeldLease {
  /** What the application gets. Its functions work without `this`. */
  readonly lease: Lease;
  readonly #context: LeaseContext;
  readonly #forget: () => void;
  #grant: Grant;
  #renews = false;
  #ending: keyof typeof ENDINGS | undefined;
  /** Created when the signal is first read, because an abort costs more than the rest of a short lease. */
  #controller: AbortController | undefined;
  #expiry: Timer | undefined;
  #renewal: Timer | undefined;

  constructor(context: LeaseContext, name: string, grant: Grant, forget: () => void) {
    this.#context = context;
    this.#grant = grant;
    this.#forget = forget;
    const signal = (): AbortSignal => this.#signal();
    this.lease = {
      name,
      token: grant.token,
      get signal() {
        return signal();
      },
      renew: (options) => this.#renew(options),
      release: (options) => this.#release(options),
      [Symbol.asyncDispose]: async () => void await this.#release().catch(() => undefined),
    };
  }

  confirmed(grant: Grant, renews: boolean): void {
    if (this.#ending !== undefined || grant.sentAt < this.#grant.sentAt) return;
    this.#grant = grant;
    this.#renews ||= renews;
    this.#expiry?.cancel();
    this.#expiry = this.#after(this.#leftMs, () => this.#expire());
    if (this.#renews) this.#renewAfter(grant.sentAt + grant.ttlMs * RENEW_SHARE - this.#context.clock.now());
  }

  /** After a pause of the process, other code may run before the timer of the expiry does. */
  checkTime(): void {
    if (this.#leftMs <= 0) this.#expire();
  }

  end(ending: keyof typeof ENDINGS): void {
    if (this.#ending !== undefined) return;
    this.#ending = ending;
    this.#expiry?.cancel();
    this.#renewal?.cancel();
    this.#forget();
    this.#fire();
  }

  get #leftMs(): number {
    const { sentAt, ttlMs } = this.#grant;
    return sentAt + ttlMs * (1 - EARLY_SHARE) - this.#context.clock.now();
  }

  #expire(): void {
    this.end(this.#renews ? "unconfirmed" : "expired");
  }

  #signal(): AbortSignal {
    this.#controller ??= new AbortController();
    this.checkTime();
    this.#fire();
    return this.#controller.signal;
  }

  #fire(): void {
    if (this.#ending === undefined || this.#controller?.signal.aborted !== false) return;
    const [code, why] = ENDINGS[this.#ending];
    this.#controller.abort(new FlotillaError(code, `the lease ${shown(this.lease.name)} has ended: ${why}`));
  }

  async #renew(options?: WaitOptions): Promise<boolean> {
    const { clock, run } = this.#context, { name } = this.lease, { token, ttlMs } = this.#grant;
    checkNames("renew", options, WAIT_NAMES);
    this.checkTime();
    if (this.#ending !== undefined) return false;
    const sentAt = clock.now();
    const result = await run(
      `renew the lease ${shown(name)}`,
      { kind: "renew-lease", name, token, ttlMs },
      options,
    );
    if (result.kind === "leased") this.confirmed({ token, ttlMs, sentAt }, false);
    else this.end("taken");
    return this.#ending === undefined;
  }

  #renewAfter(delayMs: number): void {
    this.#renewal?.cancel();
    this.#renewal = this.#after(delayMs, () => {
      this.#renew({ timeoutMs: Math.max(1, this.#leftMs) }).catch(() => {
        if (this.#ending === undefined) this.#renewAfter(Math.min(this.#grant.ttlMs / 10, RETRY_MS_MAX));
      });
    });
  }

  async #release(options?: WaitOptions): Promise<boolean> {
    const { run } = this.#context, { name, token } = this.lease;
    checkNames("release", options, WAIT_NAMES);
    this.end("released");
    const result = await run(
      `release the lease ${shown(name)}`,
      { kind: "release-lease", name, token },
      options,
    );
    return result.kind === "done";
  }

  #after(delayMs: number, fire: () => void): Timer {
    const timer = this.#context.clock.timer(Math.max(0, Math.floor(delayMs)), fire);
    timer.unref?.();
    return timer;
  }
}
