import { type Bytes, sharedUtf8 } from "../../lib/bytes.ts";
import type { StandardWebSocket } from "../../lib/net/standard_socket.ts";
import { utf8Length } from "../../lib/codec/utf8_length.ts";

const OPEN = 1;
const UNCOMPRESSED = { compress: false };
const UNCOMPRESSED_TEXT = { compress: false, binary: false };

/** The arguments of `addEventListener()` and `removeEventListener()`. */
export type Listening = Parameters<StandardWebSocket["addEventListener"]>;

/** What the ws package adds to a standard WebSocket. */
interface WsExtras {
  /** Only the ws package reads `options`. A standard WebSocket ignores this argument. */
  send(data: string | Bytes, options: typeof UNCOMPRESSED): void;
  /** The TCP socket. This property is undocumented. */
  readonly _socket?: { readonly errored: Error | null; readonly destroyed: boolean };
}

/**
 * Wraps a WebSocket that the application or the runtime has opened. An outbox computes from `bufferedAmount`
 * which messages are delivered, so this class lets that number fall only when the kernel has taken bytes.
 */
export class ForeignSocket implements StandardWebSocket {
  /** Setting this property does not affect the wrapped socket, whose `binaryType` the application may rely on. */
  binaryType = "arraybuffer";
  readonly terminate?: () => void;
  readonly #webSocket: StandardWebSocket & WsExtras;
  #bufferedAmount = 0;

  constructor(webSocket: StandardWebSocket) {
    this.#webSocket = webSocket;
    if (webSocket.terminate !== undefined) this.terminate = () => webSocket.terminate?.();
  }

  get readyState(): number {
    return this.#webSocket.readyState;
  }

  /** Keeps its last value once the socket is no longer open, because a broken connection discards its buffer. */
  get bufferedAmount(): number {
    if (this.readyState !== OPEN) return this.#bufferedAmount;
    // After a failed write, the ws package discards messages, but reports an open socket until the turn ends.
    const tcp = this.#webSocket._socket;
    this.#bufferedAmount = tcp?.errored || tcp?.destroyed ? Infinity : this.#webSocket.bufferedAmount;
    return this.#bufferedAmount;
  }

  /** Turns compression off, because `bufferedAmount` of the ws package also falls when zlib shrinks a message. */
  send(data: string | Bytes): void {
    const webSocket = this.#webSocket;
    const isWsPackage = "on" in webSocket && "terminate" in webSocket;
    // The ws package adds a string's `length` to `bufferedAmount`, which undercounts non-ASCII text.
    if (isWsPackage && typeof data === "string" && utf8Length(data) > data.length) {
      webSocket.send(sharedUtf8(data), UNCOMPRESSED_TEXT);
    } else webSocket.send(data, UNCOMPRESSED);
  }

  close(code?: number, reason?: string): void {
    this.#webSocket.close(code, reason);
  }

  addEventListener(...[type, listener]: Listening): void {
    this.#webSocket.addEventListener(type, listener);
  }

  removeEventListener(...[type, listener]: Listening): void {
    this.#webSocket.removeEventListener(type, listener);
  }
}
