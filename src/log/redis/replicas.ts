/**
 * Waits until the replicas of one master have its writes: see the option `redisReplicas`.
 *
 * WAIT blocks its connection, so it cannot use that of the script, which also carries reads and leases. It has a
 * connection of its own, on which it follows a small write, the _barrier_. Redis replicates in order, so a replica that
 * has the barrier also has all writes that were answered before. That includes the original of a `duplicate`.
 */
import { hex } from "../../lib/bytes.ts";
import { sleep } from "../../lib/clock.ts";
import { FlotillaError } from "../../lib/errors.ts";
import type { Random } from "../../lib/random.ts";
import { asWarning, type Warning } from "../../lib/warning.ts";
import { type RedisClient, redisRemedy, type RedisServer, whyFailed } from "../../net/redis/redis.ts";
import { ServerLink } from "./server_link.ts";
import type { Surroundings } from "./topology.ts";

/** How long one WAIT lasts at most, in milliseconds. */
const REPLICAS_WAIT_MS_MAX = 1_000;
/** How long a failed WAIT is warned of, unless a later one succeeds, in milliseconds. */
const WARNING_MS = 10_000;
const TOKEN_BYTES = 8;

/** The first DEL lets the script write even if Redis is full. The expiry removes a key that nobody takes. */
const LEAVE = "redis.call('DEL', KEYS[1]) redis.call('SET', KEYS[1], '', 'PX', 10000)";
const TAKE = "return redis.call('DEL', KEYS[1])";
const BARRIER = `${LEAVE} ${TAKE}`;

export interface ReplicasOptions {
  /** How many replicas must have a write. */
  readonly wanted: number;
  readonly server: RedisServer;
  /** The connection on which the writes run. */
  readonly link: ServerLink;
  readonly random: Random;
  readonly clock: Surroundings["clock"];
}

/** The writes that one WAIT confirms. */
interface Round {
  /** Those of the writes' buckets. In a Redis Cluster, the barrier needs a key that this master has. */
  readonly prefixes: Set<string>;
  readonly failure: Promise<string | undefined>;
}

export class Replicas {
  readonly #options: ReplicasOptions;
  /** Follows the prefix of a bucket. */
  readonly #key: string;
  /** The connection for WAIT, once it is known to lead to the server of the writes. */
  #own: ServerLink | undefined;
  #next: Round | undefined;
  #latest: Promise<unknown> = Promise.resolve();
  /** Undefined if the server does not tell. */
  #online: number | undefined;
  #warnsUntil = -Infinity;

  constructor(options: ReplicasOptions) {
    this.#options = options;
    this.#key = `barrier:${hex(options.random.bytes(TOKEN_BYTES))}`;
  }

  /** Names no server, so it may be shown to anybody. */
  get warning(): Warning | undefined {
    const { wanted, clock } = this.#options;
    if ((this.#online ?? wanted) >= wanted && clock.now() >= this.#warnsUntil) return undefined;
    return asWarning(
      `writes get timeout, because too few replicas of Redis acknowledge them (redisReplicas is ${wanted}): ` +
        "check that the replicas run and keep up, and that the user may run WAIT",
    );
  }

  /** Counts the replicas in the answer to INFO, so that an idle node also warns. */
  count(info: string): void {
    const hasList = /^slave\d+:|^connected_slaves:0/m.test(info);
    this.#online = hasList ? info.match(/^slave\d+:.*state=online/gm)?.length ?? 0 : undefined;
  }

  /**
   * Resolves with undefined when enough replicas have all writes that the master has answered so far, and otherwise
   * with the reason. `prefix` is that of the bucket which was written. Calls resolve in their order.
   */
  confirm(prefix: string): Promise<string | undefined> {
    if (this.#next === undefined) {
      const prefixes = new Set<string>();
      // The answers that arrive in one turn share a round.
      const failure = this.#latest.then(() => sleep(this.#options.clock, 0)).then(() => this.#run(prefixes));
      this.#latest = failure;
      this.#next = { prefixes, failure };
    }
    this.#next.prefixes.add(prefix);
    return this.#next.failure;
  }

  async #run(prefixes: ReadonlySet<string>): Promise<string | undefined> {
    const { wanted, clock } = this.#options;
    let failure: string | undefined;
    this.#next = undefined;
    for (const prefix of prefixes) {
      failure = await this.#wait(prefix + this.#key).then(
        (count) =>
          count >= wanted ? undefined : `only ${count} of ${wanted} replicas (redisReplicas) have it`,
        (thrown) => {
          const reason = whyFailed(thrown), remedy = redisRemedy(reason, "the URL of Redis");
          return `cannot wait for the replicas: ${remedy === undefined ? reason : `${reason}; ${remedy}`}`;
        },
      );
      // This slot has just moved, but the master may still have that of another bucket.
      if (!/: (MOVED|ASK) /.test(failure ?? "")) break;
    }
    this.#warnsUntil = failure === undefined ? -Infinity : clock.now() + WARNING_MS;
    return failure;
  }

  /** Resolves with the number of replicas that have the barrier. */
  async #wait(key: string): Promise<number> {
    const own = this.#own?.signal.aborted === false ? this.#own : this.#own = await this.#open(key);
    const client = await own.client;
    const [, count] = await own.watch(Promise.all([
      evaluate(client, BARRIER, key),
      client.sendCommand<number>(["WAIT", `${this.#options.wanted}`, `${REPLICAS_WAIT_MS_MAX}`]),
    ]));
    return count;
  }

  async #open(key: string): Promise<ServerLink> {
    const { server, link, clock } = this.#options;
    if (link.signal.aborted) throw new FlotillaError("node-lost", "the connection to the master has ended");
    // Each failure reaches the writes that it concerns. An idle connection needs no check.
    const own = new ServerLink(
      server,
      { clock, signal: link.signal, complain() {} },
      () => Promise.resolve(),
    );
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
