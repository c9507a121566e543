/** The supported broker configurations. They share one Redis and one RabbitMQ server. */
import { startUpstashServer } from "../../examples/upstash_server.ts";
import type { ClusterOptions } from "../../src/node/options.ts";
import { someRabbitMq } from "./rabbitmq.ts";
import { someRedis } from "./redis.ts";
import { startAmqpRelay } from "./amqp_relay.ts";

const TOKEN = "T";

/** The URLs of the brokers, one for each protocol. */
export interface BrokerUrls {
  readonly redis: string;
  readonly redisHttp: string;
  readonly rabbitMq: string;
  readonly rabbitMqWebSocket: string;
}

export type WaySettings = Pick<
  ClusterOptions,
  "transportType" | "redisConnectionString" | "rabbitMQConnectionString"
>;

export interface Way {
  readonly name: string;
  settings(urls: BrokerUrls): WaySettings;
}

export const WAYS: readonly Way[] = [
  {
    name: "redis by TCP",
    settings: ({ redis }) => ({ transportType: "redis", redisConnectionString: redis }),
  },
  {
    name: "redis by HTTP",
    settings: ({ redisHttp }) => ({ transportType: "redis", redisConnectionString: redisHttp }),
  },
  {
    name: "rabbitmq by TCP",
    settings: ({ rabbitMq }) => ({ transportType: "rabbitmq", rabbitMQConnectionString: rabbitMq }),
  },
  {
    name: "rabbitmq by a WebSocket",
    settings: (urls) => ({ transportType: "rabbitmq", rabbitMQConnectionString: urls.rabbitMqWebSocket }),
  },
  {
    name: "hybrid",
    settings: ({ redis, rabbitMq }) => ({
      transportType: "hybrid",
      redisConnectionString: redis,
      rabbitMQConnectionString: rabbitMq,
    }),
  },
];

/**
 * Uses the brokers at REDIS_URL and RABBITMQ_URL, or starts new ones. Also starts HTTP and WebSocket gateways
 * to them.
 */
export async function startBrokers(): Promise<{ readonly urls: BrokerUrls } & AsyncDisposable> {
  const held = new AsyncDisposableStack();
  try {
    const [redis, rabbitMq] = await Promise.all([
      someRedis().then((found) => held.use(found)),
      someRabbitMq().then((found) => held.use(found)),
    ]);
    const http = await startUpstashServer({ port: 0, redis: redis.url, token: TOKEN });
    held.defer(() => http.close());
    const relay = held.use(await startAmqpRelay(rabbitMq.url));
    return {
      urls: {
        redis: redis.url,
        redisHttp: http.url.replace("//", `//:${TOKEN}@`),
        rabbitMq: rabbitMq.url,
        rabbitMqWebSocket: relay.url,
      },
      [Symbol.asyncDispose]: () => held.disposeAsync(),
    };
  } catch (thrown) {
    await held.disposeAsync();
    throw thrown;
  }
}
