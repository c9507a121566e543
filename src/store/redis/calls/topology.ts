/** Knows which server is the master of a key, through failovers and moves of slots. */
import { Backoff } from "../../../lib/backoff.ts";
import type { Clock } from "../../../lib/clock.ts";
import type { Random } from "../../../lib/random.ts";
import { asWarning, type Warning } from "../../../lib/warning.ts";
import type { Attempt } from "../../../lib/net/redis/reconnect.ts";
import { REDIS_SILENCE_MS, type RedisServer } from "../../../lib/net/redis/redis.ts";
import type { RedisConnection, RedisConnector } from "../../../lib/net/redis/redis_connector.ts";

/** How long to wait before a failed attempt is repeated, in milliseconds. The wait for a connection grows. */
export const RETRY_MS = 100;
const RECONNECT_MS_MAX = 500;
const SENTINEL_REFUSES =
  "a planned failover of Redis could lose writes, because a sentinel does not let this node listen: check that " +
  "each sentinel accepts the login, and allows it SUBSCRIBE and all channels";

/** What all parts of one store share. */
export interface Surroundings {
  readonly clock: Clock;
  /** Aborts when the store stops. */
  readonly signal: AbortSignal;
  /** Reports why Redis cannot be used. A reason that `isPublic` names no server, and has its remedy. */
  complain(reason: string, isPublic?: boolean): void;
}

export class Topology {
  readonly #connector: RedisConnector;
  readonly #surroundings: Surroundings;
  readonly #backoff: Backoff;
  #connection: RedisConnection | undefined;
  #attempt: Attempt | undefined;
  #nextRefreshAt = -Infinity;

  constructor(connector: RedisConnector, random: Random, surroundings: Surroundings) {
    this.#connector = connector;
    this.#surroundings = surroundings;
    this.#backoff = new Backoff(random, RETRY_MS, RECONNECT_MS_MAX);
  }

  get isCluster(): boolean {
    return this.#connection?.shards !== undefined;
  }

  /** Whether calls must wait, because the sentinels are replacing the master, which would then drop their writes. */
  get isHeld(): boolean {
    return this.#connector.failovers?.isUnderWay === true;
  }

  /** Whether the sentinels have begun to replace the master, and have not said how that has ended. */
  get isFailingOver(): boolean {
    return this.#connector.failovers?.isOpen === true;
  }

  /** See `RedisConnection.rulesOutFailover`. */
  get rulesOutFailover(): RedisConnection["rulesOutFailover"] {
    return this.#connection?.rulesOutFailover;
  }

  get warnings(): Warning[] {
    return this.#connector.failovers?.isRefused === true ? [asWarning(SENTINEL_REFUSES)] : [];
  }

  /**
   * The surroundings for a connection to a server that `masterOf()` has just named. Their signal aborts when another
   * server may have become the master, even at the same address. In a Redis Cluster, `masterOf()` tells that for each key.
   */
  get ofMaster(): Surroundings {
    const signal = this.isCluster ? undefined : this.#attempt?.signal;
    return signal === undefined ? this.#surroundings : { ...this.#surroundings, signal };
  }

  /** Returns undefined while the master of `key` is not known. */
  masterOf(key: string): RedisServer | undefined {
    const connection = this.#connection;
    // If the connection to one server of a Redis Cluster is lost, the other masters are still there.
    if (connection?.shards !== undefined) return connection.shards.masterOf(key);
    return this.#attempt?.signal.aborted === false ? connection?.server : undefined;
  }

  /** Asks a Redis Cluster again who has the slots, because a master has failed or refused a key. */
  recheck(): void {
    const now = this.#surroundings.clock.now();
    if (!this.isCluster || now < this.#nextRefreshAt) return;
    this.#nextRefreshAt = now + RETRY_MS;
    void this.#connection?.check();
  }

  /** Reports that a connection to `server` has ended. Its successor may reach another server, so all others end, too. */
  lost(server: RedisServer): void {
    if (!this.isCluster && server === this.#connection?.server) this.#attempt?.end();
  }

  /** Connects, and again whenever the connection is lost. */
  connect(): void {
    const { signal, complain } = this.#surroundings;
    this.#connector.follow({
      backoff: this.#backoff,
      signal,
      failed: complain,
      opened: (connection, attempt) => {
        this.#connection = connection;
        this.#attempt = attempt;
      },
    }, REDIS_SILENCE_MS);
  }
}
