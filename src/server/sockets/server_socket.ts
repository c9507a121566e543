import type { Timer } from "../../lib/clock.ts";
import { ABNORMAL, CLOSE } from "../../lib/net/close_codes.ts";
import { cutReason, sendableCode } from "../../lib/net/close_frame.ts";
import { Deque } from "../../lib/collections/deque.ts";
import { describeThrown, reasonOf } from "../../lib/errors.ts";
import { NODE_PING_SHARE } from "../../lib/net/heartbeat.ts";
import type { Socket, SocketEvents } from "../../lib/net/socket.ts";
import type { Bytes } from "../../lib/bytes.ts";
import { isPromise } from "../../lib/is_promise.ts";
import { isLonger, utf8Length } from "../../lib/codec/utf8_length.ts";
import { isWorthCompressing } from "./compression.ts";
import type { ClientSettings } from "./contract.ts";
import type { Visit } from "./connection_limiter.ts";
import type { WantedUpgrade } from "./wanted_upgrade.ts";
import { Allowance, type Pace } from "./pace.ts";

/** How long the client may take to answer a close frame. After that, the socket is terminated. */
export const CLOSE_TIMEOUT_MS = 5_000;
/**
 * The maximum total size of one client's messages that are still being handled, in bytes. Above this limit,
 * the server stops reading from the client. The limit is much larger than one message, because a handler may
 * be waiting for more data from the client, such as stream credit, and would hang if reading stopped.
 */
const UNHANDLED_BYTES_MAX = 16 * 1_048_576;
/** A client may have this many unhandled bytes even if other clients have used up `Pace.unhandledMemory`. */
const OWN_UNHANDLED_BYTES = 32_768;
/**
 * Each message that is being handled counts as its length plus this many bytes. Its promises and closures take
 * about 1.5 KB, but a higher value would leave too little room for the 10,000 requests that the SDK allows.
 */
const UNHANDLED_OVERHEAD_BYTES = 1_024;
/** The memory that a message in a `Backlog` takes in addition to its length, in bytes. */
const BACKLOG_OVERHEAD_BYTES = 200;
/** What an offered message takes in addition to its length, in bytes. */
const OFFERED_OVERHEAD_BYTES = 16;
/** When the backlog is full, only clients with at least this many pending messages may be closed. */
const BURST_MESSAGES = 16;
const TOO_MANY_WAITING = "too many messages are waiting for the server";
/** How many pings a client may send while its send buffer is never empty. Their pongs take up to 1 MiB. */
const BUFFERED_PONGS_MAX = 8_192;
/**
 * A draining buffer counts as a sign of life only if this many bytes were sent since it was last empty. With TLS
 * on Deno, each write waits for the previous one, so a few short messages queue and drain even for a dead client.
 */
const DOWNLOAD_BYTES_MIN = 16_384;
/**
 * What an asynchronous handler counts for the scheduler. The clock does not show its work until microtasks run, and
 * Deno reads all sockets that have data before it runs any.
 */
const ASYNC_MESSAGE_STEPS = 30;
/** How many times each socket is checked within `heartbeatTimeoutMs`. */
export const HEARTBEAT_CHECKS = 10;
const CHECKS_UNTIL_PING = Math.round(NODE_PING_SHARE * HEARTBEAT_CHECKS);

/** An adapter's wrapper around a socket of the runtime. */
export interface RawSocket {
  readonly bufferedBytes: number;
  /** Whether messages may leave compressed. */
  readonly compresses?: boolean;
  /** Whether the runtime discards the messages that arrive after `close()`, and reports pongs to `ponged()`. */
  readonly discardsAfterClose?: boolean;
  /** Sends a message. Returns false if the socket is no longer open. If this method throws, the socket is terminated. */
  send(data: string | Uint8Array<ArrayBuffer>): boolean;
  /** Holds a message until `uncork()`: see `Socket.offer`. */
  offer?(data: string | Bytes, bytes: number): boolean;
  /** Sends the messages that were held back for batching. */
  uncork?(): void;
  /** Starts the closing handshake. `code` and `reason` must be valid on every runtime. */
  close(code: number, reason: string): void;
  terminate(): void;
  /** Sends a ping. Returns false on runtimes that cannot ping and on runtimes that ping automatically. */
  ping(): boolean;
  /**
   * Stops reading from the client, until `resume()` is called. Messages that were read already still arrive.
   * Returns false if this runtime cannot stop reading.
   */
  pause(): boolean;
  resume(): void;
}

/** The messages of a client that arrived during a long turn of the event loop, and wait for a later one. */
interface Backlog {
  readonly messages: Deque<string | Bytes>;
  /** How much of `Pace.backlogMemory` the backlog has taken. */
  bytes: number;
  /** Set if the socket has closed. The close event follows the last message. */
  end?: { readonly code: number; readonly reason: string };
}

/**
 * The part of a socket that is the same on every runtime. It enforces the message size limit and the close
 * timeout, throttles clients that send too fast, and closes the socket if a handler fails. It emits exactly
 * one close event, after all other events.
 *
 * The runtime's adapter reports events by calling `arrived()`, `received()`, `drained()`, `heard()` and
 * `ended()`. It may call these methods in any order, and more than once.
 */
export class ServerSocket implements Socket {
  readonly visit: Visit | undefined;
  readonly #raw: RawSocket;
  readonly #compresses: boolean;
  readonly #messageBytesMax: number;
  /**
   * The `open` handler. Cleared when it is called, because the handler references the upgrade request and
   * would keep that request in memory for the socket's lifetime.
   */
  #open: WantedUpgrade["open"] | undefined;
  readonly #settings: Pick<ClientSettings, "clock" | "logger">;
  readonly #pace: Pace | undefined;
  readonly #onEnd: (socket: ServerSocket) => void;
  #state: "open" | "closing" | "ended" = "open";
  /** Whether messages are handled. A client that is closed because its node leaves may send until it sees that. */
  #isListening = true;
  #onPong: (() => void) | undefined;
  #events: SocketEvents | undefined;
  #cut: Timer | undefined;
  /** The number of heartbeat checks since data last arrived from the client. */
  #silentChecks = 0;
  /** The number of heartbeat checks since the server last sent a message. */
  #checksSinceSend = 0;
  readonly #heartbeat: Bytes | undefined;
  readonly #isAnnouncement: WantedUpgrade["isAnnouncement"];
  readonly #split: WantedUpgrade["split"];
  readonly #translateClose: WantedUpgrade["translateClose"];
  /**
   * How much the client may send now. To save memory, this object is created only when the client first sends
   * something.
   */
  #allowance: Allowance | undefined;
  /**
   * The timer that resumes reading after the client has exceeded its allowance. Undefined unless the client
   * is throttled.
   */
  #rest: Timer | undefined;
  #unhandledMessages = 0;
  #unhandledBytes = 0;
  #waitingReplies = 0;
  /** Undefined if no message waits. Reading is paused while messages wait. */
  #backlog: Backlog | undefined;
  /** The number of pings since the send buffer was last seen empty. */
  #bufferedPongs = 0;
  /** About how many bytes were sent since the send buffer was last seen empty. */
  #downloadBytes = 0;
  /** How many bytes of offered messages wait for `uncork()`. */
  #offeredBytes = 0;
  /**
   * The full length of the messages that were compressed since the send buffer was last seen empty. They count as
   * buffered until it is empty again. Otherwise, the bytes that compression has saved would seem to have left.
   */
  #compressedBytes = 0;
  #paused = false;
  /** Whether the socket was paused at any time since the last check. */
  #wasPaused = false;
  /** A heartbeat must not precede the hello, which waits for `authenticate`. */
  #hasSent = false;
  /**
   * How many bytes were buffered when closing began. Saved because Bun reports 0 for a closing socket, even
   * if bytes are still unsent.
   */
  #unsentBytes = 0;

  constructor(
    raw: RawSocket,
    upgrade: WantedUpgrade,
    settings: Pick<ClientSettings, "clock" | "logger">,
    pace: Pace,
    onEnd: (socket: ServerSocket) => void,
  ) {
    this.visit = upgrade.visit;
    this.#pace = upgrade.isNode === true ? undefined : pace;
    this.#raw = raw;
    this.#compresses = raw.compresses === true;
    this.#messageBytesMax = upgrade.messageBytesMax;
    this.#heartbeat = upgrade.heartbeat;
    this.#isAnnouncement = upgrade.isAnnouncement;
    this.#split = upgrade.split;
    this.#translateClose = upgrade.translateClose;
    this.#open = upgrade.open;
    this.#settings = settings;
    this.#onEnd = onEnd;
  }

  /**
   * Calls the `open` handler. The constructor does not do this, because the adapter needs the socket before
   * the first event.
   */
  start(): void {
    const open = this.#open;
    this.#open = undefined;
    try {
      this.#events = open?.(this);
    } catch (thrown) {
      this.#failed(thrown);
    }
  }

  get bufferedBytes(): number {
    if (this.#state !== "open") return this.#unsentBytes;
    const { bufferedBytes } = this.#raw;
    if (bufferedBytes === 0) this.#compressedBytes = 0;
    return bufferedBytes + this.#compressedBytes;
  }

  #countCompressed(data: string | Bytes): void {
    if (!this.#compresses || !isWorthCompressing(data)) return;
    this.#compressedBytes += typeof data === "string" ? utf8Length(data) : data.byteLength;
  }

  get isPaused(): boolean {
    return this.#paused || this.#backlog !== undefined;
  }

  send(data: string | Uint8Array<ArrayBuffer>): boolean {
    if (this.#state !== "open") return false;
    this.#checksSinceSend = 0;
    this.#hasSent = true;
    this.#downloadBytes += data.length;
    this.#countCompressed(data);
    try {
      const isSent = this.#raw.send(data);
      // Links batch by themselves, and their packets must not wait for the writes to clients.
      if (this.#pace === undefined) this.#raw.uncork?.();
      return isSent;
    } catch (thrown) {
      this.#refused(thrown);
      return false;
    }
  }

  offer(data: string | Bytes, bytes: number): boolean {
    const writes = this.#pace?.offeredWrites, heldBytes = this.#offeredBytes;
    if (this.#state !== "open" || writes?.hasRoom(bytes, heldBytes) !== true) return false;
    if (this.#raw.offer?.(data, bytes) !== true) return false;
    writes.add(this, bytes + OFFERED_OVERHEAD_BYTES, heldBytes === 0);
    this.#offeredBytes += bytes + OFFERED_OVERHEAD_BYTES;
    this.#checksSinceSend = 0;
    this.#downloadBytes += bytes;
    this.#countCompressed(data);
    return true;
  }

  /** Does not use `Pace.unhandledMemory`, because clients that never read could keep that budget full. */
  replyWaits(sent: Promise<void>): void {
    const count = (replies: number): void => {
      this.#waitingReplies += replies;
      this.#unhandledBytes += replies * UNHANDLED_OVERHEAD_BYTES;
      this.#silentChecks = 0;
      this.#pauseOrResume();
    };
    count(1);
    void sent.then(() => count(-1));
  }

  /** Sends the messages that the adapter has held back. */
  uncork(): void {
    if (this.#write()) this.#handle(callDrain);
  }

  /** Like `uncork()`, but nobody waits to hear of offered messages that have left. */
  writeOffered(): void {
    if (this.#write() && this.bufferedBytes > 0) this.#handle(callDrain);
  }

  /** Returns whether the socket is still open. */
  #write(): boolean {
    if (this.#state !== "open") return false;
    this.#offeredBytes = 0;
    try {
      this.#raw.uncork?.();
    } catch (thrown) {
      this.#refused(thrown);
    }
    return this.#state === "open";
  }

  close(code: number, reason: string): void {
    // Waiting messages count as unread, so a close drops them, unless the client is redirected or replaced.
    if (code !== CLOSE.leaving && code !== CLOSE.replaced) this.#backlog?.messages.clear();
    // Flushes first. A closing socket emits no `drain` event, so messages flushed later would never be
    // reported as sent.
    this.uncork();
    const listensOn = this.#isListening && code === CLOSE.leaving && this.#pace !== undefined;
    if (this.#state !== "open") return void (this.#isListening = listensOn);
    const told = this.#translateClose === undefined
      ? [code, reason] as const
      : this.#translateClose(code, reason);
    if (told === undefined) return this.terminate();
    this.closing();
    this.#isListening = listensOn;
    this.#pauseOrResume();
    try {
      this.#raw.close(sendableCode(told[0]), cutReason(told[1]));
    } catch {
      this.terminate();
    }
  }

  readRest(listener: () => void): boolean {
    if (this.#state !== "open" || this.#raw.discardsAfterClose !== true) return false;
    this.#onPong = listener;
    return this.#raw.ping();
  }

  /** Called for each pong, if the runtime `discardsAfterClose`. */
  ponged(): void {
    const listener = this.#onPong;
    this.#onPong = undefined;
    listener?.();
  }

  /** Answers the close of a client, where no runtime does that. Its waiting messages are still handled. */
  closedByClient(code: number, reason: string): void {
    this.closing();
    this.#raw.close(sendableCode(code), reason);
  }

  terminate(): void {
    if (this.#state === "ended") return;
    this.#leave("closing");
    const { code, reason } = this.#backlog?.end ?? { code: ABNORMAL, reason: "" };
    // Calls the close handler in a microtask, because the handler must not run inside this call.
    queueMicrotask(() => this.#end(code, reason));
    this.#terminateRaw();
  }

  #terminateRaw(): void {
    try {
      this.#raw.terminate();
    } catch (thrown) {
      this.#settings.logger.debug("the runtime failed to terminate a socket", { reason: reasonOf(thrown) });
    }
  }

  /**
   * Called when this class or the runtime begins the closing handshake. Terminates the socket if the
   * handshake takes longer than `CLOSE_TIMEOUT_MS`.
   */
  closing(): void {
    if (this.#state !== "open") return;
    this.#leave("closing");
    this.#cut = this.#settings.clock.timer(CLOSE_TIMEOUT_MS, () => {
      // Does not call `terminate()`, which would drop the backlog.
      this.ended(ABNORMAL, "");
      this.#terminateRaw();
    });
  }

  /**
   * Sends a close frame and terminates the socket at once, to free its memory. The close frame may be lost.
   */
  expel(code: number, reason: string): void {
    this.close(code, reason);
    // Reports `code` to the close handler before `terminate()` can report 1006.
    this.ended(code, reason);
    this.terminate();
  }

  /** Counts messages and bytes that have arrived. Pauses reading if the client exceeds its rate limit. */
  arrived(messages: number, bytes: number): void {
    if (this.#pace === undefined || this.#state === "ended") return;
    this.#allowance ??= new Allowance(this.#pace);
    const restMs = this.#allowance.use(messages, bytes);
    if (restMs === 0) return;
    this.#rest?.cancel();
    this.#rest = this.#settings.clock.timer(restMs, () => {
      this.#rest = undefined;
      this.#pauseOrResume();
    });
    this.#pauseOrResume();
  }

  /**
   * Calls `inflate` for a message of the client when its rate limit and the scheduler allow it, and counts the result
   * as arrived. Resolves with undefined if the socket takes no more messages by then.
   */
  async inflate<Inflated extends Uint8Array>(inflate: () => Inflated): Promise<Inflated | undefined> {
    const pace = this.#pace as Pace, restMs = this.#isListening ? this.#allowance?.use(0, 0) ?? 0 : 0;
    if (restMs > 0) await new Promise<void>((end) => pace.clock.timer(restMs, end).unref?.());
    const inflated = await pace.scheduler.call("request", this, () => ({
      result: this.#isListening ? inflate() : undefined,
      steps: 1,
    }));
    this.heard();
    this.arrived(0, inflated?.length ?? 0);
    return inflated;
  }

  /** Handles one message. The adapter must not reuse `data` afterwards. */
  received(data: string | Uint8Array<ArrayBuffer>): void {
    if (this.#split === undefined || isLonger(data, this.#messageBytesMax)) return this.#receivedOne(data);
    const commands = this.#split(data);
    if (commands.length > 1) this.arrived(commands.length - 1, 0);
    for (const command of commands) this.#receivedOne(command);
  }

  #receivedOne(data: string | Bytes): void {
    if (!this.#isListening) return;
    this.#silentChecks = 0;
    if (this.#isAnnouncement !== undefined) this.#allowance?.received(this.#isAnnouncement(data));
    const pace = this.#pace;
    if (pace !== undefined && (this.#backlog !== undefined || !pace.scheduler.isFree)) {
      return this.#postpone(data, pace);
    }
    const steps = this.#handleMessage(data);
    pace?.scheduler.spend(steps);
  }

  /** Adds a message to the backlog, if that is possible. */
  #postpone(data: string | Bytes, pace: Pace): void {
    const bytes = data.length + BACKLOG_OVERHEAD_BYTES;
    if (!pace.backlogMemory.fits(bytes)) return this.#overflow(data, pace);
    const isFirst = this.#backlog === undefined;
    // If the runtime cannot stop reading, one client could fill the whole budget.
    if (isFirst && !this.#raw.pause()) return void this.#handleMessage(data);
    const backlog = this.#backlog ??= { messages: new Deque(), bytes: 0 };
    pace.backlogMemory.add(bytes);
    backlog.bytes += bytes;
    backlog.messages.pushBack(data);
    if (!isFirst) return;
    this.#pauseOrResume();
    pace.scheduler.run("request", this.#handleBacklog(backlog), this);
  }

  /**
   * Handles a message for which the backlog has no room. That frees the message's memory, unless the handler is
   * asynchronous. Deno runs no microtask until it has read all sockets, so such handlers could fill the heap.
   */
  #overflow(data: string | Bytes, pace: Pace): void {
    const isBurst = this.#unhandledMessages + (this.#backlog?.messages.size ?? 0) >= BURST_MESSAGES;
    if (isBurst && pace.hasTooManyHandlers) return this.expel(CLOSE.unfinished, TOO_MANY_WAITING);
    if (this.#backlog !== undefined) Array.from(this.#handleBacklog(this.#backlog));
    if (this.#isListening) this.#handleMessage(data);
  }

  /** Handles the waiting messages. */
  *#handleBacklog(backlog: Backlog): Generator<number, void> {
    while (this.#backlog === backlog && backlog.messages.size > 0) {
      yield this.#handleMessage(backlog.messages.popFront() as string | Bytes);
    }
    if (this.#backlog !== backlog) return;
    this.#dropBacklog();
    if (backlog.end === undefined) this.#pauseOrResume();
    else this.#end(backlog.end.code, backlog.end.reason);
  }

  #dropBacklog(): void {
    this.#pace?.backlogMemory.give(this.#backlog?.bytes ?? 0);
    this.#backlog = undefined;
  }

  /** Returns the steps that the message counts for the scheduler. */
  #handleMessage(data: string | Bytes): number {
    const bytes = data.length + UNHANDLED_OVERHEAD_BYTES, pending = this.#unhandledMessages;
    if (isLonger(data, this.#messageBytesMax)) {
      this.close(CLOSE.tooLarge, tooLongReason(this.#messageBytesMax));
    } else if (
      this.#unhandledBytes + bytes > OWN_UNHANDLED_BYTES && this.#pace?.unhandledMemory.fits(bytes) === false
    ) this.expel(CLOSE.unfinished, TOO_MANY_WAITING);
    else this.#handle((events) => events.message(data), bytes);
    return this.#unhandledMessages > pending ? ASYNC_MESSAGE_STEPS : 1;
  }

  /** Called when the runtime has sent bytes that were buffered. */
  drained(): void {
    if (this.#state !== "open") return;
    // The runtime has sent part of the buffer, so the client is reading and counts as alive. Its pong could
    // come too late, because the ping is queued behind the buffered data. While the socket is paused, no
    // pong can be read, so a buffer that has become empty also counts as a sign of life.
    const isEmpty = this.#raw.bufferedBytes === 0;
    if ((!isEmpty || this.#paused) && this.#downloadBytes >= DOWNLOAD_BYTES_MIN) this.#silentChecks = 0;
    if (isEmpty) this.#bufferedPongs = this.#downloadBytes = 0;
    this.#handle(callDrain);
  }

  /** Called when anything arrives from the client, such as a pong. */
  heard(): void {
    this.#silentChecks = 0;
  }

  /**
   * Called when the runtime has answered a ping. Terminates a client that keeps pinging without reading,
   * because Bun buffers the pongs without a limit.
   */
  pinged(): void {
    this.#bufferedPongs = this.bufferedBytes === 0 ? 0 : this.#bufferedPongs + 1;
    if (this.#bufferedPongs > BUFFERED_PONGS_MAX) this.terminate();
  }

  /** Called when the socket has closed. `code` is 0 or 1006 if there was no close frame. */
  ended(code: number, reason: string): void {
    const end = { code: code === 0 ? ABNORMAL : code, reason };
    if (this.#backlog === undefined) return queueMicrotask(() => this.#end(end.code, reason));
    this.#backlog.end ??= end;
    this.#cut?.cancel();
    this.#leave("closing");
  }

  /**
   * Called `HEARTBEAT_CHECKS` times in each heartbeat timeout. Pings a client that is silent, and terminates
   * the socket if the client does not answer.
   */
  check(): void {
    if (this.#state !== "open") return;
    // The handlers of other clients may have caught up, while this client's handlers wait for more of its data.
    if (this.#paused) this.#pauseOrResume();
    this.#silentChecks++;
    this.#checksSinceSend++;
    // The client's pings go unanswered while reading is paused, and while they wait behind a slow upload. Send a
    // heartbeat, so that the client knows the server is alive.
    const isOnlyReceiving = this.#checksSinceSend >= CHECKS_UNTIL_PING &&
      this.#silentChecks < this.#checksSinceSend;
    if (this.#hasSent && (this.#wasPaused || isOnlyReceiving) && this.#heartbeat !== undefined) {
      this.send(this.#heartbeat);
    }
    this.#wasPaused = this.#paused;
    if (this.#silentChecks < CHECKS_UNTIL_PING) return;
    const cannotPing = this.#silentChecks === CHECKS_UNTIL_PING && !this.#raw.ping();
    // No pong can arrive while reading is paused. But a client with unread replies can show that it is alive by
    // reading them.
    const hasUnreadReplies = this.#waitingReplies > 0 && this.#raw.bufferedBytes > 0;
    if (cannotPing || (this.#paused && !hasUnreadReplies)) this.#silentChecks = 0;
    else if (this.#silentChecks >= HEARTBEAT_CHECKS) this.terminate();
  }

  #refused(thrown: unknown): void {
    this.#settings.logger.warn("terminating a socket: the runtime refused to send a message", {
      reason: reasonOf(thrown),
    });
    this.terminate();
  }

  #leave(state: "closing" | "ended"): void {
    if (this.#state === "open") this.#unsentBytes = this.bufferedBytes;
    this.#state = state;
    this.#isListening = false;
    this.#pauseOrResume();
  }

  #pauseOrResume(): void {
    // A socket that takes no more messages is not paused for slow handlers, because it must read the client's
    // close frame.
    const isHandlerLate = this.#isListening && this.#unhandledBytes > UNHANDLED_BYTES_MAX;
    const isOverShare = this.#unhandledBytes > OWN_UNHANDLED_BYTES && this.#pace?.areHandlersBehind === true;
    const waitsForNode = this.#isListening && (this.#backlog !== undefined || isOverShare);
    const paused = this.#state !== "ended" && (isHandlerLate || waitsForNode || this.#rest !== undefined);
    if (paused === this.#paused) return;
    if (paused && !this.#raw.pause()) {
      if (isHandlerLate) this.close(CLOSE.unfinished, TOO_MANY_WAITING);
      return;
    }
    this.#paused = paused;
    this.#wasPaused ||= paused;
    this.#silentChecks = 0;
    if (!paused && this.#state !== "ended") this.#raw.resume();
  }

  #end(code: number, reason: string): void {
    if (this.#state === "ended") return;
    this.#leave("ended");
    this.#dropBacklog();
    this.#cut?.cancel();
    this.#rest?.cancel();
    this.#onEnd(this);
    this.#handle((events) => events.close(code, reason));
    this.#events = undefined;
  }

  /** Calls a handler. If it returns a promise, `bytes` count as unhandled until the promise settles. */
  #handle(call: (events: SocketEvents) => void, bytes = 0): void {
    if (this.#events === undefined) return;
    try {
      const returned: unknown = call(this.#events);
      if (!isPromise(returned)) return;
      this.#countUnhandled(1, bytes);
      returned.then(() => this.#countUnhandled(-1, -bytes), (thrown) => {
        this.#failed(thrown);
        this.#countUnhandled(-1, -bytes);
      });
    } catch (thrown) {
      this.#failed(thrown);
    }
  }

  #countUnhandled(messages: number, bytes: number): void {
    if (this.#pace !== undefined) this.#pace.unhandledMessages += messages;
    this.#pace?.unhandledMemory.add(bytes);
    this.#unhandledMessages += messages;
    this.#unhandledBytes += bytes;
    this.#pauseOrResume();
  }

  #failed(thrown: unknown): void {
    this.#settings.logger.error("closing a socket because its event handler failed", describeThrown(thrown));
    this.close(CLOSE.internal, "a handler failed");
  }
}

function callDrain(events: SocketEvents): void {
  return events.drain?.();
}

/** The close reason for a message that is longer than `bytesMax`. */
export function tooLongReason(bytesMax: number): string {
  return `a message is longer than ${bytesMax} bytes`;
}
