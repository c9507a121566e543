import { encodeMissed, encodePresence } from "../client_protocol.ts";
import type { Outbox } from "../connection/outbox.ts";
import type { ConnectionSink } from "../connection/sink.ts";
import type { Bytes } from "../lib/bytes.ts";
import type { Clock } from "../lib/clock.ts";
import type { Unsubscribe } from "../lib/events.ts";
import { type Job, PacedJobs } from "../lib/paced_jobs.ts";
import type { ChannelPresence } from "./audiences.ts";

/**
 * After sending this many presence frames, the node yields to the event loop before it serves more clients.
 */
const TURN_FRAMES = 10_000;
/**
 * After sending this many frames, a channel lets the other channels send. If channels took turns after each
 * watcher, a channel with one pending event would wait for a busy channel's whole backlog.
 */
const STEP_FRAMES = 1_000;
/**
 * How far a watcher may fall behind, in bytes of events. Clients can join and leave faster than a node can
 * notify all watchers. The lag is checked only once per this many bytes, so it can reach twice this limit.
 */
const LAG_BYTES_MAX = 8_388_608;
/** The memory that an event takes in addition to its frame. */
const EVENT_OVERHEAD_BYTES = 256;

/**
 * How many bytes of events may be in an outbox that is not quiet (see `Outbox.isQuiet`). Further events wait in their
 * feed. Otherwise, anybody who may join and leave a channel could get its slower watchers closed as slow consumers.
 */
const BUSY_BYTES_MAX = 4_096;

/** A position in the linked list of a channel's events. `event` is undefined at the end of the list. */
interface Position {
  /** The total size of all earlier events, in bytes. */
  readonly offset: number;
  /** `nodeOffset` is like `offset`, but counts the events of all channels. */
  event?: { readonly frame: Bytes; readonly next: Position; readonly nodeOffset: number };
}

/**
 * The events of one channel, as a linked list. The feed keeps only the end of the list, so an event can be
 * garbage collected once it has been sent to every watcher.
 */
interface Feed {
  readonly watchers: Map<ConnectionSink, Watcher>;
  /** The watchers without pending events. */
  readonly upToDate: Set<Watcher>;
  /** The watchers with pending events, in the order in which `#fanOut()` will serve them. */
  readonly behind: Set<Watcher>;
  /** Whether the feed has a `#fanOut()` job. With several jobs, it would get more than its share of each turn. */
  hasJob: boolean;
  readonly stop: Unsubscribe;
  end: Position;
}

interface Watcher {
  readonly feed: Feed;
  readonly client: Client;
  position: Position;
}

/** The state that all watchers of one client share. */
interface Client {
  readonly outbox: Outbox;
  /** The total size of the events in the outbox. */
  queuedBytes: number;
  /** The watchers that wait for room in the outbox, oldest first. Created on first use, to save memory. */
  paused?: Set<Watcher>;
  /** Whether the client has a `#resume()` job. */
  hasJob: boolean;
  /** Whether the client has skipped events, and has not been sent a `missed` frame yet. */
  hasSkipped: boolean;
}

/** Sends a frame to a client. Calls `done` when the frame has left the outbox or was dropped. */
type Send = (outbox: Outbox, frame: Bytes, done: () => void) => void;

/**
 * Sends `join` and `leave` events to SDK clients, spread over turns of the event loop. If a node with 3,000
 * members dies while 3,000 clients watch, there are nine million frames to send. Sending them in one turn
 * could block this node until its peers declare it down too.
 */
export class Feeds {
  readonly #jobs: PacedJobs;
  readonly #send: Send;
  /** By channel. */
  readonly #feeds = new Map<string, Feed>();
  readonly #clients = new WeakMap<Outbox, Client>();
  readonly #nodeLagBytesMax: number;
  /** The total size of all events so far, in bytes. */
  #nodeOffset = 0;

  /** `nodeLagBytesMax` limits the pending events of all channels together. `LAG_BYTES_MAX` is its minimum. */
  constructor(clock: Clock, send: Send, nodeLagBytesMax: number) {
    this.#jobs = new PacedJobs(clock, TURN_FRAMES);
    this.#send = send;
    this.#nodeLagBytesMax = Math.max(nodeLagBytesMax, LAG_BYTES_MAX);
  }

  /** Starts sending a channel's future events to a client. Idempotent. */
  add(name: string, presence: Pick<ChannelPresence, "watch">, outbox: Outbox): void {
    const feed: Feed = this.#feeds.get(name) ?? {
      watchers: new Map(),
      upToDate: new Set(),
      behind: new Set(),
      hasJob: false,
      stop: presence.watch((event, member) => this.#append(feed, encodePresence(name, event, member))),
      end: { offset: 0 },
    };
    if (feed.watchers.has(outbox.sink)) return;
    this.#feeds.set(name, feed);
    const client = this.#clients.get(outbox) ??
      { outbox, queuedBytes: 0, hasJob: false, hasSkipped: false };
    this.#clients.set(outbox, client);
    const watcher = { feed, client, position: feed.end };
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
    feed.behind.delete(watcher);
    watcher.client.paused?.delete(watcher);
    // An unfinished job may still refer to the watcher, whose position would keep all later events in memory.
    watcher.position = { offset: 0 };
    if (feed.watchers.size > 0) return;
    feed.stop();
    this.#feeds.delete(name);
  }

  /**
   * Sends the pending events of channel `name` to one client now, and returns their number. If they do not fit into
   * the outbox, sends a `missed` frame instead.
   */
  flush(name: string, sink: ConnectionSink): number {
    const watcher = this.#feeds.get(name)?.watchers.get(sink);
    if (watcher === undefined) return 0;
    const { outbox } = watcher.client;
    const bytesMax = Math.max(outbox.isQuiet ? outbox.options.outboxBytesMax * 3 / 4 : 0, BUSY_BYTES_MAX);
    if (lagOf(watcher) > bytesMax) skip(watcher);
    return this.#catchUp(watcher, () => true);
  }

  stop(): void {
    for (const { stop, behind, watchers } of this.#feeds.values()) {
      stop();
      behind.clear();
      for (const { client } of watchers.values()) client.paused?.clear();
    }
  }

  #append(feed: Feed, frame: Bytes): void {
    const bytes = frame.byteLength + EVENT_OVERHEAD_BYTES;
    const next = { offset: feed.end.offset + bytes };
    feed.end.event = { frame, next, nodeOffset: this.#nodeOffset };
    feed.end = next;
    this.#nodeOffset += bytes;
    if (next.offset % LAG_BYTES_MAX < bytes) this.#skipAhead(feed);
    if (this.#nodeOffset % this.#nodeLagBytesMax < bytes) {
      for (const each of this.#feeds.values()) this.#skipAhead(each);
    }
    if (feed.upToDate.size === 0) return;
    for (const watcher of feed.upToDate) feed.behind.add(watcher);
    feed.upToDate.clear();
    if (feed.hasJob) return;
    feed.hasJob = true;
    // Sends in a microtask, after the current membership change has finished. Sending can evict a slow
    // client, which would start another membership change.
    queueMicrotask(() => this.#jobs.run(this.#fanOut(feed)));
  }

  *#fanOut(feed: Feed): Job {
    let frames = 0;
    // The loop also visits the watchers that fall behind again while it runs.
    for (const watcher of feed.behind) {
      feed.behind.delete(watcher);
      frames += this.#serve(watcher);
      if (frames < STEP_FRAMES) continue;
      yield frames;
      frames = 0;
    }
    feed.hasJob = false;
    yield frames;
  }

  /** Serves the paused watchers of a client in turn, while its outbox has room. */
  *#resume(client: Client, paused: Set<Watcher>): Job {
    for (const watcher of paused) {
      if (!hasRoom(client)) break;
      paused.delete(watcher);
      yield this.#serve(watcher);
    }
    client.hasJob = false;
  }

  /** Sends a watcher its pending events, and pauses it if the outbox has no room. Returns the number of events sent. */
  #serve(watcher: Watcher): number {
    const { feed, client } = watcher;
    // Must come first, because sending can evict the client, which removes the watcher.
    feed.upToDate.add(watcher);
    const frames = this.#catchUp(watcher, hasRoom);
    if (watcher.position.event === undefined) return frames;
    feed.upToDate.delete(watcher);
    feed.behind.delete(watcher);
    (client.paused ??= new Set()).add(watcher);
    return frames;
  }

  /** Sends a watcher its pending events while `maySend` returns true. Returns their number. */
  #catchUp(watcher: Watcher, maySend: (client: Client) => boolean): number {
    const { client } = watcher;
    if (client.hasSkipped) {
      client.hasSkipped = false;
      this.#sendTo(client, encodeMissed());
    }
    let frames = 0;
    for (; watcher.position.event !== undefined && maySend(client); frames++) {
      const { frame, next } = watcher.position.event;
      watcher.position = next;
      this.#sendTo(client, frame);
    }
    return frames;
  }

  #sendTo(client: Client, frame: Bytes): void {
    const bytes = frame.byteLength + EVENT_OVERHEAD_BYTES;
    client.queuedBytes += bytes;
    this.#send(client.outbox, frame, () => {
      client.queuedBytes -= bytes;
      const { paused } = client;
      if (client.hasJob || paused === undefined || paused.size === 0) return;
      client.hasJob = true;
      // Resumes in a microtask, because the outbox is still updating its queues.
      queueMicrotask(() => this.#jobs.run(this.#resume(client, paused)));
    });
  }

  /** Drops the pending events of each watcher that is too far behind. */
  #skipAhead({ watchers }: Feed): void {
    for (const watcher of watchers.values()) {
      const nodeLag = this.#nodeOffset - (watcher.position.event?.nodeOffset ?? Infinity);
      if (lagOf(watcher) > LAG_BYTES_MAX || nodeLag > this.#nodeLagBytesMax) skip(watcher);
    }
  }
}

function hasRoom({ outbox, queuedBytes }: Client): boolean {
  return outbox.isQuiet || queuedBytes < BUSY_BYTES_MAX;
}

/** Returns the size of a watcher's pending events, in bytes. */
function lagOf({ feed, position }: Watcher): number {
  return feed.end.offset - position.offset;
}

/**
 * Drops a watcher's pending events. Also drops those of its client's paused watchers, because the `missed` frame
 * makes the client reload all its channels.
 */
function skip(watcher: Watcher): void {
  const { client } = watcher;
  for (const each of [watcher, ...client.paused ?? []]) each.position = each.feed.end;
  client.hasSkipped = true;
}
