/**
 * Sharded pub/sub in a Redis Cluster. A plain message is copied to every server, a sharded one stays in its shard.
 *
 * A node subscribes to its own channels in both ways. Redis tells the publisher of a sharded message whether anybody
 * has received it, and if not, the publisher sends a plain one. That reaches nodes of releases without sharded
 * pub/sub, and keeps all nodes connected while a master is being replaced.
 */
import type { Buffer } from "node:buffer";
import { AnswerWatch } from "../../src/lib/net/answer_watch.ts";
import { every, systemClock } from "../../src/lib/clock.ts";
import { reasonOf } from "../../src/lib/errors.ts";
import { childOf } from "../../src/lib/net/first_success.ts";
import { onAbort } from "../../src/lib/on_abort.ts";
import { openRedisClient, type RedisServer } from "../../src/lib/net/redis/redis.ts";
import { FAILOVER_CHECK_MS } from "../../src/lib/net/redis/redis_connector.ts";
import type { RedisShards } from "../../src/lib/net/redis/redis_shards.ts";
import { type BrokerEvents, DEFAULT_LIMITS } from "./contract.ts";

export type Publish = (channel: string, message: Buffer) => Promise<unknown>;

export interface ShardedOptions {
  readonly shards: RedisShards;
  /** See `Broker.open`. */
  readonly channels: readonly string[];
  readonly ownChannels: readonly string[];
  /** Publishes a plain message. */
  readonly plain: Publish;
  readonly events: BrokerEvents;
  readonly signal: AbortSignal;
}

export class ShardedChannels {
  readonly #options: ShardedOptions;
  /** The channels to which several nodes subscribe. All their messages are plain. */
  readonly #shared: readonly string[];
  /** The owner of the connection cannot see that plain messages are stuck, because sharded ones still get through. */
  readonly #plainAnswers: AnswerWatch;
  /** By channel: the master at which this node subscribes, or tries to. */
  readonly #subscriptions = new Map<string, { readonly address: string; readonly life: AbortController }>();
  /** The channels on which a sharded message has recently reached nobody. */
  readonly #unheard = new Set<string>();

  /** Subscribes to `ownChannels` in the background, and follows them to other masters until `signal` aborts. */
  constructor(options: ShardedOptions) {
    const { channels, ownChannels, events, signal } = this.#options = options;
    this.#shared = channels.filter((channel) => !ownChannels.includes(channel));
    const silent = (): void => events.lost("a server of the Redis Cluster accepts no messages");
    this.#plainAnswers = new AnswerWatch(systemClock, DEFAULT_LIMITS.answerMs, silent, signal);
    const check = (): void => {
      this.#unheard.clear();
      for (const channel of ownChannels) this.#follow(channel);
    };
    check();
    const checks = every(systemClock, FAILOVER_CHECK_MS, check);
    onAbort(signal, () => checks.cancel());
  }

  /** Publishes a sharded message, or a plain one unless a subscriber is known to have got the sharded one. */
  async publish(channel: string, message: Buffer): Promise<void> {
    const { shards, plain } = this.#options;
    if (!this.#shared.includes(channel) && !this.#unheard.has(channel) && shards.isReady(channel)) {
      const receivers = await shards.run(channel, (client) => client.sPublish(channel, message)).catch(() =>
        0
      );
      if (receivers !== 0) return;
      this.#unheard.add(channel);
    }
    await this.#plainAnswers.watch(plain(channel, message));
  }

  #follow(channel: string): void {
    const master = this.#options.shards.masterOf(channel);
    const current = this.#subscriptions.get(channel);
    if (current?.address === master?.address && current?.life.signal.aborted === false) return;
    current?.life.abort();
    if (master === undefined) return;
    const life = childOf(this.#options.signal);
    this.#subscriptions.set(channel, { address: master.address, life });
    this.#subscribe(channel, master, life).catch((thrown) => {
      if (life.signal.aborted) return;
      life.abort();
      this.#options.events.impaired?.(`cannot use sharded pub/sub at ${master.address}: ${reasonOf(thrown)}`);
    });
  }

  async #subscribe(channel: string, master: RedisServer, life: AbortController): Promise<void> {
    const client = await openRedisClient(master, () => life.abort(), life.signal);
    client.on("sharded-channel-moved", () => life.abort());
    await client.sSubscribe(
      channel,
      (message: Buffer) => this.#options.events.message(channel, message),
      true,
    );
  }
}
