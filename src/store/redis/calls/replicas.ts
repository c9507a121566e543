/**
 * Waits until the replicas of one master have its writes: see the option `redisReplicas`.
 *
 * WAIT blocks its connection, so it cannot use that of the script, which also carries reads and leases. It has a
 * connection of its own, on which it follows a small write, the _barrier_. Redis replicates in order, so a replica that
 * has the barrier also has all writes that were answered before. That includes the original of a `duplicate`.
 */
import { hex } from "../../../lib/bytes.ts";
import { sleep } from "../../../lib/clock.ts";
import { FlotillaError } from "../../../lib/errors.ts";
import type { Random } from "../../../lib/random.ts";
import { asWarning, type Warning } from "../../../lib/warning.ts";
import { type RedisClient, redisRemedy, type RedisServer, whyFailed } from "../../../lib/net/redis/redis.ts";
import { ReplicaCount, replicasIn, sendWait } from "./replica_count.ts";
import { LoneMaster } from "./lone_master.ts";
import { ServerLink } from "./server_link.ts";
import type { Surroundings, Topology } from "./topology.ts";

/** How long one WAIT lasts at most, in milliseconds. */
const REPLICAS_WAIT_MS_MAX = 1_000;
/** How long a failed WAIT is warned of, unless a later one succeeds, in milliseconds. */
const WARNING_MS = 10_000;
/** Without INFO, a replica that has been silent for so many ms counts as gone. Redis drops it then by default. */
const GONE_MS = 60_000;
const TOKEN_BYTES = 8;
const SLOT_MOVED = /: (MOVED|ASK) /;
const STALLED =
  "a failover of Redis could lose writes, because no replica acknowledges them in time: check that the replicas " +
  "run and keep up";
const WITHOUT_WAIT =
  "this Redis refuses WAIT, so writes do not wait for its replica, and a failover can lose the latest";

/** The first DEL lets the script write even if Redis is full. The expiry removes a key that nobody takes. */
const LEAVE = "redis.call('DEL', KEYS[1]) redis.call('SET', KEYS[1], '', 'PX', 10000)";
const TAKE = "return redis.call('DEL', KEYS[1])";
const BARRIER = `${LEAVE} ${TAKE}`;

export interface ReplicasOptions {
  /** How many replicas must have a write. Undefined: one, as long as one is online and answers. */
  readonly wanted: number | undefined;
  readonly server: RedisServer;
  /** The connection on which the writes run. */
  readonly link: ServerLink;
  readonly random: Random;
  readonly clock: Surroundings["clock"];
  readonly complain: Surroundings["complain"];
  readonly topology: Pick<Topology, "isFailingOver" | "rulesOutFailover">;
}

/** The writes that one WAIT confirms. */
interface Round {
  /** Those of the writes' buckets. In a Redis Cluster, the barrier needs a key that this master has. */
  readonly prefixes: Set<string>;
  readonly failure: Promise<string | undefined>;
}

export class Replicas {
  readonly #options: ReplicasOptions;
  readonly #lone: LoneMaster;
  /** Follows the prefix of a bucket. */
  readonly #key: string;
  /** The connection for WAIT, once it is known to lead to the server of the writes. */
  #own: ServerLink | undefined;
  #next: Round | undefined;
  #latest: Promise<unknown> = Promise.resolve();
  /** How many rounds have not ended. */
  #rounds = 0;
  /** Undefined if the server does not tell. */
  #online: number | undefined;
  /** The same before a failover, and at least one. */
  #onlineBefore = 1;
  #count: ReplicaCount | undefined;
  #warnsUntil = -Infinity;
  /** Since when writes go on without a replica, because none has answered. */
  #stalledAt: number | undefined;
  #isWaitRefused = false;
  #isProbing = false;
  /** That of the latest write, for a barrier that follows none. */
  #prefix = "";

  constructor(options: ReplicasOptions) {
    this.#options = options;
    this.#lone = new LoneMaster({ ...options, isAlone: () => this.#isAlone });
    this.#key = `barrier:${hex(options.random.bytes(TOKEN_BYTES))}`;
  }

  /** Names no server, so it may be shown to anybody. */
  get warning(): Warning | undefined {
    const { wanted, clock } = this.#options;
    if (wanted === undefined) {
      return this.#stalledAt === undefined || this.#isWaitRefused ? undefined : asWarning(STALLED);
    }
    if ((this.#online ?? wanted) >= wanted && clock.now() >= this.#warnsUntil) return undefined;
    return asWarning(
      `writes get timeout, because too few replicas of Redis acknowledge them (redisReplicas is ${wanted}): ` +
        "check that the replicas run and keep up, and that the user may run WAIT",
    );
  }

  /** Some providers refuse WAIT, and their customers cannot change that. */
  get note(): string | undefined {
    return this.#options.wanted === undefined && this.#isWaitRefused ? WITHOUT_WAIT : undefined;
  }

  /** See `LoneMaster.isInDoubt`. */
  get isInDoubt(): boolean {
    return this.#lone.isInDoubt;
  }

  /** Whether writes would go on without a replica. */
  get #isAlone(): boolean {
    const isMissing = this.#online === 0 || this.#stalledAt !== undefined;
    return isMissing && this.#options.wanted === undefined && !this.#isWaitRefused;
  }

  get #mustWait(): boolean {
    return this.#required !== undefined || ((this.#online ?? 0) > 0 && this.#stalledAt === undefined);
  }

  /** How many replicas a write cannot do without. In a failover, any replica that lacks it may be the next master. */
  get #required(): number | undefined {
    const { wanted, topology } = this.#options;
    if (!topology.isFailingOver || this.#isWaitRefused) return wanted;
    return Math.max(wanted ?? 1, this.#onlineBefore);
  }

  /** Must be called regularly, with the answer to INFO. Writes must not begin before it has resolved once. */
  async check(info: string): Promise<void> {
    const listed = replicasIn(info);
    if (this.#options.wanted !== undefined || listed !== undefined) this.#online = listed;
    else await this.#countWithoutInfo();
    if (this.#online === 0) this.#stalledAt = undefined;
    if (!this.#options.topology.isFailingOver) this.#onlineBefore = this.#online || 1;
    if (this.#stalledAt !== undefined && !this.#isProbing && !this.#isWaitRefused) void this.#probe();
    this.#lone.review();
  }

  /**
   * Resolves with undefined when enough replicas have all writes that the master has answered so far, and otherwise
   * with the reason. `prefix` is that of the bucket which was written. Calls resolve in their order. Returns no promise
   * if there is nothing to wait for.
   */
  confirm(prefix: string): Promise<string | undefined> | undefined {
    this.#prefix = prefix;
    if (!this.#mustWait && this.#rounds === 0 && !this.isInDoubt) return undefined;
    if (this.#next === undefined) {
      const prefixes = new Set<string>();
      // The answers that arrive in one turn share a round.
      const failure = this.#latest.then(() => sleep(this.#options.clock, 0)).then(() => this.#run(prefixes));
      this.#rounds++;
      this.#latest = failure.then(() => this.#rounds--);
      this.#next = { prefixes, failure };
    }
    this.#next.prefixes.add(prefix);
    return this.#next.failure;
  }

  async #countWithoutInfo(): Promise<void> {
    const { link, clock } = this.#options;
    this.#count ??= new ReplicaCount(link.client, () => this.#connect());
    await this.#count.refresh();
    // This count can miss a replica, so only a long silence shows that it is gone.
    const isGone = clock.now() - (this.#stalledAt ?? Infinity) >= GONE_MS;
    if (this.#count.latest !== 0 || isGone) this.#online = this.#count.latest;
  }

  async #run(prefixes: ReadonlySet<string>): Promise<string | undefined> {
    let failure: string | undefined;
    this.#next = undefined;
    // A master that has been replaced has no replica to wait for, and its successor may lack these writes.
    if (!this.#mustWait && !this.#options.link.signal.aborted) return await this.#lone.objection();
    for (const prefix of prefixes) {
      failure = await this.#failureOf(this.#wait(prefix));
      // This slot has just moved, but the master may still have that of another bucket.
      if (!SLOT_MOVED.test(failure ?? "")) break;
    }
    if (SLOT_MOVED.test(failure ?? "")) failure = await this.#failureOf(this.#waitWithoutBarrier());
    this.#warnsUntil = failure === undefined ? -Infinity : this.#options.clock.now() + WARNING_MS;
    return failure ?? await this.#lone.objection();
  }

  #failureOf(waiting: Promise<number | undefined>): Promise<string | undefined> {
    return waiting.then((count) => this.#judge(count), (thrown) => {
      const reason = whyFailed(thrown);
      const remedy = redisRemedy(reason, "the URL of Redis");
      return `cannot wait for the replicas: ${remedy === undefined ? reason : `${reason}; ${remedy}`}`;
    });
  }

  /** Blocks the connection of the writes, which needs no key. Fails if the master has become a replica. */
  async #waitWithoutBarrier(): Promise<number> {
    const { link, wanted = 1 } = this.#options;
    const client = await link.client;
    // `sendWait()` would take the error of a replica for a Redis without WAIT.
    return await link.watch(client.sendCommand<number>(["WAIT", `${wanted}`, `${REPLICAS_WAIT_MS_MAX}`]));
  }

  /** Returns why the writes of a round fail, if they do. `count` is the result of `#wait()`. */
  #judge(count: number | undefined): string | undefined {
    const { wanted, clock } = this.#options;
    this.#isWaitRefused = count === undefined;
    const required = this.#required;
    if (required === undefined) {
      if ((count ?? 0) === 0) this.#stalledAt = clock.now();
      return undefined;
    }
    if (count === undefined) {
      return "cannot wait for the replicas: Redis refuses WAIT; allow this user the command";
    }
    if (count >= required) return undefined;
    const rule = required === wanted ? "redisReplicas" : "a failover has begun";
    return `only ${count} of ${required} replicas (${rule}) have it`;
  }

  /** Finds out whether a replica has caught up, while no write waits for it. */
  async #probe(): Promise<void> {
    this.#isProbing = true;
    const count = await this.#wait(this.#prefix).catch(() => 0);
    this.#isProbing = false;
    if ((count ?? 0) > 0) this.#stalledAt = undefined;
  }

  /** Resolves with the number of replicas that have the barrier, or with undefined if Redis refuses WAIT. */
  async #wait(prefix: string): Promise<number | undefined> {
    const key = prefix + this.#key;
    const own = this.#own?.signal.aborted === false ? this.#own : this.#own = await this.#open(key);
    const client = await own.client;
    const [, count] = await own.watch(Promise.all([
      evaluate(client, BARRIER, key),
      sendWait(client, this.#required ?? 1, REPLICAS_WAIT_MS_MAX),
    ]));
    return count;
  }

  #connect(): ServerLink {
    const { server, link, clock } = this.#options;
    // Each failure reaches the writes that it concerns. An idle connection needs no check.
    return new ServerLink(server, { clock, signal: link.signal, complain() {} }, () => Promise.resolve());
  }

  async #open(key: string): Promise<ServerLink> {
    const { link } = this.#options;
    if (link.signal.aborted) throw new FlotillaError("node-lost", "the connection to the master has ended");
    const own = this.#connect();
    try {
      // Behind one address, a new connection may lead to a new master, whose replicas lack the writes of the former.
      await own.watch(evaluate(await own.client, LEAVE, key));
      if (await link.watch(evaluate(await link.client, TAKE, key)) === 1) return own;
      link.end("its address leads to another server now");
      throw new FlotillaError("node-lost", "Redis has another master");
    } catch (thrown) {
      own.end();
      throw thrown;
    }
  }
}

function evaluate(client: RedisClient, script: string, key: string): Promise<unknown> {
  return client.sendCommand(["EVAL", script, "1", key]);
}
