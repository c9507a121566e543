/**
 * Adapts a standard (WHATWG) WebSocket to the Socket interface. Works for client sockets on all runtimes, and
 * for all sockets of the `ws` package.
 *
 * The adapter hides these differences and gaps:
 * - `binaryType` has different defaults.
 * - Deno reports code 0 when a connection ends without a close frame.
 * - Clients may send only the close codes 1000 and 3000–4999; Deno and Node throw for others.
 * - There is no `drain` event, so the adapter polls `bufferedAmount`.
 */
import { type Bytes, isArrayBuffer, isBytes } from "../bytes.ts";
import type { Clock, Timer } from "../clock.ts";
import { ABNORMAL, CLOSE } from "./close_codes.ts";
import { cutReason } from "./close_frame.ts";
import { describeThrown, reasonOf } from "../errors.ts";
import { isPromise } from "../is_promise.ts";
import { type Logger, silentLogger } from "../logger.ts";
import type { Socket, SocketEvents } from "./socket.ts";

/** How long the other side may take to answer a close frame before the socket is terminated. */
const CLOSE_TIMEOUT_MS = 5_000;
/** The maximum interval between polls of `bufferedAmount`. */
const DRAIN_POLL_MS_MAX = 8;
/** The number of polls on consecutive event loop turns before polling backs off. */
const DRAIN_QUICK_POLLS = 16;
/** The fallback close code, used when the runtime rejects the requested one. */
const CLIENT_CLOSE_CODE = 4000;
const OPEN = 1;

/**
 * The part of WebSocket that `wrapWebSocket()` uses. `terminate` exists only on Bun and in the `ws` package.
 */
export interface StandardWebSocket {
  readonly readyState: number;
  /** Undefined in React Native. */
  readonly bufferedAmount: number;
  binaryType: string;
  send(data: string | Bytes): void;
  close(code?: number, reason?: string): void;
  addEventListener(
    type: "message" | "close" | "error" | "open",
    listener: (event: SocketEvent) => void,
  ): void;
  removeEventListener(
    type: "message" | "close" | "error" | "open",
    listener: (event: SocketEvent) => void,
  ): void;
  terminate?(): void;
}

/**
 * The fields that this library reads from MessageEvent, CloseEvent and ErrorEvent. The code that reads them
 * checks their types.
 */
export interface SocketEvent {
  readonly type: string;
  readonly data?: unknown;
  readonly code?: unknown;
  readonly reason?: unknown;
  readonly message?: unknown;
}

/**
 * Wraps the open WebSocket `ws` as a Socket. The callback `open` receives the new Socket and returns its
 * event handlers. Socket methods never call these handlers synchronously. When a handler fails, the error is
 * logged and the socket closes with 1011. If there is a `drain` handler, a timer polls `bufferedAmount` while
 * bytes are buffered.
 *
 * A closing socket is terminated after 5 s. If `isSending` is given, this timeout restarts as long as that
 * function returns true or the socket's buffer keeps draining. Servers must not pass `isSending`, because a
 * client that reads slowly could hold its socket and buffer indefinitely.
 */
export function wrapWebSocket(
  ws: StandardWebSocket,
  open: (socket: Socket) => SocketEvents,
  clock: Clock,
  logger: Logger = silentLogger,
  isSending?: () => boolean,
): Socket {
  return new StandardSocket(ws, open, clock, logger, isSending);
}

class StandardSocket implements Socket {
  readonly #ws: StandardWebSocket;
  /** The handlers that `open` returned. Undefined while `open` runs. */
  readonly #events: SocketEvents | undefined;
  readonly #clock: Clock;
  readonly #logger: Logger;
  readonly #isSending: (() => boolean) | undefined;
  #state: "open" | "closing" | "closed" = "open";
  #closeTimer: Timer | undefined;
  #drainTimer: Timer | undefined;
  #lastBufferedBytes = 0;

  constructor(
    ws: StandardWebSocket,
    open: (socket: Socket) => SocketEvents,
    clock: Clock,
    logger: Logger,
    isSending: (() => boolean) | undefined,
  ) {
    this.#ws = ws;
    this.#clock = clock;
    this.#logger = logger;
    this.#isSending = isSending;
    ws.binaryType = "arraybuffer";
    ws.addEventListener("message", this.#onMessage);
    ws.addEventListener("close", this.#onClose);
    // Without this listener, the `ws` package would throw the error. The error needs no handling, because a
    // close event always follows.
    ws.addEventListener("error", ignore);
    this.#events = open(this);
  }

  get bufferedBytes(): number {
    return this.#ws.bufferedAmount ?? 0;
  }

  send(data: string | Bytes): boolean {
    if (this.#state !== "open" || this.#ws.readyState !== OPEN) return false;
    try {
      this.#ws.send(data);
    } catch (thrown) {
      this.#logger.warn("terminating a socket: the runtime refused to send a message", {
        reason: reasonOf(thrown),
      });
      this.terminate();
      return false;
    }
    if (this.#events?.drain === undefined) return true;
    // The buffer may have drained since the last poll. The next poll must still see that decrease.
    this.#lastBufferedBytes = Math.max(this.#lastBufferedBytes, this.bufferedBytes);
    if (this.#lastBufferedBytes > 0 && this.#drainTimer === undefined) this.#pollDrain();
    return true;
  }

  close(code: number, reason: string): void {
    if (this.#state !== "open") return;
    this.#state = "closing";
    this.#awaitClose();
    const text = cutReason(reason);
    try {
      this.#ws.close(code, text);
    } catch {
      this.#ws.close(CLIENT_CLOSE_CODE, text);
    }
  }

  #awaitClose(): void {
    const { bufferedAmount } = this.#ws;
    const wasSending = this.#isSending?.() === true;
    this.#closeTimer = this.#clock.timer(CLOSE_TIMEOUT_MS, () => {
      const isDraining = this.#isSending !== undefined && this.#ws.bufferedAmount < bufferedAmount;
      if (wasSending || isDraining) this.#awaitClose();
      else this.terminate();
    });
  }

  /**
   * If the runtime cannot terminate sockets, falls back to `close()`, without waiting for the closing
   * handshake.
   */
  terminate(): void {
    if (this.#state === "closed") return;
    this.#finish(ABNORMAL, "");
    if (this.#ws.terminate !== undefined) this.#ws.terminate();
    else this.#ws.close();
  }

  #onMessage = (event: SocketEvent): void => {
    if (this.#state !== "open") return;
    const { data } = event;
    if (typeof data === "string") this.#call("message", () => this.#events?.message(data));
    else if (isArrayBuffer(data) || isBytes(data)) {
      // A runtime that ignores `binaryType` passes a Uint8Array instead of an ArrayBuffer. The array is
      // copied, because its buffer may be shared.
      this.#call("message", () => this.#events?.message(new Uint8Array(data)));
    } else this.close(CLOSE.internal, "a message of unknown kind");
  };

  #onClose = (event: SocketEvent): void => {
    const code = typeof event.code === "number" && event.code !== 0 ? event.code : ABNORMAL;
    this.#finish(code, typeof event.reason === "string" ? event.reason : "");
  };

  /**
   * Releases timers and listeners, then calls the `close` handler in a microtask. The handler must not run
   * before `close()` returns, but Bun may fire the close event synchronously.
   */
  #finish(code: number, reason: string): void {
    if (this.#state === "closed") return;
    this.#state = "closed";
    this.#closeTimer?.cancel();
    this.#drainTimer?.cancel();
    this.#ws.removeEventListener("message", this.#onMessage);
    this.#ws.removeEventListener("close", this.#onClose);
    queueMicrotask(() => this.#call("close", () => this.#events?.close(code, reason)));
  }

  /**
   * Polls `bufferedAmount`. The first polls are in consecutive turns of the event loop, since the kernel
   * usually takes the bytes within a few turns. Later polls are less frequent.
   */
  #pollDrain(polls = 0): void {
    const delayMs = polls < DRAIN_QUICK_POLLS
      ? 0
      : Math.min(DRAIN_POLL_MS_MAX, polls - DRAIN_QUICK_POLLS + 1);
    this.#drainTimer = this.#clock.timer(delayMs, () => {
      const { bufferedBytes } = this;
      const fell = bufferedBytes < this.#lastBufferedBytes;
      this.#lastBufferedBytes = bufferedBytes;
      if (bufferedBytes === 0) this.#drainTimer = undefined;
      else this.#pollDrain(fell ? 0 : polls + 1);
      if (fell) this.#call("drain", () => this.#events?.drain?.());
    });
  }

  #call(handler: keyof SocketEvents, run: () => unknown): void {
    const failed = (thrown: unknown): void => {
      this.#logger.error("closing a socket because its event handler failed", {
        handler,
        ...describeThrown(thrown),
      });
      this.close(CLOSE.internal, "a handler failed");
    };
    try {
      const returned = run();
      if (isPromise(returned)) returned.catch(failed);
    } catch (thrown) {
      failed(thrown);
    }
  }
}

function ignore(): void {}
