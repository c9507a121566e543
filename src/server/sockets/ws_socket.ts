import type { Buffer } from "node:buffer";
import type { Socket as TcpSocket } from "node:net";
import type { WebSocket } from "ws";
import { type Bytes, ownBytes } from "../../lib/bytes.ts";
import { CLOSE } from "../../lib/net/close_codes.ts";
import type { WantedUpgrade } from "./exchange.ts";
import type { OpenSockets } from "./open_sockets.ts";
import type { RawSocket, ServerSocket } from "./server_socket.ts";
import { FRAGMENT_BYTES, Fragments } from "./ws_fragments.ts";

/** The error code of the ws package for a message above its limit. */
const TOO_BIG = "WS_ERR_UNSUPPORTED_MESSAGE_LENGTH";

const TOO_LONG = "the message is too long";

const ADAPTER: unique symbol = Symbol("flotilla.adapter");

/** Lets a WebSocket or TCP socket know its adapter. So all sockets can share their listeners, which saves memory. */
export function adapt<Emitter extends object>(emitter: Emitter, adapter: WsSocket): Emitter {
  return Object.assign(emitter, { [ADAPTER]: adapter });
}

export function adapterOf<Adapter extends WsSocket = WsSocket>(emitter: object): Adapter {
  return (emitter as { [ADAPTER]: Adapter })[ADAPTER];
}

/** A socket of the ws package. */
export abstract class WsSocket implements RawSocket {
  /** Undefined until `start()`. */
  protected owner: ServerSocket | undefined = undefined;
  protected readonly webSocket: WebSocket;
  protected readonly tcp: TcpSocket;
  /** The number of messages that have not been written to the kernel yet, excluding `#fragments`. */
  #unwritten = 0;
  #draining = false;
  #written: (() => void) | undefined = undefined;
  #isNode = false;
  #isTooLarge = false;
  #isTranslated = false;
  /**
   * The long message that is being sent in fragments, and the messages queued behind it. Undefined if no long
   * message is being sent.
   */
  #fragments: Fragments | undefined = undefined;

  constructor(webSocket: WebSocket, tcp: TcpSocket) {
    this.webSocket = webSocket;
    this.tcp = tcp;
  }

  get bufferedBytes(): number {
    // A failed write discards the buffer. Those bytes must not count as sent.
    if (this.tcp.errored) return Infinity;
    return this.webSocket.bufferedAmount + (this.#fragments?.bytes ?? 0);
  }

  /** Adds this socket to `sockets`, and starts to report its events. */
  start(sockets: OpenSockets, wanted: WantedUpgrade): void {
    const socket = this.owner = sockets.adopt(this, wanted);
    this.#isNode = wanted.isNode === true;
    adapt(this.webSocket, this).on("message", WsSocket.#onMessage);
    this.watchInput(socket, wanted);
    this.webSocket.on("error", WsSocket.#onError).on("close", WsSocket.#onClose);
    if (wanted.translateClose !== undefined) this.#translateTooLarge(wanted.translateClose);
    socket.start();
  }

  /** The ws package closes the socket by itself for a message above its limit, before it reports that. */
  #translateTooLarge(translate: NonNullable<WantedUpgrade["translateClose"]>): void {
    const close = this.webSocket.close.bind(this.webSocket);
    this.webSocket.close = (code, reason) => {
      const told = code === CLOSE.tooLarge && reason === undefined ? translate(code, TOO_LONG) : undefined;
      this.#isTranslated ||= told !== undefined && told[0] !== code;
      close(told?.[0] ?? code, told?.[1] ?? reason);
    };
  }

  static #onMessage(this: WebSocket, data: Buffer<ArrayBuffer>, isBinary: boolean): void {
    const adapter = adapterOf(this);
    adapter.owner?.received(!isBinary ? data.toString() : adapter.#isNode ? plainView(data) : ownBytes(data));
  }

  /**
   * At this point, the ws package has already begun to close the socket. The code is 1009 for a message above the
   * limit, and 1002 or 1007 for an invalid one.
   */
  static #onError(this: WebSocket, error: Error & { code?: string }): void {
    const adapter = adapterOf(this);
    adapter.#isTooLarge ||= error.code === TOO_BIG && !adapter.#isTranslated;
    adapter.owner?.closing();
  }

  static #onClose(this: WebSocket, code: number, reason: Buffer): void {
    const adapter = adapterOf(this);
    adapter.ended(adapter.#isTooLarge ? CLOSE.tooLarge : code, reason.toString());
  }

  protected ended(code: number, reason: string): void {
    this.owner?.ended(code, reason);
  }

  /** Called when messages have been written to the kernel. Those of one turn are reported together. */
  protected drained(): void {
    // A broken connection discards its buffer. Those bytes must not be reported as sent.
    if (!this.tcp.destroyed && !this.tcp.errored) this.owner?.drained();
    if (this.#unwritten === 0 && this.#fragments === undefined && this.watchControlFrames()) {
      this.#unwritten++;
    }
  }

  send(data: string | Uint8Array<ArrayBuffer>): boolean {
    if (!this.isOpen) return false;
    if (this.#fragments !== undefined || data.length > FRAGMENT_BYTES) {
      // The long message must not overtake messages that are held back.
      this.uncork();
      this.#fragments ??= this.#newFragments();
      this.#fragments.add(data);
      return true;
    }
    this.#unwritten++;
    this.write(data);
    return true;
  }

  /** Whether the kernel has taken all messages. */
  protected get isIdle(): boolean {
    return this.#fragments === undefined && this.#unwritten === 0;
  }

  /** Writes whole frames past the ws package. */
  protected writeFrames(frames: Bytes): void {
    // A callback takes a tick of its own, and a plain socket has usually finished the write when it returns.
    const isLater = "encrypted" in this.tcp || this.tcp.writableCorked > 0;
    this.tcp.write(frames, isLater ? this.written : undefined);
    if (isLater || (this.#unwritten === 0 && this.watchControlFrames())) this.#unwritten++;
  }

  close(code: number, reason: string): void {
    if (this.#fragments === undefined) this.webSocket.close(code, reason);
    else this.#fragments.onEnd = () => this.webSocket.close(code, reason);
  }

  terminate(): void {
    this.webSocket.terminate();
  }

  ping(): boolean {
    this.webSocket.ping();
    return true;
  }

  pause(): boolean {
    this.webSocket.pause();
    return true;
  }

  resume(): void {
    this.webSocket.resume();
  }

  abstract uncork(): void;

  /**
   * Whether messages can be sent. After a TCP reset, the ws package still reports an open socket for a while,
   * and may deliver hundreds of messages. It would create an error with a stack for each answer to them.
   */
  protected get isOpen(): boolean {
    return !this.tcp.destroyed && this.webSocket.readyState === this.webSocket.OPEN;
  }

  /**
   * Sends a message in one frame. Calls `written` when the kernel has taken the frame. On Bun, the call may come
   * earlier: see `BunWsSocket.uncork`.
   */
  protected abstract write(data: string | Bytes): void;

  /**
   * Called when no message is buffered. If pings or pongs are, returns true, and calls `written` once they are sent.
   * They count in `bufferedBytes`, so the message before them would otherwise not be reported as delivered.
   */
  protected watchControlFrames(): boolean {
    return false;
  }

  /** Reports incoming traffic to `socket`, for its rate limits and its heartbeat timeout. */
  protected abstract watchInput(socket: ServerSocket, wanted: WantedUpgrade): void;

  #newFragments(): Fragments {
    const fragments = new Fragments(this.webSocket, () => this.drained(), (messages) => {
      if (!this.isOpen) return false;
      this.#unwritten += messages.length;
      for (const data of messages) this.write(data);
      // The next long message or a close frame must not overtake these messages.
      this.uncork();
      return true;
    });
    fragments.onEnd = () => void (this.#fragments = undefined);
    return fragments;
  }

  /**
   * The write callback of each message. Calls `drained()` once for all messages that were written together.
   */
  protected get written(): () => void {
    return this.#written ??= () => this.#countWritten();
  }

  #countWritten(): void {
    this.#unwritten--;
    if (this.#draining) return;
    if (this.#unwritten === 0) return this.drained();
    this.#draining = true;
    queueMicrotask(() => {
      this.#draining = false;
      this.drained();
    });
  }
}

/** Links copy what they keep, so their packets need no buffer of their own. */
function plainView({ buffer, byteOffset, byteLength }: Buffer<ArrayBuffer>): Bytes {
  return new Uint8Array(buffer, byteOffset, byteLength);
}
