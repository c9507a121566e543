/**
 * Redis and RabbitMQ together: nodes find each other through Redis and exchange packets through RabbitMQ.
 * While Redis is down, nodes that already know each other still exchange packets.
 */
import type { BrokerTls } from "../../src/lib/net/broker_tls.ts";
import type { TransportContext } from "../../src/peers/transport.ts";
import { rabbitMqBroker } from "./rabbitmq.ts";
import { redisBroker } from "./redis.ts";
import { type BrokerOptions, BrokerTransport } from "./transport.ts";

export interface HybridTransportOptions extends BrokerOptions {
  /** See `RedisTransportOptions.url`. */
  readonly redisUrl: string;
  /** See `RabbitMqTransportOptions.url`. */
  readonly rabbitMqUrl: string;
  readonly redisTls?: BrokerTls | undefined;
  readonly rabbitMqTls?: BrokerTls | undefined;
}

/**
 * Creates a transport that discovers nodes through Redis and sends packets through RabbitMQ.
 *
 * @throws FlotillaError `invalid-option` for an invalid URL, or without a secret (see `BrokerOptions`).
 */
export function hybridTransport(
  { redisUrl, rabbitMqUrl, redisTls, rabbitMqTls, ...options }: HybridTransportOptions,
  context: TransportContext,
): BrokerTransport {
  const brokers = {
    name: "hybrid",
    discovers: redisBroker(redisUrl, redisTls),
    carries: rabbitMqBroker(rabbitMqUrl, rabbitMqTls),
  };
  return new BrokerTransport(brokers, options, context);
}
