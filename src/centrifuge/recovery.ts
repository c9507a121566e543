/** Finds where a subscription begins in its history, and what its client has missed. */
import { isLoss } from "../channel/history/open.ts";
import type { Step } from "../channel/history/positions.ts";
import type { Subscriber } from "../channel/history/subscriber.ts";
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

  /** `since` is when the client has asked, by `Clock.now()`. */
  async find(place: Place, request: SubscribeRequest, since: number): Promise<Beginning> {
    const gate = this.#gate, subscriber = gate.subscriberOf(place), { renewal } = place;
    const { recover = false, flag = 0 } = request;
    if (subscriber === undefined) {
      return {
        result: { was_recovering: recover },
        begin: () => gate.open(place, undefined),
      };
    }
    const from = recover ? renewal ?? fromOf(request) : { since };
    const opened = await gate.link.serving.channels.histories.open(place.audience, from).catch(hide);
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
