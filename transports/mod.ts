/**
 * Transports carry packets between nodes. `createCluster` creates the transport that its options name.
 * `createTransport` creates that transport without a cluster, for example so that you can wrap it. To write
 * your own transport, implement `ClusterTransport`.
 *
 * @module
 */
export type * from "../src/peers/transport.ts";
export { createTransport, type TransportSettings } from "./create.ts";
export { WsTransport, type WsTransportOptions } from "./ws.ts";
export { hybridTransport, type HybridTransportOptions } from "./brokers/hybrid.ts";
export { rabbitMqTransport, type RabbitMqTransportOptions } from "./brokers/rabbitmq.ts";
export { redisTransport, type RedisTransportOptions } from "./brokers/redis.ts";
export { type BrokerOptions, type Brokers, BrokerTransport } from "./brokers/transport.ts";
export type { Broker, BrokerConnection, BrokerEvents } from "./brokers/contract.ts";
export type { BrokerTls } from "../src/lib/net/broker_tls.ts";
