import { type Bytes, compactBytes } from "../../lib/bytes.ts";
import type { Clock } from "../../lib/clock.ts";
import { CLOSE } from "../../lib/net/close_codes.ts";
import { Deque } from "../../lib/collections/deque.ts";
import { OrderedNameMap } from "../../lib/collections/name_map.ts";
import type { Unsubscribe } from "../../lib/events.ts";
import { nextMoment } from "../../lib/moment.ts";
import {
  type ChannelFrames,
  type ClientProtocol,
  type Frame,
  type SizedFrame,
  sizeOf,
  withoutPublications,
} from "../../protocol/contract.ts";
import { PLAIN } from "../../protocol/plain/protocol.ts";
import { ChannelBacklog } from "./channel_backlog.ts";
import { type ClientMemory, type Consumer, type Shedder, SLOW_MS } from "./client_memory.ts";
import { type Entry, entryOf, MESSAGE_OVERHEAD_BYTES, type SendOutcome } from "./entry.ts";
import { Fill, type Pace } from "./fill.ts";
import type { ConnectionSink } from "./sink.ts";

export type { SendOutcome };

/**
 * What happens to a new message when the client reads too slowly and its queue is full:
 * - `close`: the socket is closed with 4008, and all queued messages end with the outcome `closed`.
 * - `drop`: the new message ends with the outcome `backpressure`. Messages in the queue are still sent.
 * - `wait`: like `drop`, but the sender sends the message again when `whenWritable()` calls its listener.
 */
export type SlowConsumerPolicy = "close" | "drop" | "wait";

/** An `offered` reply leaves in one write with the publications of its time, among them usually the one that it confirms. */
export type ReplyPace = Pace | "offered";

export interface OutboxOptions {
  /**
   * The maximum number of bytes queued for one client, including those in the socket's buffer. Default 1 MiB.
   * One burst of up to 16 MiB does not count: see `Outbox.full`.
   */
  readonly outboxBytesMax: number;
  /**
   * The outbox fills the socket's buffer up to this many bytes. Further messages wait in the outbox, where
   * they can expire. Default 256 KiB.
   */
  readonly sinkBytesMax: number;
  /** The policy for new messages when the client reads too slowly. Default `close`. */
  readonly slowConsumer: SlowConsumerPolicy;
}

export const OUTBOX_DEFAULTS: OutboxOptions = {
  outboxBytesMax: 1_048_576,
  sinkBytesMax: 262_144,
  slowConsumer: "close",
};

/**
 * The memory overhead of a queued message, in bytes. Includes the objects that are allocated to send the
 * message and to report its outcome.
 */
export const MESSAGE_MEMORY_BYTES = 1_024;

/** How long a reply waits behind a burst of publications before they give way, in ms. Half of the SDK's default timeout. */
const REPLY_PATIENCE_MS = 5_000;

/** An empty queue. Every outbox uses it until one of its messages has to wait. */
const NOTHING_QUEUED = new Deque<Entry>();

/** Totals of all outboxes that share this object. */
export interface OutboxCounters {
  /** How many messages and bytes the outboxes have handed to sockets. */
  messagesOut: number;
  bytesOut: number;
  /** How many bytes the outboxes have accepted and not yet passed to the kernel. */
  queuedBytes: number;
  /**
   * How many clients were disconnected for reading too slowly, either with the close code 4008 or by
   * terminating the socket.
   */
  slowConsumers: number;
}

/** The messages that wait until the client's rights are known. */
interface Hold {
  holders: number;
  waiting: Entry[];
}

/**
 * Sends messages to one client of this node in order, limits how many bytes may wait, and reports the outcome
 * of each message.
 *
 * A message is `delivered` when its last byte has left the socket's buffer. The outbox counts all bytes that
 * it has handed to the socket. Of these, only the last `bufferedBytes` bytes are still in the buffer. If a
 * socket includes framing in `bufferedBytes`, messages are reported as `delivered` a little late, but never
 * too early.
 */
export class Outbox implements Consumer, Shedder {
  readonly options: OutboxOptions;
  readonly sink: ConnectionSink;
  /** The number of unanswered requests to or from the client. A draining node waits for their replies. */
  openRequests = 0;
  /** How many of these are calls of `cluster.request()`. After a move, later messages of their callers wait for them. */
  openQuestions = 0;
  /** The moment at which the client began to sign in, also on an earlier node. An earlier close does not concern it. */
  signedInAt: number;
  readonly #clock: Pick<Clock, "now" | "timer">;
  readonly #counters: OutboxCounters;
  readonly #memory: ClientMemory;
  /** Messages with bytes in the socket's buffer, oldest first. */
  #handed = NOTHING_QUEUED;
  /** Messages not yet handed to the socket, oldest first. */
  #queue = NOTHING_QUEUED;
  #hold: Hold | undefined = undefined;
  #isAddressedOnly: boolean;
  #handedBytes = 0;
  /** The value of `#handedBytes` after the last offered message. 0 if its bytes are counted or gone. */
  #offeredEnd = 0;
  #queuedBytes = 0;
  /** How many of `#queuedBytes` belong to entries with a `channel`. */
  #publicationBytes = 0;
  #backlog: ChannelBacklog | undefined = undefined;
  /** The latest frame that tells of dropped publications, by channel, until it is delivered. */
  #notices: OrderedNameMap<Entry> | undefined = undefined;
  /**
   * `#heldBytes` is the memory that the queued messages use now. `#totalHeldBytes` is the total for all
   * messages ever queued.
   */
  #heldBytes = 0;
  #totalHeldBytes = 0;
  /**
   * The threshold for the next progress report to `#memory`, or 0 if `#memory` expects no report. The report
   * is due when the total of freed bytes (`#totalHeldBytes - #heldBytes`) reaches this value.
   */
  #roundEnd = 0;
  #ownFill: Fill | undefined = undefined;
  #writableListeners: (() => void)[] | undefined = undefined;
  #closeListeners: Set<() => void> | undefined = undefined;
  /** `finished`: the outbox accepts no more messages, but has not closed the socket. */
  #state: "open" | "finished" | "closing" | "closed" = "open";

  constructor(
    sink: ConnectionSink,
    clock: Pick<Clock, "now" | "timer">,
    options: OutboxOptions,
    counters: OutboxCounters,
    memory: ClientMemory,
  ) {
    this.sink = sink;
    this.signedInAt = sink.signedInAt ?? nextMoment(clock);
    this.#isAddressedOnly = sink.takes !== undefined;
    this.options = options;
    this.#clock = clock;
    this.#counters = counters;
    this.#memory = memory;
  }

  /** What the client understands. May change when the client names its capabilities. */
  get protocol(): ClientProtocol {
    const protocol = this.sink.protocol ?? PLAIN;
    return this.#isAddressedOnly ? withoutPublications(protocol) : protocol;
  }

  /** Keeps publications from a client that could not tell them from the messages that are addressed to it. */
  addressedOnly(): void {
    if (this.protocol === PLAIN) this.#isAddressedOnly = true;
  }

  /**
   * Lets no further message leave until the returned function is called once. They count like any that wait. If the
   * outbox ends first, they are lost.
   */
  hold(): () => void {
    if (!this.open) return ignore;
    const hold = this.#hold ??= { holders: 0, waiting: [] };
    hold.holders++;
    return () => {
      hold.holders--;
      if (hold.holders > 0 || this.#hold !== hold) return;
      this.#hold = undefined;
      this.#makeQueues();
      for (const entry of hold.waiting) this.#queue.pushBack(entry);
      this.#pump(this.options.sinkBytesMax);
      this.#tellIfWritable();
    };
  }

  get isHeld(): boolean {
    return this.#hold !== undefined;
  }

  /** Drops the held messages that were sent for `audience`. */
  discard(audience: string): void {
    const hold = this.#hold;
    if (hold === undefined) return;
    const dropped = hold.waiting.filter((each) => each.audience === audience);
    hold.waiting = hold.waiting.filter((each) => each.audience !== audience);
    for (const entry of dropped) this.#settle(entry, "closed");
  }

  #loseHeld(): void {
    const waiting = this.#hold?.waiting ?? [];
    this.#hold = undefined;
    for (const entry of waiting) this.#settle(entry, "closed");
  }

  /** Created on first use, to save memory. */
  get #fill(): Fill {
    return this.#ownFill ??= new Fill(this, this.#clock, this.#memory);
  }

  /** How many bytes this outbox has accepted and not yet passed to the kernel. */
  get queuedBytes(): number {
    return this.#queuedBytes;
  }

  /**
   * `queuedBytes` without the publications that give way. Whatever waits for room must go by this number, or a flood in
   * one channel would keep it waiting for ever.
   */
  get essentialBytes(): number {
    return this.#queuedBytes - this.#publicationBytes;
  }

  get isFlooded(): boolean {
    return this.#publicationBytes > this.essentialBytes;
  }

  /** How many bytes have left the socket's buffer since this outbox was created. */
  get leftBytes(): number {
    return this.#handedBytes - Math.min(this.#bufferedBytes, this.#handedBytes);
  }

  /** Whether this outbox still accepts messages. Also true while the queue is full. */
  get open(): boolean {
    return this.#state === "open";
  }

  /** Whether the client is expected to close the socket: see `finish()`. */
  get departing(): boolean {
    return this.#state === "finished";
  }

  /**
   * Whether the outbox has no room for another message, because `outboxBytesMax` bytes are queued: see `Fill`.
   */
  get full(): boolean {
    return this.#fill.isFull;
  }

  /**
   * Sends `data`, which has `bytes` bytes (as UTF-8, if it is a string). Calls `done` exactly once, possibly
   * before this method returns. Do not change `data` before `done` is called. A message that still waits in
   * the outbox after `remainingMs` ends with the outcome `timeout`.
   *
   * With `bounded: false` the message is accepted even when the queue is full, and does not count towards
   * `full`. The caller must then limit how many bytes it sends. For `audience`, see `discard()`.
   */
  send(
    data: string | Bytes,
    bytes: number,
    done: (outcome: SendOutcome) => void,
    remainingMs: number = Infinity,
    bounded = true,
    audience?: string,
  ): void {
    if (this.#state !== "open") return done("closed");
    // With the policy `wait`, the sender retries a refused message, so the message needs no burst.
    const pace = this.options.slowConsumer === "wait" ? "single" : "burst";
    this.#accept(data, bytes, done, remainingMs, bounded, pace, false, audience);
  }

  /**
   * Like `send()`, for a message that has no deadline and is never retried, such as a publication. With
   * `mayUseReserve`, the message may use the node's memory reserve even if this client does not keep up.
   */
  sendOnce(
    data: string | Bytes,
    bytes: number,
    done: (outcome: SendOutcome) => void,
    pace: Pace = "burst",
    mayUseReserve = false,
    audience?: string,
  ): void {
    if (this.#state !== "open") return done("closed");
    this.#accept(data, bytes, done, Infinity, true, pace, mayUseReserve, audience);
  }

  /**
   * Like `sendOnce()`, for a publication in a channel. If the client can be told of a gap, its slowness never closes
   * it. The waiting publications of its busiest channels give way instead, and end with `backpressure`.
   */
  publish(
    { frame, bytes }: SizedFrame,
    done: (outcome: SendOutcome) => void,
    pace: Pace,
    mayUseReserve: boolean,
    audience: string,
    channel: string,
  ): void {
    if (!this.#canTellOf(channel)) return this.sendOnce(frame, bytes, done, pace, mayUseReserve, audience);
    if (this.open && this.#backlog?.admits(pace) === false) this.shed();
    const fits = this.open && this.#makeRoomFor(bytes, mayUseReserve);
    if (!this.open) return done("closed");
    if (fits) return this.#add(entryOf(frame, bytes, 0, done, audience, channel), pace);
    this.#tellOfGap(channel);
    done("backpressure");
  }

  /** An SDK without `dropped` passes `missed` on only to the channels to which it has subscribed by itself. */
  #canTellOf(channel: string): boolean {
    const frames = this.protocol.channels;
    return frames?.dropped !== undefined ||
      (frames?.missed !== undefined && this.sink.hasAskedFor?.(channel) === true);
  }

  /** Drops the waiting publications of the busiest channels, and tells the client. */
  shed(): void {
    const busiest = (this.#backlog as ChannelBacklog).busiest();
    const stays = (entry: Entry): boolean => {
      if (entry.channel === undefined || !busiest.has(entry.channel)) return true;
      // Otherwise, a client that reads nothing would seem to make progress.
      this.#totalHeldBytes -= entry.bytes + MESSAGE_MEMORY_BYTES;
      this.#settle(entry, "backpressure");
      return false;
    };
    for (let left = this.#queue.size; left > 0; left--) {
      const entry = this.#queue.popFront() as Entry;
      if (stays(entry)) this.#queue.pushBack(entry);
    }
    if (this.#hold !== undefined) this.#hold.waiting = this.#hold.waiting.filter(stays);
    if (this.#roundEnd > 0) this.#tellMemory();
    for (const [channel] of busiest) this.#tellOfGap(channel);
  }

  /** A notice that still waits also covers this gap, because the client reloads only when it gets the notice. */
  #tellOfGap(channel: string): void {
    const { dropped, missed } = this.protocol.channels as ChannelFrames;
    const notices = this.#notices ??= new OrderedNameMap(), key = dropped === undefined ? "" : channel;
    if (!this.open || notices.get(key)?.isWaiting === true) return;
    const frame = dropped?.(channel) ?? missed as Frame;
    const entry: Entry = entryOf(
      frame,
      sizeOf(frame),
      0,
      () => notices.get(key) === entry && notices.delete(key),
    );
    notices.set(key, entry);
    this.#add(entry, "single");
  }

  /**
   * The short way for a message that needs no outcome. Returns false, and does nothing, unless the client keeps up.
   * Never calls back. The message is only counted as queued if the kernel does not take the socket's next write.
   */
  offer(data: string | Bytes, bytes: number): boolean {
    const memory = this.#memory;
    if (this.#state !== "open" || this.#heldBytes > 0 || memory.used * 2 > memory.bytesMax) return false;
    if (this.#hold !== undefined || this.sink.offer?.(data, bytes) !== true) return false;
    this.#makeQueues();
    this.#counters.messagesOut++;
    this.#counters.bytesOut += bytes;
    this.#offeredEnd = this.#handedBytes += bytes;
    return true;
  }

  /** Counts the offered bytes that are still in the socket's buffer, as one message. */
  #countOffered(bufferedBytes: number): void {
    const end = this.#offeredEnd, bytes = Math.min(end - this.#handedBytes + bufferedBytes, end);
    this.#offeredEnd = 0;
    if (bytes <= 0 || bufferedBytes === Infinity || this.#state === "closed") return;
    this.#count(bytes, bytes, "burst");
    this.#handed.pushFront({ ...entryOf("", bytes, bytes, ignore), end });
  }

  #count(bytes: number, weight: number, pace: Pace): void {
    const heldBytes = bytes + MESSAGE_MEMORY_BYTES;
    this.#memory.add(heldBytes);
    this.#queuedBytes += bytes;
    this.#counters.queuedBytes += bytes;
    this.#heldBytes += heldBytes;
    this.#totalHeldBytes += heldBytes;
    if (this.#roundEnd === 0 && this.#heldBytes > this.#memory.sparedBytes) this.#tellMemory();
    if (weight > 0) this.#fill.add(weight, pace);
  }

  #accept(
    data: string | Bytes,
    bytes: number,
    done: Entry["done"],
    remainingMs: number,
    bounded: boolean,
    pace: Pace = "single",
    mayUseReserve = false,
    audience?: string,
    patienceMs: number = remainingMs / 2,
  ): void {
    const state = this.#state;
    if (bounded && !this.#fill.admits(pace)) return this.#refuse(done);
    if (bounded && !this.#makeRoomFor(bytes, mayUseReserve)) return done("backpressure");
    // `makeRoom()` evicts slow consumers, so it may have closed this outbox.
    if (this.#state !== state) return done("closed");
    const weight = bounded ? bytes + MESSAGE_OVERHEAD_BYTES : 0;
    this.#add(entryOf(data, bytes, weight, done, audience), pace, remainingMs, patienceMs);
  }

  #makeRoomFor(bytes: number, mayUseReserve: boolean): boolean {
    const keepsUp = this.#heldBytes < this.options.sinkBytesMax;
    return this.#memory.makeRoom(bytes + MESSAGE_MEMORY_BYTES, keepsUp || mayUseReserve);
  }

  #add(entry: Entry, pace: Pace, remainingMs: number = Infinity, patienceMs: number = Infinity): void {
    const { data, bytes, channel } = entry;
    this.#count(bytes, entry.weight, pace);
    if (channel !== undefined) this.#publicationBytes += bytes;
    // Reads `bufferedBytes` only when necessary: on Deno, the read accounts for a tenth of the delivery time.
    const room = this.#handed.size === 0 || this.#fitsSocket(entry, this.options.sinkBytesMax);
    // After `finish()`, the message goes straight to the socket even if the socket's buffer is full. The
    // outbox is about to close, and `close()` would drop a queued message.
    if ((room || this.departing) && this.#queue.size === 0 && this.#hold === undefined) {
      return this.#hand(entry);
    }
    entry.expiresAt = this.#clock.now() + remainingMs;
    if (typeof data !== "string") entry.data = compactBytes(data);
    entry.isWaiting = true;
    if (channel !== undefined) {
      (this.#backlog ??= new ChannelBacklog(this, this.#clock, this.#memory)).add(channel, bytes, pace);
    } else if (patienceMs < Infinity && this.#backlog?.isLong === true) {
      entry.patience = this.#clock.timer(patienceMs, () => this.#backlog?.isLong && this.shed());
    }
    if (this.#hold !== undefined) return void this.#hold.waiting.push(entry);
    this.#makeQueues();
    this.#queue.pushBack(entry);
  }

  /** Must be called when a message leaves the queue or the hold. */
  #endWait(entry: Entry): void {
    entry.isWaiting = false;
    entry.patience?.cancel();
    if (entry.channel !== undefined) this.#backlog?.remove(entry.channel, entry.bytes);
  }

  /**
   * Sends the reply to a request of an SDK client. Also works after `finish()`, because the client then still
   * waits for its last replies. Returns false if the reply is refused because of backpressure. The caller
   * must then pass a short reply to `queueReply()`.
   */
  sendReply(frame: Frame, pace: ReplyPace = "burst"): boolean {
    if (pace === "offered") return this.offer(frame, sizeOf(frame)) || this.sendReply(frame);
    let isRefused = false;
    const done = (outcome: SendOutcome): void => void (isRefused = outcome === "backpressure");
    if (this.#takesReplies) {
      this.#accept(frame, sizeOf(frame), done, Infinity, true, pace, false, undefined, REPLY_PATIENCE_MS);
    }
    return !isRefused;
  }

  /**
   * Queues a short reply even if the outbox is full. The reply counts towards the memory budget, so a client
   * that keeps asking without reading gets evicted. Resolves when the reply is delivered or lost. The caller
   * must limit how many replies wait.
   */
  queueReply(frame: Frame): Promise<void> {
    const bytes = sizeOf(frame);
    this.#memory.makeRoom(bytes + MESSAGE_MEMORY_BYTES);
    if (!this.#takesReplies) return Promise.resolve();
    return new Promise((resolve) => this.#accept(frame, bytes, () => resolve(), Infinity, false));
  }

  get #takesReplies(): boolean {
    return this.open || this.departing;
  }

  /** Sends a frame behind all queued messages, even if the queue is full. The caller must limit how many it sends. */
  sendFrame(frame: Frame): void {
    this.send(frame, sizeOf(frame), ignore, Infinity, false);
  }

  /** Like `send()`, for a message of the application, which the client's protocol encodes. */
  sendMessage(
    data: string | Bytes,
    bytes: number,
    done: (outcome: SendOutcome) => void,
    remainingMs?: number,
    bounded?: boolean,
  ): void {
    const frame = this.protocol.message(data);
    this.send(frame, frame === data ? bytes : sizeOf(frame), done, remainingMs, bounded);
  }

  /**
   * Calls `listener` once: when the queue is at most half full, or when this outbox accepts no more messages.
   */
  whenWritable(listener: () => void): void {
    if (this.#state !== "open") return listener();
    (this.#writableListeners ??= []).push(listener);
    // If this queue has room, then the caller is blocked by the memory limit that all clients share. No event
    // fires when shared memory is freed, so retry after `SLOW_MS`. By then, slow consumers can be evicted.
    if (this.#fill.isHalfEmpty) this.#clock.timer(SLOW_MS, () => this.#tellIfWritable());
  }

  /** Calls `listener` once, when `open` becomes false. If `open` is already false, calls `listener` now. */
  whenClosed(listener: () => void): Unsubscribe {
    if (this.#state !== "open") {
      listener();
      return () => {};
    }
    const listeners = this.#closeListeners ??= new Set();
    listeners.add(listener);
    return () => void listeners.delete(listener);
  }

  /**
   * Hands all queued messages to the socket and closes the socket. Accepts no new messages. Also calls `close()`
   * of a socket that has closed already, so that the socket drops the client's messages that still wait.
   */
  close(code: number, reason: string): void {
    this.finish();
    if (this.#state === "finished") this.#state = "closing";
    closeSink(this.sink, code, reason);
  }

  /**
   * Hands all queued messages to the socket and accepts no new ones. The client is expected to close the
   * socket.
   */
  finish(): void {
    if (this.#state !== "open") return;
    this.#state = "finished";
    this.#loseHeld();
    this.#pump(Infinity);
    this.#tellClosed();
  }

  /**
   * Stops accepting messages. Queued messages that were not handed to the socket yet end with the outcome
   * `closed`. Does not close the socket.
   */
  retire(): void {
    if (this.#state !== "open") return;
    // Messages in the socket's buffer may still be sent. They get their outcome when the buffer drains or the
    // socket closes.
    this.#state = "closing";
    this.#lose(this.#queue);
    this.#loseHeld();
    this.#tellClosed();
  }

  /**
   * Must be called when the socket has closed. All messages that have no outcome yet end with `closed`.
   * Idempotent.
   */
  closed(): void {
    if (this.#state === "closed") return;
    this.#state = "closed";
    this.sink.onDrain = undefined;
    this.#lose(this.#handed);
    this.#lose(this.#queue);
    this.#loseHeld();
    this.#tellClosed();
  }

  /** Frees memory by terminating the connection. There is no other way to release the socket's buffer. */
  makeRoom(): void {
    if (this.open) this.#counters.slowConsumers++;
    const { sink } = this;
    if (sink.terminate === undefined) closeSink(sink, CLOSE.slowConsumer, "the client reads too slowly");
    else ignoringErrors(() => sink.terminate?.());
    this.closed();
  }

  /** Applies `slowConsumer`, because messages for the client were dropped before it had room for them. */
  overrun(): void {
    if (this.open) this.#refuse(ignore);
  }

  #refuse(done: (outcome: SendOutcome) => void): void {
    if (this.options.slowConsumer !== "close" || this.departing) return done("backpressure");
    this.retire();
    this.#counters.slowConsumers++;
    closeSink(this.sink, CLOSE.slowConsumer, "the client reads too slowly");
    done("closed");
  }

  #hand(entry: Entry): void {
    if (entry.isWaiting) this.#endWait(entry);
    const isSent = this.#trySend(entry.data);
    // An application's sink may unregister its connection during `send()`, as a long poll does. The message
    // is then delivered only if the sink has sent all of it.
    if (this.#state === "closed" && (!isSent || this.#bufferedBytes > 0)) {
      return this.#settle(entry, "closed");
    }
    if (!isSent) {
      this.#makeQueues();
      this.#handed.pushBack(entry);
      return this.closed();
    }
    entry.data = "";
    this.#counters.messagesOut++;
    this.#counters.bytesOut += entry.bytes;
    this.#handedBytes += entry.bytes;
    entry.end = this.#handedBytes;
    const bufferedBytes = this.#bufferedBytes;
    if (this.#handed.size === 0 && bufferedBytes === 0) return this.#settle(entry, "delivered");
    this.#makeQueues();
    this.#handed.pushBack(entry);
    this.#collect(bufferedBytes);
    // If the queue has room, notify the waiting senders now. `onDrain` would notify them too, but it fires
    // late on sockets that poll their buffer.
    this.#tellIfWritable();
  }

  /** Creates the queues and the drain listener. Called only when a message has to wait, to save memory. */
  #makeQueues(): void {
    if (this.#queue !== NOTHING_QUEUED) return;
    this.#handed = new Deque();
    this.#queue = new Deque();
    this.sink.onDrain = () => this.#drained();
  }

  // The application may provide the sink. If the sink throws, the sender of the message must not be affected.

  #trySend(data: string | Bytes): boolean {
    try {
      return this.sink.send(data);
    } catch {
      return false;
    }
  }

  get #bufferedBytes(): number {
    try {
      return this.sink.bufferedBytes;
    } catch {
      return Infinity;
    }
  }

  /** Reports the messages that have left the socket's buffer as `delivered`. */
  #collect(bufferedBytes: number): void {
    const left = this.#handedBytes - bufferedBytes;
    for (
      let first = this.#handed.front();
      first !== undefined && first.end <= left;
      first = this.#handed.front()
    ) {
      this.#handed.popFront();
      this.#settle(first, "delivered");
    }
  }

  #drained(): void {
    const bufferedBytes = this.#bufferedBytes;
    if (this.#offeredEnd > 0) this.#countOffered(bufferedBytes);
    this.#collect(bufferedBytes);
    this.#pump(this.options.sinkBytesMax);
    this.#tellIfWritable();
  }

  /** Hands queued messages to the socket until `sinkBytesMax` bytes are in the socket's buffer. */
  #pump(sinkBytesMax: number): void {
    while (this.#queue.size > 0 && this.#fitsSocket(this.#queue.front() as Entry, sinkBytesMax)) {
      const entry = this.#queue.popFront() as Entry;
      if (entry.expiresAt <= this.#clock.now()) this.#settle(entry, "timeout");
      else this.#hand(entry);
    }
  }

  /** While memory is short, a long publication waits for an empty socket, because it cannot be dropped from there. */
  #fitsSocket({ bytes, channel }: Entry, sinkBytesMax: number): boolean {
    const bufferedBytes = this.#bufferedBytes, memory = this.#memory;
    const isStrict = channel !== undefined && this.#handed.size > 0 && memory.used * 2 > memory.bytesMax;
    return bufferedBytes + (isStrict ? bytes : 0) < sinkBytesMax;
  }

  #tellMemory(): void {
    const takenBytes = this.#totalHeldBytes - this.#heldBytes;
    this.#roundEnd = this.#memory.progressed(this, takenBytes, this.#totalHeldBytes);
  }

  #lose(entries: Deque<Entry>): void {
    for (let entry = entries.popFront(); entry !== undefined; entry = entries.popFront()) {
      this.#settle(entry, "closed");
    }
  }

  #settle(entry: Entry, outcome: SendOutcome): void {
    if (entry.isWaiting) this.#endWait(entry);
    if (entry.channel !== undefined) this.#publicationBytes -= entry.bytes;
    this.#queuedBytes -= entry.bytes;
    this.#counters.queuedBytes -= entry.bytes;
    this.#fill.remove(entry.weight);
    this.#heldBytes -= entry.bytes + MESSAGE_MEMORY_BYTES;
    this.#memory.give(entry.bytes + MESSAGE_MEMORY_BYTES);
    if (this.#roundEnd > 0 && this.#totalHeldBytes - this.#heldBytes >= this.#roundEnd) this.#tellMemory();
    entry.done(outcome);
  }

  #tellClosed(): void {
    this.#tellWritable();
    const listeners = this.#closeListeners;
    this.#closeListeners = undefined;
    for (const listener of listeners ?? []) listener();
  }

  #tellIfWritable(): void {
    if (this.#writableListeners !== undefined && this.#fill.isHalfEmpty) this.#tellWritable();
  }

  #tellWritable(): void {
    const listeners = this.#writableListeners;
    if (listeners === undefined) return;
    this.#writableListeners = undefined;
    for (const listener of listeners) listener();
  }
}

/** Closes a sink and ignores any error it throws. */
export function closeSink(sink: ConnectionSink, code: number, reason: string): void {
  ignoringErrors(() => sink.close(code, reason));
}

function ignore(): void {}

function ignoringErrors(call: () => void): void {
  try {
    call();
  } catch {
    // The sink is being discarded, so its error does not matter.
  }
}
