/** Attackers with full access to a broker: they read all its messages and can publish on every channel. */
import { loadRedis } from "../../../src/lib/net/redis/redis.ts";
import { openTcpPipe } from "../../../transports/brokers/amqp_tcp.ts";
import { openAmqpClient } from "../../../transports/brokers/amqp_client.ts";
import type { RabbitMq } from "../../support/rabbitmq.ts";
import type { Redis } from "../../support/redis.ts";

export interface Recorded {
  readonly spy: Spy;
  readonly channel: string;
  readonly message: Buffer;
}

export interface Spy extends AsyncDisposable {
  /** All messages that were published so far, including those of the spy. */
  readonly published: readonly Recorded[];
  /** Returns the metadata that the broker reveals: commands, queues, connections. */
  text(): Promise<string>;
  publish(channel: string, message: Buffer): Promise<void>;
}

/** Subscribes to all channels of Redis and monitors all commands. */
export async function spyOnRedis({ url }: Redis): Promise<Spy> {
  const { createClient } = await loadRedis();
  const [subscriber, monitor, publisher] = [
    createClient({ url }),
    createClient({ url }),
    createClient({ url }),
  ];
  for (const client of [subscriber, monitor, publisher]) await client.connect();
  const published: Recorded[] = [];
  let commands = "";
  const spy: Spy = {
    published,
    text: () => Promise.resolve(commands),
    publish: async (channel, message) => void await publisher.publish(channel, message),
    async [Symbol.asyncDispose]() {
      for (const client of [subscriber, monitor, publisher]) client.destroy();
    },
  };
  const received = (message: Buffer, channel: Buffer): void =>
    void published.push({ spy, channel: channel.toString(), message });
  await subscriber.pSubscribe("*", received, true);
  await monitor.monitor((line) => void (commands += `${line}\n`));
  return spy;
}

/**
 * Reads all messages of RabbitMQ through its tracing feature, and lists its queues, exchanges and
 * connections.
 */
export async function spyOnRabbitMq(rabbitMq: RabbitMq): Promise<Spy> {
  const { url, evaluate } = rabbitMq;
  await evaluate('rabbit_trace:start(<<"/">>)');
  const end = { host: "127.0.0.1", port: Number(new URL(url).port), tls: false };
  const client = await openAmqpClient(
    (events, signal) => openTcpPipe(end, events, signal),
    { user: "guest", password: "guest", virtualHost: "/" },
    () => {},
    new AbortController().signal,
  );
  const channel = await client.channel();
  // Enables publisher confirms, so that the spy cannot publish faster than the broker accepts messages.
  await channel.confirmSelect();
  const { name: queue } = await channel.queueDeclare("", { exclusive: true });
  await channel.queueBind(queue, "amq.rabbitmq.trace", "#");
  const published: Recorded[] = [];
  let seen = "";
  const spy: Spy = {
    published,
    text: async () =>
      seen + await evaluate(
        'io:format("~p", [[rabbit_amqqueue:list(), rabbit_exchange:list(), rabbit_binding:list(<<"/">>), ' +
          "rabbit_networking:connection_info_all(), rabbit_channel:info_all()]])",
      ),
    publish: (routingKey, message) =>
      channel.basicPublish("flotilla", routingKey, message).then(() => undefined),
    async [Symbol.asyncDispose]() {
      await client.close();
      client.terminate();
    },
  };
  await channel.basicConsume(queue, { noAck: true }, ({ routingKey, properties: { headers = {} }, body }) => {
    seen += `${routingKey} ${JSON.stringify(headers)}\n`;
    const [name] = headers["routing_keys"] as unknown as [string];
    if (routingKey !== "publish.flotilla" || body === null) return;
    published.push({ spy, channel: name, message: Buffer.from(body) });
  });
  return spy;
}
