/**
 * Connects to Redis however it is run: as one server, behind sentinels, or as a Redis Cluster. A connection is used
 * until it is lost; then its owner opens another, which finds the current master. Only this file decides that a master
 * was replaced. A subscriber cannot ask its server for its role, so it must end with a connection from here.
 *
 * Each socket is a plain client of node-redis. Its clients for Sentinel and Cluster reconnect and repeat commands by
 * themselves, and cannot take the prepared sockets that TLS needs on Deno (see `prepareTls()`).
 */
import { AnswerWatch } from "../answer_watch.ts";
import type { BrokerTls } from "../broker_tls.ts";
import { type Clock, everyInStep } from "../../clock.ts";
import { FlotillaError, reasonOf } from "../../errors.ts";
import { childOf, firstSuccess } from "../first_success.ts";
import { ipNumber } from "../ip_address.ts";
import { onAbort } from "../../on_abort.ts";
import type { Random } from "../../random.ts";
import { keepConnected, type ReconnectOptions } from "./reconnect.ts";
import { openRedisClient, type RedisClient, type RedisServer, REFUSED } from "./redis.ts";
import { RedisFailovers } from "./redis_failovers.ts";
import { RedisSentinels } from "./redis_sentinels.ts";
import { RedisShards } from "./redis_shards.ts";
import { hostAndPort, type RedisUrl } from "./redis_url.ts";

/** How often a connection checks whether the master, or a master of a cluster, has changed. */
export const FAILOVER_CHECK_MS = 2_000;

/**
 * How often the sentinels are asked while a connection opens, because the master may be silent. Listening to them would
 * not do: the announcement may be over before the subscription is made.
 */
const OPENING_CHECK_MS = 250;
const REPLACED = "the sentinels have chosen another master";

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
  /** Asks the server for its role, or in a Redis Cluster who has the slots, ahead of the regular check. */
  check(): Promise<void>;
  /**
   * Resolves with whether a majority of those who could replace the master at `address` see no reason to. Undefined
   * behind one address, where nobody can be asked.
   */
  readonly rulesOutFailover: ((address: string) => Promise<boolean>) | undefined;
}

export class RedisConnector {
  /** Undefined without sentinels. */
  readonly failovers: RedisFailovers | undefined;
  readonly #url: RedisUrl;
  readonly #tls: BrokerTls | undefined;
  readonly #clock: Clock;
  /** The servers of a Redis Cluster. They are tried when those of the URL do not answer. */
  #learnt: readonly string[] = [];

  /** `tls` applies if the URL asks for TLS. */
  constructor(url: RedisUrl, tls: BrokerTls | undefined, clock: Clock, random: Random) {
    const { sentinel, addresses } = this.#url = url;
    this.#tls = url.usesTls ? tls ?? {} : undefined;
    this.#clock = clock;
    const sentinelAt = (address: string): RedisServer => this.#sentinelAt(address);
    this.failovers = sentinel &&
      new RedisFailovers({ masterName: sentinel.masterName, addresses, sentinelAt, clock, random });
  }

  /** Keeps a connection with one client to the current master. With `silenceMs`, gives up a server that falls silent. */
  follow(options: Omit<ReconnectOptions<RedisConnection>, "clock" | "open">, silenceMs?: number): void {
    const clock = this.#clock;
    keepConnected({
      ...options,
      clock,
      open: ({ end, signal }) => {
        const silent = (): void => end(`no answer for ${silenceMs} ms`);
        const answers = silenceMs === undefined
          ? undefined
          : new AnswerWatch(clock, silenceMs, silent, signal);
        return this.connect(1, end, signal, answers);
      },
    });
  }

  /**
   * Makes a single attempt to connect, with `count` clients. `signal` closes the connection, and must abort after a
   * failure. `lost` is called at least once when the connection has ended or its server is no longer the master.
   * `answers` watches the regular checks.
   */
  async connect(
    count: number,
    lost: (reason: string) => void,
    signal: AbortSignal,
    answers?: AnswerWatch,
  ): Promise<RedisConnection> {
    const sentinels = this.#sentinels(signal);
    const addresses = sentinels === undefined
      ? [...new Set([...this.#url.addresses, ...this.#learnt])]
      : [this.failovers?.newMaster ?? await sentinels.master()];
    const master = addresses[0] as string, replaced = (): void => lost(REPLACED);
    const askSentinels = async (): Promise<void> => {
      // The master stays in use while no sentinel answers.
      const named = await sentinels?.master().catch(() => undefined) ?? master;
      if (named !== master && !signal.aborted) replaced();
    };
    const opening = childOf(signal);
    if (sentinels !== undefined) this.#repeat(askSentinels, opening.signal, OPENING_CHECK_MS);
    const { server, clients, facts, ended } = await firstSuccess(
      addresses,
      (address, ownSignal) => {
        const server = this.#serverAt(address);
        return openServer(server, count, ownSignal).catch((thrown) => throwCause(thrown, server, ownSignal));
      },
      this.#clock,
      signal,
    ).finally(() => opening.abort());
    void ended.then(lost);
    const client = clients[0] as RedisClient;
    const serverAt = (address: string): RedisServer => this.#serverAt(address);
    const shards = facts.isCluster
      ? new RedisShards(client, server, serverAt, this.#clock, signal)
      : undefined;
    const ask = async (): Promise<void> => {
      if (shards === undefined) {
        return void await checkedFacts(client).catch((thrown) => lost(reasonOf(thrown)));
      }
      // A user who may not read the slots can still use plain pub/sub.
      await shards.refresh().catch(() => undefined);
      if (shards.addresses.length > 0) this.#learnt = shards.addresses;
    };
    const check = (): Promise<void> => answers?.watch(ask()) ?? ask();
    if (shards !== undefined) await check();
    this.#repeat(check, signal);
    this.failovers?.listen(master, replaced, signal);
    if (sentinels !== undefined) this.#repeat(askSentinels, signal);
    const run: RedisConnection["run"] = (key, work) => shards?.run(key, work) ?? work(client);
    const voters = shards ?? sentinels, rulesOutFailover = voters?.rulesOutFailover.bind(voters);
    return { clients, server, shards, version: facts.version, run, check, rulesOutFailover };
  }

  #sentinels(signal: AbortSignal): RedisSentinels | undefined {
    const { sentinel, addresses } = this.#url,
      sentinelAt = (address: string): RedisServer => this.#sentinelAt(address);
    return sentinel && new RedisSentinels(addresses, sentinelAt, sentinel.masterName, this.#clock, signal);
  }

  /** A hosted Redis Cluster has a certificate for the host name of its URL, but may list its shards by IP address. */
  #serverAt(address: string): RedisServer {
    const { sentinel, addresses } = this.#url, tls = this.#tls;
    const isListedByIp = sentinel === undefined && !addresses.includes(address) && hasIpHost(address);
    const named = isListedByIp ? addresses.find((each) => !hasIpHost(each)) : undefined;
    if (tls === undefined || named === undefined) return { ...this.#url, address, tls };
    return { ...this.#url, address, tls: { ...tls, serverName: tls.serverName ?? hostAndPort(named).host } };
  }

  #sentinelAt(address: string): RedisServer {
    return { address, login: this.#url.sentinel?.login ?? {}, database: 0, tls: this.#tls };
  }

  /** Calls `check` regularly until `signal` aborts, but not while the previous call is pending. */
  #repeat(check: () => Promise<unknown>, signal: AbortSignal, periodMs: number = FAILOVER_CHECK_MS): void {
    signal.throwIfAborted();
    let isPending = false;
    const checks = everyInStep(this.#clock, periodMs, () => {
      if (isPending) return;
      isPending = true;
      void check().finally(() => isPending = false);
    });
    onAbort(signal, () => checks.cancel());
  }
}

function hasIpHost(address: string): boolean {
  return ipNumber(hostAndPort(address).host) !== undefined;
}

/** Opens `count` clients of `server`. `ended` resolves with the reason when one of them has lost its connection. */
async function openServer(server: RedisServer, count: number, signal: AbortSignal) {
  const { promise: ended, resolve: end } = Promise.withResolvers<string>();
  const clients = await Promise.all(
    Array.from({ length: count }, () => openRedisClient(server, end, signal)),
  );
  // During a failover, one address may lead each client to another server.
  const [facts] = await Promise.all(clients.map(checkedFacts)) as [ServerFacts];
  signal.throwIfAborted();
  if (!clients.every(({ isReady }) => isReady)) throw new FlotillaError("node-lost", await ended);
  return { server, clients, facts, ended };
}

/** If a new connection with TLS was only reset, asks the server why. */
async function throwCause(
  thrown: unknown,
  { address, tls }: RedisServer,
  signal: AbortSignal,
): Promise<never> {
  if (tls === undefined || !/ECONNRESET|EPIPE|Socket closed/.test(reasonOf(thrown))) throw thrown;
  const { host, port } = hostAndPort(address);
  const { alertOf } = await import("../broker_tls_node.ts");
  const alert = await alertOf(host, port, tls, signal).catch(() => undefined);
  throw alert === undefined ? thrown : new FlotillaError("node-lost", alert);
}

interface ServerFacts {
  readonly isCluster: boolean;
  readonly version: number;
}

/**
 * Asks a server what it is. Rejects for a replica, because the clients of its master would not receive what is
 * published there. Accepts replicas in a Redis Cluster, because they forward messages.
 */
export async function checkedFacts(client: RedisClient): Promise<ServerFacts> {
  // Older Redis versions reject this command. Assume that such a server is a single master.
  const answer: unknown = await client.sendCommand(["HELLO"]).catch((thrown) => {
    if (reasonOf(thrown).startsWith("NOAUTH")) {
      throw new FlotillaError("unauthorized", "NOAUTH Redis needs a password");
    }
    // Redis says this unasked, just before it closes the connection.
    if (/^(DENIED|ERR max number of clients)/.test(reasonOf(thrown))) {
      throw new FlotillaError("node-lost", REFUSED);
    }
  });
  const words = Array.isArray(answer) ? answer.map(String) : [];
  const [role, mode, version = ""] = ["role", "mode", "version"].map((name) =>
    words[words.indexOf(name) + 1]
  );
  if (mode === "sentinel") throw new FlotillaError("node-lost", "ISSENTINEL this Redis is a sentinel");
  if (role === "replica" && mode !== "cluster") {
    throw new FlotillaError(
      "node-lost",
      "READONLY this Redis is a replica, so it cannot pass anything on to its master",
    );
  }
  return { isCluster: mode === "cluster", version: Number.parseInt(version) || 0 };
}
