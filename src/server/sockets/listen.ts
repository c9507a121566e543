import { briefLogger } from "../../lib/brief_logger.ts";
import { FRAMING_BYTES_MAX } from "../../protocol/contract.ts";
import { systemClock } from "../../lib/clock.ts";
import { FlotillaError } from "../../lib/errors.ts";
import { HEARTBEAT_TIMEOUT_MS_DEFAULT } from "../../lib/net/heartbeat.ts";
import { ipRange } from "../../lib/net/ip_address.ts";
import { TIMER_MS_MAX } from "../../lib/limits.ts";
import { isLoopback, withoutBrackets } from "../../lib/net/loopback.ts";
import { consoleLogger } from "../../lib/logger.ts";
import {
  callable,
  checkOptions,
  CLOCK_RULE,
  listOf,
  LOGGER_RULE,
  oneOf,
  type OptionRules,
  text,
  whole,
} from "../../lib/option_rules.ts";
import { isServerRuntime } from "../../lib/runtime/runtime.ts";
import { PACKET_BYTES_MAX } from "../../peers/transport.ts";
import { TLS_FILES_RULE } from "../../lib/net/tls_files.ts";
import { hostAndPort, localAddress } from "./address.ts";
import { Proxies } from "./client_address.ts";
import type {
  AdapterServer,
  ClientOptions,
  ClientSettings,
  Listener,
  ListenOptions,
  ListenSettings,
} from "./contract.ts";
import { resolveLimits } from "./limits.ts";

export const HOSTNAME_DEFAULT = "127.0.0.1";
/** The highest number that the option `trustProxy` accepts. */
const PROXIES_MAX = 16;

/**
 * Serves `fetch` over HTTP on one port. The handler can upgrade a request to a WebSocket with `env.flotilla`.
 *
 * `listen()` does not limit the length of request bodies. Each route has to do that. The client sends a body
 * at the pace at which the handler reads it. The rest of a body can no longer be read after the handler has
 * answered.
 *
 * @throws FlotillaError `invalid-option` for a wrong option, or if the server cannot listen on the address;
 * `unsupported` where the runtime cannot listen.
 */
export async function listen(options: ListenOptions): Promise<Listener> {
  const resolved = resolve(options);
  return await listenWith({ ...resolved, longestBytesMax: resolved.messageBytesMax });
}

/** For a node's own routes, whose messages may have `bytesMax` bytes. Bun has one limit for all sockets of a port. */
export async function listenForMessagesOf(bytesMax: number, options: ListenOptions): Promise<Listener> {
  const resolved = resolve(options);
  const longestBytesMax = Math.max(resolved.messageBytesMax, bytesMax);
  return await listenWith({ ...resolved, longestBytesMax, hasOwnRoutes: true });
}

async function listenWith(settings: ListenSettings): Promise<Listener> {
  const { hostname } = settings;
  if (!isServerRuntime()) {
    throw new FlotillaError(
      "unsupported",
      `cannot listen on ${hostname}:${settings.port}: this runtime cannot run servers; start a cluster without serve()`,
    );
  }
  const server = await open(settings).catch((cause) => {
    throw listenError(settings, cause);
  });
  let closed: Promise<void> | undefined;
  return {
    hostname,
    port: server.port,
    url: `${settings.tls === undefined ? "http" : "https"}://${
      hostAndPort(localAddress(hostname), server.port)
    }`,
    close: () => closed ??= server.close(),
  };
}

async function open(settings: ListenSettings): Promise<AdapterServer> {
  if ("Bun" in globalThis) return (await import("./bun.ts")).listenOnBun(settings);
  return await (await import("./node.ts")).listenOnNode(settings);
}

/** The options that `listen()` and `serve()` share. */
export type ServerOptions = ClientOptions & Pick<ListenOptions, "hostname" | "port" | "tls" | "compress">;

export const CLIENT_RULES: OptionRules<ClientOptions> = {
  heartbeatTimeoutMs: [whole(500, TIMER_MS_MAX), `a whole number from 500 to ${TIMER_MS_MAX}`],
  limits: [(value) => typeof value === "object" && value !== null, "an object with limits"],
  trustProxy: [
    (value) => whole(1, PROXIES_MAX)(value) || listOf((entry) => ipRange(entry) !== undefined)(value),
    'the number of proxies, or a list of IP addresses or ranges like "10.0.0.0/8"',
  ],
};

export const SERVER_RULES: OptionRules<ServerOptions> = {
  ...CLIENT_RULES,
  hostname: [(value) => text(value) && !/[\s/]/.test(value as string), "a host name or address"],
  port: [whole(0, 65_535), "a whole number from 0 to 65535"],
  tls: TLS_FILES_RULE,
  compress: [oneOf(true, false), "true or false"],
};

const RULES: OptionRules<ListenOptions> = {
  ...SERVER_RULES,
  fetch: [callable, "a function"],
  refuse: [callable, "a function"],
  clock: CLOCK_RULE,
  logger: LOGGER_RULE,
};

function resolve(options: ListenOptions): Omit<ListenSettings, "longestBytesMax"> {
  checkOptions<ListenOptions>(options, RULES);
  // The types require a port, but callers in JavaScript may leave it out.
  if (options.port === undefined) throw new FlotillaError("invalid-option", `port must be ${RULES.port[1]}`);
  // Node does not accept the brackets that an IPv6 address has in a URL.
  const hostname = withoutBrackets(options.hostname ?? HOSTNAME_DEFAULT);
  return {
    ...clientSettings(options, options),
    hostname,
    port: options.port,
    fetch: options.fetch,
    refuse: options.refuse,
    usesTls: options.tls !== undefined,
    loopbackOnly: isLoopback(hostname),
    tls: options.tls,
  };
}

/** Applies the defaults. Checks only the `limits`; the caller must have checked all other options. */
export function clientSettings(
  options: ClientOptions & Pick<ListenOptions, "compress">,
  { clock = systemClock, logger = consoleLogger }: Pick<ListenOptions, "clock" | "logger">,
): ClientSettings {
  const limits = resolveLimits(options.limits);
  return {
    clock,
    logger: briefLogger(logger, clock),
    limits,
    compress: options.compress === true,
    proxies: new Proxies(options.trustProxy),
    // Higher than `limits.messageBytes`, to leave room for the SDK's framing and for packets from other
    // nodes.
    messageBytesMax: Math.max(limits.messageBytes + FRAMING_BYTES_MAX, PACKET_BYTES_MAX),
    heartbeatTimeoutMs: options.heartbeatTimeoutMs ?? HEARTBEAT_TIMEOUT_MS_DEFAULT,
  };
}

/**
 * The error codes that a runtime may report when this machine does not have the address. EINVAL means an
 * unknown host name on Bun, and another machine's IPv4 address on Deno. EAFNOSUPPORT means that this machine
 * has no IPv6. EAI_AGAIN means that the DNS server does not answer.
 */
const NO_ADDRESS: ReadonlySet<unknown> = new Set([
  "EADDRNOTAVAIL",
  "ENOTFOUND",
  "EINVAL",
  "EAFNOSUPPORT",
  "EAI_AGAIN",
]);

function listenError(settings: ListenSettings, cause: unknown): unknown {
  const { hostname, port } = settings;
  const { code, name } = cause instanceof Error
    ? cause as Error & { code?: unknown }
    : { code: "", name: "" };
  const why = code === "EADDRINUSE" || name === "AddrInUse"
    ? "the port is in use"
    : NO_ADDRESS.has(code) || name === "AddrNotAvailable"
    ? "this machine has no such address"
    : code === "EACCES" || name === "PermissionDenied"
    ? "the system forbids it"
    : undefined;
  if (why === undefined) return cause;
  return new FlotillaError("invalid-option", `cannot listen on ${hostAndPort(hostname, port)}: ${why}`, {
    cause,
  });
}
