import { encodeRequest, TOPIC } from "../protocol/sdk/frames.ts";
import type { ReplyData } from "../protocol/values.ts";
import type { Bytes } from "../lib/bytes.ts";
import { type ErrorCode, FlotillaError } from "../lib/errors.ts";
import { ACTOR_TIMEOUT_MS_DEFAULT, REPLY_TIMEOUT_MS_DEFAULT } from "../lib/limits.ts";
import { endedBy } from "./after_close.ts";
import { checkRequestOptions } from "./checks.ts";
import type { ClientClose, ClientSettings, RequestOptions } from "./contract.ts";
import type { SendQueue } from "./send_queue.ts";
import type { ServerConnection } from "./server_connection.ts";

/**
 * Ordinary requests are refused once this many requests are pending. `isOnce` requests are accepted until
 * twice as many are pending, so that the client can still resubscribe. Requests to unsubscribe are never
 * refused, because the client would stay in the channel without knowing it.
 */
const REQUESTS_MAX = 10_000;

/** The options of a request that only the SDK itself sets. */
export interface Handling {
  /** If true, the request is not repeated on another connection. */
  readonly isOnce?: boolean;
  /**
   * Called with the reply or the error, before the client handles the next frame. The promise's callbacks may run
   * later, because Node delivers several frames without running microtasks in between.
   */
  readonly onReply?: (reply: ReplyData) => void;
}

/** Sends a request to the node. With `isOnce`, the request fails if the client is not connected. */
export type Ask = (
  topic: number,
  data: string | Bytes,
  options?: RequestOptions,
  handling?: Handling,
) => Promise<string | Bytes>;

interface Pending {
  readonly settle: (data: ReplyData) => void;
  /** Sends the request. Returns false if the connection is not open. */
  readonly send: (connection: ServerConnection) => boolean;
  /** The connection that most recently carried the request. Undefined while the request is queued. */
  connection: ServerConnection | undefined;
  /** Whether the request must not be repeated on another connection. */
  readonly isOnce: boolean;
  readonly topic: number;
  /** Set if `answered()` waits for the request. `onEnd` resolves `ended`. */
  ended?: Promise<void>;
  onEnd?: () => void;
}

/** The requests of a client that have no reply yet. */
export class Requests {
  readonly #settings: ClientSettings;
  readonly #unsent: SendQueue;
  readonly #pending = new Map<number, Pending>();
  #lastNumber = 0;
  /** Set once the client has ended. */
  #close: ClientClose | undefined;
  #timeoutMs = REPLY_TIMEOUT_MS_DEFAULT;

  constructor(settings: ClientSettings, unsent: SendQueue) {
    this.#settings = settings;
    this.#unsent = unsent;
  }

  /**
   * Makes a request and resolves with its reply. The callback `post` receives a function that sends the
   * request. `post` must call that function now or queue it until the client has reconnected, and must return
   * false if it can do neither.
   */
  ask(
    topic: number,
    data: string | Uint8Array,
    options: RequestOptions,
    post: (send: Pending["send"]) => boolean,
    { isOnce = false, onReply }: Handling = {},
  ): Promise<string | Bytes> {
    return new Promise((resolve, reject) => {
      checkRequestOptions(options);
      const { timeoutMs = this.#timeoutMs, signal } = options;
      const { clock, sender } = this.#settings;
      const number = this.#lastNumber = (this.#lastNumber + 1) >>> 0;
      const settle = (reply: ReplyData): void => {
        if (!this.#pending.delete(number)) return;
        this.#unsent.remove(pending.send);
        timer.cancel();
        signal?.removeEventListener("abort", abort);
        onReply?.(reply);
        if (reply instanceof FlotillaError) reject(reply);
        else resolve(reply);
        pending.connection?.leaveIfDone();
        pending.onEnd?.();
      };
      const abort = (): void => settle(failure("aborted", "the signal was aborted"));
      const timer = clock.timer(timeoutMs, () => {
        settle(failure("timeout", `there was none within ${timeoutMs} ms`));
      });
      signal?.addEventListener("abort", abort);
      let sentAt: { readonly now: number; readonly wallTime: number } | undefined;
      const pending: Pending = {
        settle,
        isOnce,
        topic,
        connection: undefined,
        send: (connection) => {
          const refusal = connection.refusal(data);
          if (refusal !== undefined) {
            settle(refusal);
            return true;
          }
          const now = clock.now(), wallTime = clock.wallTime();
          // Measures the age with `now()` and with `wallTime()`, and uses the longer time, because on some
          // machines `now()` stands still while the machine sleeps.
          const ageMs = sentAt && Math.ceil(Math.max(now - sentAt.now, wallTime - sentAt.wallTime, 1));
          const frame = encodeRequest({ number, ageMs: ageMs ?? 0, sender, topic, data });
          if (!connection.send(frame)) return false;
          sentAt ??= { now, wallTime };
          pending.connection = connection;
          return true;
        },
      };
      this.#pending.set(number, pending);
      if (signal?.aborted === true) abort();
      else if (this.#close !== undefined) settle(endedBy(this.#close, "get a reply", "closed"));
      else if (topic !== TOPIC.unsubscribe && this.#pending.size > REQUESTS_MAX * (isOnce ? 2 : 1)) {
        settle(failure("backpressure", `${this.#pending.size - 1} requests are waiting`));
      } else if (!post(pending.send)) {
        settle(
          isOnce
            ? failure("node-lost", "there is no connection")
            : failure("backpressure", "too much is waiting for a connection"),
        );
      }
    });
  }

  replied(number: number, data: ReplyData): void {
    this.#pending.get(number)?.settle(data);
  }

  /** Returns whether any request sent on `connection` is still awaiting a reply. */
  isWaitingFor(connection: ServerConnection): boolean {
    for (const pending of this.#pending.values()) if (pending.connection === connection) return true;
    return false;
  }

  /** Resolves when the requests that `connection` has carried so far have ended. */
  async answered(connection: ServerConnection): Promise<void> {
    const sent = [...this.#pending.values()].filter((pending) => pending.connection === connection);
    await Promise.all(
      sent.map((pending) => pending.ended ??= new Promise((resolve) => pending.onEnd = resolve)),
    );
  }

  /**
   * Must be called for each new connection. Resends unanswered requests if the client is back on the same
   * node, or if they go to an actor. Otherwise rejects them, because a different node cannot tell whether they were
   * already handled.
   */
  repeat(connection: ServerConnection): void {
    if (connection.knowsRepeats) this.#timeoutMs = ACTOR_TIMEOUT_MS_DEFAULT;
    for (const { connection: earlier, isOnce, topic, send, settle } of [...this.#pending.values()]) {
      if (earlier === undefined || isOnce) continue;
      const isForActor = topic === TOPIC.application && earlier.knowsRepeats && connection.knowsRepeats &&
        earlier.userId === connection.userId;
      if (isForActor || earlier.nodeId === connection.nodeId) send(connection);
      else settle(failure("node-lost", `the connection to node ${earlier.nodeId} was lost`));
    }
  }

  /** Rejects the requests that were meant for `connection` and must not be retried (`isOnce`). */
  lost(connection: ServerConnection): void {
    for (const { isOnce, connection: own, settle } of [...this.#pending.values()]) {
      if (isOnce && (own ?? connection) === connection) {
        settle(failure("node-lost", "the connection has ended"));
      }
    }
  }

  /** Rejects all requests, also later ones. */
  end(close: ClientClose): void {
    this.#close ??= close;
    for (const { connection, settle } of [...this.#pending.values()]) {
      settle(
        connection === undefined
          ? endedBy(this.#close, "get a reply", "closed")
          : endedBy(this.#close, "get a reply to a request that may have been handled", "node-lost"),
      );
    }
  }
}

function failure(code: ErrorCode, problem: string): FlotillaError {
  return new FlotillaError(code, `cannot get a reply: ${problem}`);
}
