/**
 * Witness records in Redis. The keys are hashed and the values are numbers, so the names of nodes are not
 * visible in Redis.
 */
import { hex, utf8 } from "../../lib/bytes.ts";
import type { Clock, Timer } from "../../lib/clock.ts";
import { derivedNameKey } from "../../lib/derived_bits.ts";
import { awaitDns } from "../../lib/dns.ts";
import { FlotillaError, reasonOf } from "../../lib/errors.ts";
import type { Logger } from "../../lib/logger.ts";
import { CONNECT_MS_MAX, loadRedis, type RedisModule, singleUseSocket } from "../../lib/redis.ts";
import type { RaftId } from "../core/types.ts";
import type { Records } from "./records.ts";

/** After this many ms without an answer, a command fails and its connection is closed. */
const COMMAND_MS_MAX = 2_000;
const RECONNECT_MS_MIN = 50;
const RECONNECT_MS_MAX = 2_000;
/** The minimum time between two logged failures. The first failure after a reconnect is always logged. */
const QUIET_MS = 60_000;
const NAME_BYTES = 16;

/**
 * Each record starts with the `run_id` that Redis had when the record was created. If Redis now has another
 * `run_id`, it has restarted or failed over, and may have lost recent writes. The record then counts as lost.
 */
const RUN = `
local run = string.match(redis.call('INFO', 'server'), 'run_id:(%w+)')
if not run then return redis.error_reply('ERR this server does not tell its run_id') end
`;
const CREATE = `${RUN}
return redis.call('SET', KEYS[1], run .. ' ' .. ARGV[1], 'NX') and 1 or 0`;
const SWAP = `${RUN}
local value = redis.call('GET', KEYS[1])
if not value or string.sub(value, 1, #run + 1) ~= run .. ' ' then return false end
local content = string.sub(value, #run + 2)
if content ~= ARGV[1] then return content end
if ARGV[2] ~= content then redis.call('SET', KEYS[1], run .. ' ' .. ARGV[2]) end
return ARGV[2]`;
const REMOVE = `return redis.call('DEL', KEYS[1])`;

export interface RedisRecordsOptions {
  /** The URL of Redis, which starts with `redis://` or `rediss://`. */
  readonly url: string;
  readonly clusterName: string;
  readonly clock: Clock;
  readonly logger: Logger;
}

type Client = ReturnType<RedisModule["createClient"]>;

export class RedisRecords implements Records {
  readonly #options: RedisRecordsOptions;
  readonly #nameKey: Promise<CryptoKey>;
  #client: Client | undefined;
  /** Aborts the current connection, or the attempt to open it. */
  #attempt = new AbortController();
  /** Starts the next attempt, or ends the current one if it takes too long. */
  #timer: Timer | undefined;
  #reconnectMs = RECONNECT_MS_MIN;
  /** Failures before this time are not logged. */
  #quietUntil = -Infinity;
  #closed = false;

  /** Connects at once, and again whenever the connection is lost. */
  constructor(options: RedisRecordsOptions) {
    this.#options = options;
    // The names of the Redis keys are derived without the cluster's secret, so that nodes still find the
    // records after the secret is rotated.
    this.#nameKey = derivedNameKey(options.clusterName, "", "names of records");
    this.#nameKey.catch(() => {});
    this.#open();
  }

  async create(clusterId: string, raftId: RaftId, content: string): Promise<boolean> {
    return await this.#run(CREATE, clusterId, raftId, [content]) === 1;
  }

  async swap(clusterId: string, raftId: RaftId, expected: string, next: string): Promise<string | undefined> {
    const found = await this.#run(SWAP, clusterId, raftId, [expected, next]);
    return typeof found === "string" ? found : undefined;
  }

  async read(clusterId: string, raftId: RaftId): Promise<string | undefined> {
    // `swap()` changes a record only if its content is `expected`. No record has the content "", so this call
    // changes nothing and returns the current content.
    return await this.swap(clusterId, raftId, "", "");
  }

  async remove(clusterId: string, raftId: RaftId): Promise<void> {
    await this.#run(REMOVE, clusterId, raftId, []);
  }

  close(): void {
    this.#closed = true;
    this.#drop();
  }

  async #run(script: string, clusterId: string, raftId: RaftId, args: string[]): Promise<unknown> {
    const { clock } = this.#options;
    const key = await this.#keyOf(clusterId, raftId);
    const client = this.#client;
    if (client === undefined || !client.isReady) {
      throw new FlotillaError(
        "not-running",
        "cannot access the witness's record: Redis is not connected",
      );
    }
    const { promise: late, reject } = Promise.withResolvers<never>();
    const timer = clock.timer(COMMAND_MS_MAX, () => {
      // The connection may be broken.
      if (client === this.#client) this.#reconnect();
      reject(
        new FlotillaError(
          "timeout",
          `cannot access the witness's record: Redis did not answer within ${COMMAND_MS_MAX} ms`,
        ),
      );
    });
    try {
      return await Promise.race([client.eval(script, { keys: [key], arguments: args }), late]);
    } catch (thrown) {
      this.#complain(thrown);
      throw thrown;
    } finally {
      timer.cancel();
    }
  }

  #open(): void {
    const { signal } = this.#attempt = new AbortController();
    const fail = (thrown: unknown): void => {
      if (signal.aborted) return;
      this.#complain(thrown);
      this.#reconnect();
    };
    this.#timer = this.#options.clock.timer(
      CONNECT_MS_MAX,
      () => fail(`no answer within ${CONNECT_MS_MAX} ms`),
    );
    this.#connect(signal, fail).catch(fail);
  }

  async #connect(signal: AbortSignal, lost: (thrown: unknown) => void): Promise<void> {
    const { url, logger } = this.#options;
    const { createClient } = await loadRedis();
    await awaitDns(new URL(url).hostname, signal);
    const socket = await singleUseSocket(url, signal);
    signal.throwIfAborted();
    this.#client = createClient({
      url,
      socket,
      // Commands fail at once while Redis cannot be reached. They need no queue, because Raft sends its
      // messages again.
      disableOfflineQueue: true,
      // After a maintenance notice of Redis Cloud, node-redis would open a second connection with the same `socket`.
      // If that failed, an unhandled rejection would end the process.
      maintNotifications: "disabled",
    }) as Client;
    await this.#client.on("error", lost).connect();
    signal.throwIfAborted();
    this.#timer?.cancel();
    this.#reconnectMs = RECONNECT_MS_MIN;
    this.#quietUntil = -Infinity;
    logger.info("connected to the Redis server used as witness", {});
  }

  #reconnect(): void {
    this.#drop();
    this.#timer = this.#options.clock.timer(this.#reconnectMs, () => this.#open());
    this.#reconnectMs = Math.min(2 * this.#reconnectMs, RECONNECT_MS_MAX);
  }

  #drop(): void {
    this.#timer?.cancel();
    this.#attempt.abort();
    const client = this.#client;
    this.#client = undefined;
    try {
      client?.destroy();
    } catch {
      // `destroy()` throws if the client was already closed.
    }
  }

  #complain(thrown: unknown): void {
    const reason = reasonOf(thrown);
    const now = this.#options.clock.now();
    if (this.#closed || now < this.#quietUntil) return;
    this.#quietUntil = now + QUIET_MS;
    this.#options.logger.warn("cannot access the Redis server used as witness", { reason });
  }

  async #keyOf(clusterId: string, raftId: RaftId): Promise<string> {
    const name = utf8(`${clusterId} ${raftId}`);
    const digest = await crypto.subtle.sign("HMAC", await this.#nameKey, name);
    return `flotilla:${hex(new Uint8Array(digest, 0, NAME_BYTES))}`;
  }
}
