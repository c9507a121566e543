/** Parses the URL of a Redis that speaks its own protocol: one server, a Redis Cluster, or sentinels. */
import { decodedPart, invalidUrl, parseConnectionString } from "../connection_string.ts";
import { withoutBrackets } from "../loopback.ts";

const PORT_DEFAULT = 6_379;
const SENTINEL_PORT_DEFAULT = 26_379;

export const REDIS_FORMS =
  "redis://host:port, rediss://host:port or redis+sentinel://host:port,host:port/masterName";

export interface RedisLogin {
  readonly username?: string;
  readonly password?: string;
}

export interface RedisUrl {
  /** The servers to try, or the sentinels to ask, each as `host:port`. IPv6 addresses are in brackets. */
  readonly addresses: readonly string[];
  readonly usesTls: boolean;
  readonly login: RedisLogin;
  readonly database: number;
  /** Set if `addresses` are those of sentinels. */
  readonly sentinel: { readonly masterName: string; readonly login: RedisLogin } | undefined;
  /** The scheme and the hosts, for logs. */
  readonly shown: string;
}

/**
 * Parses `redis://user:password@host:port/database` and
 * `redis+sentinel://user:password@host:port/masterName/database?sentinel_username=…&sentinel_password=…`. Both
 * may list several hosts, and both use TLS if they begin with `rediss`.
 *
 * @throws FlotillaError `invalid-option`, which names `option` and says that it must be one of `forms`.
 */
export function parseRedisUrl(text: string, option: string, forms: string = REDIS_FORMS): RedisUrl {
  const urls = parseConnectionString(text, option, forms);
  const [{ protocol, username, password, pathname, search }] = urls;
  if (!/^rediss?(\+sentinel)?:$/.test(protocol)) throw invalidUrl(option, `must be ${forms}`);
  const hasSentinels = protocol.includes("+");
  const path = (hasSentinels ? /^\/(?<name>[^/]+)\/?(?<number>\d*)$/ : /^\/?(?<number>\d*)$/).exec(pathname)
    ?.groups;
  if (path === undefined) {
    throw invalidUrl(
      option,
      hasSentinels
        ? "must end in the name under which the sentinels know the master, such as /mymaster or /mymaster/0"
        : "may have no path except the number of a database",
    );
  }
  const loginOf = (user: string, secret: string): RedisLogin => ({
    ...user === "" ? {} : { username: decodedPart(user, option) },
    ...secret === "" ? {} : { password: decodedPart(secret, option) },
  });
  // `URLSearchParams` would turn a + in a password into a space.
  const parameter = (name: string): string => new RegExp(`[?&]${name}=([^&]*)`).exec(search)?.[1] ?? "";
  const portDefault = hasSentinels ? SENTINEL_PORT_DEFAULT : PORT_DEFAULT;
  return {
    addresses: urls.map(({ hostname, port }) => `${hostname}:${port || portDefault}`),
    usesTls: protocol.startsWith("rediss"),
    login: loginOf(username, password),
    database: Number(path["number"]),
    sentinel: path["name"] === undefined ? undefined : {
      masterName: decodedPart(path["name"], option),
      login: loginOf(parameter("sentinel_username"), parameter("sentinel_password")),
    },
    shown: `${protocol}//${urls.map(({ host }) => host).join(",")}`,
  };
}

/** Returns `host:port`, with brackets around an IPv6 address. */
export function redisAddress(host: string, port: number | string): string {
  return host.includes(":") ? `[${host}]:${port}` : `${host}:${port}`;
}

/** The reverse of `redisAddress()`. */
export function hostAndPort(address: string): { readonly host: string; readonly port: number } {
  const colon = address.lastIndexOf(":");
  return { host: withoutBrackets(address.slice(0, colon)), port: Number(address.slice(colon + 1)) };
}
