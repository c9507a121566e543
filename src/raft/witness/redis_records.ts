/**
 * Witness records in Redis. The keys are hashed and the values are numbers, so the names of nodes are not
 * visible in Redis.
 *
 * A value is `run content`. The run names the Redis process in which the record was created (net/redis/redis_run.ts). If
 * another process answers, Redis has restarted or failed over, and may have lost recent writes. The record then counts
 * as lost. The formats:
 * - 0: the run is a `run_id`, the content lacks its fifth number, and the key is derived with the cluster's secret.
 *   The first read turns such a record into format 1.
 * - 1: the run is a `run_id`. Written wherever Redis tells its `run_id`, so that older nodes can share the record.
 * - 2: the run is `v2:` and the hash of a marker script.
 */
import type { BrokerTls } from "../../lib/net/broker_tls.ts";
import { Backoff } from "../../lib/backoff.ts";
import { hex, utf8 } from "../../lib/bytes.ts";
import type { Clock } from "../../lib/clock.ts";
import { derivedNameKey } from "../../lib/derived_bits.ts";
import { FlotillaError, reasonOf } from "../../lib/errors.ts";
import type { Logger } from "../../lib/logger.ts";
import { type Random, systemRandom } from "../../lib/random.ts";
import type { Attempt } from "../../lib/net/redis/reconnect.ts";
import { type RedisClient, redisRemedy } from "../../lib/net/redis/redis.ts";
import { type RedisConnection, RedisConnector } from "../../lib/net/redis/redis_connector.ts";
import { currentRun, isCurrentRun } from "../../lib/net/redis/redis_run.ts";
import { parseRedisUrl } from "../../lib/net/redis/redis_url.ts";
import { type Secret, secretsOf } from "../../lib/secret.ts";
import type { RaftId } from "../core/types.ts";
import type { Records } from "./records.ts";

/** After this many ms without an answer, a command fails and its connection is closed. */
const COMMAND_MS_MAX = 2_000;
const RECONNECT_MS_MIN = 50;
const RECONNECT_MS_MAX = 2_000;
/** The minimum time between two logged failures. The first failure after a reconnect is always logged. */
const QUIET_MS = 60_000;
const NAME_BYTES = 16;

const VALUE = /^(?<run>\w+|v2:[0-9a-f]{40}) (?<content>\d+( \d+){4})$/;
const VALUE_OF_FORMAT_0 = /^\w+( \d+){4}$/;

/** Compare-and-set. Returns the value after the call. */
const SWAP = `
local value = redis.call('GET', KEYS[1])
if value ~= ARGV[1] then return value end
if ARGV[2] ~= value then redis.call('SET', KEYS[1], ARGV[2]) end
return ARGV[2]`;
/** If the first key has the first value, replaces it by the second key with the second value. The keys may be equal. */
const MOVE = `
if redis.call('GET', KEYS[1]) ~= ARGV[1] then return 0 end
if KEYS[1] ~= KEYS[2] and redis.call('EXISTS', KEYS[2]) == 1 then return 0 end
redis.call('SET', KEYS[2], ARGV[2])
if KEYS[1] ~= KEYS[2] then redis.call('DEL', KEYS[1]) end
return 1`;

export interface RedisRecordsOptions {
  /** The URL of Redis, of a Redis Cluster or of sentinels; see `ClusterOptions.witness`. */
  readonly url: string;
  readonly redisTls?: BrokerTls | undefined;
  readonly clusterName: string;
  /** Only needed to find records of format 0. */
  readonly secret?: Secret | undefined;
  readonly clock: Clock;
  readonly random?: Random;
  readonly logger: Logger;
}

/** Where a record is stored, and in which run of Redis it was created. */
interface Place {
  readonly key: string;
  readonly run: string;
}

export class RedisRecords implements Records {
  readonly #options: RedisRecordsOptions;
  readonly #life = new AbortController();
  /** The keys from which the names of records are derived: those of format 0, and last the current one. */
  readonly #nameKeys: Promise<readonly CryptoKey[]>;
  /** The places of the valid records that this node has read, by `clusterId` and `raftId`. */
  readonly #places = new Map<string, Place>();
  /** The run in which this node last tried to create a record. */
  #lastRun: string | undefined;
  #latest: { readonly connection: RedisConnection; readonly attempt: Attempt } | undefined;
  /** Failures before this time are not logged. */
  #quietUntil = -Infinity;

  /** Connects at once, and again whenever the connection is lost. Throws `invalid-option` for an invalid URL. */
  constructor(options: RedisRecordsOptions) {
    const { url, redisTls, clusterName, secret, clock, random = systemRandom, logger } = options;
    this.#options = options;
    const connector = new RedisConnector(parseRedisUrl(url, "witness"), redisTls, clock, random);
    // The current names are derived without the cluster's secret, so that nodes still find the records after the
    // secret is rotated.
    const secrets = [...new Set([...secretsOf(secret), ""])];
    this.#nameKeys = Promise.all(
      secrets.map((each) => derivedNameKey(clusterName, each, "names of records")),
    );
    this.#nameKeys.catch(() => {});
    connector.follow({
      backoff: new Backoff(random, RECONNECT_MS_MIN, RECONNECT_MS_MAX),
      signal: this.#life.signal,
      failed: (reason) => this.#complain(reason),
      opened: (connection, attempt) => {
        this.#latest = { connection, attempt };
        this.#quietUntil = -Infinity;
        logger.info("connected to the Redis server used as witness", {});
      },
    });
  }

  async create(clusterId: string, raftId: RaftId, content: string): Promise<boolean> {
    const key = (await this.#keysOf(clusterId, raftId)).at(-1) as string;
    return await this.#run(key, async (client, { version }) => {
      const run = this.#lastRun = await currentRun(
        client,
        version,
        this.#options.random ?? systemRandom,
        this.#lastRun,
      );
      return await client.sendCommand(["SET", key, `${run} ${content}`, "NX"]) !== null;
    });
  }

  async swap(clusterId: string, raftId: RaftId, expected: string, next: string): Promise<string | undefined> {
    const name = `${clusterId} ${raftId}`;
    if (!this.#places.has(name)) await this.read(clusterId, raftId);
    const place = this.#places.get(name);
    if (place === undefined) return undefined;
    const { key, run } = place;
    // The run is checked after the change. A run never comes back, so the change was made in this run, too.
    const [value, isCurrent] = await this.#run(key, (client) =>
      Promise.all([
        client.eval(SWAP, { keys: [key], arguments: [`${run} ${expected}`, `${run} ${next}`] }),
        isCurrentRun(client, run),
      ]));
    const found = this.#parsed(key, value);
    if (isCurrent && found?.run === run) return found.content;
    this.#places.delete(name);
    return undefined;
  }

  async read(clusterId: string, raftId: RaftId): Promise<string | undefined> {
    const name = `${clusterId} ${raftId}`;
    const keys = await this.#keysOf(clusterId, raftId);
    // The current key comes last, because the other node may move the record there at any time.
    for (const key of keys) {
      const value = await this.#migrated(key, keys.at(-1) as string);
      if (value === null) continue;
      const found = this.#parsed(key, value);
      if (found === undefined || !await this.#run(key, (client) => isCurrentRun(client, found.run))) break;
      this.#places.set(name, { key, run: found.run });
      return found.content;
    }
    this.#places.delete(name);
    return undefined;
  }

  async remove(clusterId: string, raftId: RaftId): Promise<void> {
    this.#places.delete(`${clusterId} ${raftId}`);
    for (const key of await this.#keysOf(clusterId, raftId)) {
      await this.#run(key, async (client) => {
        const value = await client.get(key) ?? "";
        if (VALUE.test(value) || VALUE_OF_FORMAT_0.test(value)) await client.del(key);
      });
    }
  }

  close(): void {
    this.#life.abort();
  }

  /**
   * Returns the value of `key`. A record of format 0 is first converted and moved to `currentKey`. That is one atomic
   * step, so no crash leaves two records that could both vote. In a Redis Cluster the record keeps its key, because
   * no step there can change keys of two slots.
   */
  #migrated(key: string, currentKey: string): Promise<string | null> {
    return this.#run(key, async (client, { shards }) => {
      const keys = [key, shards === undefined ? currentKey : key];
      const value = await client.get(key);
      if (value === null || !VALUE_OF_FORMAT_0.test(value)) return value;
      // As in a new record, `dataNodes` is 0 until the first change.
      await client.eval(MOVE, { keys, arguments: [value, `${value} 0`] });
      const after = await client.get(key);
      if (after === null || !VALUE_OF_FORMAT_0.test(after)) return after;
      throw new FlotillaError(
        "storage-failed",
        "cannot migrate the witness's record: an old node still changes it",
      );
    });
  }

  /** Splits a value into its run and its content. Returns undefined for no value, and for an unknown format. */
  #parsed(key: string, value: unknown): { readonly run: string; readonly content: string } | undefined {
    if (typeof value !== "string") return undefined;
    const { run, content } = VALUE.exec(value)?.groups ?? {};
    if (run !== undefined && content !== undefined) return { run, content };
    this.#options.logger.warn(
      "the witness's record in Redis has an unknown format and is left untouched: if a newer release wrote it, " +
        "upgrade this node",
      { key },
    );
    return undefined;
  }

  /** Calls `work` with a client of the server that has `key`, and limits how long it takes. */
  async #run<Result>(
    key: string,
    work: (client: RedisClient, connection: RedisConnection) => Promise<Result>,
  ): Promise<Result> {
    if (this.#latest?.attempt.signal.aborted !== false) {
      throw new FlotillaError(
        "not-running",
        "cannot access the witness's record: Redis is not connected",
      );
    }
    const { connection, attempt } = this.#latest;
    const { promise: late, reject } = Promise.withResolvers<never>();
    const timer = this.#options.clock.timer(COMMAND_MS_MAX, () => {
      // The connection may be broken.
      attempt.end();
      reject(
        new FlotillaError(
          "timeout",
          `cannot access the witness's record: Redis did not answer within ${COMMAND_MS_MAX} ms`,
        ),
      );
    });
    try {
      return await Promise.race([late, connection.run(key, (client) => work(client, connection))]);
    } catch (thrown) {
      this.#complain(thrown);
      throw thrown;
    } finally {
      timer.cancel();
    }
  }

  #complain(thrown: unknown): void {
    const reason = reasonOf(thrown);
    const now = this.#options.clock.now();
    if (this.#life.signal.aborted || now < this.#quietUntil) return;
    this.#quietUntil = now + QUIET_MS;
    const remedy = redisRemedy(reason, "witness");
    const fields = remedy === undefined ? { reason } : { reason, remedy };
    this.#options.logger.warn("cannot access the Redis server used as witness", fields);
  }

  /** Returns the keys under which the record may be stored, in the order of `#nameKeys`. */
  async #keysOf(clusterId: string, raftId: RaftId): Promise<string[]> {
    const name = utf8(`${clusterId} ${raftId}`);
    const digests = await Promise.all(
      (await this.#nameKeys).map((key) => crypto.subtle.sign("HMAC", key, name)),
    );
    return digests.map((digest) => `flotilla:${hex(new Uint8Array(digest, 0, NAME_BYTES))}`);
  }
}
