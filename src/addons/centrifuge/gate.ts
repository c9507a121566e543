/** Knows what one client was told of its subscriptions, and lets nothing pass that it could not place. */
import { isChannel } from "../../delivery/channel/audiences.ts";
import type { From, Opened } from "../../delivery/channel/history/open.ts";
import { isEmpty } from "../../delivery/channel/history/positions.ts";
import type { Subscriber } from "../../delivery/channel/history/subscriber.ts";
import type { Timer } from "../../lib/clock.ts";
import { OrderedNameMap } from "../../lib/collections/name_map.ts";
import { countOf } from "../../lib/offset.ts";
import type { SubscriptionGate } from "../../protocol/contract.ts";
import { INSUFFICIENT_STATE, UNSUBSCRIBE } from "./codes.ts";
import { epochOf, positionOf } from "./history.ts";
import type { Link } from "./link.ts";
import { channelOf } from "./pushes.ts";

/** One subscription, from the request for it until the connection has left its audience. */
export interface Place {
  readonly audience: string;
  /** Whether the server has made it. The client then cannot be asked to subscribe again. */
  readonly isServers: boolean;
  isOpen: boolean;
  /** The epoch that the client has, or that follows from the one it has. Undefined without a position. */
  epoch: string | undefined;
  /** Set while the client is subscribing again for a new epoch: where the history then goes on. */
  renewal?: From | undefined;
  /** Ends the subscription with its token. */
  expiry?: Timer | undefined;
}

export class Gate implements SubscriptionGate {
  /** Set as soon as the connection is registered. Until then, it can only enter the audience of its user. */
  link!: Link;
  readonly #places = new OrderedNameMap<Place>();
  /** How many places are not open. */
  #closed = 0;

  placeOf(audience: string): Place | undefined {
    return this.#places.get(audience);
  }

  /** Whether the connection has not left `place`. */
  has(place: Place): boolean {
    return this.#places.get(place.audience) === place;
  }

  subscriberOf({ audience }: Place): Subscriber | undefined {
    return this.link.node.channels.histories.subscriberOf(audience, this.link.outbox);
  }

  /** Adds a place that is not open yet. */
  add(audience: string, isServers: boolean): Place {
    const place: Place = { audience, isServers, isOpen: false, epoch: undefined };
    this.#places.set(audience, place);
    this.#closed++;
    return place;
  }

  /** Must be called in the turn in which the client is told. `tail` is the end of the history, if there is one. */
  open(place: Place, tail: string | undefined): void {
    if (!place.isOpen) this.#closed--;
    place.isOpen = true;
    place.epoch = tail && epochOf(tail);
    place.renewal = undefined;
  }

  close(place: Place): void {
    if (place.isOpen) this.#closed++;
    place.isOpen = false;
    place.epoch = undefined;
    this.subscriberOf(place)?.end();
  }

  entered(audience: string): Promise<void> | undefined {
    if (!isChannel(audience) || this.#places.has(audience)) return undefined;
    const place = this.add(audience, true), feed = this.subscriberOf(place)?.feed;
    if (feed === undefined) {
      this.link.push({ channel: channelOf(audience), subscribe: {} });
      return void this.open(place, undefined);
    }
    const since = this.link.node.clock.now();
    return feed.open({ since }, () => this.has(place)).then((opened) => {
      if (opened === undefined || !this.has(place)) return;
      this.#announce(place, opened.start, opened.tail);
      this.subscriberOf(place)?.begin(opened);
    });
  }

  /** Lets the history of an open subscription of the server follow. `epoch` is that of the client, if it has a position. */
  beginLate(place: Place, opened: Opened, epoch: string | undefined): void {
    if (opened.isReturning ? !opened.recovered : opened.isGap) {
      return this.skipped(place.audience, opened.start, true);
    }
    if (epoch === undefined) this.#announce(place, opened.start, opened.tail);
    else this.open(place, epoch || opened.tail);
    this.subscriberOf(place)?.begin(opened);
  }

  left(audience: string): void {
    const place = this.#places.get(audience);
    if (place === undefined) return;
    this.#places.delete(audience);
    if (!place.isOpen) this.#closed--;
    place.expiry?.cancel();
    if (!place.isServers) this.link.client.rights.vouch(channelOf(audience), undefined);
  }

  /** Must be called when the socket has closed. */
  end(): void {
    for (const [, place] of this.#places) place.expiry?.cancel();
  }

  isOpen(audience: string): boolean {
    return this.#closed === 0 || this.#places.get(audience)?.isOpen !== false;
  }

  admits(audience: string, from: string, to: string): boolean {
    const place = this.#places.get(audience), epoch = place?.epoch;
    if (place === undefined || epoch === undefined) return false;
    // Only a new history begins to count again. Any other era is found by the count alone.
    if (!isEmpty(epoch) && (countOf(from) > 0 || from.slice(0, epoch.length) <= epoch)) return true;
    if (isEmpty(epoch) && this.subscriberOf(place)?.feed.positions.isRecent(epoch)) place.epoch = epochOf(to);
    else if (place.isServers) this.#announce(place, from, to);
    else this.#renew(place, { after: from });
    return place.isOpen;
  }

  skipped(audience: string, offset: string, isGap: boolean): void {
    const place = this.#places.get(audience);
    if (place === undefined || !isGap) return;
    if (!place.isServers) return this.#renew(place, { after: offset, hasMissed: true });
    // Only the reply to `connect` can say that such a subscription has not recovered.
    this.close(place);
    this.link.outbox.close(INSUFFICIENT_STATE, "insufficient state");
  }

  #announce(place: Place, offset: string, tail: string): void {
    const subscribe = { recoverable: true, positioned: true, ...positionOf(offset, tail) };
    this.link.push({ channel: channelOf(place.audience), subscribe });
    this.open(place, tail);
  }

  /** The connection stays a member meanwhile. */
  #renew(place: Place, renewal: Place["renewal"]): void {
    this.close(place);
    place.renewal = renewal;
    const unsubscribe = { code: UNSUBSCRIBE.insufficientState, reason: "insufficient state" };
    this.link.push({ channel: channelOf(place.audience), unsubscribe });
  }
}
