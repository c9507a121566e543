/** RabbitMQ as a broker: over TCP, or over a WebSocket for runtimes without TCP. */
import { loadAmqp } from "../../src/lib/amqp.ts";
import { awaitDns } from "../../src/lib/dns.ts";
import { FlotillaError } from "../../src/lib/errors.ts";
import { withoutBrackets } from "../../src/lib/loopback.ts";
import type { TransportContext } from "../../src/transport.ts";
import type { OpenPipe } from "./amqp_pipe.ts";
import { type Broker, DEFAULT_LIMITS } from "./contract.ts";
import { type BrokerOptions, BrokerTransport } from "./transport.ts";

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
}

/**
 * Creates a transport through which nodes discover each other and exchange packets over RabbitMQ.
 * @throws FlotillaError `invalid-option` for an invalid URL, or without a secret (see `BrokerOptions`).
 */
export function rabbitMqTransport(
  options: RabbitMqTransportOptions,
  context: TransportContext,
): BrokerTransport {
  const broker = rabbitMqBroker(options.url);
  return new BrokerTransport({ name: "rabbitmq", discovers: broker, carries: broker }, options, context);
}

/**
 * Creates a `Broker` for the RabbitMQ server at the URL `text`.
 *
 * @throws FlotillaError `invalid-option` for an invalid URL.
 */
export function rabbitMqBroker(text: string): Broker {
  const url = URL.parse(text);
  if (url === null || url.hostname === "") throw invalidUrl(`must be ${FORMS}`);
  const { protocol, pathname, searchParams } = url;
  const overTcp = protocol === "amqp:" || protocol === "amqps:";
  const overWebSocket = protocol === "ws:" || protocol === "wss:";
  if (!overTcp && !overWebSocket) throw invalidUrl(`must be ${FORMS}`);
  const login = {
    user: decoded(url.username) || GUEST,
    password: decoded(url.password) || GUEST,
    virtualHost: (overTcp ? decoded(pathname.slice(1)) : searchParams.get("vhost")) || "/",
  };
  const openPipe = overTcp ? tcpPipe(url) : webSocketPipe(url);
  return {
    ...DEFAULT_LIMITS,
    address: `${protocol}//${url.host}`,
    load: loadAmqp,
    async open(channels, events, signal) {
      const { openAmqp } = await import("./amqp.ts");
      return await openAmqp(openPipe, login, channels, events, signal);
    },
  };
}

function tcpPipe({ protocol, hostname, port }: URL): OpenPipe {
  const tls = protocol === "amqps:";
  const host = withoutBrackets(hostname);
  const end = { host, port: Number(port) || (tls ? 5_671 : 5_672), tls };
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

function decoded(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    throw invalidUrl("has an invalid percent encoding: write % as %25");
  }
}

/** Returns the error for an invalid URL. The message omits the URL, which may include a password. */
function invalidUrl(why: string): FlotillaError {
  return new FlotillaError("invalid-option", `rabbitMQConnectionString ${why}`);
}
