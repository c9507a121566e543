import { encodeMessage, TOPIC } from "../protocol/sdk/frames.ts";
import { replyOf } from "../protocol/values.ts";
import type { FeedFrame } from "../protocol/sdk/logs.ts";
import { aligned, type Bytes } from "../lib/bytes.ts";
import { sleep, type Timer } from "../lib/clock.ts";
import { ABNORMAL, CLOSE, EXPIRED, USER_CHANGED } from "../lib/net/close_codes.ts";
import { type ErrorCode, FlotillaError, reasonOf } from "../lib/errors.ts";
import { Emitter, type Unsubscribe } from "../lib/events.ts";
import { TIMER_MS_MAX } from "../lib/limits.ts";
import type { Logger } from "../lib/logger.ts";
import { afterClose, refusalIn } from "./after_close.ts";
import { Channel } from "./channel.ts";
import { checkData } from "./checks.ts";
import type {
  ClientClose,
  ClientEvents,
  ClientListenOptions,
  ClientLog,
  ClientSettings,
  FlotillaClient,
  NewConnection,
  RequestOptions,
  Subscription,
  SubscriptionOptions,
} from "./contract.ts";
import { closeOf, type Dialler } from "./dialler.ts";
import { requireStreams } from "./globals.ts";
import { Holder } from "./holder.ts";
import { Inbox, type ReaderEvents } from "./inbox.ts";
import { ClientLogs } from "./logs.ts";
import { checkOptionNames, REQUEST_OPTIONS, warnOfName } from "./mistakes.ts";
import { Move, presenceKeyOf, type SeenPresence } from "./move.ts";
import { isOffline, isReachable, onNetworkChange } from "./network.ts";
import { type Ask, type Handling, Requests } from "./requests.ts";
import { SeenPublications } from "./seen_publications.ts";
import { type Send, SendQueue } from "./send_queue.ts";
import type { ChannelFrame, MoveOffer, ServerConnection } from "./server_connection.ts";

/**
 * When the client has connected for the first time, it holds back events for this many milliseconds, so that
 * the application can add its listeners first.
 */
const SUBSCRIBE_MS = 1;
/** A connection that has lasted this many milliseconds resets the reconnect backoff. */
const STABLE_MS = 5_000;
/** How often an offline client polls `navigator.onLine`, in ms. Chromium fires no `online` event in workers. */
const OFFLINE_CHECK_MS = 1_000;
/** The client stops reconnecting after these errors, because a new attempt would fail in the same way. */
const FINAL: ReadonlySet<ErrorCode> = new Set([
  "unauthorized",
  "unsupported",
  "malformed",
  "invalid-option",
  "too-large",
]);
/** How long a node on this machine may take to answer after the browser has gone offline, in ms. */
const OFFLINE_PING_MS = 600;
/** With a token function, the client ends when so many tokens in a row were refused. `connect()` gives up earlier. */
const REFUSALS_MAX = 8;
const FIRST_REFUSALS_MAX = 3;
/** For this many milliseconds after a renewal, a refusal is no reason to ask for yet another token. */
const FRESH_MS = 500;
/** A client that has never connected says so after this many attempts, or when it gives up. */
const QUIET_ATTEMPTS = 3;
const EVENTS: readonly (keyof ClientEvents)[] = [
  "message",
  "deleted",
  "stream",
  "connect",
  "disconnect",
  "reconnecting",
  "reconnect",
  "inbox",
  "renew",
  "close",
];
const FROZEN = "the browser has frozen the page";

/**
 * The client that `connect()` returns. When its connection is lost, it opens a new one. It passes on the
 * events of all its connections.
 */
export class Client implements FlotillaClient {
  /** Keeps Vue's `ref()` from wrapping this object in a Proxy, through which private fields cannot be read. */
  readonly [Symbol.toStringTag] = "FlotillaClient";
  readonly closed: Promise<ClientClose>;
  readonly #dialler: Dialler;
  readonly #settings: ClientSettings;
  readonly #events: Emitter<ClientEvents>;
  readonly #unsent: SendQueue;
  readonly #requests: Requests;
  readonly #channels = new Map<string, Channel>();
  readonly #asker: Ask = (...request) => this.#askAbout(...request);
  readonly #logs: ClientLogs;
  readonly #inbox: Inbox;
  /** Whether the latest node has channels with history. Assumed before the first one. */
  #hasHistory = true;
  readonly #seen = new SeenPublications();
  #unsubscribe: Unsubscribe = () => {};
  /** The current connection. Undefined while there is none. */
  #connection: ServerConnection | undefined;
  #connectionId = "";
  #nodeId = "";
  #onRequest: ((data: string | Bytes) => unknown) | undefined;
  #openedAt = 0;
  /** The number of attempts to reconnect since the last stable or deliberately replaced connection. */
  #attempts = 0;
  /** The number of tokens that were refused since the last connection. */
  #refusals = 0;
  #renewedAt = -Infinity;
  /** The backoff timer for the next reconnect attempt. */
  #pause: Timer | undefined;
  /** The controller for aborting the current reconnect attempt. Undefined if no attempt is running. */
  #attempt: AbortController | undefined;
  /** Whether the application has called `reconnect()` and the old connection has not closed yet. */
  #isReplacing = false;
  /** The latest attempt to move away from the current connection. */
  #move: Move | undefined;
  /** Whether the client has moved, and `onConnect` has yet to finish. */
  #isArriving = false;
  /** The connections from which the client has moved away, until their last streams have arrived. */
  readonly #former = new Set<ServerConnection>();
  /** The events that both connections of the latest move may deliver. */
  #seenPresence: SeenPresence | undefined;
  #ended = false;
  #endedBy: ClientClose | undefined;
  #resolve: (close: ClientClose) => void = () => {};

  constructor(dialler: Dialler, settings: ClientSettings) {
    this.#dialler = dialler;
    this.#settings = settings;
    this.#events = new Emitter(settings.logger);
    this.#unsent = new SendQueue(settings.queueBytesMax);
    this.#requests = new Requests(settings, this.#unsent);
    this.#inbox = new Inbox(this.#asker, settings, this.#events as unknown as ReaderEvents);
    this.#logs = new ClientLogs(this.#asker, settings);
    this.closed = new Promise((resolve) => void (this.#resolve = resolve));
  }

  /** Opens the first connection. Rejects with the same errors as `connect()`. */
  async open(signal: AbortSignal | undefined): Promise<void> {
    try {
      const connection = await this.#connectFirst(signal);
      this.#use(connection);
      this.#unsubscribe = onNetworkChange(() => this.#networkChanged(), () => this.#frozen());
      // Uses a timer, because a microtask could emit events before the caller of `connect()` has added its
      // listeners.
      this.#settings.clock.timer(SUBSCRIBE_MS, () => this.#start(connection));
    } catch (thrown) {
      this.#stop({ code: ABNORMAL, reason: reasonOf(thrown) });
      throw thrown;
    }
  }

  async #connectFirst(signal: AbortSignal | undefined): Promise<ServerConnection> {
    for (;;) {
      try {
        return await this.#connect(signal);
      } catch (thrown) {
        if (!this.#mayTryAnotherToken(thrown, FIRST_REFUSALS_MAX)) throw thrown;
        await sleep(this.#settings.clock, Math.ceil(this.#delayMs()));
      }
    }
  }

  /** Counts a refusal. The endpoint for tokens may have had a passing fault. */
  #mayTryAnotherToken(thrown: unknown, refusalsMax: number): boolean {
    const close = closeOf(thrown);
    return typeof this.#settings.token === "function" && close?.code === CLOSE.unauthorized &&
      refusalIn(close) === undefined &&
      !this.#ended && ++this.#refusals < refusalsMax;
  }

  /** Tries to open the first connection until it succeeds, a node refuses the client, or `signal` fires. */
  keepTrying(signal: AbortSignal | undefined): void {
    const abort = (): void => void (this.#isNew && this.close());
    this.#unsubscribe = onNetworkChange(() => this.#networkChanged(), () => this.#frozen());
    void this.closed.then(() => signal?.removeEventListener("abort", abort));
    if (signal?.aborted) return abort();
    signal?.addEventListener("abort", abort);
    void this.#try();
  }

  /** Whether the client has never been connected. */
  get #isNew(): boolean {
    return this.#nodeId === "";
  }

  get connectionId(): string {
    return this.#connectionId;
  }

  get userId(): string | null {
    return this.#dialler.userId;
  }

  get nodeId(): string {
    return this.#nodeId;
  }

  get logger(): Logger {
    return this.#settings.logger;
  }

  get connected(): boolean {
    return this.#connection !== undefined;
  }

  get bufferedBytes(): number {
    return this.#unsent.bytes + (this.#connection?.bufferedBytes ?? 0);
  }

  get openStreams(): number {
    return [...this.#former].reduce(
      (sum, each) => sum + each.openStreams,
      this.#connection?.openStreams ?? 0,
    );
  }

  send(data: string | Uint8Array): boolean;
  send(
    data: string | Uint8Array,
    options: RequestOptions & { readonly acknowledge: true },
  ): Promise<"acknowledged" | ErrorCode>;
  send(
    data: string | Uint8Array,
    options?: RequestOptions & { readonly acknowledge?: boolean },
  ): boolean | Promise<"acknowledged" | ErrorCode> {
    checkData("send a message", data);
    checkOptionNames("send()", options, ["acknowledge", ...REQUEST_OPTIONS]);
    if (options?.acknowledge === true) {
      return this.#ask(TOPIC.message, data, options).then(
        () => "acknowledged",
        ({ code, message }: FlotillaError) => {
          if (code === "too-large") this.logger.error(message);
          return code;
        },
      );
    }
    return this.#post(data, this.#sendingOf(data, this.#connection));
  }

  async request(data: string | Uint8Array, options: RequestOptions = {}): Promise<string | Bytes> {
    checkData("make a request", data);
    checkOptionNames("request()", options, REQUEST_OPTIONS);
    return aligned(await this.#ask(TOPIC.application, data, options));
  }

  onRequest(answer: (data: string | Bytes) => unknown): void {
    this.#onRequest = answer;
  }

  channel(name: string): Channel {
    let channel = this.#channels.get(name);
    if (channel === undefined) {
      channel = new Channel(name, this.#asker, this.#settings, {
        canRetry: () => this.#hasHistory && !this.#ended,
        hasConnection: () => this.#connection !== undefined,
        refresh: async () =>
          this.#settings.clock.now() > this.#renewedAt + FRESH_MS &&
          await this.#connection?.refresh() === true,
      });
      this.#channels.set(name, channel);
      if (this.#endedBy !== undefined) channel.ended(this.#endedBy);
    }
    return channel;
  }

  subscribe(name: string, options: SubscriptionOptions = {}): Subscription {
    return new Holder(this.channel(name), options, this.#settings);
  }

  listen(options: ClientListenOptions): Unsubscribe {
    const { name, onMessage, onDeleted = () => {}, onCaughtUp = () => {} } = options;
    checkOptionNames("listen()", options, ["name", "onMessage", "onDeleted", "onCaughtUp"]);
    if (typeof onMessage !== "function") {
      throw new FlotillaError("invalid-option", "listen() needs the function onMessage");
    }
    return this.#inbox.read(
      name,
      (
        events,
      ) => [events.on("message", onMessage), events.on("deleted", onDeleted), events.on("inbox", onCaughtUp)],
    );
  }

  log(name: string): ClientLog {
    return this.#logs.log(name);
  }

  on<Name extends keyof ClientEvents>(
    name: Name,
    listener: (event: ClientEvents[Name]) => void,
  ): Unsubscribe {
    warnOfName(this.logger, "the client", "event", name, EVENTS);
    if (name === "stream") requireStreams();
    const stop = this.#events.on(name, listener);
    if (name === "message") void this.#inbox.goOn();
    return stop;
  }

  close(code: number = CLOSE.normal, reason = ""): void {
    if (this.#ended) return;
    // An event listener may have called this method. The microtask delays the `close` event until the
    // remaining listeners have run.
    if (this.#connection === undefined) queueMicrotask(() => this.#end({ code, reason }));
    else this.#connection.close(code, reason);
    this.#stop({ code, reason });
  }

  reconnect(): void {
    if (this.#ended) return;
    if (this.#connection === undefined) return void this.#try(true);
    this.#isReplacing = true;
    this.#connection.drop("the application has called reconnect()");
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.close();
    await this.closed;
  }

  // --- Sending ---

  /**
   * Returns a function that sends `data`. Copies binary data immediately, because the application may modify
   * its buffer before the message is sent. Throws `too-large` if the node of `present` would not accept it.
   */
  #sendingOf(data: string | Uint8Array, present: ServerConnection | undefined): Send {
    const refusal = present?.refusal(data);
    if (refusal !== undefined) throw refusal;
    const frame = typeof data === "string" ? data : encodeMessage(data);
    return (connection) => {
      const refusal = connection === present
        ? undefined
        : connection.refusal(typeof frame === "string" ? frame : frame.subarray(1));
      if (refusal === undefined) return connection.send(frame);
      this.logger.error(refusal.message);
      return true;
    };
  }

  /** Sends `data` now, or queues it if there is no connection. Returns false if neither is possible. */
  #post(data: string | Uint8Array, send: Send): boolean {
    if (this.#ended) return false;
    if (this.#connection !== undefined && !this.#isPaused && send(this.#connection)) return true;
    return (this.#settings.reconnect || this.#isNew) && this.#unsent.add(data, send);
  }

  #ask(
    topic: number,
    data: string | Uint8Array,
    options: RequestOptions,
    handling?: Handling,
  ): Promise<string | Bytes> {
    const copy = typeof data === "string" ? data : new Uint8Array(data);
    return this.#requests.ask(topic, copy, options, (send) => this.#post(copy, send), handling);
  }

  /** See `Ask`. */
  #askAbout(
    topic: number,
    data: string | Bytes,
    options: RequestOptions = {},
    handling: Handling = {},
  ): Promise<string | Bytes> {
    if (!handling.isOnce || this.#ended) {
      return this.#ask(topic, data, options, { ...handling, isOnce: false });
    }
    const send = (each: Send): boolean =>
      this.#isPaused
        ? this.#unsent.add(data, each, false)
        : this.#connection !== undefined && each(this.#connection);
    return this.#requests.ask(topic, data, options, send, handling);
  }

  #answer(topic: number, data: string | Bytes): Promise<string | Uint8Array | FlotillaError> {
    const answer = topic === TOPIC.application ? this.#onRequest : undefined;
    const handler = topic === TOPIC.message
      ? () => this.#inbox.message(data)
      : answer && (() => answer(data));
    return replyOf(handler, (thrown) => {
      this.#settings.logger.error("the handler of a request failed", { reason: reasonOf(thrown) });
    });
  }

  // --- Connections ---

  /** Lets `connection` carry requests. */
  #prepare(connection: ServerConnection): void {
    connection.replied = (number, data) => this.#requests.replied(number, data);
    connection.isAwaited = () => this.#requests.isWaitingFor(connection);
    // No channel has an empty name, so this request has no effect.
    connection.confirm = () =>
      void this.#requests.ask(
        TOPIC.unsubscribe,
        "",
        { timeoutMs: TIMER_MS_MAX },
        (send) => send(connection),
        { isOnce: true },
      ).catch(() => {});
  }

  /** Makes one attempt to connect, and then calls `onConnect` before anything else is sent. */
  async #connect(signal: AbortSignal | undefined): Promise<ServerConnection> {
    const connection = await this.#dialler.dial(signal);
    this.#prepare(connection);
    // `#frozen()` is not called until the first `onConnect` has finished.
    const unsubscribe = onNetworkChange(() => {}, () => connection.drop(FROZEN));
    try {
      await this.#introduce(connection, signal);
    } catch (thrown) {
      throw this.#onConnectFailed(connection) ?? thrown;
    } finally {
      unsubscribe();
    }
    return connection;
  }

  /**
   * Closes a connection on which `onConnect` has failed. If the node closed it first, follows the node's redirect or
   * ends this client. Returns an error if the node has refused the client.
   */
  #onConnectFailed(connection: ServerConnection): FlotillaError | undefined {
    const { end, url } = connection;
    connection.close(CLOSE.normal, "onConnect failed");
    this.#requests.lost(connection);
    if (end === undefined || this.#ended) return;
    if (!this.#isFinal(end, url)) return void this.#followRedirect(connection.heldRedirect() ?? end, url);
    this.#end(end);
    if (end.code !== CLOSE.unauthorized) return;
    const problem = `the node has refused the client (${end.reason || end.code})`;
    return new FlotillaError("unauthorized", `cannot connect: ${problem}`, { cause: end });
  }

  /** Calls `onConnect` and waits until it has finished. */
  async #introduce(connection: ServerConnection, signal: AbortSignal | undefined): Promise<void> {
    const { onConnect, connectTimeoutMs, clock, logger } = this.#settings;
    if (onConnect === undefined) return;
    const { connectionId, nodeId } = connection;
    const given: NewConnection = {
      connectionId,
      nodeId,
      send: (data) => {
        checkData("send a message", data);
        return this.#sendingOf(data, connection)(connection);
      },
      request: async (data, options = {}) => {
        checkData("make a request", data);
        checkOptionNames("request()", options, REQUEST_OPTIONS);
        const post = (send: Send): boolean => send(connection);
        return aligned(await this.#requests.ask(TOPIC.application, data, options, post, { isOnce: true }));
      },
    };
    await new Promise<void>((resolve, reject) => {
      const fail = (code: ErrorCode, problem: string, cause?: unknown): void => {
        reject(new FlotillaError(code, `cannot connect: ${problem}`, { cause }));
      };
      const timer = clock.timer(connectTimeoutMs, () => {
        fail("timeout", `onConnect took more than ${connectTimeoutMs} ms`);
      });
      const abort = (): void => fail("aborted", "the signal was aborted");
      signal?.addEventListener("abort", abort);
      connection.over = () => fail("node-lost", "the connection was lost while onConnect ran");
      Promise.resolve(given).then(onConnect).then(() => resolve(), (thrown) => {
        logger.error("onConnect failed", { reason: reasonOf(thrown) });
        fail("node-lost", `onConnect failed: ${reasonOf(thrown)}`, thrown);
      }).finally(() => {
        timer.cancel();
        signal?.removeEventListener("abort", abort);
      });
    });
  }

  /**
   * Makes `connection` the current connection, resubscribes, and sends pending requests and queued messages.
   */
  #use(connection: ServerConnection, hasMoved = false): void {
    this.#connection = connection;
    connection.inUse = true;
    this.#connectionId = connection.connectionId;
    this.#nodeId = connection.nodeId;
    this.#hasHistory = connection.hasHistory;
    this.#openedAt = this.#settings.clock.now();
    this.#refusals = 0;
    this.#inbox.connected();
    for (const channel of this.#channels.values()) {
      if (hasMoved) channel.moved();
      else channel.connected();
    }
    this.#logs.connected();
    this.#requests.repeat(connection);
    this.#unsent.flush(connection);
  }

  #start(connection: ServerConnection): void {
    const isCurrent = (): boolean => !this.#former.has(connection);
    connection.start({
      message: (data) => this.#inbox.message(data),
      stream: (stream) => this.#events.emit("stream", stream),
      request: (topic, data) => this.#answer(topic, data),
      channel: (frame) => isCurrent() && this.#received(frame),
      feed: (frame) => isCurrent() && this.#fed(frame),
      missed: () => {
        for (const channel of this.#channels.values()) channel.missed();
      },
      leaving: () => {
        if (!isCurrent()) return;
        this.#move?.abort();
        for (const channel of this.#channels.values()) channel.gap();
      },
      renewed: () => {
        this.#renewedAt = this.#settings.clock.now();
        this.#events.emit("renew", null);
      },
      move: (offer) => this.#beginMove(connection, offer),
      moved: () => void this.#moved(connection),
      ended: (close) => this.#former.delete(connection) || this.#lost(connection, close),
    });
  }

  #received(frame: ChannelFrame): void {
    if (frame.kind === "publication") {
      if (!frame.isValue && !this.#seen.add(frame)) return;
      if (frame.channel === "") return this.#inbox.message(frame.data);
    } else if (frame.kind === "presence" && this.#isRepeated(frame)) return;
    this.#channels.get(frame.channel)?.received(frame);
  }

  #fed(frame: FeedFrame): void {
    const { feed } = frame;
    if (feed.startsWith("c")) return this.#channels.get(feed.slice(1))?.follower.received(frame);
    if (feed.startsWith("r")) return this.#logs.received(frame);
    this.#inbox.received(frame);
  }

  #lost(connection: ServerConnection, close: ClientClose): void {
    this.#connection = this.#seenPresence = undefined;
    // A server that has taken the move for an ordinary connection has replaced this one.
    if (this.#move?.isRunning === true && close.code === CLOSE.replaced) this.#dialler.abandoned();
    this.#move?.abort();
    this.#move = undefined;
    this.#requests.lost(connection);
    for (const channel of this.#channels.values()) channel.disconnected();
    const isReplacing = this.#isReplacing;
    this.#isReplacing = false;
    const mayReconnect = !connection.closedHere && !this.#ended && (this.#settings.reconnect || isReplacing);
    if (!mayReconnect || this.#isFinal(close, connection.url)) return this.#end(close);
    // A connection that the application has replaced did not fail, so it must not lengthen later pauses.
    if (isReplacing || this.#settings.clock.now() - this.#openedAt >= STABLE_MS) {
      this.#attempts = 0;
      this.#dialler.stable();
    }
    const isRedirected = this.#followRedirect(close, connection.url);
    this.#events.emit("disconnect", close);
    this.#tryLater(isRedirected || isReplacing ? 0 : this.#delayMs(), close.reason);
  }

  /** If `close` names another node, makes the next attempt go there. Returns whether it will. */
  #followRedirect(close: ClientClose, url: URL): boolean {
    const next = afterClose(close, url);
    return next.kind === "redirect" && this.#dialler.redirect(next.url);
  }

  /** Whether `close` forbids the client to reconnect. Must be called at most once for each connection. */
  #isFinal(close: ClientClose, url: URL): boolean {
    const hasReplacedItself = close.code === CLOSE.replaced && this.#dialler.blameAbandonedAttempt();
    return afterClose(close, url).kind === "end" && !hasReplacedItself;
  }

  /**
   * Returns a backoff delay with jitter, so that clients that lost the same node do not all reconnect at
   * once.
   */
  #delayMs(): number {
    const { reconnectDelayMs, reconnectDelayMsMax, random } = this.#settings;
    return random.float() * Math.min(reconnectDelayMsMax, reconnectDelayMs * 2 ** this.#attempts);
  }

  /** Schedules a reconnect attempt. `reason` says why the client is disconnected. */
  #tryLater(delayMs: number, reason: string): void {
    // This attempt is obsolete if a listener of `disconnect` or `reconnecting` has called `close()` or
    // `reconnect()`.
    const isObsolete = (): boolean => this.#ended || this.#attempt !== undefined;
    if (isObsolete()) return;
    const attempt = ++this.#attempts;
    this.#events.emit("reconnecting", { attempt, delayMs, reason });
    if (isObsolete()) return;
    this.#tryAfter(Math.ceil(delayMs));
  }

  /** Starts an attempt after `delayMs`, or once this machine is online again. */
  #tryAfter(delayMs: number): void {
    this.#pause = this.#settings.clock.timer(delayMs, () => {
      this.#pause = undefined;
      if (this.#dialler.isAnyHomeReachable) void this.#try();
      else this.#tryAfter(OFFLINE_CHECK_MS);
    });
  }

  /**
   * Tries to reconnect immediately. Skips any remaining backoff delay and aborts any attempt in progress. `isManual`
   * is true if the application has called `reconnect()`.
   */
  async #try(isManual = false): Promise<void> {
    this.#stopTrying();
    const attempt = this.#attempt = new AbortController();
    const isLatest = (): boolean => this.#attempt === attempt;
    try {
      const connection = await this.#connect(attempt.signal);
      if (!isLatest()) return connection.close(CLOSE.normal, "");
      this.#attempt = undefined;
      const event = this.#isNew ? "connect" : "reconnect";
      this.#use(connection);
      // Queued messages are sent before the event is emitted, because listeners may send newer messages.
      const { connectionId, nodeId } = connection;
      this.#events.emit(event, { connectionId, nodeId });
      this.#start(connection);
    } catch (thrown) {
      // An attempt can fail within one turn, for example if `query` throws. Without this wait, a `reconnecting`
      // listener that calls `reconnect()` would freeze the client.
      if (isManual && isLatest()) await sleep(this.#settings.clock, 0);
      if (!isLatest()) return;
      this.#attempt = undefined;
      const code = thrown instanceof FlotillaError ? thrown.code : "node-lost";
      // Expired credentials are not a final error if a function of the application may supply fresh ones.
      const close = closeOf(thrown), { query, token } = this.#settings;
      if (close && (close.reason === USER_CHANGED || refusalIn(close) !== undefined)) return this.#end(close);
      const hasExpired = close?.reason === EXPIRED && (query !== undefined || typeof token === "function");
      const isFinal = FINAL.has(code) && !hasExpired && !this.#mayTryAnotherToken(thrown, REFUSALS_MAX);
      const isOver = isFinal || !this.#settings.reconnect;
      if (this.#isNew && (isOver ? this.#attempts < QUIET_ATTEMPTS : this.#attempts === QUIET_ATTEMPTS - 1)) {
        const remedy = "check the credentials, and that a node serves the URL; its path is /ws by default";
        this.logger.warn(`the client has never connected: ${remedy}`, { reason: reasonOf(thrown) });
      }
      if (isFinal) {
        // The `close` event needs a close code. Errors that have none of their own are reported as 1002
        // (protocol error).
        const closeCode = code === "unauthorized" ? CLOSE.unauthorized : CLOSE.protocolError;
        return this.#end({ code: closeCode, reason: reasonOf(thrown) });
      }
      if (this.#isNew && !this.#settings.reconnect) {
        return this.#end({ code: ABNORMAL, reason: reasonOf(thrown) });
      }
      this.#tryLater(this.#delayMs(), reasonOf(thrown));
    }
  }

  /**
   * Must be called after each network change.
   * - A disconnected client tries to reconnect at once, if any node may be reachable.
   * - A connected client checks whether its node still answers.
   * - If this machine is offline and the node is remote, the client skips that check and drops the
   *   connection. Otherwise, the dead socket would stay open for a long time.
   */
  #networkChanged(): void {
    if (this.#connection === undefined) {
      if (this.#dialler.isAnyHomeReachable) void this.#try();
    } else if (isReachable(this.#connection.url)) {
      this.#connection.check(isOffline() ? OFFLINE_PING_MS : undefined);
    } else this.#connection.drop("this machine is offline");
  }

  /**
   * Closes the socket of a frozen page. The timer for the next attempt cannot fire until the page resumes. An
   * attempt at the event `resume` would be aborted at once, because `visibilitychange` usually follows.
   */
  #frozen(): void {
    if (this.#connection === undefined) this.#attempt?.abort();
    else this.#connection.drop(FROZEN);
  }

  // --- Moving to another node ---

  get #isPaused(): boolean {
    return this.#isArriving || this.#move?.isPaused === true;
  }

  #beginMove(old: ServerConnection, offer: MoveOffer): void {
    const resume = (): void => this.#unsent.flush(old);
    this.#move?.abort();
    resume();
    this.#move = new Move(old, offer, this.#dialler, this.#requests, resume);
  }

  /** Replaces `old` with the new connection, whose events have waited until now. */
  async #moved(old: ServerConnection): Promise<void> {
    const next = this.#move?.finish();
    if (next === undefined) return old.drop("the connection to the new node was lost");
    this.#seenPresence = this.#move?.seenPresence;
    this.#move = undefined;
    this.#former.add(old);
    this.#connection = next;
    next.connectionId = old.connectionId;
    this.#prepare(next);
    if (this.#settings.onConnect !== undefined) {
      this.#isArriving = true;
      const isIntroduced = await this.#introduce(next, undefined).then(() => true, () => false);
      this.#isArriving = false;
      if (!isIntroduced && next.end === undefined) next.drop("onConnect failed");
      if (!isIntroduced || this.#ended) return this.#start(next);
    }
    this.#use(next, true);
    this.#events.emit("reconnect", { connectionId: next.connectionId, nodeId: next.nodeId, moved: true });
    this.#start(next);
  }

  /** Whether the old connection of the latest move has delivered the same event. */
  #isRepeated(frame: Extract<ChannelFrame, { kind: "presence" }>): boolean {
    const move = this.#move?.isRunning === true ? this.#move : undefined;
    if (frame.event === "update" || (move === undefined && !this.#seenPresence?.size)) return false;
    const key = presenceKeyOf(frame), earlier = this.#seenPresence?.get(key);
    this.#seenPresence?.delete(key);
    move?.seenPresence.set(key, frame.event);
    return earlier === frame.event;
  }

  // --- The end ---

  #stop(close: ClientClose): void {
    this.#ended = true;
    this.#endedBy ??= close;
    this.#unsubscribe();
    this.#stopTrying();
    this.#unsent.clear();
    this.#move?.abort();
    for (const former of this.#former) former.close(CLOSE.normal, "");
    this.#requests.end(close);
    this.#logs.ended(close);
    for (const channel of this.#channels.values()) channel.ended(close);
  }

  #stopTrying(): void {
    this.#pause?.cancel();
    this.#pause = undefined;
    this.#attempt?.abort();
    this.#attempt = undefined;
  }

  #end(given: ClientClose): void {
    const close = { ...given, reason: refusalIn(given) ?? given.reason };
    this.#stop(close);
    this.#resolve(close);
    this.#events.emit("close", close);
  }
}
