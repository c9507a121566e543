/** Uses Redis Pub/Sub as a broker, over the Redis protocol or over HTTP. */
import { awaitDns } from "../../src/lib/dns.ts";
import { FlotillaError } from "../../src/lib/errors.ts";
import { faultOfLogin, faultOfRedisUrl, loadRedis } from "../../src/lib/redis.ts";
import { loadUpstash } from "../../src/lib/upstash.ts";
import type { TransportContext } from "../../src/transport.ts";
import { isLoopbackUrl } from "../node_list.ts";
import { type Broker, DEFAULT_LIMITS } from "./contract.ts";
import type { HttpEndpoint } from "./redis_http.ts";
import { type BrokerOptions, BrokerTransport } from "./transport.ts";

const FORMS = "redis://host:port, rediss://host:port or https://:TOKEN@host";

export interface RedisTransportOptions extends BrokerOptions {
  /**
   * The URL of the Redis server: `redis://`, or `rediss://` for TLS. For Redis over HTTP, use
   * `https://:TOKEN@host` (or `http://:TOKEN@127.0.0.1` for a local server). Use HTTP on all nodes or on
   * none, because messages are encoded differently over HTTP.
   */
  readonly url: string;
}

/**
 * Creates a transport that connects nodes through Redis.
 *
 * @throws FlotillaError `invalid-option` for an invalid URL, or without a secret (see `BrokerOptions`).
 */
export function redisTransport(options: RedisTransportOptions, context: TransportContext): BrokerTransport {
  const broker = redisBroker(options.url);
  return new BrokerTransport({ name: "redis", discovers: broker, carries: broker }, options, context);
}

/**
 * Returns a `Broker` for the Redis URL in `text`. Does not connect yet.
 *
 * @throws FlotillaError `invalid-option` for an invalid URL.
 */
export function redisBroker(text: string): Broker {
  const url = URL.parse(text);
  if (url === null || url.hostname === "") throw invalidUrl(`must be ${FORMS}`);
  const address = `${url.protocol}//${url.host}`;
  switch (url.protocol) {
    case "redis:":
    case "rediss:": {
      const fault = faultOfRedisUrl(text);
      if (fault !== undefined) throw invalidUrl(fault);
      return {
        ...DEFAULT_LIMITS,
        address,
        load: loadRedis,
        async open(channels, events, signal) {
          await awaitDns(url.hostname, signal);
          const { openRedisTcp } = await import("./redis_tcp.ts");
          return await openRedisTcp(text, channels, events, signal);
        },
      };
    }
    case "http:":
    case "https:": {
      const endpoint = httpEndpoint(url);
      return {
        ...DEFAULT_LIMITS,
        address,
        // Hosted Redis is billed per command, so the node checks idle subscriptions less often than by
        // default.
        silenceMs: 5_000,
        answerMs: 4_000,
        load: loadUpstash,
        async open(channels, events, signal) {
          await awaitDns(url.hostname, signal);
          const { openRedisHttp } = await import("./redis_http.ts");
          return await openRedisHttp(endpoint, channels, events, signal);
        },
      };
    }
    default:
      throw invalidUrl(`must be ${FORMS}`);
  }
}

function httpEndpoint(url: URL): HttpEndpoint {
  const { protocol, host, href, password, pathname, search } = url;
  const fault = faultOfLogin(url);
  if (fault !== undefined) throw invalidUrl(fault);
  if (password === "") throw invalidUrl("needs the token: https://:TOKEN@host");
  if (protocol === "http:" && !isLoopbackUrl(href)) {
    throw invalidUrl("must be https://, because http:// would send the token unencrypted to another machine");
  }
  if (pathname !== "/" || search !== "") throw invalidUrl("must not have a path or query");
  return { origin: `${protocol}//${host}`, token: decodeURIComponent(password) };
}

/** The error message omits the URL, which may include a password. */
function invalidUrl(why: string): FlotillaError {
  return new FlotillaError("invalid-option", `redisConnectionString ${why}`);
}
