/** Finds where a subscription begins in its history, and what its client has missed. */
import { type From, isLoss, type Opened } from "../../delivery/channel/history/open.ts";
import type { Step } from "../../delivery/channel/history/positions.ts";
import type { Subscriber } from "../../delivery/channel/history/subscriber.ts";
import { limitOf } from "../../server/gateway/past.ts";
import { FlotillaError, shown } from "../../lib/errors.ts";
import { within } from "../../lib/within.ts";
import { hide } from "./codes.ts";
import type { Gate, Place } from "./gate.ts";
import { fromOf, messagesIn, positionOf, unrecoverable } from "./history.ts";
import { channelOf, publicationOf } from "./pushes.ts";
import type { Publication, SubscribeRequest, SubscribeResult } from "./schema.ts";

/** How many missed publications a reply has at most. The others follow as pushes, as fast as the client reads. */
const RECOVERED_IN_REPLY_MAX = 300;
/** A reply has none while so many bytes wait for the client. */
const WAITING_BYTES_MAX = 131_072;
/** With this flag, a client wants an error instead of a subscription that has not recovered. */
const REJECT_UNRECOVERED = 2;
/** How long the reply to `connect` waits for the store, in ms. After 5 s without a reply, the SDKs reconnect. */
const STORE_WAIT_MS = 1_500;
/** The reply to `subscribe` waits longer, until so many ms after the command. */
const SUBSCRIBE_MS_MAX = 4_000;
/** The epoch of a client that has no position yet. No history has it, so a client that returns with it hears of a gap. */
const NO_EPOCH = "pending";

export interface Beginning {
  readonly result: SubscribeResult;
  /** Must be called in the turn in which `result` is sent, unless the connection has left. */
  begin(): void;
}

export class Recovery {
  readonly #gate: Gate;
  /** The size of the publications that were read for replies that are not sent yet. */
  #heldBytes = 0;

  constructor(gate: Gate) {
    this.#gate = gate;
  }

  /** `since` is when the client has asked, by `Clock.now()`. `hasToken` says that a token has granted the subscription. */
  async find(place: Place, request: SubscribeRequest, since: number, hasToken = false): Promise<Beginning> {
    const gate = this.#gate, subscriber = gate.subscriberOf(place), { renewal } = place;
    const { recover = false, flag = 0 } = request;
    if (subscriber === undefined) {
      return {
        result: { was_recovering: recover },
        begin: () => gate.open(place, undefined),
      };
    }
    const { node: { clock }, outbox } = gate.link, { isServers } = place;
    const from = recover ? renewal ?? fromOf(request) : { since, wasPromised: isServers };
    const opening = isServers
      ? subscriber.feed.open(from, () => gate.has(place) && outbox.open)
      : this.#open(subscriber, from, recover && renewal === undefined && !hasToken);
    const waitMs = Math.max(STORE_WAIT_MS, isServers ? 0 : since + SUBSCRIBE_MS_MAX - clock.now());
    const opened = await within(clock, waitMs, opening, () => undefined);
    if (opened === undefined) {
      if (isServers) return this.#late(place, request, opening);
      const name = shown(channelOf(place.audience));
      throw new FlotillaError(
        "unavailable",
        `cannot subscribe to ${name}: the store of its history does not answer`,
      );
    }
    const { recovered } = opened;
    if (recover && !recovered && (flag & REJECT_UNRECOVERED) !== 0) {
      throw unrecoverable(channelOf(place.audience));
    }
    // The SDKs drop the publications of a reply that has not recovered. What is kept then follows as pushes.
    const { step, publications, bytes } = recovered
      ? await this.#firstPage(place, subscriber, opened)
      : { step: opened, publications: [], bytes: 0 };
    return {
      result: {
        recoverable: true,
        positioned: true,
        was_recovering: recover,
        recovered,
        ...positionOf(opened.start, step.tail),
        publications,
      },
      begin: () => {
        this.#heldBytes -= bytes;
        gate.open(place, step.tail);
        subscriber.begin(opened, step);
      },
    };
  }

  /** These SDKs cannot carry a start. So a position that `needsRight` is only as good as the right `history`. */
  async #open(subscriber: Subscriber, from: From, needsRight: boolean): Promise<Opened> {
    const { node, client } = this.#gate.link;
    const notBefore = needsRight ? await limitOf(subscriber, client.rights) : undefined;
    return await node.channels.histories.open(subscriber.feed.audience, { ...from, notBefore }).catch(
      hide,
    );
  }

  /** The SDKs forget the position of a subscription that the reply to `connect` lacks. So the reply repeats it. */
  #late(
    place: Place,
    { recover = false, epoch = "", offset = 0 }: SubscribeRequest,
    opening: Promise<Opened | undefined>,
  ): Beginning {
    const gate = this.#gate, position = recover ? { epoch, offset } : { epoch: NO_EPOCH };
    return {
      result: {
        recoverable: true,
        positioned: true,
        was_recovering: recover,
        recovered: recover,
        ...position,
      },
      begin() {
        gate.open(place, undefined);
        void opening.then((opened) => {
          if (opened !== undefined && gate.has(place)) {
            gate.beginLate(place, opened, recover ? epoch : undefined);
          }
        });
      },
    };
  }

  async #firstPage(
    { audience }: Place,
    { feed }: Subscriber,
    known: Step,
  ): Promise<{ step: Step; publications: Publication[]; bytes: number }> {
    const { link } = this.#gate;
    let page = { step: known, publications: [] as Publication[], bytes: 0 };
    if (known.start === known.tail) return page;
    await link.call({
      kind: "select",
      name: channelOf(audience),
      asSubscriber: true,
      read: async () => {
        if (this.#heldBytes + link.outbox.queuedBytes >= WAITING_BYTES_MAX) return [];
        const step = await feed.positions.after(known.start, {
          limit: RECOVERED_IN_REPLY_MAX,
          watched: known,
        });
        // The feed will find this gap, too, and report it.
        if (step.isGap || isLoss(known, step)) return [];
        const messages = messagesIn(step.entries, link.client.connectionId);
        const bytes = messages.reduce((sum, { payload }) => sum + payload.byteLength, 0);
        this.#heldBytes += bytes;
        page = { step, publications: messages.map(publicationOf), bytes };
        return messages;
      },
    });
    return page;
  }
}
