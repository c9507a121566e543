/**
 * Connects to Redis however it is run: as one server, behind sentinels, or as a Redis Cluster. A connection is used
 * until it is lost; then its owner opens another, which finds the current master.
 *
 * Each socket is a plain client of node-redis. Its clients for Sentinel and Cluster reconnect and repeat commands by
 * themselves, and cannot take the prepared sockets that TLS needs on Deno (see `prepareTls()`).
 */
import type { BrokerTls } from "../broker_tls.ts";
import { type Clock, every } from "../../lib/clock.ts";
import { FlotillaError, reasonOf } from "../../lib/errors.ts";
import { firstSuccess } from "../first_success.ts";
import { onAbort } from "../../lib/on_abort.ts";
import { openRedisClient, type RedisClient, type RedisServer } from "./redis.ts";
import { RedisSentinels } from "./redis_sentinels.ts";
import { RedisShards } from "./redis_shards.ts";
import type { RedisUrl } from "./redis_url.ts";

/** How often a connection checks whether the master, or a master of a cluster, has changed. */
export const FAILOVER_CHECK_MS = 2_000;

export interface RedisConnection {
  /** The requested number of clients, all of one server: the master, or any server of a Redis Cluster. */
  readonly clients: readonly RedisClient[];
  /** The server of `clients`. */
  readonly server: RedisServer;
  /** Undefined unless this is a Redis Cluster. */
  readonly shards: RedisShards | undefined;
  /** The major version of the server, or 0 if the server does not tell it. */
  readonly version: number;
  /** Calls `work` with a client of the master that has `key`. */
  run<Result>(key: string, work: (client: RedisClient) => Promise<Result>): Promise<Result>;
}

export class RedisConnector {
  readonly #url: RedisUrl;
  readonly #tls: BrokerTls | undefined;
  readonly #clock: Clock;
  /** The servers of a Redis Cluster. They are tried when those of the URL do not answer. */
  #learnt: readonly string[] = [];

  /** `tls` applies if the URL asks for TLS. */
  constructor(url: RedisUrl, tls: BrokerTls | undefined, clock: Clock) {
    this.#url = url;
    this.#tls = url.usesTls ? tls ?? {} : undefined;
    this.#clock = clock;
  }

  /**
   * Makes a single attempt to connect, with `count` clients. `signal` closes the connection, and must abort after a
   * failure. `lost` is called at least once when the connection has ended or its server is no longer the master.
   */
  async connect(
    count: number,
    lost: (reason: string) => void,
    signal: AbortSignal,
  ): Promise<RedisConnection> {
    const sentinels = this.#sentinels(signal);
    const addresses = sentinels === undefined
      ? [...new Set([...this.#url.addresses, ...this.#learnt])]
      : [await sentinels.master()];
    const { server, clients, facts, ended } = await firstSuccess(
      addresses,
      (address, ownSignal) => openServer({ ...this.#url, address, tls: this.#tls }, count, ownSignal),
      this.#clock,
      signal,
    );
    void ended.then(lost);
    const client = clients[0] as RedisClient;
    const shards = facts.isCluster ? new RedisShards(client, server, this.#clock, signal) : undefined;
    if (shards === undefined) {
      this.#repeat(() => checkedFacts(client).catch((thrown) => lost(reasonOf(thrown))), signal);
    } else {
      const refresh = async (): Promise<void> => {
        // A user who may not read the slots can still use plain pub/sub.
        await shards.refresh().catch(() => undefined);
        if (shards.addresses.length > 0) this.#learnt = shards.addresses;
      };
      await refresh();
      this.#repeat(refresh, signal);
    }
    if (sentinels !== undefined) {
      this.#repeat(async () => {
        // The master stays in use while no sentinel answers.
        const master = await sentinels.master().catch(() => server.address);
        if (master !== server.address && !signal.aborted) lost("the sentinels have chosen another master");
      }, signal);
    }
    const run: RedisConnection["run"] = (key, work) => shards?.run(key, work) ?? work(client);
    return { clients, server, shards, version: facts.version, run };
  }

  #sentinels(signal: AbortSignal): RedisSentinels | undefined {
    const { sentinel, addresses } = this.#url;
    if (sentinel === undefined) return undefined;
    const serverAt = (address: string): RedisServer => ({
      address,
      login: sentinel.login,
      database: 0,
      tls: this.#tls,
    });
    return new RedisSentinels(addresses.map(serverAt), sentinel.masterName, this.#clock, signal);
  }

  /** Calls `check` regularly until `signal` aborts, but not while the previous call is pending. */
  #repeat(check: () => Promise<unknown>, signal: AbortSignal): void {
    signal.throwIfAborted();
    let isPending = false;
    const checks = every(this.#clock, FAILOVER_CHECK_MS, () => {
      if (isPending) return;
      isPending = true;
      void check().finally(() => isPending = false);
    });
    onAbort(signal, () => checks.cancel());
  }
}

/** Opens `count` clients of `server`. `ended` resolves with the reason when one of them has lost its connection. */
async function openServer(server: RedisServer, count: number, signal: AbortSignal) {
  const { promise: ended, resolve: end } = Promise.withResolvers<string>();
  const clients = await Promise.all(
    Array.from({ length: count }, () => openRedisClient(server, end, signal)),
  );
  const facts = await checkedFacts(clients[0] as RedisClient);
  signal.throwIfAborted();
  if (!clients.every(({ isReady }) => isReady)) throw new FlotillaError("node-lost", await ended);
  return { server, clients, facts, ended };
}

/**
 * Asks a server what it is. Rejects for a replica, because the clients of its master would not receive what is
 * published there. Accepts replicas in a Redis Cluster, because they forward messages.
 */
async function checkedFacts(
  client: RedisClient,
): Promise<{ readonly isCluster: boolean; readonly version: number }> {
  // Older Redis versions reject this command. Assume that such a server is a single master.
  const answer: unknown = await client.sendCommand(["HELLO"]).catch((thrown) => {
    if (reasonOf(thrown).startsWith("NOAUTH")) {
      throw new FlotillaError("unauthorized", "NOAUTH Redis needs a password");
    }
  });
  const words = Array.isArray(answer) ? answer.map(String) : [];
  const [role, mode, version = ""] = ["role", "mode", "version"].map((name) =>
    words[words.indexOf(name) + 1]
  );
  if (mode === "sentinel") throw new FlotillaError("node-lost", "this Redis is a sentinel");
  if (role === "replica" && mode !== "cluster") {
    throw new FlotillaError(
      "node-lost",
      "this Redis is a replica, so it cannot pass anything on to its master",
    );
  }
  return { isCluster: mode === "cluster", version: Number.parseInt(version) || 0 };
}
