/** Redis over its own protocol, through node-redis: one connection publishes, another one subscribes. */
import { Buffer } from "node:buffer";
import type { Bytes } from "../../src/lib/bytes.ts";
import { reasonOf } from "../../src/lib/errors.ts";
import { childOf } from "../../src/lib/net/first_success.ts";
import type { RedisClient } from "../../src/lib/net/redis/redis.ts";
import type { RedisConnector } from "../../src/lib/net/redis/redis_connector.ts";
import type { BrokerConnection, BrokerEvents } from "./contract.ts";
import { type Publish, ShardedChannels } from "./redis_sharded_tcp.ts";

/** The first version of Redis that has sharded pub/sub. */
const SHARDED_VERSION_MIN = 7;

/** Makes a single attempt to connect; see `Broker.open`. */
export async function openRedisTcp(
  connector: RedisConnector,
  channels: readonly string[],
  ownChannels: readonly string[],
  events: BrokerEvents,
  signal: AbortSignal,
): Promise<BrokerConnection> {
  const life = childOf(signal);
  try {
    const { clients, shards, version } = await connector.connect(2, events.lost, life.signal);
    const [publisher, subscriber] = clients as [RedisClient, RedisClient];
    // If the attempt was aborted, the Redis client is closed, and `subscribe()` would hang forever.
    life.signal.throwIfAborted();
    const received = (message: Buffer, channel: Buffer): void => events.message(channel.toString(), message);
    await subscriber.subscribe([...channels], received, true);
    life.signal.throwIfAborted();
    const plain: Publish = (channel, message) => publisher.publish(channel, message);
    const sharded = shards === undefined || version < SHARDED_VERSION_MIN || ownChannels.length === 0
      ? undefined
      : new ShardedChannels({ shards, channels, ownChannels, plain, events, signal: life.signal });
    return {
      async publish(channel: string, { buffer, byteOffset, byteLength }: Bytes) {
        const message = Buffer.from(buffer, byteOffset, byteLength);
        await (sharded?.publish(channel, message) ?? plain(channel, message));
      },
      close: () => Promise.resolve(life.abort()),
    };
  } catch (thrown) {
    events.lost(reasonOf(thrown));
    life.abort();
    throw thrown;
  }
}
