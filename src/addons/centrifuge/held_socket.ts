import type { Bytes } from "../../lib/bytes.ts";
import { CLOSE, EXPIRED } from "../../lib/net/close_codes.ts";
import type { Socket } from "../../lib/net/socket.ts";
import { type Frame, sizeOf } from "../../protocol/contract.ts";

/** A client's socket as the gateway sees it. Frames wait until `release()`, because the reply to `connect` must come first. */
export class HeldSocket implements Socket {
  readonly #socket: Socket;
  /** Undefined once the client is connected. */
  #held: { readonly frames: Frame[]; bytes: number; readonly expired: () => void } | undefined;
  #isClosed = false;

  /** `expired` takes the place of `close()` if the client's first token has expired. */
  constructor(socket: Socket, expired: () => void) {
    this.#socket = socket;
    this.#held = { frames: [], bytes: 0, expired };
  }

  get bufferedBytes(): number {
    return this.#socket.bufferedBytes + (this.#held?.bytes ?? 0);
  }

  get isPaused(): boolean {
    return this.#socket.isPaused === true;
  }

  replyWaits(sent: Promise<void>): void {
    this.#socket.replyWaits?.(sent);
  }

  /** Drops an empty frame, which the SDKs cannot read. */
  send(data: string | Bytes): boolean {
    if (data.length === 0) return !this.#isClosed;
    if (this.#held === undefined || this.#isClosed) return !this.#isClosed && this.#socket.send(data);
    this.#held.frames.push(data);
    this.#held.bytes += sizeOf(data);
    return true;
  }

  offer(data: string | Bytes, bytes: number): boolean {
    return this.#held === undefined && bytes > 0 && this.#socket.offer?.(data, bytes) === true;
  }

  /** Sends `first`, and then all that waits. */
  release(first: Frame): void {
    const frames = this.#held?.frames ?? [];
    this.#held = undefined;
    for (const frame of [first, ...frames]) this.send(frame);
  }

  close(code: number, reason: string): void {
    const isFirst = !this.#isClosed;
    this.#isClosed = true;
    if (isFirst && this.#held !== undefined && code === CLOSE.unauthorized && reason === EXPIRED) {
      this.#held.expired();
    } else this.#socket.close(code, reason);
  }

  readRest(listener: () => void): boolean {
    return this.#socket.readRest?.(listener) === true;
  }

  terminate(): void {
    this.#socket.terminate();
  }
}
