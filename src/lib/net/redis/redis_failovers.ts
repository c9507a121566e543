/**
 * Listens to what the sentinels announce about failovers
 * (https://redis.io/docs/latest/operate/oss_and_stack/management/sentinel/#pubsub-messages).
 *
 * In a planned failover, the former master goes on taking writes after its replica was promoted, and later drops them.
 * Only the acting sentinel announces the failover before the promotion, so a node listens to all of them.
 */
import { Backoff } from "../../backoff.ts";
import { type Clock, everyInStep } from "../../clock.ts";
import { reasonOf } from "../../errors.ts";
import { onAbort } from "../../on_abort.ts";
import type { Random } from "../../random.ts";
import { AnswerWatch } from "../answer_watch.ts";
import { type Attempt, keepConnected } from "./reconnect.ts";
import { openRedisClient, REDIS_SILENCE_MS, type RedisServer, unlessForbidden } from "./redis.ts";
import { addressIn, fieldOf, SENTINELS_MAX } from "./redis_sentinels.ts";
import { redisAddress } from "./redis_url.ts";

/**
 * How long a failover counts as under way after its latest announcement, in milliseconds. A sentinel notices the
 * promotion within about a second. After a much longer hold, the leader could not renew its lease in time.
 */
const FAILOVER_HOLD_MS_MAX = 2_000;
/**
 * How long a failover whose end nobody has announced may still replace the master, in milliseconds. A sentinel that has
 * stalled takes no action for 30 seconds.
 */
const FAILOVER_OPEN_MS_MAX = 60_000;
/** How long an announced master is trusted without asking, in milliseconds. Other sentinels may not know it yet. */
const ANNOUNCED_MS = 2_000;
const PING_MS = 4_000;
const RECONNECT_MS_MIN = 250;
const RECONNECT_MS_MAX = 10_000;

const BEGINS: readonly string[] = ["+try-failover", "+selected-slave"];
const ABORTS: readonly string[] = ["not-elected", "no-good-slave", "slave-timeout"]
  .map((why) => `-failover-abort-${why}`);
const EVENTS: readonly string[] = [...BEGINS, ...ABORTS, "+promoted-slave", "+switch-master", "+sentinel"];
/** The values of `failover-state` before the sentinel has seen the promotion. */
const BEFORE_PROMOTION = /^(wait_start|select_slave|send_slaveof_noone|wait_promotion)$/;

export interface FailoversOptions {
  readonly masterName: string;
  /** The addresses of the sentinels in the URL. */
  readonly addresses: readonly string[];
  readonly clock: Clock;
  readonly random: Random;
  sentinelAt(address: string): RedisServer;
}

/** One call of `listen()`. */
interface Listening {
  readonly master: string;
  readonly signal: AbortSignal;
  /** The addresses of the sentinels. */
  readonly sentinels: Set<string>;
  replaced(): void;
}

export class RedisFailovers {
  readonly #options: FailoversOptions;
  /** By the address of the sentinel: when it has last announced a failover that has not ended, by `Clock.now()`. */
  readonly #begun = new Map<string, number>();
  /** The address of the master whose failovers these are. */
  #master = "";
  /** The addresses of the sentinels that do not let this node listen. */
  readonly #refusing = new Set<string>();
  #announced: { readonly master: string; readonly until: number } | undefined;

  constructor(options: FailoversOptions) {
    this.#options = options;
  }

  /** Whether a replica is about to be promoted, so that a write to the master could be lost. */
  get isUnderWay(): boolean {
    return this.#hasBegunWithin(FAILOVER_HOLD_MS_MAX);
  }

  /** Whether a replica may have been promoted although no sentinel has said so. That outlasts `isUnderWay`. */
  get isOpen(): boolean {
    return this.#hasBegunWithin(FAILOVER_OPEN_MS_MAX);
  }

  #hasBegunWithin(ms: number): boolean {
    if (this.#begun.size === 0) return false;
    const ageMs = this.#options.clock.now() - Math.max(...this.#begun.values());
    if (ageMs >= FAILOVER_OPEN_MS_MAX) this.#begun.clear();
    return ageMs < ms;
  }

  get isRefused(): boolean {
    return this.#refusing.size > 0;
  }

  /** The address of the master that a sentinel has just announced, if any. */
  get newMaster(): string | undefined {
    const announced = this.#announced;
    return announced !== undefined && this.#options.clock.now() < announced.until
      ? announced.master
      : undefined;
  }

  /** Listens until `signal` aborts. Calls `replaced` when the server at the address `master` has a successor. */
  listen(master: string, replaced: () => void, signal: AbortSignal): void {
    const listening = { master, replaced, signal, sentinels: new Set<string>() };
    this.#refusing.clear();
    if (master !== this.#master) this.#begun.clear();
    this.#master = master;
    for (const address of this.#options.addresses) this.#add(address, listening);
  }

  #add(sentinel: string, listening: Listening): void {
    const { clock, random } = this.#options, { sentinels, signal } = listening;
    if (sentinels.has(sentinel) || sentinels.size >= SENTINELS_MAX) return;
    sentinels.add(sentinel);
    keepConnected({
      clock,
      backoff: new Backoff(random, RECONNECT_MS_MIN, RECONNECT_MS_MAX),
      signal,
      open: (attempt) => this.#subscribe(sentinel, listening, attempt),
      opened: () => this.#refusing.delete(sentinel),
      // A sentinel that is away starts no failover.
      failed: (reason) => /^(NOPERM|NOAUTH|WRONGPASS)/.test(reason) && this.#refusing.add(sentinel),
    });
  }

  async #subscribe(sentinel: string, listening: Listening, { signal, end }: Attempt): Promise<void> {
    const { masterName, clock, sentinelAt } = this.#options;
    const client = await openRedisClient(sentinelAt(sentinel), end, signal);
    signal.throwIfAborted();
    // A subscriber may send no other commands, so these go first.
    const [state = [], others = []] = await Promise.all([
      unlessForbidden(client.sendCommand<string[]>(["SENTINEL", "MASTER", masterName])),
      unlessForbidden(client.sendCommand<string[][]>(["SENTINEL", "SENTINELS", masterName])),
    ]);
    signal.throwIfAborted();
    if (BEFORE_PROMOTION.test(fieldOf(state, "failover-state")) && addressIn(state) === listening.master) {
      this.#hold(sentinel);
    }
    for (const other of others) this.#add(addressIn(other), listening);
    await client.subscribe([...EVENTS], (text, event) => this.#heard(sentinel, event, text, listening));
    signal.throwIfAborted();
    const answers = new AnswerWatch(clock, REDIS_SILENCE_MS, () => end(), signal);
    const ping = (): void =>
      void answers.watch(unlessForbidden(client.ping())).catch((thrown) => end(reasonOf(thrown)));
    const pings = everyInStep(clock, PING_MS, ping);
    onAbort(signal, () => pings.cancel());
  }

  #heard(sentinel: string, event: string, text: string, listening: Listening): void {
    const { masterName, master, subject } = parseEvent(event, text);
    if (masterName !== this.#options.masterName || listening.signal.aborted) return;
    if (event === "+sentinel") return this.#add(subject, listening);
    // A sentinel may still be finishing the failover that led to the current master.
    if (master !== listening.master) return;
    if (BEGINS.includes(event)) this.#hold(sentinel);
    else if (ABORTS.includes(event)) this.#begun.delete(sentinel);
    else if (subject !== master) {
      this.#announced = { master: subject, until: this.#options.clock.now() + ANNOUNCED_MS };
      this.#begun.clear();
      listening.replaced();
    }
  }

  #hold(sentinel: string): void {
    this.#begun.set(sentinel, this.#options.clock.now());
  }
}

/** Returns the master before the event, and the address of the server that the event is about. */
function parseEvent(event: string, text: string): { masterName: string; master: string; subject: string } {
  const words = text.split(" "),
    addressAt = (at: number): string => redisAddress(words[at] ?? "", words[at + 1] ?? "");
  // NAME HOST PORT NEW-HOST NEW-PORT
  if (event === "+switch-master") {
    return { masterName: words[0] ?? "", master: addressAt(1), subject: addressAt(3) };
  }
  // master NAME HOST PORT, or: KIND ID HOST PORT @ NAME HOST PORT
  const nameAt = words[0] === "master" ? 1 : 5;
  return { masterName: words[nameAt] ?? "", master: addressAt(nameAt + 1), subject: addressAt(2) };
}
