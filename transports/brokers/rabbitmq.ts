/** RabbitMQ as a broker: over TCP, or over a WebSocket for runtimes without TCP. */
import { loadAmqp } from "../../src/lib/runtime/packages/amqp.ts";
import { type BrokerTls, checkBrokerTls, runtimeTlsRemedy, tlsRemedy } from "../../src/lib/net/broker_tls.ts";
import { checkBrokerTlsFiles } from "../../src/lib/net/broker_tls_files.ts";
import { decodedPart, invalidUrl, parseConnectionString } from "../../src/lib/net/connection_string.ts";
import { awaitDns } from "../../src/lib/net/dns.ts";
import { withoutBrackets } from "../../src/lib/net/loopback.ts";
import type { TransportContext } from "../../src/peers/transport.ts";
import { checkAmqpParts } from "./amqp_parts.ts";
import type { OpenPipe } from "./amqp_pipe.ts";
import { type Broker, DEFAULT_LIMITS } from "./contract.ts";
import { type BrokerOptions, BrokerTransport } from "./transport.ts";

const OPTION = "rabbitMQConnectionString";
const FORMS =
  "amqp://user:password@host:port/virtualHost, or the same with amqps://, or a relay's ws:// or wss:// URL";
/** RabbitMQ's default user and password. */
const GUEST = "guest";

export interface RabbitMqTransportOptions extends BrokerOptions {
  /**
   * `amqp://user:password@host:port/virtualHost`, or the same with `amqps://` (TLS). Default: user and
   * password `guest`, and the virtual host `/`. For a WebSocket relay to RabbitMQ's AMQP port: its `ws://` or
   * `wss://` URL with user and password, and with the virtual host in the query parameter `vhost`.
   */
  readonly url: string;
  /** Applies to an `amqps://` URL. */
  readonly tls?: BrokerTls | undefined;
}

/**
 * Creates a transport through which nodes discover each other and exchange packets over RabbitMQ.
 * @throws FlotillaError `invalid-option` for an invalid URL, or without a secret (see `BrokerOptions`).
 */
export function rabbitMqTransport(
  options: RabbitMqTransportOptions,
  context: TransportContext,
): BrokerTransport {
  const broker = rabbitMqBroker(options.url, options.tls);
  return new BrokerTransport({ name: "rabbitmq", discovers: broker, carries: broker }, options, context);
}

/**
 * Creates a `Broker` for the RabbitMQ server at the URL `text`.
 *
 * @throws FlotillaError `invalid-option` for an invalid URL.
 */
export function rabbitMqBroker(text: string, tls?: BrokerTls): Broker {
  checkBrokerTls(tls, "rabbitMQTls");
  const [url, ...others] = parseConnectionString(text, OPTION, FORMS);
  const { protocol, pathname, searchParams } = url;
  const overTcp = protocol === "amqp:" || protocol === "amqps:";
  const overWebSocket = protocol === "ws:" || protocol === "wss:";
  if (!overTcp && !overWebSocket) throw invalidUrl(OPTION, `must be ${FORMS}`);
  if (others.length > 0) {
    throw invalidUrl(OPTION, "must have only one host, for example that of a load balancer");
  }
  if (tls !== undefined && protocol !== "amqps:") {
    throw invalidUrl(OPTION, "must be amqps:// if rabbitMQTls is set");
  }
  const login = {
    user: decodedPart(url.username, OPTION) || GUEST,
    password: decodedPart(url.password, OPTION) || GUEST,
    virtualHost: (overTcp ? decodedPart(pathname.slice(1), OPTION) : searchParams.get("vhost")) || "/",
  };
  const openPipe = overTcp ? tcpPipe(url, protocol === "amqps:" ? tls ?? {} : undefined) : webSocketPipe(url);
  let warning: string | undefined;
  return {
    ...DEFAULT_LIMITS,
    address: `${protocol}//${url.host}`,
    remedyFor: (reason) =>
      loginRemedy(reason) ?? (overTcp ? tlsRemedy(reason, "rabbitMQTls") : runtimeTlsRemedy(reason)),
    async load() {
      warning = checkAmqpParts(await loadAmqp());
      await checkBrokerTlsFiles(tls);
    },
    async open(channels, events, signal) {
      if (warning !== undefined) events.impaired?.(warning);
      const { openAmqp } = await import("./amqp.ts");
      return await openAmqp(openPipe, login, channels, events, signal);
    },
  };
}

function loginRemedy(reason: string): string | undefined {
  if (/ACCESS_REFUSED - Login/.test(reason)) return `check the user and the password in ${OPTION}`;
  if (/NOT_ALLOWED.*vhost/.test(reason)) {
    return `check the virtual host in ${OPTION}, and the user's access to it`;
  }
  return reason.includes("ACCESS_REFUSED")
    ? "let this user configure, write and read the exchange flotilla and the queues amq.gen-*"
    : undefined;
}

function tcpPipe({ hostname, port }: URL, tls: BrokerTls | undefined): OpenPipe {
  const host = withoutBrackets(hostname);
  const end = { host, port: Number(port) || (tls === undefined ? 5_672 : 5_671), tls };
  return async (events, signal) => {
    await awaitDns(host, signal);
    const { openTcpPipe } = await import("./amqp_tcp.ts");
    return await openTcpPipe(end, events, signal);
  };
}

function webSocketPipe(url: URL): OpenPipe {
  const relay = new URL(url);
  relay.username = relay.password = "";
  relay.searchParams.delete("vhost");
  return async (events, signal) => {
    const { openWebSocketPipe } = await import("./amqp_websocket.ts");
    return await openWebSocketPipe(relay.href, events, signal);
  };
}
