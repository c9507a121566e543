/** Keeps channels subscribed at the masters of their buckets, with one connection to each master. */
import type { Timer } from "../../../lib/clock.ts";
import { reasonOf } from "../../../lib/errors.ts";
import { onAbort } from "../../../lib/on_abort.ts";
import type { RedisClient, RedisServer } from "../../../lib/net/redis/redis.ts";
import { checkedFacts } from "../../../lib/net/redis/redis_connector.ts";
import type { Subscription } from "./access.ts";
import { ServerLink } from "./server_link.ts";
import { RETRY_MS, type Surroundings, type Topology } from "./topology.ts";

interface Subscriber {
  readonly link: ServerLink;
  /** Rejects for a replica, which would accept subscriptions and answer PING, but may receive nothing. */
  readonly client: Promise<RedisClient>;
  readonly isSharded: boolean;
  /** The prefixes of all buckets that were subscribed here. */
  readonly prefixes: Set<string>;
}

export class Subscriptions {
  readonly #topology: Topology;
  readonly #surroundings: Surroundings;
  /** By channel. */
  readonly #wanted = new Map<string, Subscription<Uint8Array>>();
  /** By channel: wakes the `#hold()` that is running for it. */
  readonly #held = new Map<string, () => void>();
  /** The wanted channels that wait for the next attempt. */
  readonly #waiting = new Set<string>();
  /** The wanted channels whose latest attempt has failed. Waiting for the master's address is no attempt. */
  readonly #failed = new Set<string>();
  /** By address. */
  readonly #subscribers = new Map<string, Subscriber>();
  #retry: Timer | undefined;

  constructor(topology: Topology, surroundings: Surroundings) {
    this.#topology = topology;
    this.#surroundings = surroundings;
    onAbort(surroundings.signal, () => this.#retry?.cancel());
  }

  get isFailing(): boolean {
    return this.#failed.size > 0;
  }

  /** A channel may have only one subscription at a time. */
  add(subscription: Subscription<Uint8Array>): void {
    this.#wanted.set(subscription.channel, subscription);
    this.#place(subscription.channel);
  }

  remove(channel: string): void {
    this.#wanted.delete(channel);
    this.#waiting.delete(channel);
    this.#failed.delete(channel);
    this.#held.get(channel)?.();
  }

  #place(channel: string): void {
    const subscription = this.#wanted.get(channel);
    if (subscription === undefined || this.#held.has(channel) || this.#surroundings.signal.aborted) return;
    const server = this.#topology.masterOf(subscription.prefix);
    if (server === undefined) return this.#placeLater(channel);
    void this.#hold(subscription, this.#subscribers.get(server.address) ?? this.#open(server));
  }

  #placeLater(channel: string): void {
    const { clock, signal } = this.#surroundings;
    if (signal.aborted || !this.#wanted.has(channel)) return;
    this.#topology.recheck();
    this.#waiting.add(channel);
    this.#retry ??= clock.timer(RETRY_MS, () => {
      const channels = [...this.#waiting];
      this.#retry = undefined;
      this.#waiting.clear();
      for (const each of channels) this.#place(each);
    });
  }

  /**
   * Subscribes until the subscription is removed or the connection ends. A later subscription of the channel waits for
   * this one, because node-redis loses a subscription that overlaps with the end of an earlier one.
   */
  async #hold(
    { channel, prefix, subscribed, received }: Subscription<Uint8Array>,
    subscriber: Subscriber,
  ): Promise<void> {
    const { link, isSharded, prefixes } = subscriber;
    const { promise: released, resolve: release } = Promise.withResolvers<void>();
    this.#held.set(channel, release);
    prefixes.add(prefix);
    const stopListening = onAbort(link.signal, release);
    try {
      const client = await subscriber.client;
      link.signal.throwIfAborted();
      await (isSharded
        ? client.sSubscribe(channel, received, true)
        : client.subscribe(channel, received, true));
      this.#failed.delete(channel);
      subscribed();
      await released;
      link.signal.throwIfAborted();
      await (isSharded ? client.sUnsubscribe(channel) : client.unsubscribe(channel));
    } catch (thrown) {
      link.end(reasonOf(thrown));
    }
    stopListening();
    this.#held.delete(channel);
    if (!link.signal.aborted) return this.#place(channel);
    if (this.#wanted.has(channel)) this.#failed.add(channel);
    this.#placeLater(channel);
  }

  #open(server: RedisServer): Subscriber {
    const { address } = server, prefixes = new Set<string>();
    const link: ServerLink = new ServerLink(server, this.#topology.ofMaster, async (client) => {
      // node-redis does not always notice that Redis has ended a subscription because its slot has moved.
      if ([...prefixes].some((prefix) => this.#topology.masterOf(prefix)?.address !== address)) link.end();
      else await client.ping();
    });
    link.client.then((client) => client.on("sharded-channel-moved", () => link.end()), () => {});
    onAbort(link.signal, () => this.#subscribers.delete(address));
    const client = link.client.then((client) => link.watch(checkedFacts(client)).then(() => client));
    const subscriber = { link, client, isSharded: this.#topology.isCluster, prefixes };
    this.#subscribers.set(address, subscriber);
    return subscriber;
  }
}
