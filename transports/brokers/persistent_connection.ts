/**
 * A broker connection that reconnects after every failure. Messages that cannot be sent meanwhile are
 * dropped and counted; the links retransmit them.
 */
import { Backoff } from "../../src/lib/backoff.ts";
import type { Bytes } from "../../src/lib/bytes.ts";
import type { Timer } from "../../src/lib/clock.ts";
import { reasonOf } from "../../src/lib/errors.ts";
import { asWarning, type Warning } from "../../src/lib/warning.ts";
import type { TransportContext } from "../../src/peers/transport.ts";
import type { Broker, BrokerConnection, BrokerEvents } from "./contract.ts";
import { EchoCheck } from "./echo_check.ts";

const BACKOFF_MS_MIN = 100;
const BACKOFF_MS_MAX = 2_000;
/** The timeout for a connection attempt. */
const OPEN_MS_MAX = 10_000;
/** A connection is stable if it has delivered messages and has been open for longer than this. */
const STABLE_MS = 1_000;
/**
 * For this long after a stable connection is lost, the node retries without backing off. With longer pauses, the
 * nodes would declare each other down (`peerTimeoutMs`) although the broker has come back in time.
 */
const QUICK_RETRIES_MS = 5_000;
/**
 * The maximum number of bytes queued for the broker. Each message counts as its length plus
 * `MESSAGE_COST_BYTES`.
 */
const QUEUE_BYTES_MAX = 32 * 1_048_576;
const MESSAGE_COST_BYTES = 256;
/** The maximum number of distinct failure reasons logged per broker outage. */
const LOGGED_REASONS_MAX = 8;
/**
 * How long a refusal counts, unless the broker refuses again or works. Longer than the pause between two attempts,
 * because a broker that refuses sometimes closes the connection before it says why.
 */
const REFUSAL_MS = 10_000;
/** A shorter loss of the broker needs no operator. */
const OUTAGE_MS = 2_000;
/** How long `stop()` waits for the broker to accept the last messages. */
const FLUSH_MS_MAX = 1_000;
/** How long `stop()` waits for connections to close. */
const CLOSE_MS_MAX = 5_000;

/** Why a message was dropped instead of sent. */
export type SendFailure =
  /** The node has no connection to the broker. */
  | "disconnected"
  /** The send queue to the broker is full. */
  | "queue-full"
  /** Publishing failed, for example because the broker rejected the message. */
  | "refused";

export interface PersistentConnectionOptions {
  readonly broker: Broker;
  /** The channels to subscribe to. */
  readonly channels: readonly string[];
  /** Those of `channels` to which no other node subscribes. */
  readonly ownChannels: readonly string[];
  readonly context: TransportContext;
  /** The message that the node publishes to itself to test its subscriptions. */
  readonly echo: Bytes;
  /** Called after each successful connection attempt, once all subscriptions are active. */
  opened(): void;
  /**
   * Called for each message on a subscribed channel, including this node's own `echo`. `message` is only
   * valid during the call.
   */
  message(channel: string, message: Uint8Array): void;
  /** Called for each dropped message, except those that are still pending when a connection ends. */
  dropped(why: SendFailure): void;
}

/** One connection attempt and, if it succeeded, the resulting connection. */
interface Attempt {
  connection: BrokerConnection | undefined;
  over: boolean;
  readonly abort: AbortController;
  readonly echoes: EchoCheck;
  openedAt: number;
  /**
   * How many messages the broker has not accepted yet. `pendingBytes` is their total size, plus
   * `MESSAGE_COST_BYTES` per message. `channelBytes` is their size per channel, without this overhead.
   */
  pending: number;
  pendingBytes: number;
  readonly channelBytes: Map<string, number>;
  /**
   * When the broker last accepted a message, or when the first pending message was sent, whichever was
   * later.
   */
  progressAt: number;
}

export class PersistentConnection {
  readonly #options: PersistentConnectionOptions;
  readonly #backoff: Backoff;
  /** Connections and connection attempts that have not released all resources yet. */
  readonly #closing = new Set<Promise<void>>();
  #current: Attempt | undefined;
  /** Times out the current connection attempt, or starts the next one. */
  #timer: Timer | undefined;
  /** The failure reasons already logged during the current outage. */
  readonly #loggedReasons = new Set<string>();
  /** Why the broker last rejected a message on the current connection. */
  #lastRefusal: string | undefined;
  #refusal: { readonly text: Warning; readonly until: number } | undefined;
  #failingSince = Infinity;
  #impairmentLogged = false;
  /** When the last stable connection was lost, in `Clock.now()` milliseconds. */
  #lostAt = -Infinity;
  #onFlushed: () => void = () => {};
  #stopped = false;
  #stopping: Promise<void> | undefined;

  constructor(options: PersistentConnectionOptions) {
    this.#options = options;
    this.#backoff = new Backoff(options.context.random, BACKOFF_MS_MIN, BACKOFF_MS_MAX);
  }

  /** Starts to connect in a later turn of the event loop. */
  start(): void {
    this.#connectIn(0);
  }

  /** Waits for pending messages for up to a second, then closes the connection. */
  stop(): Promise<void> {
    return this.#stopping ??= this.#stop();
  }

  async #stop(): Promise<void> {
    this.#stopped = true;
    this.#timer?.cancel();
    const current = this.#current;
    if (current?.connection !== undefined && current.pending > 0) await this.#flushed();
    if (current !== undefined) this.#end(current);
    await this.#allClosed();
  }

  publish(channel: string, message: Bytes): void {
    const attempt = this.#current;
    if (this.#stopped || attempt?.connection === undefined) return this.#options.dropped("disconnected");
    if (attempt.pendingBytes + message.byteLength + MESSAGE_COST_BYTES > QUEUE_BYTES_MAX) {
      return this.#options.dropped("queue-full");
    }
    this.#send(attempt, attempt.connection, channel, message);
  }

  get isOpen(): boolean {
    return this.#current?.connection !== undefined;
  }

  /** Whether the node is connected and has received a message on every channel since it connected. */
  get works(): boolean {
    return this.#current?.connection !== undefined && this.#current.echoes.passed;
  }

  /** Why the broker refuses this node, with the remedy. See `ClusterTransport.refusal`. */
  get refusal(): Warning | undefined {
    const refusal = this.#refusal;
    return refusal !== undefined && this.#options.context.clock.now() < refusal.until
      ? refusal.text
      : undefined;
  }

  /** Whether the broker has been away for long enough to tell an operator. */
  get isAway(): boolean {
    return this.#options.context.clock.now() - this.#failingSince >= OUTAGE_MS;
  }

  /** Returns the bytes queued for `channel` and not yet accepted by the broker. */
  queuedBytes(channel: string): number {
    return this.#current?.channelBytes.get(channel) ?? 0;
  }

  #allClosed(): Promise<void> {
    const { broker, context: { clock, logger } } = this.#options;
    return new Promise((resolve) => {
      const timer = clock.timer(CLOSE_MS_MAX, () => {
        logger.warn("a connection to the broker did not close in time", { broker: broker.address });
        resolve();
      });
      void Promise.all(this.#closing).finally(() => {
        timer.cancel();
        resolve();
      });
    });
  }

  #flushed(): Promise<void> {
    return new Promise((resolve) => {
      const timer = this.#options.context.clock.timer(FLUSH_MS_MAX, resolve);
      this.#onFlushed = () => {
        timer.cancel();
        resolve();
      };
    });
  }

  #connectIn(delayMs: number): void {
    this.#timer = this.#options.context.clock.timer(delayMs, () => this.#connect());
  }

  #connect(): void {
    const { broker, channels, ownChannels, context: { clock, random } } = this.#options;
    const attempt: Attempt = {
      connection: undefined,
      over: false,
      abort: new AbortController(),
      echoes: new EchoCheck(channels, ownChannels, broker, { clock, random }),
      openedAt: Infinity,
      pending: 0,
      pendingBytes: 0,
      channelBytes: new Map(),
      progressAt: 0,
    };
    this.#current = attempt;
    this.#timer = clock.timer(OPEN_MS_MAX, () => this.#fail(attempt, `no answer within ${OPEN_MS_MAX} ms`));
    const opening = broker.open(channels, this.#eventsFor(attempt), attempt.abort.signal, ownChannels).then(
      async (connection) => {
        if (attempt.over) return await connection.close();
        attempt.connection = connection;
        this.#opened(attempt, connection);
      },
      (thrown) => this.#fail(attempt, reasonOf(thrown)),
    );
    this.#holdOpen(opening);
  }

  #send(
    attempt: Attempt,
    connection: BrokerConnection,
    channel: string,
    message: Bytes,
    settled?: () => void,
  ): void {
    const { clock } = this.#options.context;
    const { byteLength } = message;
    if (attempt.pending++ === 0) attempt.progressAt = clock.now();
    attempt.pendingBytes += byteLength + MESSAGE_COST_BYTES;
    attempt.channelBytes.set(channel, (attempt.channelBytes.get(channel) ?? 0) + byteLength);
    const settle = (): void => {
      attempt.progressAt = clock.now();
      attempt.pendingBytes -= byteLength + MESSAGE_COST_BYTES;
      const left = (attempt.channelBytes.get(channel) ?? 0) - byteLength;
      if (left > 0) attempt.channelBytes.set(channel, left);
      else attempt.channelBytes.delete(channel);
      if (--attempt.pending === 0) this.#onFlushed();
      settled?.();
    };
    connection.publish(channel, message).then(settle, (thrown) => {
      settle();
      if (attempt.over) return;
      this.#options.dropped("refused");
      this.#lastRefusal = reasonOf(thrown);
      this.#noteRefusal(this.#lastRefusal);
    });
  }

  #eventsFor(attempt: Attempt): BrokerEvents {
    return {
      message: (channel, message) => {
        if (attempt.over) return;
        attempt.echoes.received(channel);
        if (attempt.echoes.passed && attempt.connection !== undefined) this.#recovered();
        if (!this.#stopped) this.#options.message(channel, message);
      },
      lost: (reason) => this.#fail(attempt, reason),
      impaired: (reason) => {
        if (attempt.over || this.#impairmentLogged) return;
        this.#impairmentLogged = true;
        const { broker, context: { logger } } = this.#options;
        logger.warn("the broker works, but less efficiently than it could", {
          broker: broker.address,
          reason,
        });
      },
    };
  }

  #opened(attempt: Attempt, connection: BrokerConnection): void {
    attempt.openedAt = attempt.progressAt = this.#options.context.clock.now();
    this.#timer?.cancel();
    attempt.echoes.start(
      (channel, settled) => this.#send(attempt, connection, channel, this.#options.echo, settled),
      (now) => this.#inspect(attempt, now),
    );
    this.#options.opened();
  }

  /** Closes the connection if the broker has stopped delivering or accepting messages. */
  #inspect(attempt: Attempt, now: number): void {
    const overdueMs = attempt.echoes.overdueMs(now);
    const stalledMs = attempt.pending > 0 ? now - attempt.progressAt : 0;
    if (overdueMs !== undefined) this.#fail(attempt, `received no message for ${Math.round(overdueMs)} ms`);
    else if (stalledMs >= this.#options.broker.answerMs) {
      this.#fail(attempt, `the broker accepted no message for ${Math.round(stalledMs)} ms`);
    }
  }

  /** Sets `refusal` if `reason` is one. Returns its remedy. */
  #noteRefusal(reason: string): string | undefined {
    const { broker, context: { clock } } = this.#options;
    const remedy = broker.remedyFor?.(reason);
    if (remedy === undefined) return undefined;
    // Health checks show this text without a token, so the address and the reason are only in the log.
    const text = asWarning(`cannot use the broker: ${remedy}`);
    this.#refusal = { text, until: clock.now() + REFUSAL_MS };
    return remedy;
  }

  #recovered(): void {
    this.#failingSince = Infinity;
    // A node that may not publish still receives the messages of other nodes.
    if (this.#lastRefusal === undefined) this.#refusal = undefined;
    if (this.#loggedReasons.size === 0) return;
    const { broker, context: { logger } } = this.#options;
    logger.info("the broker works again", { broker: broker.address });
    this.#loggedReasons.clear();
  }

  #fail(attempt: Attempt, reason: string): void {
    if (attempt.over) return;
    const now = this.#options.context.clock.now();
    this.#end(attempt);
    if (this.#stopped) return;
    this.#failingSince = Math.min(this.#failingSince, now);
    const whole = this.#lastRefusal === undefined ? reason : `${reason}; ${this.#lastRefusal}`;
    this.#logFailure(whole, this.#noteRefusal(whole), attempt.connection !== undefined);
    this.#lastRefusal = undefined;
    if (attempt.echoes.passed && now - attempt.openedAt > STABLE_MS) this.#lostAt = now;
    if (now - this.#lostAt < QUICK_RETRIES_MS) this.#backoff.reset();
    this.#connectIn(this.#backoff.next());
  }

  /** Logs each distinct failure reason once per outage. */
  #logFailure(reason: string, remedy: string | undefined, wasConnected: boolean): void {
    // Ignore numbers in the text, such as ports, when deciding whether this reason was already logged.
    const key = reason.replace(/\d+/g, "0");
    if (this.#loggedReasons.has(key) || this.#loggedReasons.size === LOGGED_REASONS_MAX) return;
    const { broker, context: { logger } } = this.#options;
    const event = this.#loggedReasons.size > 0
      ? "still cannot use the broker, for another reason"
      : wasConnected
      ? "lost the connection to the broker; retrying"
      : "cannot connect to the broker; retrying";
    this.#loggedReasons.add(key);
    logger.warn(event, { broker: broker.address, reason, ...remedy === undefined ? {} : { remedy } });
  }

  #end(attempt: Attempt): void {
    attempt.over = true;
    this.#timer?.cancel();
    attempt.echoes.stop();
    if (this.#current === attempt) this.#current = undefined;
    attempt.abort.abort();
    if (attempt.connection !== undefined) this.#holdOpen(attempt.connection.close());
  }

  /** Makes `stop()` wait until the promise `closed` has settled. */
  #holdOpen(closed: Promise<void>): void {
    this.#closing.add(closed);
    void closed.finally(() => this.#closing.delete(closed));
  }
}
