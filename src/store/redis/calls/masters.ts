/** The connections on which the script runs: one to each master, opened when it is first needed. */
import { onAbort } from "../../../lib/on_abort.ts";
import type { Random } from "../../../lib/random.ts";
import type { Warning } from "../../../lib/warning.ts";
import { type RedisClient, type RedisServer, unlessForbidden } from "../../../lib/net/redis/redis.ts";
import { RemoteClock } from "../../log/remote_clock.ts";
import { LINGER_BYTES_MAX, type TimeBounds } from "../../log/store.ts";
import { fullnessOf, type Memory, shareBytesOf } from "./crowding.ts";
import { Markers } from "./markers.ts";
import { Pipeline } from "./pipeline.ts";
import { Replicas } from "./replicas.ts";
import { Histogram } from "../../../lib/load/tally.ts";
import { ServerLink } from "./server_link.ts";
import { RETRY_MS, type Surroundings, type Topology } from "./topology.ts";

const VERSION_MIN = 6.2;
/** The first version with sharded pub/sub. */
const CLUSTER_VERSION_MIN = 7;
/** A server's id is this many hexadecimal digits of its replication id, which keeps a generation below 10^15. */
const ID_DIGITS = 12;
/** What lingers of one history may fill this share of `maxmemory`, or these bytes. Redis would evict others for it. */
const LINGER_SHARE = 1 / 256;
const LINGER_BYTES_MIN = 2_097_152;
const VOLATILE =
  "this Redis has neither appendonly nor a replica, so a restart loses all that it has not saved in a " +
  "snapshot: turn on appendonly, or add a replica";

export interface Master extends Memory {
  readonly link: ServerLink;
  readonly client: RedisClient;
  readonly isCluster: boolean;
  /** Whether all keys of a call must be in one hash slot. Some providers demand that without being a Redis Cluster. */
  isSharded: boolean;
  readonly pipeline: Pipeline;
  readonly markers: Markers;
  /** Redis rounds its time down, so a sample spans a millisecond. */
  readonly serverClock: RemoteClock;
  /** That of `Masters`. */
  readonly roundTripMs: Histogram;
  /** Undefined with `redisReplicas: 0`. */
  readonly replicas: Replicas | undefined;
  /**
   * Changes when the server has restarted or was promoted, after which it may lack the latest writes. Undefined if the
   * server does not tell.
   */
  serverId: number | undefined;
  /** Names the server's process. */
  runId: number | undefined;
  /** Whether the server's data continue no other server's, as they do after a promotion. */
  isOriginal: boolean;
  /** Whether the server has refused a call as a replica. Its address may lead to the new master by now. */
  isDemoted: boolean;
  /** Why logs cannot be kept on this server, and what to do about it. */
  objection: string | undefined;
  /** Whether the server is known to have neither an append-only file nor a replica. */
  isVolatile: boolean;
  /** Replaces `LINGER_BYTES_MAX`, unless the server is known to have no limit. */
  lingerBytes: number | undefined;
  /** Since when the server has served this node without a break, by `Clock.now()`. */
  steadySince: number;
}

export interface MastersOptions {
  /** The option `redisReplicas`. */
  readonly replicas: number | undefined;
  /** Whether the application has said that its data may vanish. */
  readonly allowInMemory: boolean;
}

export class Masters {
  /** From sending a script to its answer, for all masters. */
  readonly roundTripMs: Histogram = new Histogram();
  readonly #topology: Topology;
  readonly #random: Random;
  readonly #surroundings: Surroundings;
  readonly #options: MastersOptions;
  /** By address. `master` is set while the server can be used. There is no new attempt before `retryAt`. */
  readonly #known = new Map<string, { master: Master | undefined; retryAt: number }>();
  /** That of the latest connection that has ended. While Redis is away, its clock goes on. */
  #lastClock: RemoteClock | undefined;

  constructor(topology: Topology, random: Random, surroundings: Surroundings, options: MastersOptions) {
    this.#options = options;
    this.#random = random;
    this.#topology = topology;
    this.#surroundings = surroundings;
  }

  /** That of the fullest connected master. */
  get fullness(): number {
    return Math.max(
      0,
      ...this.#connected.map((master) => fullnessOf(master, this.#surroundings.clock.now())),
    );
  }

  /** Whether any connected master is. */
  get isCrowded(): boolean {
    return this.#connected.some((master) =>
      shareBytesOf(master, this.#surroundings.clock.now()) !== undefined
    );
  }

  get #connected(): Master[] {
    return [...this.#known.values()].flatMap(({ master }) => master ?? []);
  }

  get warnings(): Warning[] {
    return [...new Set([...this.#known.values()].flatMap(({ master }) => master?.replicas?.warning ?? []))];
  }

  /** What an operator should know, but may have chosen or be unable to change. */
  get notes(): string[] {
    const notes = this.#connected.flatMap(({ isVolatile, replicas }) => [
      isVolatile && !this.#options.allowInMemory ? VOLATILE : [],
      replicas?.note ?? [],
    ]);
    return [...new Set(notes.flat())];
  }

  /** Returns the master of `key` if it is connected. Otherwise starts to connect. */
  ready(key: string): Master | undefined {
    if (this.#topology.isHeld) return undefined;
    const server = this.#topology.masterOf(key);
    const known = server && this.#known.get(server.address);
    if (known?.master?.client.isReady === true && known.master.replicas?.isInDoubt !== true) {
      return known.master;
    }
    if (server === undefined || known !== undefined) this.#topology.recheck();
    if (server !== undefined && this.#surroundings.clock.now() >= (known?.retryAt ?? -Infinity)) {
      this.#open(server);
    }
    return undefined;
  }

  /** Estimates the time of the master of `key`, or else of another one. */
  timeOf(key: string): TimeBounds | undefined {
    const now = this.#surroundings.clock.now();
    return this.ready(key)?.serverClock.at(now) ?? this.#lastClock?.at(now) ??
      this.#connected.map(({ serverClock }) => serverClock.at(now)).find((time) => time !== undefined);
  }

  #open(server: RedisServer): void {
    const { clock, complain } = this.#surroundings, { isCluster } = this.#topology;
    const { replicas: wanted } = this.#options;
    const known = { master: undefined as Master | undefined, retryAt: Infinity };
    this.#known.set(server.address, known);
    let mayHaveInfo = true;
    /** This is asked only once for each connection. */
    let aboutServer: Promise<string> | undefined;
    /** So is this, unless the operator may be about to turn on `appendonly`. */
    let aboutFiles: Promise<string> | undefined;
    const link: ServerLink = new ServerLink(server, this.#topology.ofMaster, async (client) => {
      if (known.master?.isVolatile === true && !this.#options.allowInMemory) aboutFiles = undefined;
      const sections = mayHaveInfo
        ? [
          aboutServer ??= infoOf(client, "server"),
          aboutFiles ??= infoOf(client, "persistence"),
          infoOf(client, "memory"),
          infoOf(client, "replication"),
        ]
        : [];
      const texts = await Promise.all(sections);
      const info = texts.join("\n").trim();
      // Each forbidden command adds to the server's count of refusals, on which operators have alarms.
      mayHaveInfo = info !== "";
      const text = info.includes("redis_version") ? info : `${info}\n${await helloOf(client)}`;
      const { isReplica, version, ...facts } = factsIn(text, isCluster);
      await replicas?.check(info);
      if (link.signal.aborted) return;
      if (isReplica || known.master?.isDemoted === true) return link.end("READONLY this server is a replica");
      if (facts.objection !== undefined && known.master?.objection === undefined) {
        complain(facts.objection, true);
      }
      known.master = Object.assign(
        known.master ??
          {
            link,
            client,
            isCluster,
            isSharded: isCluster,
            pipeline: new Pipeline(clock),
            markers: new Markers(client, version, this.#random),
            serverClock: new RemoteClock(),
            roundTripMs: this.roundTripMs,
            replicas,
            fullAt: -Infinity,
            unsampledBytes: 0,
            isDemoted: false,
            steadySince: clock.now(),
          },
        facts,
      );
    });
    const replicas = wanted === 0 ? undefined : new Replicas({
      wanted,
      server,
      link,
      clock,
      complain,
      random: this.#random,
      topology: this.#topology,
    });
    onAbort(link.signal, () => {
      if (known.master?.serverClock.at(clock.now()) !== undefined) this.#lastClock = known.master.serverClock;
    });
    onAbort(link.signal, () => known.master && this.#topology.lost(server));
    onAbort(link.signal, () => Object.assign(known, { master: undefined, retryAt: clock.now() + RETRY_MS }));
  }
}

/** Resolves with "" if the command is forbidden. */
async function infoOf(client: RedisClient, section: string): Promise<string> {
  return String(await unlessForbidden(client.sendCommand(["INFO", section])) ?? "");
}

/** Resolves with what every user may know about a server, in the form of INFO. */
async function helloOf(client: RedisClient): Promise<string> {
  const words = await unlessForbidden(client.sendCommand<unknown[]>(["HELLO"])) ?? [];
  const fact = (name: string): unknown => words[words.indexOf(name) + 1] ?? "";
  return `redis_version:${fact("version")}\nrole:${fact("role")}`;
}

interface Facts extends
  Pick<
    Master,
    | "serverId"
    | "runId"
    | "isOriginal"
    | "objection"
    | "isVolatile"
    | "fullness"
    | "maxmemory"
    | "lingerBytes"
  > {
  readonly isReplica: boolean;
  /** NaN if unknown. */
  readonly version: number;
}

function factsIn(info: string, isCluster: boolean): Facts {
  const fact = (name: string): string | undefined => new RegExp(`^${name}:(\\S+)`, "m").exec(info)?.[1];
  // Unlike the run id, the replication id also changes when a former master is promoted again.
  const id = fact("master_replid") ?? fact("run_id") ?? "";
  const version = Number.parseFloat(fact("redis_version") ?? ""),
    policy = fact("maxmemory_policy") ?? "noeviction";
  const versionMin = isCluster ? CLUSTER_VERSION_MIN : VERSION_MIN;
  const objection = version < versionMin
    ? `this Redis has version ${version.toFixed(1)}; use Redis ${versionMin} or newer, or Valkey`
    : !/^(noeviction|volatile-)/.test(policy) && fact("maxmemory") !== "0"
    ? `this Redis could drop any key, because its maxmemory-policy is ${policy}; set it to noeviction or volatile-lru`
    : undefined;
  // Redis does not count the buffers of its replicas and of its append-only file against `maxmemory`.
  const usedBytes = Number(fact("used_memory") ?? 0) - Number(fact("mem_not_counted_for_evict") ?? 0);
  return {
    isReplica: /^(slave|replica)$/.test(fact("role") ?? ""),
    version,
    serverId: numberOf(id),
    runId: numberOf(fact("run_id") ?? ""),
    isOriginal: /^0+$/.test(fact("master_replid2") ?? ""),
    objection,
    isVolatile: fact("aof_enabled") === "0" && fact("connected_slaves") === "0",
    lingerBytes: fact("maxmemory") === "0" ? undefined : Math.min(
      Math.max(LINGER_SHARE * (Number(fact("maxmemory")) || 0), LINGER_BYTES_MIN),
      LINGER_BYTES_MAX,
    ),
    maxmemory: Number(fact("maxmemory")) || 0,
    fullness: usedBytes / (Number(fact("maxmemory")) || Infinity),
  };
}

function numberOf(id: string): number | undefined {
  return Number.parseInt(id.slice(0, ID_DIGITS), 16) || undefined;
}
