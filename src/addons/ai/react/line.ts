/** One WebSocket, whose messages are awaited one by one. */
import type { Clock } from "../../../lib/clock.ts";
import { Deque } from "../../../lib/collections/deque.ts";
import { FlotillaError } from "../../../lib/errors.ts";
import { onAbort } from "../../../lib/on_abort.ts";
import { ABNORMAL } from "../../../lib/net/close_codes.ts";

const OPEN = 1;

/** A message that is a JSON object. All other messages are dropped: they are meant for other clients of the user. */
export type Frame = Readonly<Record<string, unknown>>;

/** Returns the error `closed`, after which another attempt may succeed. Its `cause` is the close code. */
export function lost(code: number = ABNORMAL): FlotillaError {
  return new FlotillaError("closed", `the connection has ended with ${code}`, { cause: code });
}

export class Line {
  readonly #socket: WebSocket;
  readonly #clock: Pick<Clock, "timer">;
  readonly #frames = new Deque<Frame>();
  readonly #forgetSignal: () => void;
  #isOpen = false;
  #lost: FlotillaError | undefined;
  #changed: (() => void) | undefined;

  /** The line closes when `signal` fires. */
  constructor(socket: WebSocket, clock: Pick<Clock, "timer">, signal: AbortSignal) {
    this.#socket = socket;
    this.#clock = clock;
    socket.onopen = () => {
      this.#isOpen = true;
      this.#changed?.();
    };
    socket.onmessage = ({ data }) => {
      const frame = objectIn(data);
      if (frame === undefined) return;
      this.#frames.pushBack(frame);
      this.#changed?.();
    };
    socket.onclose = ({ code }) => this.close(code);
    // Once the socket is open, `close` follows with the code.
    socket.onerror = () => void (this.#isOpen || this.close());
    this.#forgetSignal = onAbort(signal, () => this.close());
  }

  get protocol(): string {
    return this.#socket.protocol;
  }

  /** How many bytes have yet to leave. */
  get unsentBytes(): number {
    return this.#socket.bufferedAmount;
  }

  /** Resolves with whether the handshake has succeeded. */
  async opened(): Promise<boolean> {
    while (!this.#isOpen && this.#lost === undefined) await this.#change();
    return this.#isOpen;
  }

  send(text: string): void {
    // A browser reports an error on its console if the socket is closing.
    if (this.#lost === undefined && this.#socket.readyState === OPEN) this.#socket.send(text);
  }

  /** Resolves with undefined after `timeoutMs` without a frame, or at `interrupt()`. Rejects with `closed`. */
  async next(timeoutMs: number): Promise<Frame | undefined> {
    if (this.#frames.size === 0 && this.#lost === undefined) {
      const timer = this.#clock.timer(timeoutMs, () => this.interrupt());
      await this.#change();
      timer.cancel();
    }
    if (this.#frames.size === 0 && this.#lost !== undefined) throw this.#lost;
    return this.#frames.popFront();
  }

  interrupt(): void {
    this.#changed?.();
  }

  /** Does not wait for the other side, which may be gone. */
  close(code?: number): void {
    if (this.#lost !== undefined) return;
    this.#lost = lost(code);
    this.#forgetSignal();
    this.#socket.onmessage = null;
    this.#socket.close();
    this.#changed?.();
  }

  #change(): Promise<void> {
    return new Promise((resolve) => this.#changed = resolve);
  }
}

/** Returns undefined unless `text` is a JSON object. */
export function objectIn(text: unknown): Frame | undefined {
  try {
    return typeof text === "string" && text.startsWith("{") ? JSON.parse(text) : undefined;
  } catch {
    return undefined;
  }
}
