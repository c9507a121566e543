import type { ClientMemory } from "../../connection/client_memory.ts";
import type { Outbox } from "../../connection/outbox.ts";
import type { ConnectionSink } from "../../connection/sink.ts";
import type { Unsubscribe } from "../../../lib/events.ts";
import { NameMap } from "../../../lib/collections/name_map.ts";
import { entered } from "../../../lib/load/ledger.ts";
import type { Job, Scheduler } from "../../../lib/load/scheduler.ts";
import { channelAudience, type ChannelPresence } from "../audiences.ts";
import { type ChannelFrames, type Frame, sizeOf } from "../../../protocol/contract.ts";
import { Encodings } from "../../../protocol/encodings.ts";
import type { StoredMember } from "../../../protocol/members.ts";
import type { PresenceEvent } from "../../../protocol/values.ts";

/** What a frame, and the write to a watcher's socket later in the turn, count for the scheduler. */
export const FRAME_STEPS = 2;
const WRITE_STEPS = 8;
/**
 * How far a watcher may fall behind, in bytes of events. Clients can join and leave faster than a node can
 * notify all watchers. The lag is checked only once per this many bytes, so it can reach twice this limit.
 */
const LAG_BYTES_MAX = 8_388_608;
/** The memory that an event takes in addition to its frame. */
const EVENT_OVERHEAD_BYTES = 256;
/** About what the frame of an event takes in addition to its texts. */
const FRAME_OVERHEAD_BYTES = 110;
/**
 * Events may fill a quarter of an outbox, and a quarter of the memory for all outboxes. Further events wait in their
 * feed. Otherwise, anybody who may join and leave a channel could get its slower watchers closed as slow consumers.
 */
const SHARE = 1 / 4;
/** An outbox always takes this many bytes of events, so that other messages cannot starve them. */
const OWN_BYTES = 4_096;

/** A position in the linked list of a channel's events. `event` is undefined at the end of the list. */
interface Position {
  /** The total size of all earlier events, in bytes. */
  readonly offset: number;
  event?: Event;
}

interface Event {
  readonly kind: PresenceEvent;
  readonly member: StoredMember;
  readonly frames: Encodings<Frame>;
  readonly next: Position;
}

/**
 * The events of one channel, as a linked list. The feed keeps only the end of the list, so an event can be
 * garbage collected once it has been sent to every watcher.
 */
interface Feed {
  readonly channel: string;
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
  readonly frames: ChannelFrames;
  /** The total size of the events in the outbox. */
  queuedBytes: number;
  /** The watchers that wait for room in the outbox, oldest first. Created on first use, to save memory. */
  paused?: Set<Watcher>;
  /** Whether the client has missed events, and has not been sent a `missed` frame yet. */
  hasMissed: boolean;
}

type Memory = Pick<ClientMemory, "used" | "bytesMax">;

/**
 * Sends presence events to clients, spread over turns of the event loop. If a node with 3,000
 * members dies while 3,000 clients watch, there are nine million frames to send. Sending them in one turn
 * could block this node until its peers declare it down too.
 */
export class Feeds {
  readonly #scheduler: Scheduler;
  readonly #memory: Memory;
  /** By `keyOf()`. */
  readonly #feeds = new NameMap<Feed>();
  readonly #clients = new WeakMap<Outbox, Client>();
  /** The clients with paused watchers whose outbox may have room again. */
  readonly #resuming = new Set<Client>();
  #hasResumeJob = false;
  /** Limits the pending events of all channels together. Checked like `LAG_BYTES_MAX`, so they can reach twice this. */
  readonly bytesMax: number;
  /** The total size of all events so far, in bytes. */
  #nodeOffset = 0;

  /** `memory` is the budget for the messages in all outboxes. `bytesMax` limits the pending events of all channels. */
  constructor(scheduler: Scheduler, memory: Memory, bytesMax: number) {
    this.#scheduler = scheduler;
    this.#memory = memory;
    this.bytesMax = Math.max(bytesMax, LAG_BYTES_MAX);
    entered("presence", this);
  }

  /** The size of the pending events of all channels, in bytes. */
  get used(): number {
    return this.#feeds.values().reduce((sum, feed) => sum + backlogOf(feed), 0);
  }

  /** Starts sending a channel's future events to a client. Idempotent. Does nothing if its protocol has no such events. */
  add(name: string, presence: Pick<ChannelPresence, "watch">, outbox: Outbox): void {
    const frames = outbox.protocol.channels;
    if (frames === undefined) return;
    const key = keyOf(name, outbox.sink);
    const feed: Feed = this.#feeds.get(key) ?? {
      channel: name,
      watchers: new Map(),
      upToDate: new Set(),
      behind: new Set(),
      hasJob: false,
      stop: presence.watch((kind, member) => this.#append(feed, kind, member), frames.isPerConnection),
      end: { offset: 0 },
    };
    if (feed.watchers.has(outbox.sink)) return;
    this.#feeds.set(key, feed);
    const client = this.#clients.get(outbox) ?? { outbox, frames, queuedBytes: 0, hasMissed: false };
    this.#clients.set(outbox, client);
    const watcher = { feed, client, position: feed.end };
    feed.watchers.set(outbox.sink, watcher);
    feed.upToDate.add(watcher);
  }

  /** Stops sending a channel's events to a client, including those that are still unsent. */
  remove(name: string, sink: ConnectionSink): void {
    const watcher = this.#feeds.get(keyOf(name, sink))?.watchers.get(sink);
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
    this.#feeds.delete(keyOf(name, sink));
  }

  /**
   * Must be called before a client gets the member list of channel `name`. Sends the channel's pending events now,
   * and returns their number. If they do not fit into the outbox, sends a `skipped` frame instead.
   */
  flush(name: string, sink: ConnectionSink): number {
    const watcher = this.#feeds.get(keyOf(name, sink))?.watchers.get(sink);
    if (watcher === undefined) return 0;
    const { feed, client } = watcher;
    const bytesMax = Math.max(this.#hasMemory ? client.outbox.options.outboxBytesMax : 0, OWN_BYTES);
    if (lagOf(watcher) > Math.max(bytesMax - client.queuedBytes, 0)) {
      watcher.position = feed.end;
      if (client.frames.skipped !== undefined) this.#sendTo(client, client.frames.skipped(name));
    }
    return this.#catchUp(watcher, () => true);
  }

  stop(): void {
    for (const { stop, behind, watchers } of this.#feeds.values()) {
      stop();
      behind.clear();
      for (const { client } of watchers.values()) client.paused?.clear();
    }
  }

  #append(feed: Feed, kind: PresenceEvent, member: StoredMember): void {
    const bytes = bytesOf(feed.channel, member);
    const next = { offset: feed.end.offset + bytes };
    feed.end.event = { kind, member, frames: new Encodings(), next };
    feed.end = next;
    this.#nodeOffset += bytes;
    if (next.offset % LAG_BYTES_MAX < bytes) {
      for (const watcher of feed.watchers.values()) {
        if (lagOf(watcher) > LAG_BYTES_MAX) dropEvents(watcher.client, [watcher]);
      }
    }
    if (this.#nodeOffset % this.bytesMax < bytes) this.#limitNodeLag();
    if (feed.upToDate.size === 0) return;
    for (const watcher of feed.upToDate) feed.behind.add(watcher);
    feed.upToDate.clear();
    if (feed.hasJob) return;
    feed.hasJob = true;
    // Sends in a microtask, after the current membership change has finished. A sink may unregister its
    // connection in `send()`, which would start another membership change.
    queueMicrotask(() => this.#scheduler.run("delivery", this.#fanOut(feed)));
  }

  *#fanOut(feed: Feed): Job {
    // The loop also visits the watchers that fall behind again while it runs.
    for (const watcher of feed.behind) {
      feed.behind.delete(watcher);
      yield this.#serve(watcher);
    }
    feed.hasJob = false;
  }

  /**
   * Serves the paused watchers of each resuming client, while its outbox has room. All clients share this job.
   * With one job each, they would leave the channels' jobs almost no share of a turn.
   */
  *#resume(): Job {
    for (const client of this.#resuming) {
      this.#resuming.delete(client);
      for (const watcher of client.paused ?? []) {
        if (!this.#hasRoom(client)) break;
        client.paused?.delete(watcher);
        yield this.#serve(watcher);
      }
    }
    this.#hasResumeJob = false;
  }

  /** Sends a watcher its pending events, and pauses it if the outbox has no room. Returns the steps. */
  #serve(watcher: Watcher): number {
    const { feed, client } = watcher;
    // Must come first, because a sink may unregister its connection in `send()`, which removes the watcher.
    feed.upToDate.add(watcher);
    const steps = WRITE_STEPS + FRAME_STEPS * this.#catchUp(watcher, () => this.#hasRoom(client));
    if (watcher.position.event === undefined) return steps;
    feed.upToDate.delete(watcher);
    feed.behind.delete(watcher);
    (client.paused ??= new Set()).add(watcher);
    return steps;
  }

  /** Sends a watcher its pending events while `maySend` returns true. Returns their number. */
  #catchUp(watcher: Watcher, maySend: () => boolean): number {
    const { client } = watcher;
    if (client.hasMissed) {
      client.hasMissed = false;
      if (client.frames.missed !== undefined) this.#sendTo(client, client.frames.missed);
    }
    const audience = channelAudience(watcher.feed.channel);
    if (client.outbox.protocol.gate?.isOpen(audience) === false) {
      watcher.position = watcher.feed.end;
    }
    let frames = 0;
    for (; watcher.position.event !== undefined && maySend(); frames++) {
      const { kind, member, frames: known, next } = watcher.position.event, { presence } = client.frames;
      watcher.position = next;
      if (kind === "update" && !client.frames.tellsUpdates) continue;
      this.#sendTo(
        client,
        known.get(presence) ?? known.set(presence, presence(watcher.feed.channel, kind, member)),
        audience,
      );
    }
    return frames;
  }

  #sendTo(client: Client, frame: Frame, audience?: string): void {
    const size = sizeOf(frame), bytes = size + EVENT_OVERHEAD_BYTES;
    client.queuedBytes += bytes;
    const done = (): void => {
      client.queuedBytes -= bytes;
      if (client.paused === undefined || client.paused.size === 0) return;
      this.#resuming.add(client);
      if (this.#hasResumeJob) return;
      this.#hasResumeJob = true;
      // Resumes in a microtask, because the outbox is still updating its queues.
      queueMicrotask(() => this.#scheduler.run("delivery", this.#resume()));
    };
    // Bypasses the outbox's own limit, at which an event would close the connection.
    client.outbox.send(frame, size, done, Infinity, false, audience);
  }

  #hasRoom({ outbox, queuedBytes }: Client): boolean {
    if (queuedBytes < OWN_BYTES) return true;
    // If events took more than `sinkBytesMax`, later messages would wait in the outbox's queue and could time out.
    const { outboxBytesMax, sinkBytesMax } = outbox.options;
    return this.#hasMemory && outbox.queuedBytes < Math.min(outboxBytesMax * SHARE, sinkBytesMax);
  }

  get #hasMemory(): boolean {
    return this.#memory.used < this.#memory.bytesMax * SHARE;
  }

  /** Drops the events of the clients that are furthest behind, until the rest fits into `bytesMax`. */
  #limitNodeLag(): void {
    const feeds = this.#feeds.values();
    const fits = (): boolean => this.used <= this.bytesMax;
    if (fits()) return;
    const watchers = feeds.flatMap((feed) => [...feed.watchers.values()].filter((each) => lagOf(each) > 0));
    // Ranks clients by their total lag. Otherwise, a client with many small backlogs would keep them, while others
    // lose theirs.
    const byClient = Map.groupBy(watchers, ({ client }) => client);
    for (let lagBytesMax = 2 * LAG_BYTES_MAX; !fits(); lagBytesMax /= 2) {
      for (const [client, own] of byClient) {
        if (own.reduce((sum, each) => sum + lagOf(each), 0) > lagBytesMax) dropEvents(client, own);
      }
    }
  }
}

/** A channel has one feed for the events of people, and one for those of connections. */
function keyOf(channel: string, sink: ConnectionSink): string {
  return (sink.protocol?.channels?.isPerConnection === true ? "c" : "p") + channel;
}

/** Estimates the size of an event, which is only encoded when a watcher takes it. */
function bytesOf(
  channel: string,
  { connectionId, userId, nodeId, info, state = "", states = [] }: StoredMember,
): number {
  const texts = sizeOf(channel + connectionId + (userId ?? "") + nodeId) + sizeOf(info) +
    sizeOf(state + states.join());
  return texts + FRAME_OVERHEAD_BYTES + EVENT_OVERHEAD_BYTES;
}

/** Returns the size of the events that a feed keeps in memory, in bytes. */
function backlogOf({ watchers }: Feed): number {
  let bytes = 0;
  for (const watcher of watchers.values()) bytes = Math.max(bytes, lagOf(watcher));
  return bytes;
}

/** Returns the size of a watcher's pending events, in bytes. */
function lagOf({ feed, position }: Watcher): number {
  return feed.end.offset - position.offset;
}

/**
 * Drops the pending events of some of a client's watchers. Also drops those of its paused watchers, because the
 * `missed` frame makes the client reload all its channels.
 */
function dropEvents(client: Client, watchers: readonly Watcher[]): void {
  for (const each of [...watchers, ...client.paused ?? []]) each.position = each.feed.end;
  client.hasMissed = true;
}
