/** Loads the optional dependency node-redis, and opens its clients. */
import { type BrokerTls, tlsRemedy } from "../broker_tls.ts";
import { awaitDns } from "../dns.ts";
import { FlotillaError, reasonOf } from "../../errors.ts";
import { orFromNpm } from "../../runtime/packages/npm_package.ts";
import { hostAndPort, type RedisLogin } from "./redis_url.ts";

export type RedisModule = Pick<typeof import("@redis/client"), "createClient" | "createSentinel">;
export type RedisClient = ReturnType<RedisModule["createClient"]>;

/** One Redis server or sentinel, and how to log in there. */
export interface RedisServer {
  /** `host:port` */
  readonly address: string;
  readonly login: RedisLogin;
  readonly database: number;
  /** Undefined for a connection without TLS. */
  readonly tls: BrokerTls | undefined;
}

/**
 * How long the DNS lookup and the TCP and TLS handshakes with Redis may take together. If the first name server
 * is down, the system asks the second after 5 s (resolv.conf(5)).
 */
export const CONNECT_MS_MAX = 7_000;
/** A server is given up after this many milliseconds without an answer. */
export const REDIS_SILENCE_MS = 3_000;
export const REFUSED = "DENIED Redis refused the connection: it is in protected mode or has too many clients";

const CLIENT_OPTIONS = {
  RESP: 2,
  disableOfflineQueue: true,
  disableClientInfo: true,
  // Each owner watches its connection. node-redis would start a timer for every command, and never cancel it.
  commandOptions: { timeout: 0 },
  // After a maintenance notice of Redis Cloud, node-redis would open a second connection with the same `socket`.
  // If that failed, an unhandled rejection would end the process.
  maintNotifications: "disabled",
} as const;

let loadingCore: Promise<RedisModule | undefined> | undefined;
/**
 * Never connects; all clients are duplicates of it. `createClient()` builds a class with all commands for each address,
 * which takes tens of milliseconds on Node, and a failover needs about twenty clients.
 */
let template: RedisClient | undefined;

/**
 * Loads node-redis. Rejects with `unsupported` if it is not installed, or older than version 5. package.json allows
 * older versions, because npm would otherwise refuse to install Flotilla in an application that uses one itself.
 */
export async function loadRedis(): Promise<RedisModule> {
  const core = await (loadingCore ??= loadCore());
  if (core !== undefined) return core;
  let redis: RedisModule;
  try {
    redis = await import("redis") as RedisModule;
  } catch (thrown) {
    return await orFromNpm<RedisModule>("redis@^6.0.0")(thrown);
  }
  if (isRecent(redis)) return redis;
  // The field `browser` of package.json gives such a bundle an empty module, because node-redis needs Node's modules.
  if ((redis as Partial<RedisModule>).createClient === undefined) {
    throw new FlotillaError(
      "unsupported",
      "cannot connect to Redis over TCP in a bundle for a worker or a browser: use the option nodes, or the HTTP API",
    );
  }
  throw new FlotillaError(
    "unsupported",
    'cannot use the installed package redis, because it is older than version 5: run npm install "redis@^6.0.0"',
  );
}

/**
 * Loads the core of node-redis, which spares the start the commands of Redis's modules. Resolves with undefined if
 * the package manager hides it, or shows an old one that belongs to another package.
 */
async function loadCore(): Promise<RedisModule | undefined> {
  try {
    const core = await import("@redis/client");
    return isRecent(core) ? core : undefined;
  } catch {
    return undefined;
  }
}

/** Version 5 added `createSentinel`. */
function isRecent(redis: Partial<RedisModule>): boolean {
  return redis.createSentinel !== undefined;
}

/**
 * Makes a single attempt to connect and log in. The client neither reconnects nor queues commands, so its owner
 * decides what happens after a failure. `signal` closes the client, and must abort after a failure. `lost` is called
 * at least once if the connection ends after this call has resolved and before `signal` aborts.
 */
export async function openRedisClient(
  { address, login, database, tls }: RedisServer,
  lost: (reason: string) => void,
  signal: AbortSignal,
): Promise<RedisClient> {
  const { createClient } = await loadRedis();
  const { host, port } = hostAndPort(address);
  await awaitDns(host, signal);
  const secure = tls === undefined ? { tls: false as const } : {
    tls: true as const,
    ...await (await import("../broker_tls_node.ts")).prepareBrokerTls(host, port, tls, signal),
  };
  signal.throwIfAborted();
  // Without `signal`, a TLS handshake that gets no answer could not be aborted.
  const socket = {
    host,
    port,
    reconnectStrategy: false as const,
    connectTimeout: CONNECT_MS_MAX,
    signal,
    ...secure,
  };
  template ??= createClient({ ...CLIENT_OPTIONS }) as unknown as RedisClient;
  const client = template.duplicate({
    ...CLIENT_OPTIONS,
    ...login,
    database,
    socket,
  }) as unknown as RedisClient;
  const { promise: opened, resolve, reject } = Promise.withResolvers<RedisClient>();
  let isOpened = false;
  const fail = (reason: string): void => {
    if (!isOpened) reject(new FlotillaError("node-lost", reason));
    else if (!signal.aborted) lost(reason);
  };
  client.on("error", (error: unknown) => fail(whyFailed(error))).on(
    "end",
    () => fail("the connection was closed"),
  );
  signal.addEventListener("abort", () => {
    try {
      client.destroy();
    } catch {
      // The client was already closed.
    }
    reject(signal.reason);
  }, { once: true });
  client.connect().then(() => {
    isOpened = true;
    resolve(client);
  }, (thrown) => fail(whyFailed(thrown)));
  return await opened;
}

/** Resolves with undefined if Redis does not have the command, or does not allow it to this user. */
export function unlessForbidden<Result>(command: Promise<Result>): Promise<Result | undefined> {
  return command.catch((thrown: unknown) => {
    if (/^(NOPERM|ERR) /.test(reasonOf(thrown))) return undefined;
    throw thrown;
  });
}

/** Returns the reason of an error of node-redis, without the arguments of the command. */
export function whyFailed(error: unknown): string {
  // node-redis throws a TypeError if Redis answers before it has got a command.
  if (error instanceof TypeError) return REFUSED;
  // A server that does not know AUTH repeats the command's arguments.
  return reasonOf(error).replace(/,? with args beginning with.*/s, "");
}

/**
 * If `reason` says that Redis refuses this node, returns what to do about it. Returns undefined if Redis may only be
 * away. `option` is the name of the option that has the URL. Like those of Redis, the reasons that this library
 * gives begin with a code in capitals.
 */
export function redisRemedy(reason: string, option: string): string | undefined {
  if (/NOAUTH|WRONGPASS|invalid password|\bAUTH\b/.test(reason)) {
    const parts = reason.startsWith("NOSENTINEL")
      ? "sentinel_username and sentinel_password"
      : "the user and the password";
    return `check ${parts} in ${option}`;
  }
  if (/NOPERM|ACL failure|user executing the script/.test(reason)) {
    return "allow this Redis user the command, and the keys and channels flotilla:*";
  }
  if (/DB index|SELECT is not allowed/.test(reason)) return `check the number of the database in ${option}`;
  if (reason.includes("NOMASTER")) return `check the name of the master in ${option}`;
  if (reason.includes("ISSENTINEL")) return `write redis+sentinel://host:port/masterName in ${option}`;
  if (reason.includes("DENIED")) return "give Redis a password, or raise its maxclients";
  return tlsRemedy(reason, "redisTls");
}

/** Like `redisRemedy()`, for a Redis that accepts this node, but no writes. */
export function redisWriteRemedy(reason: string, option: string): string | undefined {
  if (reason.includes("READONLY")) {
    return `it is a replica, so wait for the failover, or name the master in ${option}`;
  }
  if (reason.includes("MISCONF")) return "it cannot save its data, so check its disk";
  if (reason.includes("NOREPLICAS")) return "start its replicas, or lower its min-replicas-to-write";
  if (/\bOOM\b|Out of memory|capacity quota/.test(reason)) return "it is full, so raise its maxmemory";
  if (/max .*(exceeded|reached)/.test(reason)) return "raise its limits, or those of its plan";
  if (/unknown (Redis )?command/i.test(reason)) return "use a Redis that has scripts, streams and pub/sub";
  return /^(ERR|WRONGTYPE) /.test(reason) ? "see its answer in this node's log" : undefined;
}
