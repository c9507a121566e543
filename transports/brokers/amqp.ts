/**
 * RabbitMQ through AMQP 0-9-1. All clusters share one exchange. Each connection has a queue of its own, which
 * is bound to this node's routing keys. The broker deletes the queue when the connection ends.
 * Every connection declares the exchange and the queue again, in case the broker has lost them.
 *
 * Publisher confirms are off, because the link layer retransmits lost packets. A message counts as sent when
 * its bytes have left this process.
 */
import type { AmqpChannel } from "../../src/lib/runtime/packages/amqp.ts";
import type { Bytes } from "../../src/lib/bytes.ts";
import { sleep, systemClock } from "../../src/lib/clock.ts";
import { FlotillaError, reasonOf } from "../../src/lib/errors.ts";
import { type AmqpClient, type Login, openAmqpClient } from "./amqp_client.ts";
import type { OpenPipe } from "./amqp_pipe.ts";
import type { BrokerConnection, BrokerEvents } from "./contract.ts";

/** The name of the AMQP exchange. Several clusters can share it, because each uses its own routing keys. */
const EXCHANGE = "flotilla";
/**
 * The message TTL at the broker. By the time a message expires, the links have retransmitted it or given up.
 */
const MESSAGE_MS_MAX = 10_000;
/**
 * The size limit of a node's queue, in bytes. When the queue is full, the broker drops the oldest messages.
 */
const QUEUE_BYTES_MAX = 67_108_864;
/** How long `close()` waits for the broker's confirmation. */
const CLOSE_MS_MAX = 500;

/**
 * Opens an AMQP channel, declares the exchange and a queue, and binds the queue with `channels` as routing
 * keys.
 */
async function declare(
  client: AmqpClient,
  channels: readonly string[],
): Promise<{ channel: AmqpChannel; queue: string }> {
  const channel = await client.channel();
  // The default handler would report a channel error as a lost connection. With an empty handler, the error
  // only rejects the pending call, and the caller can retry on a new channel.
  channel.onerror = () => {};
  await channel.exchangeDeclare(EXCHANGE, "direct", { durable: false, autoDelete: true });
  const { name: queue } = await channel.queueDeclare(
    "",
    { exclusive: true, autoDelete: true, durable: false },
    { "x-message-ttl": MESSAGE_MS_MAX, "x-max-length-bytes": QUEUE_BYTES_MAX },
  );
  for (const name of channels) await channel.queueBind(queue, EXCHANGE, name);
  return { channel, queue };
}

/** See `Broker.open`. */
export async function openAmqp(
  openPipe: OpenPipe,
  login: Login,
  channels: readonly string[],
  events: BrokerEvents,
  signal: AbortSignal,
): Promise<BrokerConnection> {
  let over: string | undefined;
  const lost = (reason: string): void => events.lost(over ??= reason);
  // `signal` aborts only the connection attempt. Once the connection is open, `close()` shuts it down
  // gracefully.
  const opening = new AbortController();
  const giveUp = (): void => opening.abort(signal.reason);
  signal.addEventListener("abort", giveUp, { once: true });
  if (signal.aborted) giveUp();
  const client = await openAmqpClient(openPipe, login, lost, opening.signal);
  try {
    // The first attempt can fail: when the last queue is deleted, RabbitMQ also deletes the exchange. This
    // may happen just before the new queue of this node is bound to the exchange.
    const { channel, queue } = await declare(client, channels).catch(() => declare(client, channels));
    channel.onerror = lost;
    const consumer = await channel.basicConsume(
      queue,
      { noAck: true, exclusive: true },
      ({ routingKey, body }) => {
        if (body !== null) events.message(routingKey, body as Bytes);
      },
    );
    // `wait` rejects when the queue was deleted.
    consumer.wait().catch((thrown) => lost(reasonOf(thrown)));
    signal.throwIfAborted();
    signal.removeEventListener("abort", giveUp);
    return {
      async publish(name: string, message: Bytes) {
        await channel.basicPublish(EXCHANGE, name, message);
        if (over !== undefined) throw new FlotillaError("node-lost", over);
      },
      async close() {
        await Promise.race([client.close(), sleep(systemClock, CLOSE_MS_MAX)]);
        client.terminate();
      },
    };
  } catch (thrown) {
    lost(reasonOf(thrown));
    client.terminate();
    throw thrown;
  }
}
