import { encodePresence } from "../client_protocol.ts";
import type { Outbox } from "../connection/outbox.ts";
import type { ConnectionSink } from "../connection/sink.ts";
import type { Bytes } from "../lib/bytes.ts";
import type { Clock, Timer } from "../lib/clock.ts";
import type { Unsubscribe } from "../lib/events.ts";
import type { ChannelPresence } from "./audiences.ts";

/**
 * After sending this many presence frames, the node yields to the event loop before it serves more clients.
 */
const TURN_FRAMES = 10_000;

/** A position in the linked list of a channel's events. `event` is undefined at the end of the list. */
interface Position {
  event?: { readonly frame: Bytes; readonly next: Position };
}

/**
 * The events of one channel, as a linked list. The feed keeps only the end of the list, so an event can be
 * garbage collected once it has been sent to every watcher.
 */
interface Feed {
  readonly watchers: Map<ConnectionSink, Watcher>;
  /** The watchers that are not in `#behind`. They are sent each new event in a microtask. */
  readonly upToDate: Set<Watcher>;
  readonly stop: Unsubscribe;
  end: Position;
}

interface Watcher {
  readonly feed: Feed;
  readonly outbox: Outbox;
  position: Position;
}

/**
 * Sends `join` and `leave` events to SDK clients, spread over turns of the event loop. If a node with 3,000
 * members dies while 3,000 clients watch, there are nine million frames to send. Sending them in one turn
 * could block this node until its peers declare it down too.
 */
export class Feeds {
  readonly #clock: Clock;
  readonly #send: (outbox: Outbox, frame: Bytes) => void;
  /** By channel. */
  readonly #feeds = new Map<string, Feed>();
  /**
   * The watchers with unsent events, longest waiting first. They are served in a later turn of the event
   * loop.
   */
  readonly #behind = new Set<Watcher>();
  #framesInTurn = 0;
  #nextTurn: Timer | undefined;

  constructor(clock: Clock, send: (outbox: Outbox, frame: Bytes) => void) {
    this.#clock = clock;
    this.#send = send;
  }

  /** Starts sending a channel's future events to a client. Idempotent. */
  add(name: string, presence: ChannelPresence, outbox: Outbox): void {
    const feed: Feed = this.#feeds.get(name) ?? {
      watchers: new Map(),
      upToDate: new Set(),
      stop: presence.watch((event, member) => this.#append(feed, encodePresence(name, event, member))),
      end: {},
    };
    if (feed.watchers.has(outbox.sink)) return;
    this.#feeds.set(name, feed);
    const watcher = { feed, outbox, position: feed.end };
    feed.watchers.set(outbox.sink, watcher);
    feed.upToDate.add(watcher);
  }

  /** Stops sending a channel's events to a client, including those that are still unsent. */
  remove(name: string, sink: ConnectionSink): void {
    const watcher = this.#feeds.get(name)?.watchers.get(sink);
    if (watcher === undefined) return;
    const { feed } = watcher;
    feed.watchers.delete(sink);
    feed.upToDate.delete(watcher);
    this.#behind.delete(watcher);
    if (feed.watchers.size > 0) return;
    feed.stop();
    this.#feeds.delete(name);
  }

  /** Sends the pending events of channel `name` to one client now. */
  flush(name: string, sink: ConnectionSink): void {
    const watcher = this.#feeds.get(name)?.watchers.get(sink);
    if (watcher !== undefined) this.#catchUp(watcher);
  }

  stop(): void {
    for (const { stop } of this.#feeds.values()) stop();
    this.#nextTurn?.cancel();
  }

  #append(feed: Feed, frame: Bytes): void {
    const next = {};
    feed.end.event = { frame, next };
    feed.end = next;
    // Sends in a microtask, after the current membership change has finished. Sending can evict a slow
    // client, which would start another membership change.
    queueMicrotask(() => this.#fanOut(feed));
  }

  #fanOut(feed: Feed): void {
    for (const watcher of feed.upToDate) {
      if (this.#framesInTurn < TURN_FRAMES) this.#catchUp(watcher);
      else {
        feed.upToDate.delete(watcher);
        this.#behind.add(watcher);
      }
    }
  }

  #catchUp(watcher: Watcher): void {
    if (this.#behind.delete(watcher)) watcher.feed.upToDate.add(watcher);
    while (watcher.position.event !== undefined) {
      const { frame, next } = watcher.position.event;
      watcher.position = next;
      this.#framesInTurn++;
      this.#nextTurn ??= this.#clock.timer(0, () => this.#beginTurn());
      this.#send(watcher.outbox, frame);
    }
  }

  #beginTurn(): void {
    this.#nextTurn = undefined;
    this.#framesInTurn = 0;
    for (const watcher of this.#behind) {
      if (this.#framesInTurn >= TURN_FRAMES) return;
      this.#catchUp(watcher);
    }
  }
}
