import type { WebSocket } from "ws";
import { type Bytes, compactBytes, sharedUtf8 } from "../../lib/bytes.ts";
import { Deque } from "../../lib/collections/deque.ts";
import { utf8Length } from "../../lib/codec/utf8_length.ts";

/**
 * Longer messages are sent in fragments of this many bytes (RFC 6455, 5.4). Each fragment is sent when the
 * kernel has taken the fragment before it. Without fragments, a slow client would have to read the whole
 * message before `bufferedBytes` drops or a ping gets through.
 */
export const FRAGMENT_BYTES = 262_144;

/** A long message, and the short messages that wait behind it. */
interface LongMessage {
  readonly bytes: Bytes;
  readonly binary: boolean;
  readonly behind: (string | Bytes)[];
  behindBytes: number;
}

/** Sends a long message in fragments. Messages that are sent in the meantime wait here for their turn. */
export class Fragments {
  readonly #webSocket: WebSocket;
  readonly #drained: () => void;
  readonly #sendBatch: (messages: readonly (string | Bytes)[]) => boolean;
  readonly #messages = new Deque<LongMessage>();
  #last: LongMessage | undefined = undefined;
  /** How many bytes of the first message in `#messages` have already been passed to the ws package. */
  #at = 0;
  /** The number of queued bytes that have not been passed to the ws package yet. */
  bytes = 0;
  /** Called when no message waits here any more. */
  onEnd: () => void = () => {};

  /** `sendBatch` sends short messages in one write. It returns false if the socket has closed. */
  constructor(
    webSocket: WebSocket,
    drained: () => void,
    sendBatch: (messages: readonly (string | Bytes)[]) => boolean,
  ) {
    this.#webSocket = webSocket;
    this.#drained = drained;
    this.#sendBatch = sendBatch;
  }

  add(data: string | Bytes): void {
    if (this.#last !== undefined && data.length <= FRAGMENT_BYTES) {
      const length = typeof data === "string" ? utf8Length(data) : data.byteLength;
      this.#last.behind.push(typeof data === "string" ? data : compactBytes(data));
      this.#last.behindBytes += length;
      this.bytes += length;
      return;
    }
    const bytes = typeof data === "string" ? sharedUtf8(data) : compactBytes(data);
    this.#last = { bytes, binary: typeof data !== "string", behind: [], behindBytes: 0 };
    this.#messages.pushBack(this.#last);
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
    this.#webSocket.send(fragment, { binary: first.binary, fin, compress: false }, (error) => {
      // The ws package passes an error if the socket has closed.
      if (error) return;
      if (fin) {
        // With TLS, a write may take a turn of the event loop. Sent one by one, short messages could pile up
        // faster than they leave.
        if (first.behind.length > 0 && !this.#sendBatch(first.behind)) return;
        this.bytes -= first.behindBytes;
        this.#messages.popFront();
        this.#at = 0;
      }
      this.#next();
      this.#drained();
    });
  }
}
