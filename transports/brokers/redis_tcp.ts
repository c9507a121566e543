/** Redis over its own protocol, through node-redis: one connection publishes, another one subscribes. */
import { Buffer } from "node:buffer";
import type { Bytes } from "../../src/lib/bytes.ts";
import { every, systemClock } from "../../src/lib/clock.ts";
import { FlotillaError, reasonOf } from "../../src/lib/errors.ts";
import { loadRedis, singleUseSocket } from "../../src/lib/redis.ts";
import type { BrokerConnection, BrokerEvents } from "./contract.ts";

/** How often the node checks whether Redis has become a replica. */
const ROLE_CHECK_MS = 2_000;

/**
 * Makes a single attempt to connect to `url` (`redis://` or `rediss://`); see `Broker.open`. The client
 * library is configured not to reconnect and not to queue commands, because `PersistentConnection` handles
 * lost connections.
 */
export async function openRedisTcp(
  url: string,
  channels: readonly string[],
  events: BrokerEvents,
  signal: AbortSignal,
): Promise<BrokerConnection> {
  const { createClient } = await loadRedis();
  const client = async () =>
    createClient({
      url,
      RESP: 2,
      disableOfflineQueue: true,
      disableClientInfo: true,
      socket: await singleUseSocket(url, signal),
    });
  const [publisher, subscriber] = await Promise.all([client(), client()]);
  /**
   * Rejects if this Redis is a replica, because nodes that are connected to its master would not receive this
   * node's messages. Accepts replicas in a Redis Cluster, because they forward messages.
   */
  const refuseReplica = async (): Promise<void> => {
    // Older Redis versions reject this command. Assume that such a server is not a replica.
    const answer = await publisher.sendCommand(["HELLO"]).catch(() => []);
    const facts = Array.isArray(answer) ? answer.map(String) : [];
    const [role, mode] = ["role", "mode"].map((name) => facts[facts.indexOf(name) + 1]);
    if (role !== "replica" || mode === "cluster") return;
    throw new FlotillaError(
      "node-lost",
      "this Redis is a replica: nodes connected to its master would not receive this node's messages",
    );
  };
  const roleChecks = every(systemClock, ROLE_CHECK_MS, () => {
    if (publisher.isReady) refuseReplica().catch((thrown) => events.lost(reasonOf(thrown)));
  });
  const close = (): Promise<void> => {
    roleChecks.cancel();
    for (const each of [publisher, subscriber]) {
      try {
        each.destroy();
      } catch {
        // The client was already closed.
      }
    }
    return Promise.resolve();
  };
  for (const each of [publisher, subscriber]) {
    each.on("error", (error: unknown) => events.lost(whyLost(error)));
    each.on("end", () => events.lost("the connection was closed"));
  }
  signal.addEventListener("abort", () => void close(), { once: true });
  try {
    signal.throwIfAborted();
    await Promise.all([publisher.connect(), subscriber.connect()]);
    await refuseReplica();
    // If the attempt was aborted, the Redis client is closed, and `subscribe()` would hang forever.
    signal.throwIfAborted();
    const received = (message: Buffer, channel: Buffer): void => events.message(channel.toString(), message);
    await subscriber.subscribe([...channels], received, true);
    signal.throwIfAborted();
  } catch (thrown) {
    // Reports the cause, such as a wrong password, before `close()` reports that "the connection was closed".
    events.lost(reasonOf(thrown));
    await close();
    throw thrown;
  }
  return {
    async publish(channel: string, { buffer, byteOffset, byteLength }: Bytes) {
      await publisher.publish(channel, Buffer.from(buffer, byteOffset, byteLength));
    },
    close,
  };
}

/**
 * Describes why a connection was lost. A TypeError from the client library means that Redis refused the
 * connection.
 */
function whyLost(error: unknown): string {
  return error instanceof TypeError
    ? "Redis refused the connection: it is in protected mode or has too many clients"
    : reasonOf(error);
}
