import type { Outbox, SendOutcome } from "../connection/outbox.ts";
import { ByteBudget } from "../../lib/byte_budget.ts";
import type { Bytes } from "../../lib/bytes.ts";
import { Deque } from "../../lib/collections/deque.ts";
import type { Unsubscribe } from "../../lib/events.ts";
import { weightOf } from "./contract.ts";

/**
 * The outlet pauses once this many stream bytes are in the outbox, including the per-chunk overhead. This
 * limits how long a message to the same client waits behind stream data.
 */
const OUTLET_BYTES = 131_072;

/** A WebSocket message that belongs to a stream. */
export interface Item {
  readonly data: string | Bytes;
  readonly bytes: number;
  /**
   * True for an application message, false for a protocol frame. Application messages to SDK clients are
   * wrapped in an envelope.
   */
  readonly message: boolean;
  readonly done: (outcome: SendOutcome) => void;
}

/** Handles the frames that an SDK client sends about one stream. */
export interface ClientStream {
  credited(bytes: number, chunks: number): void;
  cancelled(reason: string): void;
  finished(): void;
}

/** The queue of one stream to one client. */
export class Feed {
  readonly items: Deque<Item> = new Deque();
  /** How many items are in the outbox. */
  inFlight = 0;

  get idle(): boolean {
    return this.items.size === 0 && this.inFlight === 0;
  }
}

/**
 * Feeds one connection's outbox with the data of all its streams. The streams take turns. The outbox only
 * holds a little of their data at a time, so messages to the client do not wait long, and the client does not
 * count as a slow consumer.
 */
export class Outlet {
  readonly outbox: Outbox;
  /** The memory budget shared by all streams to this connection. */
  readonly budget: ByteBudget;
  /** The open stream with `delivery: "chunks"`, if any. A connection can only have one at a time. */
  chunks: object | undefined = undefined;
  /** The streams with `delivery: "framed"`, keyed by the stream number that the SDK client sees. */
  readonly framed: Map<number, ClientStream> = new Map();
  /** The non-empty queues, in round-robin order. */
  readonly #ring = new Deque<Feed>();
  readonly #over: () => void;
  readonly #unsubscribe: Unsubscribe;
  #streams = 0;
  #inFlightBytes = 0;
  #pumping = false;

  /**
   * Creates the outlet of a connection, which must be open. `over()` is called when the connection closes, or
   * when all its streams have ended and their data have left the outbox. Until then, new streams to the
   * connection must use this outlet.
   */
  constructor(outbox: Outbox, bytesMax: number, over: () => void) {
    this.outbox = outbox;
    this.budget = new ByteBudget(bytesMax);
    this.#over = over;
    this.#unsubscribe = outbox.whenClosed(over);
  }

  /** Adds a stream. */
  enter(): void {
    this.#streams++;
  }

  /** Removes a stream. */
  leave(): void {
    this.#streams--;
    this.#endIfIdle();
  }

  push(feed: Feed, item: Item): void {
    feed.items.pushBack(item);
    if (feed.items.size === 1) this.#ring.pushBack(feed);
    this.#pump();
  }

  #pump(): void {
    // If an item is sent immediately, its callback calls `#pump()` from within the loop below.
    if (this.#pumping) return;
    this.#pumping = true;
    while (this.#inFlightBytes < OUTLET_BYTES && this.#ring.size > 0) {
      const feed = this.#ring.popFront() as Feed;
      const item = feed.items.popFront();
      if (item === undefined) continue;
      if (feed.items.size > 0) this.#ring.pushBack(feed);
      this.#send(feed, item);
    }
    this.#pumping = false;
    this.#endIfIdle();
  }

  #endIfIdle(): void {
    if (this.#pumping || this.#streams > 0 || this.#inFlightBytes > 0 || this.#ring.size > 0) return;
    this.#unsubscribe();
    this.#over();
  }

  #send(feed: Feed, { data, bytes, message, done }: Item): void {
    const weight = weightOf(bytes, 1);
    this.#inFlightBytes += weight;
    feed.inFlight++;
    const sent = (outcome: SendOutcome): void => {
      this.#inFlightBytes -= weight;
      feed.inFlight--;
      done(outcome);
      this.#pump();
    };
    // Stream data have no deadline. They bypass the outbox's size limit, because `OUTLET_BYTES` already
    // limits them.
    if (message) this.outbox.sendMessage(data, bytes, sent, Infinity, false);
    else this.outbox.send(data as Bytes, bytes, sent, Infinity, false);
  }
}
