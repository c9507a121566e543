/**
 * Sends commands to the masters of a Redis Cluster
 * (https://redis.io/docs/latest/operate/oss_and_stack/reference/cluster-spec/). A master that fails affects only the
 * commands for its own keys.
 */
import { AnswerWatch } from "../answer_watch.ts";
import { utf8 } from "../../bytes.ts";
import type { Clock } from "../../clock.ts";
import { FlotillaError, reasonOf } from "../../errors.ts";
import { childOf } from "../first_success.ts";
import { hasMajority } from "../majority.ts";
import { openRedisClient, type RedisClient, type RedisServer, unlessForbidden } from "./redis.ts";
import { hostAndPort, redisAddress } from "./redis_url.ts";

const SLOTS = 16_384;
/** A master that has commands to answer is given up after this many ms without an answer. */
const SILENCE_MS = 1_000;

/** A row of the answer to CLUSTER SLOTS: the first and the last slot, the master, and its replicas. */
type SlotsRow = [number, number, ...[host: string | null, port: number, id?: string][]];

/** The connection to one master. After a failure it stays closed until the next `refresh()`. */
interface Shard {
  readonly life: AbortController;
  readonly client: Promise<RedisClient>;
  isOpen: boolean;
  readonly answers: AnswerWatch;
}

export class RedisShards {
  readonly #entry: RedisClient;
  readonly #server: RedisServer;
  readonly #serverAt: (address: string) => RedisServer;
  readonly #clock: Clock;
  readonly #signal: AbortSignal;
  readonly #shards = new Map<string, Shard>();
  #ranges: readonly {
    readonly first: number;
    readonly last: number;
    readonly master: string;
    readonly id: string;
  }[] = [];
  #addresses: readonly string[] = [];

  /**
   * `entry` is connected to `server`, which is any server of the cluster. `serverAt` says how to connect to the others.
   * `signal` closes all connections.
   */
  constructor(
    entry: RedisClient,
    server: RedisServer,
    serverAt: (address: string) => RedisServer,
    clock: Clock,
    signal: AbortSignal,
  ) {
    this.#serverAt = serverAt;
    this.#entry = entry;
    this.#server = server;
    this.#signal = signal;
    this.#clock = clock;
  }

  /** The addresses of all masters and replicas, as of the latest `refresh()`. */
  get addresses(): readonly string[] {
    return this.#addresses;
  }

  /** Reads which master has which keys. */
  async refresh(): Promise<void> {
    const rows = await this.#entry.sendCommand(["CLUSTER", "SLOTS"]) as unknown as SlotsRow[];
    // A server without a host has the same host as the server that answered.
    const ownHost = hostAndPort(this.#server.address).host;
    const ranges = rows.map(([first, last, ...servers]) => {
      const addresses = servers.map(([host, port]) => redisAddress(host || ownHost, port));
      return { first, last, addresses, master: addresses[0] as string, id: servers[0]?.[2] ?? "" };
    });
    this.#ranges = ranges;
    this.#addresses = [...new Set(ranges.flatMap(({ addresses }) => addresses))];
    for (const [address, { life }] of this.#shards) {
      if (!ranges.some(({ master }) => master === address)) life.abort();
      if (life.signal.aborted) this.#shards.delete(address);
    }
  }

  /** Returns the master that has `key`, or the sharded channel of this name. Undefined if no master has it. */
  masterOf(key: string): RedisServer | undefined {
    const address = this.#addressOf(key);
    return address === undefined ? undefined : this.#serverAt(address);
  }

  /** Whether a command for `key` can be sent at once. If not, starts to connect. */
  isReady(key: string): boolean {
    const shard = this.#shardOf(key);
    return shard !== undefined && shard.isOpen && !shard.life.signal.aborted;
  }

  /** Calls `work` with a client of the master that has `key`. Never retries, also not if the key has moved. */
  run<Result>(key: string, work: (client: RedisClient) => Promise<Result>): Promise<Result> {
    return this.#runOn(this.#shardOf(key), work);
  }

  /** Resolves with whether a majority of the masters take the server at `address` for a master that works. */
  rulesOutFailover(address: string): Promise<boolean> {
    const id = this.#ranges.find(({ master }) => master === address)?.id;
    const masters = [...new Set(this.#ranges.map(({ master }) => master))];
    const votes = masters.map(async (master) => {
      const ask = (client: RedisClient): Promise<string | undefined> =>
        unlessForbidden(client.sendCommand<string>(["CLUSTER", "NODES"]));
      const list = await this.#runOn(this.#shardAt(master), ask);
      // ID ADDRESS FLAGS MASTER PING PONG EPOCH LINK SLOTS. A master that was replaced has no slots.
      const [, , flags = "", , , , , , slots] = list?.split("\n").find((line) =>
        line.startsWith(`${id} `)
      )?.split(" ") ?? [];
      const isCalm = /master/.test(flags) && !/fail/.test(flags) && slots !== undefined;
      // A provider that hides the list is like one address.
      return isCalm || list === undefined ? master : undefined;
    });
    return hasMajority(votes, () => masters.length, this.#clock);
  }

  async #runOn<Result>(
    shard: Shard | undefined,
    work: (client: RedisClient) => Promise<Result>,
  ): Promise<Result> {
    if (shard === undefined) {
      throw new FlotillaError("node-lost", "no master of the Redis Cluster has this key");
    }
    try {
      return await shard.answers.watch(work(await shard.client));
    } catch (thrown) {
      if (!shard.life.signal.aborted) throw thrown;
      throw new FlotillaError("node-lost", `a master of the Redis Cluster is away: ${reasonOf(thrown)}`);
    }
  }

  #addressOf(key: string): string | undefined {
    const slot = slotOf(key);
    return this.#ranges.find(({ first, last }) => first <= slot && slot <= last)?.master;
  }

  #shardOf(key: string): Shard | undefined {
    const address = this.#addressOf(key);
    return address === undefined ? undefined : this.#shardAt(address);
  }

  #shardAt(address: string): Shard {
    const known = this.#shards.get(address);
    if (known !== undefined) return known;
    const life = childOf(this.#signal);
    const client = openRedisClient(this.#serverAt(address), () => life.abort(), life.signal);
    const answers = new AnswerWatch(this.#clock, SILENCE_MS, () => life.abort(), life.signal);
    const shard: Shard = { life, client, isOpen: false, answers };
    client.then(() => shard.isOpen = true, () => life.abort());
    this.#shards.set(address, shard);
    return shard;
  }
}

/** Returns the hash slot of `key`: the CRC-16/XMODEM of its first `{tag}`, or else of the whole key. */
export function slotOf(key: string): number {
  let crc = 0;
  for (const byte of utf8(/^[^{]*\{([^}]+)\}/.exec(key)?.[1] ?? key)) {
    crc ^= byte << 8;
    for (let bit = 0; bit < 8; bit++) crc = (crc << 1 ^ (crc & 0x8000 ? 0x1021 : 0)) & 0xffff;
  }
  return crc % SLOTS;
}
