/** Places one `EventSource` in each of its histories, where its id says, and tells it of subscriptions and gaps. */
import { isChannel } from "../../delivery/channel/audiences.ts";
import type { Opened } from "../../delivery/channel/history/open.ts";
import type { Subscriber } from "../../delivery/channel/history/subscriber.ts";
import type { Outbox } from "../../delivery/connection/outbox.ts";
import type { Client } from "../gateway/client.ts";
import { limitOf, mayReadPast } from "../gateway/past.ts";
import type { Node } from "../../node/node.ts";
import { reasonOf } from "../../lib/errors.ts";
import { CLOSE } from "../../lib/net/close_codes.ts";
import type { SubscriptionGate } from "../../protocol/contract.ts";
import { type Cursor, EVENT_HISTORIES_MAX, keyOf } from "../../protocol/events/cursor.ts";
import { notice, sourceOf, withPositions } from "../../protocol/events/protocol.ts";

export class EventsGate implements SubscriptionGate {
  /** Must be set in the turn in which the connection is registered. */
  client: Client | undefined;
  readonly #node: Node;
  readonly #cursor: Cursor;

  constructor(node: Node, cursor: Cursor) {
    this.#node = node;
    this.#cursor = cursor;
  }

  async entered(audience: string): Promise<void> {
    const since = this.#node.clock.now();
    // A connection enters the audience of its user before `client` is set.
    await undefined;
    const subscriber = this.#subscriberOf(audience);
    const recovered = subscriber === undefined ? false : await this.#place(audience, subscriber, since);
    if (recovered === undefined || (subscriber === undefined && !isChannel(audience))) return;
    if (isChannel(audience) && !await this.#isConfirmed(audience.slice(1))) return;
    this.#outbox?.sendFrame(`${notice("subscribed", { ...sourceOf(audience), recovered })}\n`);
  }

  left(audience: string): void {
    // A closing connection leaves everything, but its last id must keep the positions.
    if (this.#outbox?.open === true) this.#cursor.leave(keyOf(audience));
  }

  isOpen(): boolean {
    return true;
  }

  admits(): boolean {
    return true;
  }

  skipped(audience: string, offset: string, isGap: boolean): void {
    this.#outbox?.sendFrame(
      withPositions(audience, [[isGap ? notice("gap", sourceOf(audience)) : "", offset]]),
    );
  }

  renewStart(audience: string, offset: string, start: string): void {
    const key = keyOf(audience);
    if (!this.#cursor.carries(key)) return;
    this.#cursor.carry(key, start);
    this.skipped(audience, offset, false);
  }

  get #outbox(): Outbox | undefined {
    return this.client?.connection.outbox;
  }

  #subscriberOf(audience: string): Subscriber | undefined {
    const outbox = this.#outbox;
    return outbox && this.#node.channels.histories.subscriberOf(audience, outbox);
  }

  /** Resolves with whether the client goes on where it was, or with undefined if it has left meanwhile. */
  async #place(audience: string, subscriber: Subscriber, since: number): Promise<boolean | undefined> {
    const key = keyOf(audience), known = this.#cursor.offsetOf(key);
    if (!this.#cursor.enter(key)) {
      const reason = `an EventSource may follow at most ${EVENT_HISTORIES_MAX} histories`;
      return void this.#outbox?.close(CLOSE.unauthorized, reason);
    }
    const isWanted = (): boolean => this.#subscriberOf(audience) === subscriber;
    const opening = known === undefined
      ? this.#openAtEnd(subscriber, since, isWanted)
      : this.#openAfter(subscriber, known, isWanted);
    const opened = await opening.catch((thrown) => {
      if (isWanted()) this.#outbox?.close(CLOSE.internal, reasonOf(thrown));
    });
    if (opened === undefined || !isWanted()) return undefined;
    this.skipped(audience, opened.start, opened.isReturning && !opened.recovered);
    subscriber.begin(opened);
    return opened.recovered;
  }

  /** Only a client without the right carries its start, because that makes each event longer. */
  async #openAtEnd(
    subscriber: Subscriber,
    since: number,
    isWanted: () => boolean,
  ): Promise<Opened | undefined> {
    const { feed } = subscriber;
    const { rights } = this.client as Client;
    const [opened, hasRight] = await Promise.all([
      feed.open({ since, hasMissed: this.#cursor.isBroken }, isWanted),
      !isChannel(feed.audience) || mayReadPast(rights, feed.audience.slice(1)).catch(() => false),
    ]);
    if (opened === undefined || hasRight) return opened;
    subscriber.startAt(opened.start);
    this.#cursor.carry(keyOf(feed.audience), subscriber.signedStart());
    return opened;
  }

  /** Rejects if `authorize` fails. */
  async #openAfter(
    subscriber: Subscriber,
    after: string,
    isWanted: () => boolean,
  ): Promise<Opened | undefined> {
    const key = keyOf(subscriber.feed.audience);
    await subscriber.bring(this.#cursor.startOf(key));
    const notBefore = await limitOf(subscriber, (this.client as Client).rights, after);
    if (notBefore !== undefined) this.#cursor.carry(key, subscriber.signedStart());
    return await subscriber.feed.open({ after, notBefore }, isWanted);
  }

  /** Resolves with true when the client will get the publications of all nodes. */
  async #isConfirmed(channel: string): Promise<boolean> {
    const { client } = this, { channels } = this.#node;
    if (client === undefined || !channels.isSubscribed(client.connectionId, channel)) return false;
    try {
      // Changes nothing for a subscriber, and only waits for the peers.
      await client.connection.subscribe(channel, {});
      return channels.isSubscribed(client.connectionId, channel);
    } catch {
      return false;
    }
  }
}
