/** Checks Redis regularly, so that an idle node also knows what an operator must be told. */
import { type Clock, everyInStep } from "../../../lib/clock.ts";
import type { Logger } from "../../../lib/logger.ts";
import { onAbort } from "../../../lib/on_abort.ts";
import { asWarning, type Warning } from "../../../lib/warning.ts";
import { redisRemedy, redisWriteRemedy } from "../../../lib/net/redis/redis.ts";
import { REMEDIES } from "../../log/fullness.ts";
import { OUT_OF_SERVICE } from "../../log/health.ts";
import type { Canaries } from "./canaries.ts";
import type { Tenants } from "./tenants.ts";

/** The time between two checks, in milliseconds. */
const CHECKUP_MS = 3_000;
/** Each so many checks count the canaries. */
const CANARY_CHECKS = 3;
/** The minimum time between two logged failures, in milliseconds. */
const QUIET_MS = 10_000;
/** How long an eviction is warned of, and how often a lasting warning is logged, in milliseconds. */
const REMEMBER_MS = 600_000;
/** The words of Redis that a warning may repeat. Anybody can read `/healthz`, so it names no address and no user. */
const CODES = /\b(WRONGPASS|NOAUTH|NOPERM|READONLY|MISCONF|NOREPLICAS|OOM|LOADING|BUSY|CLUSTERDOWN)\b/;
const STRANGERS =
  "a cluster with another secret has the same clusterName in this Redis, so both share their histories, inboxes and " +
  "logs: give each cluster its own clusterName";
const EVICTION =
  `Redis is full and has evicted keys, so logs and histories that expire may be lost: ${REMEDIES.maxmemory}`;
const SHEDDING =
  `Redis is nearly full, so its largest histories have dropped their oldest messages: ${REMEDIES.maxmemory}`;

export interface CheckupOptions {
  /** Without its password. */
  readonly url: string;
  /** The name of the option that has the URL. */
  readonly option: string;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly signal: AbortSignal;
  readonly tenants: Tenants;
  readonly canaries: Canaries;
  /** Rejects unless all masters serve this node. */
  probe(): Promise<unknown>;
  /** Returns the warnings of the connections. */
  warnings(): readonly Warning[];
  /** Returns `Masters.notes`. Each is logged once. */
  notes(): readonly string[];
}

export class Checkup {
  /** The latest failure, with its remedy. */
  trouble = "it has not answered yet";
  readonly #options: CheckupOptions;
  readonly #loggedAt = new Map<string, number>();
  /** `trouble`, as anybody may see it. */
  #cause = "Redis has not answered yet";
  /** How many checks were due since one has succeeded. */
  #missed = 0;
  #checks = 0;
  #hasFailed = false;
  #isChecking = false;
  /** Failures before this time are not logged. */
  #quietUntil = -Infinity;
  #evictedAt = -Infinity;
  #shedAt = -Infinity;

  constructor(options: CheckupOptions) {
    this.#options = options;
  }

  get outage(): Warning | undefined {
    const isLasting = this.#hasFailed && this.#missed > 1;
    return this.#options.tenants.refusal ??
      (isLasting ? asWarning(`${OUT_OF_SERVICE}: ${this.#cause}`) : undefined);
  }

  /** Like `outage`, but from the first failure on. */
  get failure(): string | undefined {
    return this.#options.tenants.refusal ?? (this.#hasFailed ? this.#cause : undefined);
  }

  /** False after a failure, and once a check has been without an answer until the next was due. */
  get isServed(): boolean {
    return this.failure === undefined && this.#missed <= 1;
  }

  get warnings(): Warning[] {
    const { clock, tenants, warnings } = this.#options;
    return [
      warnings(),
      tenants.hasStrangers ? asWarning(STRANGERS) : [],
      clock.now() < this.#evictedAt + REMEMBER_MS ? asWarning(EVICTION) : [],
      clock.now() < this.#shedAt + REMEMBER_MS ? asWarning(SHEDDING) : [],
    ]
      .flat();
  }

  start(): void {
    const due = (): void => {
      this.#missed++;
      void this.#check();
    };
    const checks = everyInStep(this.#options.clock, CHECKUP_MS, due);
    onAbort(this.#options.signal, () => checks.cancel());
    due();
  }

  evicted(): void {
    this.#evictedAt = this.#options.clock.now();
  }

  /** Only the log names the history, because anybody can read `/healthz`. */
  shed(history: string): void {
    const { clock, logger } = this.#options, now = this.#shedAt = clock.now();
    if (now < (this.#loggedAt.get(SHEDDING) ?? -Infinity) + REMEMBER_MS) return;
    this.#loggedAt.set(SHEDDING, now);
    logger.warn(SHEDDING, { history });
  }

  /** See `Surroundings.complain`. */
  complain(reason: string, isPublic = false): void {
    const { url, option, clock, logger } = this.#options;
    const remedy = redisRemedy(reason, option) ?? redisWriteRemedy(reason, option);
    const advice = remedy ?? `check that Redis runs, and its address in ${option}`,
      code = CODES.exec(reason)?.[0];
    const what = code !== undefined
      ? `answers ${code}`
      : remedy === undefined
      ? "is away"
      : "refuses this node";
    this.trouble = isPublic ? reason : `${reason}; ${advice}`;
    this.#cause = isPublic ? reason : `Redis ${what}; ${advice}`;
    // The check waits for Redis, so an idle node finds a restart at once, and reports before the others give up.
    if (!this.#hasFailed) queueMicrotask(() => void this.#check());
    this.#hasFailed = true;
    // A slot that has moved is no failure.
    if (clock.now() < this.#quietUntil || /^(MOVED|ASK) /.test(reason)) return;
    this.#quietUntil = clock.now() + QUIET_MS;
    logger.warn("cannot use the Redis that keeps the logs", { url, reason: this.trouble });
  }

  async #check(): Promise<void> {
    const { clock, logger, tenants, canaries, probe } = this.#options;
    if (this.#isChecking) return;
    this.#isChecking = true;
    const counted = this.#checks++ % CANARY_CHECKS === 0 &&
      canaries.wereEvicted().then((were) => were && this.evicted());
    const results = await Promise.allSettled([tenants.attend(), probe(), counted]);
    this.#isChecking = false;
    // A stranger's calls fail although Redis works.
    this.#hasFailed = tenants.isOwner !== false && results.some(({ status }) => status === "rejected");
    if (!this.#hasFailed) this.#missed = 0;
    for (const warning of this.warnings.concat(tenants.refusal ?? [])) {
      if (clock.now() < (this.#loggedAt.get(warning) ?? -Infinity) + REMEMBER_MS) continue;
      this.#loggedAt.set(warning, clock.now());
      logger.warn(warning);
    }
    for (const note of this.#options.notes()) {
      if (!this.#loggedAt.has(note)) logger.warn(note);
      this.#loggedAt.set(note, clock.now());
    }
  }
}
