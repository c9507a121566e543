/** Uses Redis Pub/Sub as a broker, over the Redis protocol or over HTTP. */
import { type BrokerTls, checkBrokerTls, runtimeTlsRemedy } from "../../src/lib/net/broker_tls.ts";
import { checkBrokerTlsFiles } from "../../src/lib/net/broker_tls_files.ts";
import { systemClock } from "../../src/lib/clock.ts";
import { systemRandom } from "../../src/lib/random.ts";
import { invalidUrl, parseConnectionString } from "../../src/lib/net/connection_string.ts";
import { awaitDns } from "../../src/lib/net/dns.ts";
import { loadRedis, redisRemedy } from "../../src/lib/net/redis/redis.ts";
import { RedisConnector } from "../../src/lib/net/redis/redis_connector.ts";
import { parseRedisUrl, type RedisUrl } from "../../src/lib/net/redis/redis_url.ts";
import { loadUpstash } from "../../src/lib/runtime/packages/upstash.ts";
import type { TransportContext } from "../../src/peers/transport.ts";
import { isLoopbackUrl } from "../node_list.ts";
import { type Broker, DEFAULT_LIMITS } from "./contract.ts";
import type { HttpEndpoint } from "./redis_http.ts";
import { type BrokerOptions, BrokerTransport } from "./transport.ts";

const OPTION = "redisConnectionString";
const FORMS =
  "redis://host:port, rediss://host:port, redis+sentinel://host:port,host:port/masterName or https://:TOKEN@host";

export interface RedisTransportOptions extends BrokerOptions {
  /**
   * The URL of one Redis server or of any servers of a Redis Cluster: `redis://host:port,host:port`. With
   * sentinels: `redis+sentinel://host:port,host:port/masterName`. Both use TLS if they begin with `rediss`. For Redis
   * over HTTP, use `https://:TOKEN@host` (or `http://:TOKEN@127.0.0.1` for a local server). Use HTTP on all nodes or
   * on none, because messages are encoded differently over HTTP.
   */
  readonly url: string;
  /** Applies to a URL that begins with `rediss`. */
  readonly tls?: BrokerTls | undefined;
}

/**
 * Creates a transport that connects nodes through Redis.
 *
 * @throws FlotillaError `invalid-option` for an invalid URL, or without a secret (see `BrokerOptions`).
 */
export function redisTransport(options: RedisTransportOptions, context: TransportContext): BrokerTransport {
  const broker = redisBroker(options.url, options.tls);
  return new BrokerTransport({ name: "redis", discovers: broker, carries: broker }, options, context);
}

/**
 * Returns a `Broker` for the Redis URL in `text`. Does not connect yet.
 *
 * @throws FlotillaError `invalid-option` for an invalid URL.
 */
export function redisBroker(text: string, tls?: BrokerTls): Broker {
  checkBrokerTls(tls, "redisTls");
  const urls = parseConnectionString(text, OPTION, FORMS);
  return /^https?:$/.test(urls[0].protocol)
    ? overHttp(urls)
    : overTcp(parseRedisUrl(text, OPTION, FORMS), tls);
}

function overTcp(url: RedisUrl, tls: BrokerTls | undefined): Broker {
  const connector = new RedisConnector(url, tls, systemClock, systemRandom);
  return {
    ...DEFAULT_LIMITS,
    address: url.shown,
    database: url.database,
    remedyFor: (reason) => redisRemedy(reason, OPTION),
    load: () => Promise.all([loadRedis(), checkBrokerTlsFiles(tls)]),
    async open(channels, events, signal, ownChannels = []) {
      const { openRedisTcp } = await import("./redis_tcp.ts");
      return await openRedisTcp(connector, channels, ownChannels, events, signal);
    },
  };
}

function overHttp([url, ...others]: readonly [URL, ...URL[]]): Broker {
  if (others.length > 0) throw invalidUrl(OPTION, "must have only one host for Redis over HTTP");
  const endpoint = httpEndpoint(url);
  return {
    ...DEFAULT_LIMITS,
    address: endpoint.origin,
    isMetered: true,
    // Hosted Redis is billed per command, so the node checks idle subscriptions less often than by
    // default.
    silenceMs: 5_000,
    answerMs: 4_000,
    remedyFor: httpRemedy,
    load: loadUpstash,
    async open(channels, events, signal) {
      await awaitDns(url.hostname, signal);
      const { openRedisHttp } = await import("./redis_http.ts");
      return await openRedisHttp(endpoint, channels, events, signal);
    },
  };
}

function httpRemedy(reason: string): string | undefined {
  if (/HTTP 40[13]|WRONGPASS|NOPERM|Unauthorized/.test(reason)) {
    return `check the token in ${OPTION}, which must allow writing`;
  }
  return runtimeTlsRemedy(reason);
}

function httpEndpoint({ protocol, host, href, password, pathname, search }: URL): HttpEndpoint {
  if (password === "") throw invalidUrl(OPTION, "needs the token: https://:TOKEN@host");
  if (protocol === "http:" && !isLoopbackUrl(href)) {
    throw invalidUrl(
      OPTION,
      "must be https://, because http:// would send the token unencrypted to another machine",
    );
  }
  if (pathname !== "/" || search !== "") throw invalidUrl(OPTION, "must not have a path or query");
  return { origin: `${protocol}//${host}`, token: decodeURIComponent(password) };
}
