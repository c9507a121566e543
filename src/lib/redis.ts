/** Loads the optional dependency node-redis, prepares its sockets, and validates Redis URLs. */
import { FlotillaError } from "./errors.ts";
import { orFromNpm } from "./npm_package.ts";

export type RedisModule = typeof import("redis");

/**
 * How long the DNS lookup and the TCP and TLS handshakes with Redis may take together. If the first name server
 * is down, the system asks the second after 5 s (resolv.conf(5)).
 */
export const CONNECT_MS_MAX = 7_000;

/**
 * Loads node-redis. Rejects with `unsupported` if it is not installed, or older than version 5. package.json allows
 * older versions, because npm would otherwise refuse to install Flotilla in an application that uses one itself.
 */
export async function loadRedis(): Promise<RedisModule> {
  let redis: RedisModule;
  try {
    redis = await import("redis");
  } catch (thrown) {
    return await orFromNpm<RedisModule>("redis@^6.0.0")(thrown);
  }
  // Version 5 added this function.
  if (redis.createSentinel !== undefined) return redis;
  throw new FlotillaError(
    "unsupported",
    'cannot use the installed package redis, because it is older than version 5: run npm install "redis@^6.0.0"',
  );
}

/**
 * Returns the option `socket` for a client that connects to `url` only once. Without `signal`, a TLS handshake
 * that gets no answer could not be aborted. Rejects like `prepareTls()`.
 */
export async function singleUseSocket(
  url: string,
  signal: AbortSignal,
): Promise<
  { readonly reconnectStrategy: false; readonly connectTimeout: number; readonly signal: AbortSignal }
> {
  const { protocol, hostname, port } = new URL(url);
  const prepared = protocol === "rediss:"
    ? await (await import("./tls_node.ts")).prepareTls(hostname, Number(port || 6_379), signal)
    : {};
  return { reconnectStrategy: false, connectTimeout: CONNECT_MS_MAX, signal, ...prepared };
}

/**
 * Returns undefined if node-redis accepts `text` as a URL. Otherwise returns the problem, such as "must be
 * redis://…". node-redis itself reports an invalid URL only when it connects.
 */
export function faultOfRedisUrl(text: string): string | undefined {
  const url = URL.parse(text);
  if (url === null || url.hostname === "" || !/^rediss?:$/.test(url.protocol)) {
    return "must be redis://host:port or rediss://host:port";
  }
  if (!/^\/?\d*$/.test(url.pathname)) return "may have no path except the number of a database";
  return faultOfLogin(url);
}

/** Like `faultOfRedisUrl`, but checks only the user name and password of a URL. */
export function faultOfLogin({ username, password }: URL): string | undefined {
  try {
    for (const part of [username, password]) decodeURIComponent(part);
    return undefined;
  } catch {
    return "has a % that encodes nothing: write %25 in a user or password";
  }
}
