import type { WebSocket } from "ws";
import { type Bytes, compactBytes, utf8 } from "../../lib/bytes.ts";
import { Deque } from "../../lib/deque.ts";

/**
 * Longer messages are sent in fragments of this many bytes (RFC 6455, 5.4). Each fragment is sent when the
 * kernel has taken the fragment before it. Without fragments, a slow client would have to read the whole
 * message before `bufferedBytes` drops or a ping gets through.
 */
export const FRAGMENT_BYTES = 262_144;

/** The text that was encoded last in this turn of the event loop. */
let latest: { readonly text: string; readonly bytes: Bytes } | undefined;

/** Encodes a text once for all sockets that get it in a row. Do not modify the result. */
function sharedUtf8(text: string): Bytes {
  if (latest === undefined) queueMicrotask(() => void (latest = undefined));
  if (latest?.text !== text) latest = { text, bytes: utf8(text) };
  return latest.bytes;
}

/** Sends a long message in fragments. Messages that are sent in the meantime wait here for their turn. */
export class Fragments {
  readonly #webSocket: WebSocket;
  readonly #drained: () => void;
  readonly #messages = new Deque<{ readonly bytes: Bytes; readonly binary: boolean }>();
  /** How many bytes of the first message in `#messages` have already been passed to the ws package. */
  #at = 0;
  /** The number of queued bytes that have not been passed to the ws package yet. */
  bytes = 0;
  /** Called when all messages have been written to the kernel. */
  onEnd: () => void = () => {};

  constructor(webSocket: WebSocket, drained: () => void) {
    this.#webSocket = webSocket;
    this.#drained = drained;
  }

  add(data: string | Bytes): void {
    const bytes = typeof data === "string" ? sharedUtf8(data) : compactBytes(data);
    this.#messages.pushBack({ bytes, binary: typeof data !== "string" });
    this.bytes += bytes.byteLength;
    if (this.#messages.size === 1) this.#next();
  }

  #next(): void {
    const first = this.#messages.front();
    if (first === undefined) return this.onEnd();
    const fragment = first.bytes.subarray(this.#at, this.#at + FRAGMENT_BYTES);
    this.#at += fragment.byteLength;
    this.bytes -= fragment.byteLength;
    const fin = this.#at === first.bytes.byteLength;
    this.#webSocket.send(fragment, { binary: first.binary, fin }, (error) => {
      // The ws package passes an error if the socket has closed.
      if (error) return;
      if (fin) {
        this.#messages.popFront();
        this.#at = 0;
      }
      this.#next();
      this.#drained();
    });
  }
}
